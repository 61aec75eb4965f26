//! Deleted topics.

use std::time::Duration;

use kafka_protocol::messages::ConsumerGroupHeartbeatRequest;
use klamm_base::ErrorCode;
use rdkafka::consumer::{BaseConsumer, CommitMode, Consumer};
use rdkafka::{ClientConfig, Message};
use serde_json::json;

use super::*;
use crate::every_api::moved_jobs::{CREATE_TOPIC, assert_continues, begin};
use crate::support::everyday::{text, topic_name};
use crate::transactions::by_hand::{Speaks, Txn, patiently};

#[test]
fn topic_is_gone_for_clients_and_returns_with_its_id_configs_and_groups() {
    let (mut node, at, mut client) = start(&[]);
    at.ok("topic create t --config max.message.bytes=77777");
    client.produce("t", &[b"a", b"b", b"c"]);
    assert_eq!(client.commit("billing", "t", 2), None);
    let id = at.json("topic describe t")[0]["id"].clone();
    client.delete_topic("t");

    assert_eq!(patiently(|| client.committed("billing", "t")), Ok(-1));
    for line in [
        "topic list --internal",
        "group describe billing",
        "cluster log-dirs",
        "config describe",
    ] {
        let shown = at.run(line).stdout;
        assert!(!shown.contains('~') && !shown.contains("77777"), "{shown}");
    }
    let listed = &at.json("topic list --deleted")[0];
    assert_eq!(
        (&listed["name"], &listed["records"], &listed["id"]),
        (&json!("t"), &json!(3), &id)
    );
    let mut client = restart(&mut node);

    assert_eq!(at.json("topic restore t")["id"], id);
    assert_eq!(values(&at, "t"), ["a", "b", "c"]);
    assert_eq!(patiently(|| client.committed("billing", "t")), Ok(2));
    assert!(at.ok("topic describe t").contains("77777"));
    assert_eq!(trash(&at), [""; 0]);
    at.fails(1, "topic restore t", &["restored already"]);
}

#[test]
fn without_a_backup_the_restore_of_an_intact_topic_does_not_suggest_replacing_it() {
    let (_node, at, _client) = start(&[]);
    at.ok("topic create intact");
    let error = at.run("topic restore intact").stderr;
    assert!(
        error.contains("needs a backup") && !error.contains("--replace"),
        "{error}"
    );
}

#[test]
fn queue_keeps_its_order_its_schedule_and_its_finished_jobs() {
    let (_node, at, mut client) = start(&[]);
    at.ok(CREATE_TOPIC);
    begin(&at);
    client.delete_topic("jobs");
    at.ok("topic restore jobs");
    assert_continues(&at);
}

#[test]
fn dead_letters_find_their_jobs_in_the_restored_topic() {
    let (_node, at, mut client) = start(&[]);
    at.ok("topic create jobs");
    at.ok_with("failed\n", "produce jobs");
    at.ok("consume jobs --share-group workers --from-beginning -n 1 --reject");
    wait_until("the letter", || {
        at.run("share redrive workers").stdout.contains("1 record")
    });
    client.delete_topic("jobs");
    at.ok("topic restore jobs");
    at.ok("share redrive workers --execute");
    assert_eq!(values(&at, "jobs"), ["failed", "failed"]);
}

#[test]
fn transactions_end_in_the_trash_and_the_new_topic_is_appended() {
    let (_node, at, mut client) = start(&[]);
    at.ok("topic create debits credits");
    let names = ["early", "committed", "aborted"];
    let versions = [Speaks::V2, Speaks::V1, Speaks::V2];
    let mut all = [0, 1, 2].map(|n| Txn::init(&mut client, names[n], versions[n]));
    for (txn, name) in all.iter_mut().zip(names) {
        for topic in ["debits", "credits"] {
            txn.send(&mut client, topic, 0, name).unwrap();
        }
    }
    all[0].end(&mut client, true);
    client.delete_topic("credits");
    at.ok("topic create credits");
    all[1].end(&mut client, true);
    all[2].end(&mut client, false);
    for (value, commits) in [("new", true), ("new and aborted", false)] {
        all[2].send(&mut client, "credits", 0, value).unwrap();
        all[2].end(&mut client, commits);
    }
    all[1] = Txn::init(&mut client, "open", Speaks::V1);
    all[1].send(&mut client, "credits", 0, "open").unwrap();
    client.produce("credits", &[b"plain"]);

    at.fails(1, "topic restore credits", &["--replace", "--as"]);
    at.ok("topic restore credits --replace");
    assert_eq!(values(&at, "debits"), ["early", "committed"]);
    assert_eq!(values(&at, "credits"), ["early", "committed", "new"]);
    all[1]
        .send(&mut client, "credits", 0, "still open")
        .unwrap();
    all[1].end(&mut client, true);
    wait_until("the marker", || {
        values(&at, "credits") == ["early", "committed", "new", "open", "plain", "still open"]
    });
    at.fails(1, "topic restore credits --replace", &["restored already"]);
    all[2].send(&mut client, "credits", 0, "later").unwrap();
    all[2].end(&mut client, true);
    assert_eq!(values(&at, "credits").last().unwrap(), "later");

    // The replaced topic is deleted later, but it is not the one that a user means.
    client.delete_topic("credits");
    at.ok("topic restore credits");
    assert_eq!(values(&at, "credits").len(), 7);
}

#[test]
fn replace_refuses_other_partitions_and_the_topic_returns_beside() {
    let (_node, at, mut client) = start(&[]);
    at.ok("topic create t -p 2");
    client.produce("t", &[b"old"]);
    assert_eq!(client.commit("g", "t", 1), None);
    client.delete_topic("t");
    at.ok("topic create t");
    client.produce("t", &[b"new", b"newer"]);
    assert_eq!(
        patiently(|| client.commit("g", "t", 2).map_or(Ok(()), Err)),
        Ok(())
    );
    at.fails(
        1,
        "topic restore t --replace",
        &["wrong partitions", "--as"],
    );
    at.ok("topic restore t --as earlier");
    assert_eq!(values(&at, "earlier"), ["old"]);
    assert_eq!(patiently(|| client.committed("g", "earlier")), Ok(1));
    assert_eq!(patiently(|| client.committed("g", "t")), Ok(2));
}

/// The consumer has read the new topic further than the deleted one.
fn assert_running_consumer_skips_nothing(protocol: &str) {
    let (node, at, mut client) = start(&[
        "group.consumer.heartbeat.interval.ms=100",
        "group.consumer.min.heartbeat.interval.ms=100",
    ]);
    at.ok("topic create t");
    client.produce("t", &[b"read", b"unread"]);
    assert_eq!(client.commit("g", "t", 1), None);
    client.delete_topic("t");
    at.ok("topic create t");
    client.produce("t", &[b"1", b"2", b"3"]);
    let mut config = ClientConfig::new();
    if protocol == "classic" {
        config.set("heartbeat.interval.ms", "100");
    }
    let consumer: BaseConsumer = config
        .set("bootstrap.servers", node.bootstrap())
        .set("group.id", "g")
        .set("group.protocol", protocol)
        .set("auto.offset.reset", "earliest")
        .create()
        .unwrap();
    consumer.subscribe(&["t"]).unwrap();
    let poll = || {
        Some(
            consumer
                .poll(Duration::from_millis(20))?
                .ok()?
                .payload()?
                .to_vec(),
        )
    };
    wait_until("the new records", || poll().is_some_and(|it| it == b"3"));
    consumer.commit_consumer_state(CommitMode::Sync).unwrap();

    let mut got = Vec::new();
    std::thread::scope(|scope| {
        scope.spawn(|| at.ok("topic restore t --replace"));
        wait_until("the restored records", || {
            got.extend(poll());
            got.len() == 4
        });
    });
    assert_eq!(got, [&b"unread"[..], b"1", b"2", b"3"]);
}

#[test]
fn removed_member_cannot_commit_its_position_and_waits_for_its_offset_in_the_appended_records() {
    let (node, at, mut client) = start(&[]);
    at.ok("topic create t other");
    client.produce("t", &[b"old"]);
    assert_eq!(client.commit("g", "t", 1), None);
    client.delete_topic("t");
    at.ok("topic create t");
    client.produce("t", &[b"a", b"b", b"c"]);
    patiently(|| client.commit("g", "t", 2).map_or(Ok(()), Err)).unwrap();
    // With a member in any group, the topic stays closed for a while.
    let member = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(text("another").into())
        .with_member_id(text("member"))
        .with_rebalance_timeout_ms(60_000)
        .with_topic_partitions(Some(Vec::new()))
        .with_subscribed_topic_names(Some(vec![topic_name("other")]));
    assert_eq!(
        Client::connect(node.address()).call(1, &member).error_code,
        0
    );
    std::thread::scope(|scope| {
        let restore = scope.spawn(|| at.ok("topic restore t --replace"));
        wait_until("the restore", || {
            client.try_fetch("t", 0, 0, 1).err() == Some(ErrorCode::ReplicaNotAvailable)
        });
        assert_eq!(client.commit("g", "t", 3), Some(ErrorCode::UnknownMemberId));
        assert_eq!(patiently(|| client.committed("g", "t")), Ok(1 + 2));
        assert!(restore.join().unwrap().contains("These groups read it: g."));
    });
}

#[test]
fn running_classic_consumer_skips_no_restored_record() {
    assert_running_consumer_skips_nothing("classic");
}

#[test]
fn running_consumer_skips_no_restored_record() {
    assert_running_consumer_skips_nothing("consumer");
}

#[test]
fn topic_survives_the_loss_and_the_removal_of_nodes_in_the_trash() {
    let mut cluster = Cluster::start(4, &QUICK);
    let at = Terminal::of(cluster.nodes[0].bootstrap());
    at.ok("topic create t -p 4 -r 3");
    at.ok("topic create single -p 4 -r 1");
    let lines: String = (0..100).map(|n| format!("{n}:{n}\n")).collect();
    for topic in ["t", "single"] {
        at.ok_with(&lines, &format!("produce {topic} --key-separator :"));
    }
    at.ok("topic delete t single");
    let id = (1..=4).find(|id| cluster.node_of(*id) == Some(3)).unwrap();
    at.ok(&format!("cluster remove {id}  --keep"));
    cluster.nodes[3].kill();
    at.ok("topic restore single");
    assert_eq!(values(&at, "single").len(), 100);

    cluster.nodes[3].start_again();
    cluster.nodes[1].kill();
    eventually("a controller", || {
        (at.run("topic restore t").code == Some(0)).then_some(())
    });
    assert_eq!(values(&at, "t").len(), 100);
    assert_eq!(at.json("topic describe t")[0]["replication_factor"], 3);
}

#[test]
fn empty_and_expired_topics_leave_the_trash_and_the_disk() {
    let (node, at, mut client) = start(&[]);
    at.ok("topic create empty full");
    client.produce("full", &[b"PAYLOAD"]);
    at.ok("topic delete empty full");
    let has_files = |name: &str| {
        files(node.data())
            .iter()
            .any(|it| it.to_str().unwrap().contains(&format!("/{name}")))
    };
    wait_until("the empty topic goes", || !has_files("empty"));
    assert_eq!(trash(&at), ["full"]);

    at.ok("config alter --broker-defaults --add-config log.trash.retention.ms=1 --yes");
    wait_until("the other one goes", || !has_files("full"));
    at.fails(1, "topic restore full", &["no topic full"]);
    assert!(at.ok("cluster events").contains("log.trash.retention.ms"));
}

#[test]
fn trash_gives_way_when_the_disk_has_no_spare_space() {
    let (_node, at, mut client) = start(&[]);
    at.ok("topic create t u");
    client.produce("t", &[b"a"]);
    client.produce("u", &[b"a"]);
    client.delete_topic("t");
    at.ok("config alter --broker-defaults --add-config log.retention.unread.min.free.percent=95 --yes");
    wait_until("the trash is empty", || trash(&at).is_empty());
    assert!(at.ok("cluster events").contains("needs the disk space"));
    assert!(at.run("topic delete u").stderr.contains("no spare space"));
}

#[test]
fn schemas_return_with_their_topic() {
    let (_node, at, _) = start(&[]);
    at.ok_with("\"int\"", "schema register s -");
    at.ok("topic delete _schemas --force");
    at.ok("topic restore _schemas");
    wait_until("the schema", || {
        at.run("schema list").stdout.contains("AVRO")
    });
}
