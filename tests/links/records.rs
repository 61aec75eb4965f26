//! Records, partitions and keys follow the source, and only the link changes a mirror.

use klamm_base::ErrorCode;
use klamm_protocol::links::{Action, AlterLinksRequest};

use super::*;
use crate::support::everyday::batch;
use crate::transactions::by_hand::{Speaks, Txn, read_committed};

#[test]
fn batches_keep_their_bytes_and_transactions_their_outcome() {
    let (mut source, mut target) = Site::pair("");
    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    for (value, commits) in [("aborted", false), ("committed", true)] {
        txn.send(&mut source.client, "t", 0, value).unwrap();
        txn.end(&mut source.client, commits);
    }
    txn.send(&mut source.client, "t", 0, "open").unwrap();
    target.await_end("t", 7);
    let [theirs, ours] = [&mut source, &mut target]
        .map(|it| it.client.try_fetch("t", 0, 0, 1 << 20).unwrap().records);
    assert_eq!(theirs, ours, "both leader epochs are 0");
    let committed = read_committed(&mut target.client, "t", 0);
    assert_eq!(committed.values, ["a", "b", "committed"]);
    assert_eq!(committed.last_stable_offset, 6);
    assert!(target.at.ok("link verify old").contains("equal"));
}

#[test]
fn new_topics_partitions_and_keys_follow() {
    let source = Site::start(&["log.retention.hours=1000"]);
    let target = Site::start(&[]);
    source
        .at
        .ok("topic create t --config min.insync.replicas=2 --config segment.ms=5000");
    target.link(&source, "--exclude-topics left-.*");
    let own_keys = |topic: &str| {
        target
            .at
            .run(&format!("config describe --topic {topic}"))
            .stdout
    };
    let keys = own_keys("t");
    assert!(
        keys.contains("segment.ms") && keys.contains("3600000000") && !keys.contains("min.insync"),
        "{keys}"
    );
    target.at.ok("topic alter t --config flush=background");

    source.at.ok("topic create left-out");
    source.at.ok("topic add-partitions t --num 2");
    source.at.ok(
        "config alter --topic t --delete-config segment.ms --add-config cleanup.policy=compact",
    );
    source.at.ok("topic create new");
    let status = eventually("the changes", || {
        let status = target.status();
        (status["topics"][1]["partition_count"] == 3 && own_keys("t").contains("compact"))
            .then_some(status)
    });
    assert_eq!(status["topics"][0]["name"], "new");
    assert_eq!(status["topics"].as_array().unwrap().len(), 2);
    let keys = own_keys("t");
    assert!(
        keys.contains("background") && !keys.contains("segment.ms"),
        "{keys}"
    );
}

#[test]
fn clients_cannot_change_a_mirror() {
    let (_source, mut target) = Site::pair("");
    let refused = Err(ErrorCode::PolicyViolation);
    assert_eq!(
        target.client.try_produce("t", 0, -1, batch(&[b"x"])),
        refused
    );
    assert_eq!(target.client.delete_records("t", 1), refused);
    for change in [
        "topic add-partitions t --num 1",
        "topic alter t --config retention.ms=1",
    ] {
        target.at.fails(1, change, &["mirror of link old"]);
    }
    target
        .at
        .fails(1, "link delete old", &["klamm link promote old"]);
    let mut txn = Txn::init(&mut target.client, "x", Speaks::V1);
    assert_eq!(txn.send(&mut target.client, "t", 0, "x"), refused);
    txn.end(&mut target.client, false);
    Txn::init(&mut target.client, "x", Speaks::V1);
    assert_eq!(
        target
            .client
            .try_fetch("t", 0, 0, 1 << 20)
            .unwrap()
            .high_watermark,
        2,
        "no marker"
    );
}

#[test]
fn a_consumer_that_is_ahead_of_the_mirror_waits() {
    let (_source, mut target) = Site::pair("");
    assert!(
        target
            .client
            .try_fetch("t", 0, 50, 1000)
            .unwrap()
            .records
            .is_empty()
    );
    target.at.ok("link promote old --force");
    assert_eq!(
        target.client.try_fetch("t", 0, 50, 1000).err(),
        Some(ErrorCode::OffsetOutOfRange)
    );
}

#[test]
fn a_paused_link_copies_no_later_record() {
    let (mut source, mut target) = Site::pair("");
    // Without a command, so that the record follows the pause at once.
    let set_paused = |target: &mut Site, is_paused| {
        let request = AlterLinksRequest {
            action: Action::Alter as i8,
            link: "old".into(),
            is_paused: Some(is_paused),
            ..AlterLinksRequest::default()
        };
        assert_eq!(target.client.call(0, &request).error_code, 0);
    };
    for end in 2..12 {
        set_paused(&mut target, true);
        source.client.produce("t", &[b"later"]);
        assert_eq!(target.at.json("topic offsets t")[0]["latest"], end);
        set_paused(&mut target, false);
        target.await_end("t", end + 1);
    }
}

#[test]
fn the_log_start_follows_and_skipped_records_are_reported() {
    let (mut source, mut target) = Site::pair("");
    source.client.delete_records("t", 1).unwrap();
    eventually("the log start", || {
        (target
            .client
            .try_fetch("t", 0, 1, 1000)
            .ok()?
            .log_start_offset
            == 1)
            .then_some(())
    });
    target.at.ok("link alter old --pause");
    source.client.produce("t", &[b"lost", b"lost"]);
    source.client.produce("t", &[b"deleted", b"kept"]);
    source.client.delete_records("t", 5).unwrap();
    target.at.ok("link alter old --resume");
    target.await_end("t", 6);
    eventually("the start inside the batch", || {
        (target
            .client
            .try_fetch("t", 0, 5, 1000)
            .ok()?
            .log_start_offset
            == 5)
            .then_some(())
    });
    assert_eq!(target.records("t", 5).last(), Some(&(5, "kept".into())));
    eventually("the event", || {
        let events = target.at.ok("cluster events --topic t");
        events
            .contains("offsets 2 to 3 before they were copied")
            .then_some(())
    });
}

#[test]
fn a_topic_that_is_created_again_stops_its_mirror_until_that_is_deleted() {
    let (mut source, mut target) = Site::pair("");
    source.client.commit("g", "t", 1);
    target.at.ok("link status old --group g");
    source.client.delete_topic("t");
    source.client.create_topic("t", &[]);
    source.client.produce("t", &[b"x", b"y", b"z"]);
    source.client.commit("g", "t", 2);
    target.await_status("is stopped: the topic was deleted and created again");
    assert_eq!(target.values("t"), ["a", "b"]);
    target.at.fails(1, "link promote old", &["stopped"]);
    target
        .at
        .fails(1, "link status old --group g", &["t-0 is stopped"]);
    assert_eq!(target.client.committed("g", "t"), Ok(1));
    assert_eq!(target.at.run("link verify old").code, Some(1));
    eventually("the concern", || {
        target
            .at
            .run("cluster status")
            .stdout
            .contains("has stopped 1 partition")
            .then_some(())
    });

    target.client.delete_topic("t");
    target.await_end("t", 3);
    assert_eq!(target.values("t"), ["x", "y", "z"]);
}

#[test]
fn create_checks_first_and_changes_nothing_after_a_failure() {
    let (mut source, mut target) = (Site::start(&[]), Site::start(&[]));
    source.client.create_topic("t", &[]);
    target.client.create_topic("t", &[]);
    let create = |from: &dyn std::fmt::Display, topics| {
        format!("link create old --from {from} --topics {topics}")
    };
    let from = source.node.address();
    let closed = std::net::TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    target
        .at
        .fails(1, &create(&closed, ".*"), &["cannot connect"]);
    target.at.fails(
        1,
        &create(&target.node.address(), ".*"),
        &["id of this cluster"],
    );
    target
        .at
        .fails(1, &create(&from, "*"), &["regular expression", "'.*'"]);
    target
        .at
        .fails(1, &create(&from, ".*"), &["Topic t exists", "--adopt"]);
    target.at.ok(&create(&from, "other --dry-run"));
    let hidden = Site::start(&[&format!("advertised.listeners=PLAINTEXT://{closed}")]);
    target
        .at
        .fails(1, &create(&hidden.node.address(), ".*"), &["advertises"]);
    assert_eq!(target.at.json("link list"), serde_json::json!([]));
}

#[test]
fn a_topic_with_the_prefix_of_internal_ones_is_named_and_can_be_copied() {
    let (mut source, mut target) = Site::pair("");
    source.client.create_topic("__connect", &[]);
    source.client.produce("__connect", &[b"a"]);
    source.client.commit("g", "t", 1);
    assert!(
        target
            .warnings("link verify old")
            .contains("Topic __connect is not copied")
    );
    target.at.ok("link alter old --topics .* __con.*");
    target.await_end("__connect", 1);
    assert!(
        target
            .at
            .ok("link promote old --quiet-for 0")
            .contains("2 topics")
    );
}
