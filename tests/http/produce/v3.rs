//! Version 3 without schemas, and `records:batch`.

use super::*;
use crate::support::TestNode;

#[test]
fn record_keeps_its_partition_headers_and_timestamp() {
    let node = TestNode::start(&["num.partitions=3"]);
    let http = Http::to(node.address());
    let record = json!({
        "partition_id": 2,
        "headers": [{"name": "é", "value": "YQ=="}, {"name": "é"}],
        "key": {"type": "BINARY", "data": "aw=="},
        "value": {"type": "JSON", "data": {"a": 1}},
        "timestamp": "2021-02-05T20:14:42.250+01:00",
    });
    let others = [
        json!({"partition_id": 2, "value": string("a\n"), "timestamp": 1_600_000_000.001}),
        json!({"partition_id": 2, "value": {"type": "JSON", "data": null}, "timestamp": 0}),
        json!({"partition_id": 2}),
    ];
    let receipts = send(&http, "t", &[&[record][..], &others].concat());
    let expected = json!({
        "error_code": 200, "cluster_id": "any", "topic_name": "t", "partition_id": 2, "offset": 0,
        "timestamp": "2021-02-05T19:14:42.250Z",
        "key": {"type": "BINARY", "size": 1},
        "value": {"type": "JSON", "size": 7},
    });
    assert_eq!(receipts[0], expected);
    assert_eq!(receipts[2]["timestamp"], "1970-01-01T00:00:00Z");
    assert_eq!(receipts[3].get("value"), None);

    let records = stored(node.address(), "t", 2);
    assert_eq!(values(&records), [r#"{"a":1}"#, "a\n", "-", "-"]);
    assert_eq!(records[0].key.as_deref(), Some(&b"k"[..]));
    assert_eq!(
        records[0].headers,
        [("é".into(), Some("a".into())), ("é".into(), None)]
    );
    let times: Vec<_> = records.iter().map(|it| it.timestamp).collect();
    assert_eq!(times[..3], [1_612_552_482_250, 1_600_000_000_001, 0]);
    assert!(times[3] > 1_700_000_000_000);

    create_topic(
        &http,
        "stamped",
        1,
        &[("message.timestamp.type", "LogAppendTime")],
    );
    let receipts = send(&http, "stamped", &[json!({"timestamp": 0})]);
    assert!(receipts[0]["timestamp"].as_str().unwrap() > "2024");
}

#[test]
fn invalid_records_fail_in_their_place() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let invalid = [
        (json!({"records": []}), 400),
        (json!({"value": {"type": "BINARY", "data": "?"}}), 400),
        (
            json!({"key": string("k"), "value": {"type": "STRING", "data": 1}}),
            400,
        ),
        (json!({"value": {"type": "XML", "data": 1}}), 400),
        (
            json!({"value": {"type": "JSON", "subject": "s", "data": 1}}),
            400,
        ),
        (
            json!({"value": {"type": "AVRO", "schema_id": 1, "data": 1}}),
            400,
        ),
        (json!({"value": {"type": "AVRO", "data": 1}}), 400),
        (
            json!({"value": {"schema_id": 1, "schema_version": 1, "data": 1}}),
            400,
        ),
        (
            json!({"value": {"subject": "s", "subject_name_strategy": "TOPIC_NAME"}}),
            400,
        ),
        (
            json!({"value": {"subject_name_strategy": "RECORD_NAME", "data": 1}}),
            400,
        ),
        (json!({"headers": [{"name": null}]}), 400),
        (json!({"timestamp": "soon"}), 400),
        (json!({"timestamp": 1_600_000_000_000i64}), 400),
        (json!({"partition_id": 1}), 40402),
    ];
    let valid = json!({"value": string("v")});
    let records = invalid.iter().flat_map(|it| [it.0.clone(), valid.clone()]);
    let receipts = send(&http, "t", &records.collect::<Vec<_>>());
    let codes = invalid.iter().flat_map(|it| [it.1, 200]);
    assert_eq!(each(&receipts, "error_code"), Value::from_iter(codes));
    let records = stored(node.address(), "t", 0);
    assert_eq!(values(&records), vec!["v"; invalid.len()]);
    assert!(
        records
            .iter()
            .all(|it| it.key.is_none() && it.headers.is_empty())
    );

    http.post(&records_path("t"), "").error(422);
    http.with("content-type", "text/plain")
        .post(&records_path("t"), "{}")
        .error(415);
}

#[test]
fn batch_reports_each_entry_by_its_id() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let path = format!("/kafka{}:batch", records_path("t"));
    let entries = json!([
        {"id": "a", "value": string("1")},
        {"id": "b", "value": {"type": "BINARY", "data": 1}},
        {"id": "c", "value": string("3")},
    ]);
    let answer = http.post(&path, json!({"entries": entries}));
    assert_eq!(answer.status, 207);
    let list = |name: &str| answer.json()[name].as_array().unwrap().clone();
    assert_eq!(each(&list("successes"), "id"), json!(["a", "c"]));
    assert_eq!(each(&list("successes"), "offset"), json!([0, 1]));
    assert_eq!(each(&list("failures"), "id"), json!(["b"]));
    assert_eq!(each(&list("failures"), "error_code"), json!([400]));

    for (entries, words) in [
        (json!([]), "Empty batch"),
        (json!([{"id": "a"}, {"id": "a"}]), "not distinct"),
        (json!([{"id": "a b"}]), "not a valid string"),
        (json!([{"id": 1}]), "not a valid string"),
        (
            (0..11).map(|id| json!({"id": id.to_string()})).collect(),
            "Too many",
        ),
    ] {
        let message = http.post(&path, json!({"entries": entries})).error(422);
        assert!(message.contains(words), "{message}");
    }
    assert_eq!(values(&stored(node.address(), "t", 0)), ["1", "3"]);
}
