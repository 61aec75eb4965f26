//! Schemas keep their ids, whatever registry the source has.

use serde_json::json;

use super::*;
use crate::http::client::Http;

#[test]
fn records_that_redpanda_ignores_are_ignored() {
    let source = Site::start(&["schema.registry.topic=unused"]);
    let target = Site::start(&[]);
    let raced = [
        ("int", 1, 0),
        ("long", 1, 0),
        ("float", 2, 1),
        ("long", 2, 3),
        ("float", 3, 4),
    ];
    let lines = raced.map(|(kind, id, seq)| {
        let key = json!({ "keytype": "SCHEMA", "subject": kind, "version": 1, "magic": 1, "seq": seq, "node": 0 });
        format!("{key}={}\n", json!({ "id": id, "schema": json!(kind).to_string() }))
    });
    let deletion = r#"{"keytype":"DELETE_SUBJECT","subject":"int","magic":0,"seq":5,"node":0}={"subject":"int"}"#;
    source
        .at
        .ok("topic create _schemas -c cleanup.policy=compact");
    source
        .at
        .ok_with(&(lines.concat() + deletion), "produce _schemas -K =");
    target.link(&source, "");
    target.at.ok("link verify old");
    let here = Http::to(target.node.address());
    assert_eq!(here.get("/schemas/ids/2").ok()["schema"], r#""long""#);
    assert_eq!(here.get("/subjects").ok(), json!(["float", "long"]));
}

#[test]
fn a_registry_with_only_http_is_copied_with_its_ids() {
    let [source, target] = [(); 2].map(|()| Site::start(&[]));
    let [there, here] = [&source, &target].map(|it| Http::to(it.node.address()));
    let create = format!(
        "link create old --from {} --topics .* --dry-run",
        source.node.address()
    );
    assert!(target.warnings(&create).contains("klamm schema copy"));
    let import = |subject: &str, body: Value| {
        there
            .post(&format!("/subjects/{subject}/versions"), body)
            .ok()
    };
    there.put("/mode", json!({ "mode": "IMPORT" })).ok();
    import(
        "part",
        json!({ "id": 100_009, "version": 3, "schema": r#"{"type":"fixed","name":"Part","size":1}"# }),
    );
    let references = json!([{ "name": "Part", "subject": "part", "version": 3 }]);
    import(
        "a%2Fwhole",
        json!({ "id": 100_002, "schema": r#"["Part"]"#, "references": references, "metadata": { "properties": { "a": "b" } } }),
    );
    import(
        "gone",
        json!({ "id": 100_003, "schemaType": "JSON", "schema": "{}" }),
    );
    import(":.other:x", json!({ "id": 7, "schema": r#""int""# }));
    there.delete("/subjects/gone").ok();
    there
        .put("/config/part", json!({ "compatibility": "NONE" }))
        .ok();
    there
        .put("/config/:.other:", json!({ "compatibility": "FULL" }))
        .ok();

    let copy = format!("schema copy --from http://{}", source.node.address());
    assert_eq!(
        target.at.ok(&format!("{copy} --dry-run")),
        "Would copy 4 of 4 versions.\n"
    );
    assert_eq!(target.at.json(&copy)["new_versions"], 4);
    for path in [
        "/subjects",
        "/config/part",
        "/config/:.other:",
        "/subjects/part/versions",
        "/schemas/ids/100003/schema",
        "/subjects/:.other:x/versions",
    ] {
        assert_eq!(here.get(path).ok(), there.get(path).ok(), "{path}");
    }
    assert_eq!(
        here.get("/schemas/ids/100002").ok()["metadata"]["properties"]["a"],
        "b"
    );
    let register = || here.post("/subjects/new/versions", json!({ "schema": r#""long""# }));
    assert_eq!(register().status, 422);
    assert_eq!(
        target.at.json(&format!("{copy} --finish"))["new_versions"],
        0
    );
    there.delete("/config/part").ok();
    assert!(target.at.ok(&copy).contains("keeps its mode"));
    assert_eq!(here.get("/config/part").status, 404);
    assert_eq!(register().ok()["id"], 100_010);

    import("new", json!({ "id": 100_010, "schema": r#""float""# }));
    for option in ["--dry-run", "--finish"] {
        let says = [
            "Version 1 of new",
            "belongs to another schema",
            "only if no record",
        ];
        target.at.fails(1, &format!("{copy} {option}"), &says);
    }
    assert_eq!(here.get("/mode").ok()["mode"], "READWRITE");
}

#[test]
fn an_id_with_the_same_schema_in_both_registries_is_no_conflict() {
    let [source, target] = [(); 2].map(|()| Site::start(&[]));
    for (site, subject, schema) in [
        (&source, "theirs", r#""int""#),
        (&source, ":.other:theirs", r#""long""#),
        (&target, "ours", r#""int""#),
    ] {
        let path = format!("/subjects/{subject}/versions");
        let registered = Http::to(site.node.address()).post(&path, json!({ "schema": schema }));
        assert_eq!(registered.ok()["id"], 1);
    }
    let copy = format!("schema copy --from http://{}", source.node.address());
    assert_eq!(target.at.json(&copy)["new_versions"], 2);
    let create = format!(
        "link create old --from {} --topics .*",
        source.node.address()
    );
    target
        .at
        .fails(1, &create, &["stores the schemas of this cluster"]);
}
