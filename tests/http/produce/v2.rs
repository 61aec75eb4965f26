//! Version 2 without schemas.

use std::collections::BTreeSet;

use crate::cli::keys::places;
use crate::cli::terminal::Terminal;
use klamm_protocol::record::batches::batches;

use super::*;
use crate::support::TestNode;

#[test]
fn binary_and_json_records_create_their_topic() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    let body =
        json!({"records": [{"key": "aw==", "value": "dg=="}, {"key": "aw==", "value": null}]});
    let answer = v2(&http, "binary").post("/topics/t", body);
    assert_eq!(
        answer.header("content-type"),
        "application/vnd.kafka.v2+json"
    );
    let receipt =
        |offset| json!({"partition": 0, "offset": offset, "error_code": null, "error": null});
    let offsets = [receipt(0), receipt(1)];
    assert_eq!(
        answer.ok(),
        json!({"offsets": offsets, "key_schema_id": null, "value_schema_id": null})
    );

    let body = r#"{"records": [{"key": "k", "value": {"b": 1.50, "a": ["x y"]}}]}"#;
    v2(&http, "json").post("/topics/t/partitions/0", body).ok();
    let records = stored(node.address(), "t", 0);
    assert_eq!(values(&records), ["v", "-", r#"{"b":1.50,"a":["x y"]}"#]);
    let keys: Vec<_> = records.iter().map(|it| it.key.clone().unwrap()).collect();
    assert_eq!(keys, ["k", "k", "\"k\""]);
}

#[test]
fn numbers_may_have_quotes() {
    let node = TestNode::start(&["num.partitions=2"]);
    let http = v2(&Http::to(node.address()), "json");
    let send = |partition| {
        http.post(
            "/topics/t",
            json!({"records": [{"value": 1, "partition": partition}]}),
        )
    };
    assert_eq!(send("1").ok()["offsets"][0]["partition"], 1);
    assert!(send("one").error(422).contains("whole number"));
}

#[test]
fn keys_go_to_the_partition_of_the_java_client() {
    let node = TestNode::start(&["num.partitions=7"]);
    let http = v2(&Http::to(node.address()), "binary");
    let partitions = |path, records: Value| {
        let answer = http.post(path, json!({"records": records})).ok();
        each(answer["offsets"].as_array().unwrap(), "partition")
    };
    // `foobar` and `21`, whose hashes are in Kafka's UtilsTest.
    let expected = [-790_332_482, -973_932_308].map(|hash| (hash & i32::MAX) % 7);
    let records = json!([{"key": "Zm9vYmFy"}, {"key": "MjE="}, {"key": "MjE=", "partition": 6}]);
    assert_eq!(
        partitions("/topics/t", records.clone()),
        json!([expected[0], expected[1], 6])
    );
    assert_eq!(
        partitions("/topics/t/partitions/2", records),
        json!([2, 2, 6])
    );

    let keyless = (0..20).map(|_| partitions("/topics/t", json!([{}, {}])));
    let used = keyless
        .inspect(|it| assert_eq!(it[0], it[1]))
        .map(|it| it[0].as_i64());
    assert!(used.collect::<BTreeSet<_>>().len() > 3);
}

#[test]
fn requests_reuse_their_producer_id() {
    let node = TestNode::start(&[]);
    let http = v2(&Http::to(node.address()), "json");
    for _ in 0..3 {
        http.post("/topics/t", r#"{"records":[{"value":1},{"value":2}]}"#)
            .ok();
    }
    let bytes = node
        .connect()
        .try_fetch("t", 0, 0, 1 << 20)
        .unwrap()
        .records;
    let headers: Vec<_> = batches(&bytes).map(|it| it.unwrap().header).collect();
    let numbers: Vec<_> = headers
        .iter()
        .map(|it| (it.producer_id, it.base_sequence))
        .collect();
    let id = numbers[0].0;
    assert!(id >= 0);
    assert_eq!(numbers, [(id, 0), (id, 2), (id, 4)]);
}

#[test]
fn invalid_requests_write_nothing() {
    let node = TestNode::start(&[]);
    let http = Http::to(node.address());
    create_topic(&http, "t", 1, &[]);
    let too_many = format!(r#"{{"records":[{}{{}}]}}"#, "{},".repeat(100_000));
    let deep = format!(r#"{{"records":[{{"value":{}"#, "[".repeat(100_000));
    for (format, body, code, words) in [
        ("binary", "", 422, "may not be empty"),
        ("binary", r#"{"records":[]}"#, 422, "may not be empty"),
        (
            "binary",
            r#"{"records":[{"value":"YQ=="},{"value":"?"}]}"#,
            400,
            "value of records[1]",
        ),
        ("json", r#"{"records":[{"value":1}"#, 400, "EOF"),
        ("json", r#"{"records":[{"valeu":1}]}"#, 422, "valeu"),
        ("json", &too_many, 422, "at most 100000"),
        ("json", &deep, 400, "EOF"),
        ("avro", r#"{"records":[{"key":1}]}"#, 42201, "key_schema"),
        (
            "avro",
            r#"{"records":[{"value":1}]}"#,
            42202,
            "value_schema",
        ),
        ("xml", "{}", 415, "binary.v2"),
    ] {
        let message = v2(&http, format).post("/topics/t", body).error(code);
        assert!(message.contains(words), "{message}");
    }
    http.post("/topics/t", r#"{"records":[{}]}"#).error(415);
    v2(&http, "json")
        .post("/topics/t/partitions/x", "{}")
        .error(40402);
    assert_eq!(stored(node.address(), "t", 0), []);
}

#[test]
fn unknown_topics_and_partitions_fail_in_their_receipts() {
    let node = TestNode::start(&["auto.create.topics.enable=false"]);
    let http = Http::to(node.address());
    create_topic(&http, "t", 1, &[]);
    let body = json!({"records": [{"partition": 1}, {"partition": 0}, {"partition": -1}]});
    let offsets = |topic| {
        let answer = v2(&http, "json")
            .post(&format!("/topics/{topic}"), &body)
            .ok();
        answer["offsets"].as_array().unwrap().clone()
    };
    let known = offsets("t");
    assert_eq!(each(&known, "error_code"), json!([50003, null, 50003]));
    assert_eq!(each(&known, "offset"), json!([null, 0, null]));
    assert_eq!(
        each(&offsets("other"), "error_code"),
        json!([50003, 50003, 50003])
    );
    assert_eq!(
        each(&offsets("a%20b"), "error_code"),
        json!([50002, 50002, 50002])
    );
}

#[test]
fn keys_follow_the_partitioner_of_the_existing_records() {
    let node = TestNode::start(&[]);
    let at = Terminal::at(&node);
    at.ok("topic create t -p 6");
    let input = String::from_iter((0..20).map(|n| format!("{n}:{n}\n")));
    at.ok_with(&input, "produce t -K : --partitioner crc32");
    let before = places(&at, "t");
    let tombstones = Vec::from_iter((0..20).map(|n| json!({"key": n, "value": null})));
    v2(&Http::to(node.address()), "json")
        .post("/topics/t", json!({"records": tombstones}))
        .ok();
    assert_eq!(at.json("topic list t")[0]["records"], 40);
    assert_eq!(places(&at, "t"), before);
}
