//! Repairs in the console: resetting offsets, emptying topics, and sending dead letters back.

use klamm_base::metadata::access::AclOperation::{Describe, DescribeConfigs, Read, Write};
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use rdkafka::ClientConfig;
use rdkafka::producer::{BaseRecord, DefaultProducerContext, Producer, ThreadedProducer};
use serde_json::{Value, json};

use super::{Api, column};
use crate::cli::terminal::Terminal;
use crate::http::secured;
use crate::support::TestNode;
use crate::support::node::DEADLINE;
use crate::support::waiting::eventually;

const SETTINGS: [&str; 3] = [
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
];
const PREVIEW: &str = "group/redrive-preview?name=workers";
const REDRIVE: &str = "group/redrive?name=workers";

/// The message of the finding about dead letters.
fn new_letters(api: &Api) -> Option<String> {
    let report = api.get("problems");
    let mut findings = report["findings"].as_array().unwrap().iter();
    let finding = findings.find(|it| it["kind"] == "dead_letters" && it["group"] == "workers")?;
    Some(finding["message"].to_string())
}

/// Three records in each of two partitions. The group has read the first of each.
fn billing() -> (TestNode, Terminal, Api) {
    let node = TestNode::start(&SETTINGS);
    let at = Terminal::at(&node);
    at.ok("topic create orders -p 2");
    at.ok_with("a\nb\nc\n", "produce orders -p 0 --timestamp 1700000000000");
    at.ok_with("a\nb\nc\n", "produce orders -p 1");
    at.ok("group reset-offsets billing --topic orders --to-offset 1 --execute");
    let api = Api::of(node.address());
    (node, at, api)
}

fn offsets(api: &Api) -> Value {
    column(&api.get("group?name=billing")["offsets"], "current_offset")
}

/// Lets a group reject the first jobs. `login` has the options of the commands.
fn reject(at: &Terminal, group: &str, count: usize, login: &str) {
    at.ok(&format!(
        "config alter --group {group} --config errors.deadletterqueue.topic.name=dlq.jobs {login}"
    ));
    at.ok(&format!(
        "consume jobs --share-group {group} --from-beginning --reject -n {count} {login}"
    ));
}

fn create_jobs(at: &Terminal, count: usize, login: &str) {
    at.ok(&format!("topic create jobs {login}"));
    at.ok(&format!(
        "topic create dlq.jobs -c errors.deadletterqueue.group.enable=true {login}"
    ));
    let jobs: String = (0..count).map(|n| format!("{n}\n")).collect();
    at.ok_with(&jobs, &format!("produce jobs {login}"));
}

fn wait_for_letters(api: &Api, count: usize) {
    eventually("dead letters", || {
        (api.get("topics/dlq.jobs")["partitions"][0]["end"] == count).then_some(())
    });
}

/// The number of records of a whole run, which may need several calls.
fn run(api: &Api, path: &str, mut options: Value) -> i64 {
    let mut records = 0;
    while options["cursor"] != json!({}) {
        let answer = api.post(path, options.clone());
        assert_eq!(answer["error"], json!(null));
        records += answer["summary"]["records"]["jobs"].as_i64().unwrap_or(0);
        options["cursor"] = answer["cursor"].clone();
    }
    records
}

#[test]
fn one_partition_is_reset_and_the_others_stay() {
    let (_node, _at, api) = billing();
    let options = json!({ "topic": "orders", "partition": 1, "to": { "shift": 1 } });
    let preview = api.post("group/preview?name=billing", options);
    api.call("PUT", "group/offsets?name=billing", preview).ok();
    assert_eq!(offsets(&api), json!([1, 2]));
    let without_topic = json!({ "partition": 1, "to": "latest" });
    api.call("POST", "group/preview?name=billing", without_topic)
        .error(400);
}

#[test]
fn reset_of_all_partitions_includes_those_without_an_offset() {
    let (_node, at, api) = billing();
    at.ok("topic alter orders --partitions 4");
    at.ok_with("a\n", "produce orders -p 2");
    for topic in [json!("orders"), json!(null)] {
        let options = json!({ "topic": topic, "to": { "time": 0 } });
        let preview = api.post("group/preview?name=billing", options);
        assert_eq!(column(&preview, "current"), json!([1, 1, null, null]));
        assert_eq!(column(&preview, "new"), json!([0, 0, 0, 0]));
    }
}

#[test]
fn reset_is_refused_if_the_group_has_moved_since_the_preview() {
    let (_node, at, api) = billing();
    let options = json!({ "to": { "shift": 1 } });
    let preview = api.post("group/preview?name=billing", options);
    at.ok("group reset-offsets billing --topic orders:1 --to-latest --execute");
    let refused = api.call("PUT", "group/offsets?name=billing", preview);
    assert!(refused.error(409).contains("has moved"));
    assert_eq!(offsets(&api), json!([1, 3]));
}

#[test]
fn a_transaction_marker_is_no_waiting_message() {
    let node = TestNode::start(&SETTINGS);
    let (at, api) = (Terminal::at(&node), Api::of(node.address()));
    at.ok("topic create orders -p 4");
    let mut config = ClientConfig::new();
    config.set("bootstrap.servers", node.address().to_string());
    config.set("transactional.id", "t");
    let producer: ThreadedProducer<DefaultProducerContext> = config.create().unwrap();
    producer.init_transactions(DEADLINE).unwrap();
    producer.begin_transaction().unwrap();
    for partition in 0..4 {
        let record = BaseRecord::<(), _>::to("orders").payload("a");
        producer.send(record.partition(partition)).unwrap();
    }
    producer.commit_transaction(DEADLINE).unwrap();
    eventually("the markers", || {
        let ends = column(&api.get("topics/orders")["partitions"], "end");
        (ends == json!([2, 2, 2, 2])).then_some(())
    });
    at.ok("group reset-offsets billing --topic orders --to-offset 1 --execute");
    let group = api.get("group?name=billing");
    assert_eq!((&group["lag"], &group["waiting"]), (&json!(4), &json!([])));

    at.ok("topic create plain");
    at.ok_with("a\n", "produce plain");
    at.ok("group reset-offsets billing --topic plain --to-earliest --execute");
    let waiting = &api.get("group?name=billing")["waiting"];
    assert_eq!(column(waiting, "topic"), json!(["plain"]));
}

#[test]
fn dead_letters_are_counted_and_sent_once_by_the_console_and_the_command_together() {
    let node = TestNode::start(&SETTINGS);
    let (at, api) = (Terminal::at(&node), Api::of(node.address()));
    create_jobs(&at, 300, "");
    reject(&at, "others", 7, "");
    wait_for_letters(&api, 7);
    reject(&at, "workers", 300, "");
    wait_for_letters(&api, 307);
    assert!(
        new_letters(&api)
            .unwrap()
            .contains("at least 200 dead letters")
    );
    assert_eq!(run(&api, PREVIEW, json!({})), 300);
    let end = || api.get("topics/jobs")["partitions"][0]["end"].clone();
    assert_eq!(end(), 300);

    // A cursor keeps the end of its run.
    assert_eq!(
        run(&api, REDRIVE, json!({ "cursor": { "0": [0, 107] } })),
        100
    );
    assert_eq!(at.json("share redrive workers")["records"]["jobs"], 200);
    assert_eq!(run(&api, REDRIVE, json!({})), 200);
    assert!(at.ok("share redrive workers --execute").contains("nothing"));
    assert_eq!(new_letters(&api), None);
    let sent = at.ok("consume jobs --offset 300 --exit-at-end");
    let mut sent: Vec<usize> = sent.lines().map(|it| it.parse().unwrap()).collect();
    sent.sort_unstable();
    assert_eq!(sent, Vec::from_iter(0..300));
}

#[test]
fn redrive_names_each_missing_right() {
    let node = secured::node(&SETTINGS);
    let at = Terminal::at(&node);
    at.file("password", "secret");
    let login = "--user admin --password-file password --mechanism PLAIN";
    create_jobs(&at, 1, login);
    reject(&at, "workers", 1, login);
    wait_for_letters(&Api(secured::user(&node, "admin")), 1);
    let alice = Api(secured::user(&node, "alice"));
    for (operation, kind, name) in [
        (Describe, Group, "workers"),
        (DescribeConfigs, Group, "workers"),
        (Read, Group, "klamm-redrive-workers"),
        (Read, Topic, "dlq.jobs"),
    ] {
        assert_eq!(new_letters(&alice), None);
        let message = alice.call("POST", REDRIVE, json!({})).error(40301);
        let right = format!("lacks the permission {} on", operation.name());
        assert!(
            message.contains(&right) && message.contains(name),
            "{message}"
        );
        secured::allow(&node, "alice", operation, kind, name);
    }
    secured::allow(&node, "alice", Describe, Topic, "jobs");
    for operation in [Read, Write] {
        let why = alice.post(REDRIVE, json!({}))["reasons"][0]["why"].to_string();
        let right = format!("needs {} on topic jobs", operation.name());
        assert!(why.contains(&right), "{why}");
        // A producer id needs Write on some topic.
        secured::allow(&node, "alice", Write, Topic, "other");
        secured::allow(&node, "alice", operation, Topic, "jobs");
    }
    assert_eq!(run(&alice, REDRIVE, json!({})), 1);
}

#[test]
fn an_emptied_topic_keeps_its_settings_and_offsets() {
    let (_node, at, api) = billing();
    api.call("DELETE", "topics/orders/messages", json!(0)).ok();
    let partitions = &api.get("topics/orders")["partitions"];
    assert_eq!(column(partitions, "start"), json!([3, 3]));
    assert_eq!(column(partitions, "end"), json!([3, 3]));
    assert_eq!(api.get("group?name=billing")["lag"], 0);

    at.ok("topic create table -c cleanup.policy=compact");
    at.ok_with("k:v\n", "produce table -K :");
    let refused = api.call("DELETE", "topics/table/messages", json!(0));
    assert!(refused.body.contains("cleanup.policy"), "{refused:?}");
    assert_eq!(api.get("topics/table")["partitions"][0]["start"], 0);
}

#[test]
fn topics_with_the_state_of_the_cluster_are_not_emptied() {
    let (_node, _at, api) = billing();
    let schema = json!({ "schema": "\"int\"" });
    api.0.post("/subjects/s/versions", schema).ok();
    let deletable = json!({ "cleanup.policy": "compact,delete" });
    // The guard must also hold if this change is possible.
    api.call("PUT", "topics/_schemas/settings", deletable);
    for topic in ["_schemas", "__consumer_offsets"] {
        let refused = api.call("DELETE", &format!("topics/{topic}/messages"), json!(0));
        assert_eq!(refused.status, 400, "{refused:?}");
        assert_eq!(
            api.get(&format!("topics/{topic}"))["partitions"][0]["start"],
            0
        );
    }
}

#[test]
fn status_counts_the_topics_of_users_and_internal_ones_apart() {
    let (_node, _at, api) = billing();
    let status = api.get("status");
    let counts = |partitions: i32| json!({ "topics": 1, "partitions": partitions, "under_replicated": 0, "leaderless": 0 });
    assert_eq!(status["counts"], counts(2));
    assert_eq!(status["internal"], counts(1));
}
