//! The calls of one consumer instance, its errors and its limits.

use super::*;

#[test]
fn an_instance_reads_commits_and_is_deleted() {
    let (_node, http, mut kafka) = node(&["group.initial.rebalance.delay.ms=300"]);
    produce(&mut kafka, 0, &["10", "11", "12"]);
    let settings = json!({"name": "a b/c", "auto.commit.enable": "false", "unknown": 1});
    let instance = Instance::subscribed(&http, settings);
    assert_eq!(instance.path, "/consumers/g/instances/a%20b%2Fc");
    let first = instance.get("/records?max_bytes=4&timeout=200").ok();
    assert_eq!(values(&first), json!([10, 11]), "it waits for the group");
    let subscription = instance.get("/subscription").ok();
    assert_eq!(subscription, json!({"topics": ["t"]}));
    assert_eq!(instance.get("/assignments").ok(), partitions(&[0, 1]));
    assert_eq!(instance.committed(), Value::Null);
    instance.post("/offsets", "").ok();
    assert_eq!(instance.committed(), 2);
    assert_eq!(instance.read(), json!([12]));
    let mut commit = offset(0);
    commit["offsets"][0]["metadata"] = "note".into();
    instance.post("/offsets", &commit).ok();
    commit["offsets"][0]["offset"] = 1.into();
    let committed = instance.call("GET", "/offsets", partitions(&[0]));
    assert_eq!(committed.ok(), commit);
    assert_eq!(instance.call("DELETE", "", "").status, 204);
    instance.get("/records").error(40403);
    instance.call("DELETE", "", "").error(40403);
    let next = Instance::subscribed(&http, json!({"name": "a b/c"}));
    assert_eq!(next.read(), json!([11, 12]));
}

#[test]
fn positions_move_by_offset_time_and_to_both_ends() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1", "2"]);
    let instance = Instance::assigned(&http, json!({}));
    assert_eq!(
        values(&instance.get("/records?max_bytes=1").ok()),
        json!([0])
    );
    instance.post("/positions", offset(2)).ok();
    assert_eq!(instance.read(), json!([2]));
    instance.post("/positions/beginning", partitions(&[0])).ok();
    assert_eq!(instance.read(), json!([0, 1, 2]));
    let at = |time| json!({"timestamps": [{"topic": "t", "partition": 0, "timestamp": time}]});
    instance.post("/positions", at("2020-01-01T00:00:00Z")).ok();
    assert_eq!(instance.read(), json!([0, 1, 2]));
    for (value, path, body) in [
        (3, "/positions", at("2100-01-01T00:00:00Z")),
        (4, "/positions/end", partitions(&[])),
    ] {
        instance.post("/positions", offset(0)).ok();
        instance.post(path, body).ok();
        produce(&mut kafka, 0, &[&value.to_string()]);
        assert_eq!(instance.read(), json!([value]));
    }
}

#[test]
fn auto_offset_reset_decides_without_a_usable_offset() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1"]);
    kafka.delete_records("t", 1).unwrap();
    let with = |reset: Value| {
        let settings = json!({"auto.offset.reset": reset, "auto.commit.enable": false});
        Instance::assigned(&http, settings)
    };
    let (earliest, none) = (with("earliest".into()), with("none".into()));
    assert!(none.get("/records").error(40903).contains("no committed"));
    earliest.post("/positions", offset(0)).ok();
    none.post("/positions", offset(0)).ok();
    assert_eq!(earliest.read(), json!([1]));
    assert!(
        none.get("/records")
            .error(40903)
            .contains("outside the log")
    );
    let default = with(Value::Null);
    assert_eq!(default.get("/records?timeout=1").ok(), json!([]));
    produce(&mut kafka, 0, &["2"]);
    assert_eq!(default.read(), json!([2]));
}

#[test]
fn a_call_waits_for_fetch_min_bytes_and_does_not_block_other_calls() {
    let (_node, http, mut kafka) = node(&[]);
    let instance = Instance::assigned(&http, json!({"fetch.min.bytes": 3}));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| instance.read());
        for value in ["1", "2", "3"] {
            assert_eq!(instance.get("/assignments").ok(), partitions(&[0]));
            produce(&mut kafka, 0, &[value]);
        }
        assert_eq!(waiting.join().unwrap(), json!([1, 2, 3]));
    });
}

#[test]
fn a_dropped_call_skips_no_record() {
    let (_node, http, mut kafka) = node(&[]);
    let instance = Instance::assigned(&http, json!({}));
    instance.abandon_read();
    produce(&mut kafka, 0, &["1"]);
    assert_eq!(instance.read(), json!([1]));
}

#[test]
fn concurrent_calls_return_each_record_once() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1", "2", "3", "4", "5", "6", "7"]);
    let instance = Instance::assigned(&http, json!({}));
    let one = || {
        let next = || instance.get("/records?max_bytes=1").ok()[0]["value"].as_i64();
        eventually("a record", next)
    };
    let mut all: Vec<_> = std::thread::scope(|scope| {
        let calls: Vec<_> = (0..8).map(|_| scope.spawn(one)).collect();
        calls.into_iter().map(|it| it.join().unwrap()).collect()
    });
    all.sort_unstable();
    assert_eq!(all, (0..8).collect::<Vec<_>>());
}

#[test]
fn wrong_settings_and_calls_are_rejected() {
    let (_node, http, _kafka) = node(&["rest.proxy.consumer.instances.max=2"]);
    for settings in [
        json!({"format": "xml"}),
        json!({"auto.offset.reset": "never"}),
        json!({"auto.commit.enable": 1}),
        json!({"fetch.min.bytes": "few"}),
        json!({"name": ".."}),
        json!({"name": "n".repeat(256)}),
    ] {
        http.post("/consumers/g", settings).error(42204);
    }
    http.post("/consumers/g", "{").error(400);
    let text = http.with("content-type", "text/plain");
    text.post("/consumers/g", "{}").error(415);
    let instance = Instance::create(&http, json!({"name": "a"}));
    http.post("/consumers/g", json!({"id": "a"})).error(40902);
    http.post("/consumers/g", "").ok();
    let message = http.post("/consumers/g", "").error(429);
    assert!(message.contains("rest.proxy.consumer.instances.max"));
    let unknown = json!({"partitions": [{"topic": "other", "partition": 0}]});
    for (path, body, code) in [
        ("/subscription", json!({}), 422),
        ("/subscription", json!({"topics": ["a b"]}), 422),
        ("/subscription", json!({"topic_pattern": "a)(b"}), 422),
        (
            "/subscription",
            json!({"topic_pattern": "(a{999}){999}"}),
            422,
        ),
        ("/subscription", json!({"topics": "t"}), 400),
        ("/assignments", unknown, 40401),
        ("/assignments", partitions(&[2]), 40402),
        ("/positions", offset(0), 40903),
        ("/positions", offset(-1), 422),
        ("/positions/end", partitions(&[0]), 40903),
        ("/offsets", offset(i64::MAX), 422),
    ] {
        instance.post(path, body).error(code);
    }
    let (by_name, by_pattern) = (json!({"topics": ["t"]}), json!({"topic_pattern": "t"}));
    instance.post("/assignments", partitions(&[0])).ok();
    instance.post("/subscription", &by_name).error(40903);
    instance.call("DELETE", "/subscription", "").ok();
    instance.post("/subscription", &by_name).ok();
    instance.post("/subscription", by_pattern).error(40903);
    instance.post("/assignments", partitions(&[0])).error(40903);
    let image = http.with("user-agent", "Mozilla/5.0");
    image.get(&format!("{}/records", instance.path)).error(403);
    instance.call("DELETE", "", "").ok();
    http.post("/consumers/g", "").ok();
}

#[test]
fn assigned_instance_forgets_its_position_in_a_replaced_topic() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1"]);
    let instance = Instance::assigned(&http, json!({}));
    assert_eq!(instance.read(), json!([0, 1]));
    let topics = super::super::v3::cluster_path(&http) + "/topics";
    http.delete(&format!("{topics}/t")).ok();
    http.post(&topics, json!({"topic_name": "t"})).ok();
    produce(&mut kafka, 0, &["10", "11", "12"]);
    instance.post("/offsets", "").ok();
    assert_eq!(instance.committed(), Value::Null);
    assert_eq!(instance.read(), json!([10, 11, 12]));
}

#[test]
fn numbers_may_be_in_quotes_and_parameters_may_be_empty() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1"]);
    let instance = Instance::assigned(&http, json!({}));
    let second = json!({"offsets": [{"topic": "t", "partition": "0", "offset": "1"}]});
    instance.post("/positions", second).ok();
    let records = instance.get("/records?timeout=&max_bytes=").ok();
    assert_eq!(values(&records), json!([1]));
}
