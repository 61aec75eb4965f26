//! Records and mistakes that the generators do not produce.

use bytes::Bytes;
use serde_json::{Value, json};

use super::topic::{Keeps, Stored, Topic};
use super::ways::{self, consume, download, post_v2, post_v3, produce, read, readable_data};
use crate::support::TestNode;

const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"id","type":"long"}]}"#;

fn framed(prefix: &[u8], payload: &[u8]) -> Option<Bytes> {
    Some([prefix, payload].concat().into())
}

fn with_value(value: Option<Bytes>) -> Stored {
    Stored {
        value,
        ..Stored::default()
    }
}

/// A topic with one record of this schema.
fn topic_with(node: &TestNode, format: &str, schema: &str, payload: &[u8]) -> Topic {
    let mut topic = Topic::create(node, "t");
    let prefix = topic.register(format, schema);
    topic.write(vec![with_value(framed(&prefix, payload))]);
    topic
}

#[test]
fn rest_rejects_a_plain_decimal_and_names_the_parameter() {
    let node = TestNode::start(&[]);
    let decimal = r#"{"type":"bytes","logicalType":"decimal","precision":18,"scale":2}"#;
    let topic = topic_with(&node, "AVRO", decimal, b"\x04\xe2");
    let shown = read(&topic, None);
    assert_eq!(shown[0].parsed("value"), "12.50");
    let message = post_v2(&topic, "avro", "", &shown).error(42203);
    for advice in ["?spelling=plain", "?spelling=avro"] {
        assert!(message.contains(advice), "{message}");
    }
    post_v2(&topic, "avro", "?spelling=other", &shown).error(400);
    post_v2(&topic, "avro", "", &read(&topic, Some("avro"))).ok();
    topic.assert_copied(Keeps::Nothing, "Avro's own spelling");
}

#[test]
fn encoded_null_does_not_become_a_tombstone() {
    let node = TestNode::start(&[]);
    let topic = topic_with(&node, "AVRO", r#"["null","int"]"#, b"\0");
    ways::decoded_by_consume(&topic);
    post_v3(&topic, "", &read(&topic, None), &readable_data);
    topic.assert_copied(Keeps::All, "readable");
}

#[test]
fn dump_keeps_the_version_of_each_record_and_the_bytes_of_keys() {
    let node = TestNode::start(&[]);
    let mut topic = Topic::create(&node, "t");
    let first = topic.register("JSON", r#"{"type":"object"}"#);
    let second = topic.register("JSON", r#"{"type":["object","string"]}"#);
    let header = |name: &'static str| (Bytes::from(name), framed(&first, b""));
    topic.write(vec![
        Stored {
            key: framed(&first, br#"{"id": 1}"#),
            value: framed(&second, br#""{}""#),
            headers: vec![(Bytes::from_static(b"\xff"), None)],
            ..Stored::default()
        },
        Stored {
            key: Some(r#"{"id":1}"#.into()),
            value: Some("{}".into()),
            headers: vec![header("__key_schema_id"), header("__value_schema_id")],
            timestamp: -1,
            ..Stored::default()
        },
    ]);
    produce(&topic, &consume(&topic, "--decode"), "");
    topic.assert_copied(Keeps::All, "consume --decode");
}

#[test]
fn edited_json_wins_over_the_original_bytes() {
    let node = TestNode::start(&[]);
    let schema = "message M { optional int32 a = 1; optional int32 b = 2; }";
    let topic = topic_with(&node, "PROTOBUF", schema, b"\0\x08\x01");
    let line = consume(&topic, "--decode");
    produce(
        &topic,
        &line.replace(r#"{"a":1,"b":0}"#, r#"{"b": 0.0, "a": 1}"#),
        "",
    );
    topic.assert_copied(Keeps::All, "the same in other words");
    produce(&topic, &line.replace(r#""a":1"#, r#""a":2"#), "");
    assert_eq!(
        topic.appended()[0].value.as_ref().unwrap()[5..],
        *b"\0\x08\x02\x10\0"
    );
}

#[test]
fn dump_is_stored_as_json_only_on_request() {
    let node = TestNode::start(&[]);
    let topic = topic_with(&node, "AVRO", ORDER, b"\x02");
    let command = "produce t --input json";
    let says = [
        "line 2",
        "the subject t-value",
        "--encode=value",
        "--no-encode=value",
    ];
    let (lines, file) = (consume(&topic, "--decode"), download(&topic));
    topic.at.pipe(&file, command).failed(1, command, &says);
    for input in [lines, file] {
        produce(&topic, &input, "--no-encode");
        topic.assert_appended(
            &[with_value(Some(r#"{"id":1}"#.into()))],
            Keeps::All,
            &input,
        );
    }
    topic
        .at
        .fails(2, "produce t --encode --no-encode", &["--no-encode"]);
}

#[test]
fn dump_is_rejected_where_its_id_means_another_schema() {
    let (node, other) = (TestNode::start(&[]), TestNode::start(&[]));
    let lines = consume(&topic_with(&node, "AVRO", ORDER, b"\x02"), "--decode");
    let target = Topic::create(&other, "t");
    let command = "produce t --input json";
    target
        .at
        .pipe(&lines, command)
        .failed(1, command, &["schema 1", "--encode"]);
    target
        .at
        .ok_with("{}", "schema register anything - --format json");
    target
        .at
        .pipe(&lines, command)
        .failed(1, command, &["not a version of t-value"]);
    assert_eq!(target.appended(), []);
}

#[test]
fn download_needs_the_name_of_a_later_message() {
    let node = TestNode::start(&[]);
    let schema = "syntax = \"proto3\"; message A { int32 n = 1; } message B { int32 n = 2; }";
    let topic = topic_with(&node, "PROTOBUF", schema, b"\x02\x02\x10\x05");
    let command = "produce t --input json --encode";
    let says = ["the message B", "--value-message"];
    topic
        .at
        .pipe(&download(&topic), command)
        .failed(1, command, &says);
    let like = "/console/api/example?subject=t-value&like=00000000010202";
    assert_eq!(topic.http.get(like).ok()["message"], "B");
}

#[test]
fn download_needs_no_registry_and_warns_if_it_runs_backwards() {
    let node = TestNode::start(&["schema.registry.enable=false"]);
    let mut topic = Topic::create(&node, "t");
    topic.write(Vec::from(
        ["{}", "[]"].map(|it| with_value(Some(it.into()))),
    ));
    let file = download(&topic);
    produce(&topic, &file, "");
    topic.assert_copied(Keeps::All, "download");
    let mut records: Vec<Value> = serde_json::from_str(&file).unwrap();
    records.reverse();
    let ran = topic
        .at
        .pipe(&json!(records).to_string(), "produce t --input json");
    ran.failed(
        0,
        "produce",
        &["warning", "newer records before older ones"],
    );
}

#[test]
fn rest_drops_a_header_that_contradicts_the_encoded_value() {
    let node = TestNode::start(&[]);
    let mut topic = Topic::create(&node, "t");
    let prefix = topic.register("AVRO", ORDER);
    topic.write(vec![Stored {
        headers: vec![("__value_schema_id".into(), framed(&prefix, b""))],
        ..with_value(framed(b"", b"\x02"))
    }]);
    post_v3(&topic, "", &read(&topic, None), &readable_data);
    topic.assert_appended(
        &[with_value(framed(&prefix, b"\x02"))],
        Keeps::All,
        "readable",
    );
}

#[test]
fn dump_names_the_context_of_its_ids() {
    let node = TestNode::start(&[]);
    let mut topic = Topic::create(&node, "t");
    let register = |subject: &str, names: [&str; 2]| {
        let fields = names.map(|name| json!({"name": name, "type": "int"}));
        let schema = json!({"type": "record", "name": "R", "fields": fields});
        let command = format!("schema register {subject} -");
        topic.at.ok_with(&schema.to_string(), &command);
    };
    register(":.eu:t-value", ["net", "tax"]);
    register("t-value", ["tax", "net"]);
    topic.write(vec![with_value(framed(b"\0\0\0\0\x01", b"\x02\x04"))]);
    produce(&topic, &consume(&topic, "--decode --schema-context eu"), "");
    topic.assert_copied(Keeps::All, "consume --decode");
}

#[test]
fn dump_may_name_a_soft_deleted_version() {
    let node = TestNode::start(&[]);
    let topic = topic_with(&node, "AVRO", ORDER, b"\x02");
    topic.http.delete("/subjects/t-value").ok();
    produce(&topic, &consume(&topic, "--decode"), "");
    topic.assert_copied(Keeps::All, "consume --decode");
}

#[test]
fn decimal_above_its_precision_does_not_become_a_string() {
    let node = TestNode::start(&[]);
    let schema = r#"[{"type":"bytes","logicalType":"decimal","precision":4,"scale":2},"string"]"#;
    let topic = topic_with(&node, "AVRO", schema, b"\0\x04\x30\x39");
    let (line, command) = (consume(&topic, "--decode"), "produce t --input json");
    assert!(line.contains("123.45"), "{line}");
    topic
        .at
        .pipe(&line, command)
        .failed(1, command, &["digits"]);
}

#[test]
fn json_in_protobuf_takes_an_integer_that_a_double_holds() {
    let node = TestNode::start(&[]);
    let mut topic = Topic::create(&node, "t");
    let schema = "syntax = 'proto3'; import 'google/protobuf/struct.proto'; message M { google.protobuf.Value v = 1; }";
    topic.register("PROTOBUF", schema);
    let (exact, command) = (1u64 << 60, "produce t --encode");
    topic
        .at
        .ok_with(&json!({ "v": exact }).to_string(), command);
    let rounded = json!({ "v": exact + 1 }).to_string();
    topic
        .at
        .pipe(&rounded, command)
        .failed(1, command, &["a double"]);
}
