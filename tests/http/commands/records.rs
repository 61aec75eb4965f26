//! `klamm produce` and `klamm consume` with schemas.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::start;
use crate::http::client::Http;

const ALL: &str = "--from-beginning --exit-at-end";

/// A line of `--input json` with these bytes as its value.
pub fn raw(value: &[u8]) -> String {
    format!(
        "{}\n",
        json!({"value_base64": BASE64_STANDARD.encode(value)})
    )
}

fn parsed(lines: &str) -> Vec<Value> {
    let each = lines.lines().map(|it| serde_json::from_str(it).unwrap());
    each.collect()
}

#[test]
fn avro_is_encoded_and_decoded_with_all_filters() {
    let (_node, at) = start();
    at.ok("topic create orders --partitions 3");
    at.ok_with("\"string\"", "schema register orders-key -");
    at.ok("schema register orders-value 1.avsc");
    let produce = "produce orders -K = --encode=key,value --null-marker NULL";
    at.ok_with(
        "ann={\"id\":1}\r\n\r\n",
        &format!("{produce} --value-schema-id 2"),
    );
    at.ok_with(
        "ann={\"id\":2,\"note\":\"late\"}",
        &format!("{produce} --value-schema 2.avsc"),
    );
    at.ok_with(
        "\"ann\"={\"id\":3}",
        &format!("{produce} --value-version 1"),
    );
    at.ok_with("ann={\"id\":4}\nann=NULL\n7={\"id\":5}", produce);

    let consume = |more: &str| at.ok(&format!("consume orders {ALL} {more}"));
    let of_ann =
        "{\"id\":1}\n{\"id\":2,\"note\":\"late\"}\n{\"id\":3}\n{\"id\":4,\"note\":null}\nnull\n";
    assert_eq!(consume("--decode --key ann"), of_ann);
    assert_eq!(consume("--decode --key 7 --format %k:%V"), "\"7\":20");
    assert_eq!(
        consume("--decode --grep \"id\":3 --print key"),
        "\"ann\"\t{\"id\":3}\n"
    );
    let late = "consume orders --decode --last 1 --grep \"note\":\"la";
    let late = at.json(late);
    assert_eq!(late["value"], json!({"id": 2, "note": "late"}));
    assert_eq!(
        (&late["key"], &late["value_schema_id"]),
        (&json!("ann"), &json!(3))
    );
    let only_values = at.json(&format!("consume orders {ALL} --decode=value --grep late"));
    assert_eq!(only_values["key"], "\0\0\0\0\x01\x06ann");
    // The bytes of Confluent's serializers, which are printed unchanged without the option.
    assert_eq!(consume("--grep late"), "\0\0\0\0\x03\x04\x02\x08late\n");
    let shared = consume("--decode --share-group workers");
    assert!(
        shared.lines().count() == 6 && shared.contains("{\"id\":3}\n"),
        "{shared}"
    );

    at.ok("topic create copy");
    let copy = "produce copy --input json --ignore-partitions --value-subject orders-value";
    at.ok_with(&consume("--decode --key 7 --output json"), copy);
    at.ok_with(r#"{"value": "{\"id\": 9007199254740993}"}"#, copy);
    assert_eq!(
        at.ok(&format!("consume copy {ALL} --decode --print key")),
        "\"7\"\t{\"id\":5,\"note\":null}\nnull\t{\"id\":9007199254740993,\"note\":null}\n"
    );
}

#[test]
fn errors_name_the_line_and_the_field() {
    let (_node, at) = start();
    at.ok("topic create orders");
    let produce = "produce orders --encode";
    at.fails(1, produce, &["\"orders-value\" does not exist"]);
    at.ok("schema register orders-value 2.avsc");
    let ran = at.pipe("{\"id\":1}\n\n{\"id\":2,\"note\":5}\n", produce);
    ran.failed(3, produce, &["line 3", "note", "1 record was already"]);
    at.fails(
        2,
        "produce orders --value-message A",
        &["only for Protobuf"],
    );
    at.fails(
        2,
        "produce orders --key-version 1 --key-schema-id 1",
        &["cannot be used"],
    );
}

#[test]
fn references_are_followed_in_every_format_and_in_contexts() {
    let (_node, at) = start();
    at.file(
        "inner.proto",
        "syntax = \"proto3\"; message Inner { string id = 1; }",
    );
    let outer =
        "syntax = \"proto3\"; import \"inner.proto\"; message A {} message B { Inner of = 1; }";
    at.file("outer.proto", outer);
    let outer = r#"{"type":"record","name":"B","fields":[{"name":"of","type":"Order"}]}"#;
    at.file("outer.avsc", outer);
    at.file("inner.json", r#"{"type":"object","required":["id"]}"#);
    at.file(
        "outer.json",
        r#"{"properties":{"of":{"$ref":"inner.json"}}}"#,
    );
    for line in [
        ":.eu:order 1.avsc",
        ":.eu:avro-value outer.avsc --reference Order=order@1",
        ":.eu:proto-value outer.proto",
        ":.eu:inner inner.json",
        ":.eu:json-value outer.json --reference inner.json=inner",
        "other 2.avsc",
    ] {
        at.ok(&format!("schema register {line}"));
    }
    for (topic, value, more) in [
        ("avro", "{\"of\":{\"id\":1}}\n", ""),
        ("proto", "{\"of\":{\"id\":\"x\"}}\n", "--value-message B"),
        ("json", "{\"of\":{\"id\":1.50}}\n", ""),
    ] {
        at.ok(&format!("topic create {topic}"));
        let produce = format!("produce {topic} --value-subject :.eu:{topic}-value {more}");
        at.ok_with(value, &produce);
        at.pipe("{\"of\":5}", &produce)
            .failed(1, &produce, &["line 1", "of"]);
        let consume = format!("consume {topic} {ALL} --decode --schema-context eu");
        assert_eq!(at.ok(&consume), value);
    }
}

#[test]
fn header_can_name_the_schema() {
    let (node, at) = start();
    at.ok("topic create t");
    at.file(
        "a.proto",
        "syntax = \"proto3\"; message A {} message B { int32 n = 1; }",
    );
    at.ok("schema register t-value a.proto");
    let stored = Http::to(node.address())
        .get("/subjects/t-value/versions/1")
        .ok();
    let guid: uuid::Uuid = stored["guid"].as_str().unwrap().parse().unwrap();
    for id in [&[0, 0, 0, 0, 1], &[&[1], &guid.as_bytes()[..]].concat()[..]] {
        // The position of the second message.
        let header = BASE64_STANDARD.encode([id, &[2, 2]].concat());
        let headers = json!([{"key": "__value_schema_id", "value_base64": header}]);
        let record = json!({"value": "\x08\x05", "headers": headers});
        at.ok_with(&record.to_string(), "produce t --input json");
    }
    let decoded = at.ok(&format!("consume t {ALL} --decode --output json"));
    assert_eq!(parsed(&decoded)[1]["value_schema_id"], guid.to_string());
    at.ok_with(&decoded, "produce t --input json");
    at.ok_with(&decoded, "produce t --input json --value-message B");
    assert_eq!(
        at.ok(&format!("consume t {ALL} --decode")),
        "{\"n\":5}\n".repeat(6)
    );
}

#[test]
fn record_that_cannot_be_decoded_is_printed_and_reported() {
    let (_node, at) = start();
    at.ok("topic create t");
    at.ok("schema register t-value 1.avsc");
    let values: [&[u8]; 4] = [
        b"\0\0\0\0\x01\x02",
        b"plain",
        b"\0\0\0\0\x09x",
        b"\0\0\0\0\x01\xff",
    ];
    at.ok_with(&values.map(raw).concat(), "produce t --input json");
    let consume = format!("consume t {ALL} --decode");
    assert_eq!(at.ok(&format!("{consume} -n 2")), "{\"id\":1}\nplain\n");

    let ran = at.run(&format!("{consume} --output json"));
    let says = [
        "offset 2 of t-0: the registry has no schema 9",
        "offset 3",
        "2 of 3",
    ];
    ran.failed(3, &consume, &says);
    let records = parsed(&ran.stdout);
    assert_eq!(records[2]["value"], "\0\0\0\0\tx");
    assert_eq!(
        records[3]["value_base64"],
        BASE64_STANDARD.encode(values[3])
    );
    assert!(records[3]["value_error"].is_string());
    at.fails(3, &format!("{consume} --grep nothing"), &says);
}

#[test]
fn decoded_copy_keeps_messages_nulls_and_tombstones() {
    let (_node, at) = start();
    let messages = "message A { int32 n = 1; } message B { int32 n = 1; }";
    at.file(
        "a.proto",
        format!("syntax = \"proto3\"; package p; {messages}"),
    );
    at.ok("schema register proto a.proto");
    at.ok_with("{}", "schema register json - --format json");
    at.ok_with("\"null\"", "schema register avro - --format avro");
    let second = "--key-message B --value-message B";
    for (name, text, more, message) in [
        ("proto", "{\"n\":5}", second, json!("p.B")),
        ("json", "null", "", Value::Null),
        ("avro", "null", "", Value::Null),
    ] {
        at.ok(&format!("topic create {name} --partitions 1"));
        let produce = format!("produce {name} --key-subject {name} --value-subject {name}");
        at.ok_with(
            &format!("{text}={text}\n{text}=NULL"),
            &format!("{produce} -K = --null-marker NULL {more}"),
        );
        let consume = format!("consume {name} {ALL} --output json");
        let decoded = at.ok(&format!("{consume} --decode"));
        assert_eq!(parsed(&decoded)[0]["value_message"], message);
        at.ok_with(&decoded, &format!("{produce} --input json"));
        let mut records = parsed(&at.ok(&consume));
        records.iter_mut().for_each(|it| it["offset"] = Value::Null);
        assert_eq!(records[..2], records[2..], "{name}");
    }
}

#[test]
fn context_works_with_a_subject_of_any_name() {
    let (_node, at) = start();
    at.ok("topic create t");
    at.ok("schema register :.eu:other 1.avsc");
    at.ok_with("{\"id\":1}", "produce t --value-subject :.eu:other");
    let consume = format!("consume t {ALL} --decode --schema-context .eu");
    assert_eq!(at.ok(&consume), "{\"id\":1}\n");
}
