//! Schemas keep their meaning, and those of other registries keep their ids.

use serde_json::{Value, json};

use super::*;

fn proto(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": text})
}

fn with_rate(default: &str) -> Value {
    proto(&format!(
        "message Loan {{ optional double rate = 1 [default = {default}]; }}"
    ))
}

#[test]
fn normalized_schemas_with_different_defaults_are_different_versions() {
    let (_node, http) = started();
    http.put("/config", json!({"normalize": true})).ok();
    assert_eq!(register(&http, "s", with_rate("0")), (1, 1));
    assert_eq!(register(&http, "s", with_rate("0.0004")), (2, 2));
    assert_eq!(register(&http, "s", with_rate("4e-4")), (2, 2));
    let text = http.get("/schemas/ids/2/schema").body;
    assert!(text.contains("[default = 0.0004]"), "{text}");
}

#[test]
fn a_text_that_confluent_has_stored_is_imported_unchanged_and_found_again() {
    let (_node, http) = started();
    let stored = "\nmessage Loan {\n  optional double rate = 1 [default = 0];\n  optional bytes mark = 2 [default = \"é\0\"];\n}\n";
    set_mode(&http, "/mode", "IMPORT");
    register(&http, "s", with(proto(stored), json!({"id": 7})));
    set_mode(&http, "/mode", "READWRITE");
    assert_eq!(http.get("/schemas/ids/7/schema").body, stored);

    let file = proto(
        r"message Loan { optional bytes mark = 2 [default = '\351\0']; optional double rate = 1 [default = 0.0004]; }",
    );
    for path in ["/subjects/s", "/subjects/s/versions"] {
        let found = http.post(&format!("{path}?normalize=true"), &file).ok();
        assert_eq!(found["id"], 7);
    }
}

#[test]
fn only_new_avro_schemas_need_valid_names() {
    let (_node, http) = started();
    let refusal = http
        .post(&versions("s"), body(&["first-name"]))
        .error(42201);
    assert!(refusal.contains("first-name"), "{refusal}");
    http.put("/config/s", json!({"validateNewSchemas": false}))
        .ok();
    assert_eq!(register(&http, "s", body(&["first-name"])), (1, 1));
    assert_eq!(register(&http, "s", body(&["first-name", "2?"])), (2, 2));
}

#[test]
fn protobuf_fields_must_not_be_reserved_in_the_text_or_the_metadata() {
    let (_node, http) = started();
    let reusing = proto("message A { reserved 1; optional int32 a = 1; }");
    let refusal = http.post(&versions("s"), reusing).error(42201);
    assert!(refusal.contains("reserved number 1"), "{refusal}");

    http.put("/config", json!({"validateFields": true})).ok();
    let reserving = |names: &str| {
        let schema = proto("message A { optional int32 a = 1; oneof o { int32 b = 2; } }");
        let metadata = json!({"properties": {"confluent:reserved": names}});
        with(schema, json!({ "metadata": metadata }))
    };
    for name in ["a", "b", "2"] {
        let refusal = http.post(&versions("s"), reserving(name)).error(409);
        assert!(refusal.contains(&format!("reserved field {name}")));
    }
    register(&http, "s", reserving("c, 3"));
}
