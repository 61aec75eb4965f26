//! Consumer instances as members of a group.

use std::sync::Arc;

use kafka_protocol::messages::{DescribeGroupsRequest, GroupId};
use klamm_client::group::member::{Member, MemberOptions};
use klamm_network::connection::{Address, ClientOptions};

use super::*;
use crate::support::everyday::text;
use crate::support::process::Launch;

/// The number of members of `g`, once its coordinator answers.
fn members(kafka: &mut Client) -> usize {
    let request = DescribeGroupsRequest::default().with_groups(vec![GroupId(text("g"))]);
    eventually("a description of the group", || {
        let group = kafka.call(4, &request).groups.pop()?;
        (group.error_code == 0).then_some(group.members.len())
    })
}

#[test]
fn two_instances_share_a_group_without_gaps_or_duplicates() {
    let (_node, http, mut kafka) = node(&[]);
    produce(&mut kafka, 0, &["0", "1"]);
    produce(&mut kafka, 1, &["10", "11"]);
    let first = Instance::subscribed(&http, json!({}));
    let mut seen = vec![values(&first.get("/records?max_bytes=1").ok())];
    let second = Instance::subscribed(&http, json!({}));
    assert_ne!(second.wait_for_partitions(1), first.wait_for_partitions(1));
    seen.extend([first.read(), second.read()]);
    second.call("DELETE", "", "").ok();
    assert_eq!(members(&mut kafka), 1);
    first.wait_for_partitions(2);
    produce(&mut kafka, 0, &["2"]);
    seen.push(first.read());
    produce(&mut kafka, 1, &["12"]);
    seen.push(first.read());
    let seen = seen.iter().flat_map(|it| it.as_array().unwrap());
    let mut seen: Vec<_> = seen.filter_map(Value::as_i64).collect();
    seen.sort_unstable();
    assert_eq!(seen, [0, 1, 2, 10, 11, 12]);
    first.call("DELETE", "/subscription", "").ok();
    assert_eq!(members(&mut kafka), 0);
}

#[test]
fn an_instance_rebalances_with_a_kafka_consumer_between_calls() {
    let (node, http, mut kafka) = node(&[]);
    let instance = Instance::subscribed(&http, json!({}));
    instance.wait_for_partitions(2);
    let address = Address::new("127.0.0.1", node.address().port());
    let client = klamm_client::Client::new(vec![address], ClientOptions::default());
    let topics = vec!["t".into()];
    let mut member = Member::new(Arc::new(client), "g", topics, MemberOptions::default());
    let theirs = node.block_on(member.join()).unwrap();
    assert_eq!(theirs.len(), 1);
    let own = instance.get("/assignments").ok();
    assert_eq!(own, partitions(&[1 - theirs[0].partition]));
    // The consumer does not rejoin, so the new instance is deleted while its join waits.
    let waiting = Instance::subscribed(&http, json!({}));
    eventually("a third member", || {
        (members(&mut kafka) == 3).then_some(())
    });
    waiting.call("DELETE", "", "").ok();
    assert_eq!(members(&mut kafka), 2);
    node.block_on(member.leave()).unwrap();
    instance.wait_for_partitions(2);
}

#[test]
fn subscriptions_include_topics_that_are_created_later() {
    let (_node, http, mut kafka) = node(&[]);
    let (by_pattern, by_name) = (json!({"topic_pattern": "t.|_.*"}), json!({"topics": ["u"]}));
    for (subscription, topic) in [(by_pattern, "t1"), (by_name, "u")] {
        let instance = Instance::create(&http, json!({}));
        instance.post("/subscription", subscription).ok();
        instance.wait_for_partitions(0);
        kafka.create_topic(topic, &[]);
        kafka.produce(topic, &[b"1"]);
        assert_eq!(instance.read(), json!([1]));
        assert_eq!(instance.get("/subscription").ok()["topics"], json!([topic]));
        instance.call("DELETE", "", "").ok();
    }
}

#[test]
fn an_unused_instance_expires_and_commits_only_processed_records() {
    let (_node, http, mut kafka) = node(&["rest.proxy.consumer.instance.timeout.ms=1500"]);
    produce(&mut kafka, 0, &["0", "1", "2"]);
    let instance = Instance::subscribed(&http, json!({}));
    for value in [0, 1] {
        let records = instance.get("/records?max_bytes=1").ok();
        assert_eq!(values(&records), json!([value]));
    }
    eventually("the expiry", || (members(&mut kafka) == 0).then_some(()));
    instance.get("/records").error(40403);
    assert_eq!(kafka.committed("g", "t"), Ok(1));
}

#[test]
fn automatic_commits_happen_while_a_call_waits_beyond_the_expiry() {
    let (_node, http, mut kafka) = node(&["rest.proxy.consumer.instance.timeout.ms=1500"]);
    produce(&mut kafka, 0, &["0"]);
    let instance = Instance::subscribed(&http, json!({}));
    assert_eq!(instance.read(), json!([0]));
    std::thread::scope(|scope| {
        let waiting = scope.spawn(|| instance.read());
        eventually("a commit", || {
            (kafka.committed("g", "t") == Ok(1)).then_some(())
        });
        produce(&mut kafka, 0, &["1"]);
        assert_eq!(waiting.join().unwrap(), json!([1]));
    });
}

#[test]
fn instances_commit_and_leave_when_the_node_stops() {
    let mut node = Launch::with(&QUICK).in_memory().on_own_port().start();
    let mut kafka = Client::connect(node.address());
    kafka.make_topic("t");
    produce(&mut kafka, 0, &["0"]);
    let instance = Instance::subscribed(&Http::to(node.address()), json!({}));
    assert_eq!(instance.read(), json!([0]));
    assert_eq!(instance.get("/records?timeout=1").ok(), json!([]));
    node.stop();
    node.start_again();
    let mut kafka = Client::connect(node.address());
    assert_eq!(members(&mut kafka), 0);
    assert_eq!(kafka.committed("g", "t"), Ok(1));
    instance.get("/records").error(40403);
}
