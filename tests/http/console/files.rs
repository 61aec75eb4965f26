//! The pages are part of the binary.

use std::path::Path;

use crate::http::client::Http;
use crate::support::TestNode;

#[test]
fn every_asset_is_served_as_it_is_on_disk() {
    let node = TestNode::start(&[]);
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("src/console/assets");
    let (mut paths, mut served) = (vec![root.clone()], 0);
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|it| it.unwrap().path()));
            continue;
        }
        let name = path.strip_prefix(&root).unwrap().display();
        let answer = Http::to(node.address()).get(&format!("/console/assets/{name}"));
        assert!(
            answer.body == std::fs::read_to_string(&path).unwrap(),
            "{name} must be listed in src/console/assets.rs"
        );
        served += 1;
    }
    assert!(served > 10);
    Http::to(node.address())
        .get("/console/assets/../Cargo.toml")
        .error(404);
}

#[test]
fn the_page_has_a_strict_policy_and_an_etag() {
    let node = TestNode::start(&[]);
    let browser = Http::to(node.address()).with("accept", "text/html");
    let page = browser.get("/");
    assert_eq!(page.header("content-type"), "text/html; charset=utf-8");
    let policy = page.header("content-security-policy");
    assert!(
        policy.contains("default-src 'none'") && !policy.contains("unsafe"),
        "{policy}"
    );
    let again = browser.with("if-none-match", page.header("etag")).get("/");
    assert_eq!((again.status, &*again.body), (304, ""));
    assert_eq!(
        browser.with("if-none-match", "\"other\"").get("/").status,
        200
    );
}
