//! The calls of the API on one node.

use serde_json::{Value, json};

use super::*;

const GUID: &str = "e4d94c3f-c345-bad6-d759-ac6f42ea94f7";

#[test]
fn old_java_clients_get_only_the_fields_that_they_know() {
    let node = crate::support::TestNode::start(&[]);
    let old = Http::to(node.address()).with("user-agent", "Java/1.8.0");
    let schema = json!({"schema": "\"int\""});
    assert_eq!(
        old.post("/subjects/s/versions", &schema).ok(),
        json!({"id": 1})
    );
    assert_eq!(old.get("/schemas/ids/1?subject=s").ok(), schema);
    let new = old.with("confluent-accept-unknown-properties", "true");
    assert!(new.get("/schemas/ids/1").ok()["guid"].is_string());
}

#[test]
fn a_registered_schema_is_found_by_id_guid_version_and_text() {
    let (_node, http) = started();
    assert_eq!(http.get("/subjects").ok(), json!([]));
    http.get("/schemas/ids/1").error(40403);
    let spaced =
        r#"{ "name": "R", "type": "record", "fields": [{"type": {"type": "int"}, "name": "a"}] }"#;
    let registered = http
        .post("/subjects/s/versions", json!({"schema": spaced}))
        .ok();
    let text = record(&["a"]);
    let expected =
        json!({"id": 1, "version": 1, "guid": GUID, "schemaType": "AVRO", "schema": text});
    assert_eq!(registered, expected);
    assert_eq!(register(&http, "s", body(&["a"])), (1, 1));
    assert_eq!(register(&http, "s", body(&["a", "b?"])), (2, 2));
    assert_eq!(register(&http, "a%2Fb%20c", body(&["a", "b?"])), (2, 1));

    let first = http.get("/subjects/s/versions/1").ok();
    let more = json!({"subject": "s", "deleted": false, "ts": first["ts"].as_i64().unwrap()});
    assert_eq!(first, with(expected, more));
    assert_eq!(
        http.post("/subjects/s?normalize=False", json!({"schema": spaced}))
            .ok(),
        first
    );
    for path in [
        "/schemas/ids/1?subject=other",
        &format!("/schemas/guids/{GUID}"),
    ] {
        let found = http.get(path).ok();
        assert_eq!(
            (&found["schema"], &found["id"]),
            (&json!(text), &Value::Null)
        );
    }
    for path in ["/schemas/ids/1/schema", "/subjects/s/versions/1/schema"] {
        assert_eq!(http.get(path).body, text);
    }
    for (path, pointer, expected) in [
        ("/subjects", "", json!(["a/b c", "s"])),
        ("/subjects?subjectPrefix=a", "", json!(["a/b c"])),
        ("/subjects?offset=1&limit=1", "", json!(["s"])),
        ("/subjects/s/versions", "", json!([1, 2])),
        ("/subjects/s/versions/latest", "/id", json!(2)),
        ("/subjects/s/versions/-1", "/id", json!(2)),
        ("/schemas/ids/1?fetchMaxId=True", "/maxId", json!(2)),
        ("/schemas/ids/2?subject=s", "/version", json!(2)),
        ("/schemas/ids/2/subjects", "", json!(["a/b c", "s"])),
        (
            "/schemas/ids/1/versions",
            "",
            json!([{"subject": "s", "version": 1}]),
        ),
        (
            &format!("/schemas/guids/{GUID}/ids"),
            "",
            json!([{"context": ".", "id": 1}]),
        ),
        ("/schemas", "/1", first),
        ("/schemas?latestOnly=true", "/1/version", json!(2)),
        ("/schemas/types", "", json!(["JSON", "PROTOBUF", "AVRO"])),
        (
            "/associations/resources/-/t?resourceType=topic",
            "",
            json!([]),
        ),
    ] {
        assert_eq!(
            http.get(path).ok().pointer(pointer),
            Some(&expected),
            "{path}"
        );
    }
}

#[test]
fn bad_requests_get_the_codes_that_clients_know() {
    let (_node, http) = started();
    register(&http, "s", body(&["a"]));
    assert_eq!(
        http.get("/subjects/x/versions").error(40401),
        "Subject 'x' not found."
    );
    assert_eq!(
        http.get("/subjects/s/versions/9").error(40402),
        "Version 9 not found."
    );
    assert_eq!(
        http.get("/schemas/ids/99").error(40403),
        "Schema 99 not found"
    );
    assert_eq!(
        http.post("/subjects/s", body(&["b"])).error(40403),
        "Schema not found"
    );
    let new = "/subjects/x/versions";
    let typed = |format: &str, text: &str| json!({"schemaType": format, "schema": text});
    for (method, path, body, code) in [
        ("GET", "/subjects/s/versions/0", json!({}), 42202),
        ("GET", "/subjects/s/versions/abc", json!({}), 42202),
        ("GET", "/subjects/x/versions/latest", json!({}), 40401),
        ("GET", "/schemas/ids/abc", json!({}), 40403),
        ("GET", "/schemas/guids/abc", json!({}), 40403),
        ("GET", "/subjects?offset=-1", json!({}), 400),
        ("GET", "/contexts/a:b/subjects", json!({}), 400),
        ("GET", "/config/s", json!({}), 40408),
        ("GET", "/mode/s", json!({}), 40409),
        ("DELETE", "/config/s", json!({}), 40401),
        ("DELETE", "/mode/s", json!({}), 40401),
        ("PUT", "/config", json!({"compatibility": "SOME"}), 42203),
        ("PUT", "/config", json!({"normalize": "yes"}), 400),
        ("PUT", "/mode", json!({"mode": "SOME"}), 42204),
        ("PUT", "/mode", json!({"mode": "FORWARD"}), 42204),
        ("POST", "/subjects/x", body(&["a"]), 40401),
        ("POST", new, json!({}), 42201),
        ("POST", new, json!({"schema": 1}), 400),
        ("POST", new, typed("AVRO", "{"), 42201),
        ("POST", new, typed("XML", "<a/>"), 42201),
        ("POST", new, typed("JSON", &" 1".repeat(600_000)), 42209),
        ("POST", new, referring("s", 2), 42201),
        (
            "POST",
            new,
            with(body(&["a"]), json!({"version": 2})),
            42201,
        ),
        ("POST", new, with(body(&["a"]), json!({"id": 7})), 42205),
        (
            "POST",
            new,
            with(body(&["a"]), json!({"schemaTagsToAdd": [{}]})),
            42201,
        ),
        (
            "POST",
            new,
            with(body(&["a"]), json!({"ruleSet": {"domainRules": [{}]}})),
            42210,
        ),
        ("POST", "/subjects/__GLOBAL/versions", body(&["a"]), 42208),
        ("POST", "/subjects/a%0Ab/versions", body(&["a"]), 42208),
        (
            "POST",
            "/compatibility/subjects/s/versions/2",
            body(&["a"]),
            40402,
        ),
    ] {
        http.call(method, path, body).error(code);
    }
    assert_eq!(http.get("/subjects").ok(), json!(["s"]));
}

#[test]
fn media_types_are_negotiated() {
    let (_node, http) = started();
    let usual = "application/vnd.schemaregistry.v1+json";
    for (accept, answer) in [
        ("", usual),
        ("*/*", usual),
        ("application/json", "application/json"),
    ] {
        assert_eq!(
            http.with("accept", accept)
                .get("/subjects")
                .header("content-type"),
            answer
        );
    }
    http.with("accept", "text/html").get("/subjects").error(406);
    register(
        &http.with("content-type", "application/octet-stream"),
        "s",
        body(&["a"]),
    );
    http.with("content-type", "text/xml")
        .post("/subjects/s", body(&["a"]))
        .error(415);
}

#[test]
fn every_level_allows_what_the_manual_says() {
    let (_node, http) = started();
    set_level(&http, "/config", "none");
    register(&http, "s", body(&["a"]));
    register(&http, "s", body(&["a?", "b?"]));
    let changes = [&["a?", "c?"][..], &["a?", "c"], &["a?", "b"], &["b?"]];
    for (level, expected) in [
        ("NONE", [true, true, true, true]),
        ("BACKWARD", [true, false, true, true]),
        ("BACKWARD_TRANSITIVE", [true, false, false, true]),
        ("FORWARD", [true, true, true, true]),
        ("FORWARD_TRANSITIVE", [true, true, true, false]),
        ("FULL", [true, false, true, true]),
        ("FULL_TRANSITIVE", [true, false, false, false]),
    ] {
        set_level(&http, "/config/s", level);
        let answers = changes.map(|it| {
            http.post("/compatibility/subjects/s/versions", body(it))
                .ok()
        });
        assert_eq!(
            answers,
            expected.map(|it| json!({"is_compatible": it})),
            "{level}"
        );
    }
    let refusal = http.post("/subjects/s/versions", body(&["b?"])).error(409);
    assert!(refusal.starts_with(
        r#"Schema being registered is incompatible with an earlier schema for subject "s""#
    ));
    for part in [
        "READER_FIELD_MISSING_DEFAULT_VALUE",
        "oldSchemaVersion: 1",
        "'FULL_TRANSITIVE'",
    ] {
        assert!(refusal.contains(part), "{refusal}");
    }
    let test = |path: &str, body| {
        http.post(&format!("/compatibility/subjects/{path}"), body)
            .ok()
    };
    assert_eq!(
        test("s/versions/latest", body(&["b?"]))["is_compatible"],
        true
    );
    assert_eq!(test("s/versions/1", body(&["b?"]))["is_compatible"], false);
    assert_eq!(
        test("new/versions/latest?verbose=true", body(&[])),
        json!({"is_compatible": true, "messages": []})
    );
    let invalid = test("s/versions?verbose=true", json!({"schema": "{"}));
    assert!(
        invalid["messages"][0]
            .as_str()
            .unwrap()
            .starts_with("Invalid schema")
    );
    assert_eq!(
        http.post("/subjects/s/versions?force=true", body(&["b?"]))
            .ok()["version"],
        3
    );
}

#[test]
fn json_schema_and_protobuf_are_registered_and_compared() {
    let (_node, http) = started();
    let object = |properties: Value| json!({"schemaType": "JSON", "schema": json!({"type": "object", "properties": properties}).to_string()});
    register(&http, "j", object(json!({})));
    let wider = object(json!({"a": {"type": "string"}}));
    assert!(
        http.post("/subjects/j/versions", &wider)
            .error(409)
            .contains("LENIENT")
    );
    assert!(
        http.post("/subjects/j/versions", body(&[]))
            .error(409)
            .contains("different schema type")
    );
    http.put("/config", json!({"compatibilityPolicy": "lenient"}))
        .ok();
    assert_eq!(register(&http, "j", wider), (2, 2));

    let proto = |text: &str| json!({"schemaType": "PROTOBUF", "schema": text});
    let unordered = "syntax = \"proto3\"; message M { int32 b = 2; int32 a = 1; }";
    let ordered = "syntax = \"proto3\"; message M { int32 a = 1; int32 b = 2; }";
    assert_eq!(register(&http, "p", proto(ordered)), (3, 1));
    let serialized = http.get("/schemas/ids/3?format=serialized").ok()["schema"].clone();
    assert!(!serialized.as_str().unwrap().contains("message"));
    assert_eq!(
        register(&http, "p", proto(serialized.as_str().unwrap())),
        (3, 1)
    );
    http.post("/subjects/p", proto(unordered)).error(40403);
    assert_eq!(
        http.post("/subjects/p?normalize=true", proto(unordered))
            .ok()["id"],
        3
    );
    http.put("/config/p", json!({"normalize": true})).ok();
    assert_eq!(register(&http, "p", proto(unordered)), (3, 1));
}

#[test]
fn a_version_is_deleted_softly_and_then_permanently() {
    let (_node, http) = started();
    register(&http, "s", body(&["a"]));
    register(&http, "s", body(&["a", "b?"]));
    http.delete("/subjects/s/versions/1?permanent=true")
        .error(40407);
    assert_eq!(http.delete("/subjects/s/versions/1").ok(), 1);
    http.delete("/subjects/s/versions/1").error(40406);
    http.get("/subjects/s/versions/1").error(40402);
    http.post("/subjects/s", body(&["a"])).error(40403);
    assert_eq!(
        http.post("/subjects/s?deleted=true", body(&["a"])).ok()["deleted"],
        true
    );
    assert_eq!(http.get("/schemas/ids/1/schema").body, record(&["a"]));
    for (query, expected) in [
        ("", json!([2])),
        ("deleted=true", json!([1, 2])),
        ("deletedOnly=true", json!([1])),
        ("deletedAsNegative=true", json!([-1, 2])),
    ] {
        assert_eq!(
            http.get(&format!("/subjects/s/versions?{query}")).ok(),
            expected
        );
    }
    assert_eq!(register(&http, "s", body(&["a"])), (1, 3));
    assert_eq!(
        http.get("/subjects/s/versions?deleted=true").ok(),
        json!([2, 3])
    );
    assert_eq!(http.delete("/subjects/s/versions/latest").ok(), 3);
    assert_eq!(http.delete("/subjects/s/versions/3?permanent=true").ok(), 3);
    http.get("/schemas/ids/1").error(40403);
}

#[test]
fn a_subject_starts_again_after_a_permanent_delete_but_ids_do_not() {
    let (_node, http) = started();
    register(&http, "s", body(&["a"]));
    set_level(&http, "/config/s", "FULL");
    http.delete("/subjects/s?permanent=true").error(40405);
    assert_eq!(http.delete("/subjects/s").ok(), json!([1]));
    http.delete("/subjects/s").error(40404);
    http.get("/subjects/s/versions").error(40401);
    assert_eq!(http.get("/subjects").ok(), json!([]));
    assert_eq!(http.get("/subjects?deletedOnly=true").ok(), json!(["s"]));
    assert_eq!(register(&http, "s", body(&["other"])), (2, 2));
    assert_eq!(http.delete("/subjects/s").ok(), json!([2]));
    assert_eq!(
        http.delete("/subjects/s?permanent=true").ok(),
        json!([1, 2])
    );
    http.delete("/subjects/s").error(40401);
    http.get("/config/s").error(40408);
    assert_eq!(register(&http, "s", body(&["a"])), (3, 1));
}

#[test]
fn a_referenced_version_cannot_be_deleted() {
    let (_node, http) = started();
    register(&http, "inner", body(&["a"]));
    assert_eq!(register(&http, "outer", referring("inner", -1)), (2, 1));
    assert_eq!(
        http.get("/schemas/ids/2").ok()["references"],
        referring("inner", 1)["references"]
    );
    assert_eq!(
        http.get("/subjects/inner/versions/1/referencedby").ok(),
        json!([2])
    );
    let resolved = http.get("/schemas/ids/2/schema?format=resolved").body;
    assert!(resolved.contains(&record(&["a"])), "{resolved}");
    assert_eq!(
        http.post("/subjects/outer", json!({"schema": resolved}))
            .ok()["id"],
        2
    );

    assert!(
        http.delete("/subjects/inner")
            .error(42206)
            .contains("version 1 of outer")
    );
    http.delete("/subjects/inner/versions/1").error(42206);
    http.delete("/subjects/outer").ok();
    assert_eq!(
        http.get("/subjects/inner/versions/1/referencedby").ok(),
        json!([])
    );
    http.delete("/subjects/inner").ok();
    http.post("/subjects/other/versions", referring("inner", 1))
        .error(42201);
    http.delete("/subjects/inner?permanent=true").error(42206);
    http.delete("/subjects/outer?permanent=true").ok();
    http.delete("/subjects/inner?permanent=true").ok();
}
