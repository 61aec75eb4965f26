//! How keys and values are converted.

use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;

use super::*;

const AVRO: &str = r#"{"type":"record","name":"R","fields":[{"name":"n","type":["null","int"]}]}"#;
/// `{"n":5}`.
const AVRO_RECORD: &[u8] = &[2, 10];

/// Returns the bytes before a payload.
fn register(http: &Http, kind: &str, schema: &str) -> Vec<u8> {
    let body = json!({"schemaType": kind, "schema": schema});
    let id = http.post(&format!("/subjects/{kind}/versions"), body).ok()["id"].clone();
    [&[0][..], &(id.as_i64().unwrap() as i32).to_be_bytes()].concat()
}

fn write(kafka: &mut Client, key: Option<&[u8]>, value: Option<&[u8]>, headers: &[(&str, &[u8])]) {
    let mut builder = BatchBuilder::new(Codec::Gzip);
    let headers = headers.iter().map(|it| (it.0.as_bytes(), Some(it.1)));
    builder.push(1_700_000_000_000, key, value, headers);
    kafka.try_produce("t", 0, -1, builder.build()).unwrap();
}

#[test]
fn instances_read_every_format() {
    let (_node, http, mut kafka) = node(&[]);
    let avro = register(&http, "AVRO", AVRO);
    let json = register(&http, "JSON", r#"{"type":"object"}"#);
    let proto = r#"syntax = "proto3"; message M { int32 n = 1; }"#;
    let proto = register(&http, "PROTOBUF", proto);
    let cases: [(_, &[u8], &[u8], _); 5] = [
        ("binary", b"", b"\xff\x00", json!("/wA=")),
        ("json", b"", br#"{"n": [5]}"#, json!({"n": [5]})),
        ("avro", &avro, AVRO_RECORD, json!({"n": {"int": 5}})),
        ("jsonschema", &json, br#"{"n":5}"#, json!({"n": 5})),
        ("protobuf", &proto, &[0, 8, 5], json!({"n": 5})),
    ];
    for (at, (format, id, payload, expected)) in (0..).step_by(2).zip(cases) {
        let bytes = [id, payload].concat();
        write(&mut kafka, Some(&bytes), Some(&bytes), &[]);
        write(&mut kafka, None, None, &[]);
        let mut instance = Instance::assigned(&http, json!({"format": format.to_uppercase()}));
        instance.post("/positions", offset(at)).ok();
        let other = if format == "json" { "avro" } else { "json" };
        instance.http = http.with("accept", &media_type(other));
        instance.get("/records").error(40601);
        instance.http = http.with("accept", &media_type(format));
        let record = |offset, it| json!({"topic": "t", "key": it, "value": it, "partition": 0, "offset": offset});
        let records = json!([record(at, expected), record(at + 1, Value::Null)]);
        let path = format!("/topics/t/partitions/0/records?offset={at}");
        for answer in [instance.get("/records"), instance.http.get(&path)] {
            assert_eq!(answer.ok(), records);
            assert_eq!(answer.header("content-type"), media_type(format));
        }
    }
}

#[test]
fn each_record_gets_its_most_readable_format() {
    let (_node, http, mut kafka) = node(&[]);
    let id = register(&http, "AVRO", AVRO);
    let avro = [&id, AVRO_RECORD].concat();
    write(&mut kafka, Some(b"k"), Some(&avro), &[("h", b"v")]);
    let header = ("__value_schema_id", &id[..]);
    write(&mut kafka, None, Some(AVRO_RECORD), &[header]);
    let unknown_schema = [0, 0, 0, 0, 99, 1];
    kafka.produce("t", &[b"1.50", b"say \"hi\"\n", &unknown_schema, b""]);
    let answer = http.get("/topics/t/partitions/0/records");
    let records = answer.ok();
    let first = json!({
        "topic": "t", "partition": 0, "offset": 0, "timestamp": 1_700_000_000_000_i64,
        "key": "k", "key_format": "text",
        "value": {"n": 5}, "value_format": "avro", "value_schema_id": 1,
        "headers": [{"key": "h", "value": "v", "value_format": "text"}],
    });
    assert_eq!(records[0], first);
    let expected = json!([{"n": 5}, {"n": 5}, 1.5, "say \"hi\"\n", "AAAAAGMB", ""]);
    assert_eq!(values(&records), expected);
    let formats = ["avro", "avro", "json", "text", "binary", "text"];
    for (at, format) in formats.into_iter().enumerate() {
        assert_eq!(records[at]["value_format"], format);
    }
    assert!(answer.body.contains("1.50"), "digits are kept");
}

#[test]
fn the_subject_of_the_topic_selects_the_context_of_an_id() {
    let (_node, http, mut kafka) = node(&[]);
    let id = register(&http, "AVRO", r#""string""#);
    http.post("/subjects/:.c:t-value/versions", json!({"schema": AVRO}))
        .ok();
    kafka.produce("t", &[&[&id, AVRO_RECORD].concat()]);
    let records = http.get("/topics/t/partitions/0/records").ok();
    assert_eq!(values(&records), json!([{"n": 5}]));
}

#[test]
fn a_record_that_cannot_be_converted_is_reported_and_not_skipped() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["1", "{", "3"]);
    let instance = Instance::assigned(&http, json!({}));
    assert_eq!(instance.read(), json!([1]));
    let message = instance.get("/records").error(42203);
    assert!(message.contains("offset 1 in partition 0 of t: its value is not JSON"));
    assert_eq!(instance.get("/records").error(42203), message);
    instance.post("/offsets", "").ok();
    assert_eq!(instance.committed(), 1);
    let (_, advised) = message.split_once("/positions: ").unwrap();
    instance.post("/positions", advised).ok();
    assert_eq!(instance.read(), json!([3]));
    let avro = http.with("accept", &media_type("avro"));
    let message = avro.get("/topics/t/partitions/0/records").error(42203);
    assert!(message.contains("Continue with offset=1"), "{message}");
}

#[test]
fn compressed_records_arrive_completely_in_responses_of_limited_size() {
    let (_node, http, mut kafka) = node(&[]);
    let mut builder = BatchBuilder::new(Codec::Lz4);
    (0..12).for_each(|_| builder.push_plain(1, None, Some(&[0; 400_000])));
    kafka.try_produce("t", 0, -1, builder.build()).unwrap();
    let instance = Instance::assigned(&http, json!({"format": "binary"}));
    let mut offsets = Vec::new();
    while offsets.len() < 12 {
        let answer = instance.get("/records");
        assert!(answer.body.len() < 5 << 20);
        let records = answer.ok();
        offsets.extend((records.as_array().unwrap().iter()).map(|it| it["offset"].clone()));
    }
    assert_eq!(offsets, (0..12).collect::<Vec<_>>());
}
