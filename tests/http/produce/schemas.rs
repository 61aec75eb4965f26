//! Records with schemas, in both versions.

use klamm_base::metadata::access::{AclOperation, AclResourceType};

use super::super::secured;
use super::*;
use crate::support::TestNode;

const AVRO: &str =
    r#"{"type":"record","name":"shop.Order","fields":[{"name":"n","type":["null","int"]}]}"#;
const JSON_SCHEMA: &str =
    r#"{"title":"Order","type":"object","properties":{"n":{"type":"integer"}}}"#;
const PROTOBUF: &str = r#"syntax = "proto3"; message Order { int32 n = 1; }"#;

/// The name of the format, a schema, a matching value, and its bytes after the schema id.
fn formats() -> [(&'static str, &'static str, Value, &'static [u8]); 3] {
    [
        ("avro", AVRO, json!({"n": {"int": 5}}), &[2, 10]),
        ("jsonschema", JSON_SCHEMA, json!({"n": 5}), br#"{"n":5}"#),
        ("protobuf", PROTOBUF, json!({"n": 5}), &[0, 8, 5]),
    ]
}

fn framed(id: &Value, payload: &[u8]) -> Vec<u8> {
    [
        &[0][..],
        &(id.as_i64().unwrap() as i32).to_be_bytes(),
        payload,
    ]
    .concat()
}

#[test]
fn v2_registers_and_uses_schemas_of_all_formats() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    for (format, schema, value, payload) in formats() {
        let post = |body: Value| v2(&http, format).post(&format!("/topics/{format}"), body);
        let records = json!([{"key": value, "value": value}, {"key": value}]);
        let answer =
            post(json!({"records": records, "key_schema": schema, "value_schema": schema}));
        let id = &answer.ok()["value_schema_id"];
        assert_eq!(
            &http.get(&format!("/subjects/{format}-key/versions/1")).ok()["id"],
            id
        );
        post(json!({"records": [{"value": value}], "value_schema_id": id})).ok();

        let wrong =
            json!({"records": [{"value": value}, {"value": {"n": "x"}}], "value_schema_id": id});
        assert!(post(wrong).error(42203).contains("records[1]"));
        post(json!({"records": [{}], "value_schema": "{{"})).error(42205);
        post(json!({"records": [{}], "value_schema_id": 999})).error(42207);

        let records = stored(node.address(), format, 0);
        let bytes = Some(framed(id, payload).into());
        assert_eq!(records[0].key, bytes);
        let values: Vec<_> = records.into_iter().map(|it| it.value).collect();
        assert_eq!(values, [bytes.clone(), None, bytes]);
    }
    let avro_id = json!({"records": [{}], "value_schema_id": 1});
    v2(&http, "protobuf")
        .post("/topics/avro", avro_id)
        .error(42205);
}

#[test]
fn v3_finds_schemas_by_text_id_and_version() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    for (format, schema, data, payload) in formats() {
        let kind = format.to_uppercase();
        let first = json!({"value": {"type": kind, "schema": schema, "data": data}});
        let shape = send(&http, format, &[first])[0]["value"].clone();
        let id = &shape["schema_id"];
        let (subject, size) = (format!("{format}-value"), 5 + payload.len());
        let expected = json!({"type": kind, "subject": subject, "schema_id": id, "schema_version": 1, "size": size});
        assert_eq!(shape, expected);

        let values = [
            json!({"schema_id": id, "data": data}),
            json!({"data": {"n": "x"}}),
            json!({"schema_version": 1, "data": data}),
            json!({"schema_version": 2, "data": data}),
            json!({"subject": "unknown", "data": data}),
            json!({"data": data}),
        ];
        let receipts = send(&http, format, &values.map(|it| json!({"value": it})));
        assert_eq!(
            each(&receipts, "error_code"),
            json!([200, 400, 200, 400, 422, 200])
        );
        assert_eq!(
            each(&receipts, "value"),
            json!([shape, null, shape, null, null, shape])
        );
        let stored = stored(node.address(), format, 0).into_iter();
        let stored: Vec<_> = stored.map(|it| it.value.unwrap()).collect();
        assert_eq!(stored, vec![framed(id, payload); 4]);
    }
}

#[test]
fn v3_names_subjects_by_their_strategy() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let key = |field: &str, name: &str| json!({"key": {"type": "AVRO", "schema": AVRO, field: name, "data": {"n": null}}});
    let strategy = |name| key("subject_name_strategy", name);
    let mut records = ["TOPIC_NAME", "RECORD_NAME", "TOPIC_RECORD_NAME"]
        .map(strategy)
        .to_vec();
    records.push(json!({"key": {"schema_id": 1, "subject_name_strategy": "RECORD_NAME"}}));
    // More subjects than a request keeps at a time.
    let named: Vec<_> = (0..18).map(|it| format!("s{it}")).collect();
    records.extend(named.iter().map(|name| key("subject", name)));
    let receipts = send(&http, "t", &records);
    let subjects: Vec<_> = receipts
        .iter()
        .map(|it| it["key"]["subject"].as_str().unwrap())
        .collect();
    assert_eq!(
        subjects[..4],
        ["t-key", "shop.Order", "t-shop.Order", "shop.Order"]
    );
    assert_eq!(subjects[4..], named);
}

#[test]
fn schemas_without_a_registry_name_the_key() {
    let node = TestNode::start(&["schema.registry.enable=false"]);
    let http = Http::to(node.address());
    let body = json!({"records": [{"value": 1}], "value_schema": "\"int\""});
    let message = v2(&http, "avro").post("/topics/t", body).error(42206);
    assert!(message.contains("schema.registry.enable"), "{message}");
    let receipts = send(&http, "t", &[json!({"value": {"data": 1}}), json!({})]);
    assert_eq!(each(&receipts, "error_code"), json!([422, 200]));
    assert!(
        receipts[0]["message"]
            .as_str()
            .unwrap()
            .contains("schema.registry.enable")
    );
}

#[test]
fn caller_without_the_right_to_write_registers_no_schema() {
    let node = secured::node(&[]);
    let admin = secured::user(&node, "admin");
    create_topic(&admin, "t", 1, &[]);
    secured::allow(
        &node,
        "alice",
        AclOperation::All,
        AclResourceType::Subject,
        "*",
    );
    secured::allow(
        &node,
        "alice",
        AclOperation::Write,
        AclResourceType::Topic,
        "other",
    );
    let alice = secured::user(&node, "alice");
    let body = json!({"records": [{"value": 1}], "value_schema": "\"int\""});
    v2(&alice, "avro").post("/topics/t", body).error(40301);
    assert_eq!(admin.get("/subjects").ok(), json!([]));

    secured::allow(
        &node,
        "bob",
        AclOperation::Write,
        AclResourceType::Topic,
        "t",
    );
    let foreign =
        json!({"value": {"type": "AVRO", "schema": "\"int\"", "subject": "s", "data": 1}});
    let receipts = send(&secured::user(&node, "bob"), "t", &[foreign]);
    assert_eq!(receipts[0]["error_code"], 40301);
    assert_eq!(admin.get("/subjects").ok(), json!([]));
}
