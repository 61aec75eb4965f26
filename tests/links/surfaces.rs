//! The schema registry, metrics and the console know links.

use serde_json::json;

use super::*;
use crate::http::client::Http;

#[test]
fn schemas_keep_their_ids_and_change_only_after_the_promotion() {
    let (source, target) = (Site::start(&[]), Site::start(&[]));
    let [there, here] = [&source, &target].map(|it| Http::to(it.node.address()));
    let register = |http: &Http, kind: &str| {
        http.post(
            &format!("/subjects/{kind}/versions"),
            json!({ "schema": format!("\"{kind}\"") }),
        )
    };
    register(&there, "int").ok();
    target.link(&source, "");
    assert_eq!(register(&there, "string").ok()["id"], 2);
    eventually("the schema", || {
        (here.get("/schemas/ids/2").status == 200).then_some(())
    });
    let refused = register(&here, "long");
    assert!(
        refused.status == 422 && refused.body.contains("link old"),
        "{refused:?}"
    );
    assert!(
        target
            .at
            .ok("config describe --topic _schemas")
            .contains("on-ack")
    );
    target.at.ok("link promote old --quiet-for 0");
    assert_eq!(register(&here, "long").ok()["id"], 3);
}

#[test]
fn the_lag_of_a_slow_link_is_shown_everywhere() {
    let (mut source, target) = (
        Site::start(&[]),
        Site::start(&["http.listener=127.0.0.1:0"]),
    );
    source.client.create_topic("t", &[]);
    (0..200).for_each(|_| _ = source.client.produce("t", &[&[b'x'; 16_000]]));
    target.link(&source, "--rate 32KiB");
    target.await_status("The first copy needs about");
    let status = target.status();
    assert!(
        status["lag"].as_i64() > Some(0) && status["is_first_copy_complete"] == false,
        "{status}"
    );
    let metrics = Http::to(target.node.node().http().unwrap())
        .get("/metrics")
        .body;
    let lag = metrics
        .lines()
        .find_map(|it| it.strip_prefix(r#"klamm_link_lag_records{link="old",topic="t"} "#));
    assert!(lag.is_some_and(|it| it != "0"), "{lag:?}");
    let console = Http::to(target.node.address());
    assert_eq!(console.get("/console/api/topics").ok()[0]["link"], "old");
    assert!(console.get("/console/api/topics/t").ok()["mirror"]["lag"].as_i64() > Some(0));
    target.at.ok("link alter old --rate 0");
    target.await_status("The first copy is complete");
}
