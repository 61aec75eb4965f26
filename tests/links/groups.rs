//! The offsets of groups follow the source.

use super::*;
use crate::support::cluster::Cluster;
use crate::transactions::by_hand::{Speaks, Txn};

#[test]
fn a_group_whose_name_is_taken_is_named_as_not_copied() {
    let (mut source, target) = Site::pair("");
    target
        .at
        .ok("consume t --share-group g --from-beginning -n 1");
    // The share group has the same offset.
    source.client.commit("g", "t", 1);
    target.await_status("Group g is not copied");
    assert_eq!(target.status()["moved_groups"], 0);
    assert_eq!(target.at.run("link status old --exit-code").code, Some(1));
    target
        .at
        .fails(1, "link status old --group g", &["another type"]);
    assert_eq!(target.at.run("link verify old").code, Some(1));
    let warnings = target.warnings("link promote old --quiet-for 0");
    assert!(warnings.contains("Group g is not copied"), "{warnings}");
}

#[test]
fn offsets_follow_until_a_client_commits_here() {
    let (mut source, mut target) = Site::pair("--exclude-groups local");
    for offset in [2, 1] {
        source.client.commit("g", "t", offset);
        target.at.ok("link status old --group g");
        assert_eq!(target.client.committed("g", "t"), Ok(offset));
    }
    assert_eq!(target.at.ok("consume t --group g --exit-at-end"), "b\n");
    source.client.commit("g", "t", 0);
    target.await_status("Group g no longer follows");
    assert_eq!(target.client.committed("g", "t"), Ok(2));
    target.at.ok("group delete g");
    target.at.ok("link status old --group g");
    assert_eq!(target.client.committed("g", "t"), Ok(0));

    source.client.commit("local", "t", 1);
    target.at.fails(
        1,
        "link status old --group local",
        &["does not copy this group"],
    );
    target
        .at
        .fails(1, "link status old --group unknown", &["no such group"]);
}

#[test]
fn offsets_wait_for_the_open_transactions_of_all_topics() {
    let (mut source, mut target) = Site::pair("");
    source.client.create_topic("output", &[]);
    let mut txn = Txn::init(&mut source.client, "x", Speaks::V2);
    txn.send(&mut source.client, "output", 0, "result").unwrap();
    source.client.commit("g", "t", 2);
    target.await_status("output-0 has a transaction that is open at the source");
    assert_ne!(target.client.committed("g", "t"), Ok(2));
    txn.end(&mut source.client, true);
    target.at.ok("link status old --group g");
    assert_eq!(target.client.committed("g", "t"), Ok(2));
}

#[test]
fn a_group_can_move_after_the_promotion() {
    let (mut source, mut target) = Site::pair("");
    target.at.ok("link promote old --quiet-for 0");
    target.client.produce("t", &[b"only here"]);
    source.client.produce("t", &[b"late"]);
    source.client.commit("g", "t", 3);
    eventually("the offset", || {
        (target.client.committed("g", "t") == Ok(2)).then_some(())
    });
    target.await_status("The source got 1 record for topic t after the promotion");
}

#[test]
fn a_group_cannot_move_with_an_offset_that_the_source_has_deleted() {
    let (mut source, target) = Site::pair("");
    source.client.create_topic("other", &[]);
    source.client.commit("g", "t", 1);
    target.at.ok("link status old --group g");
    source.at.ok("group delete g");
    source.client.commit("g", "other", 0);
    target.await_status("other");
    target.at.fails(
        1,
        "link status old --group g",
        &["t-0 here, and none at the source"],
    );
    target.at.ok("group delete-offsets g --topic t");
    target.at.ok("link status old --group g");
}

#[test]
fn list_of_groups_is_incomplete_while_a_coordinator_is_missing() {
    let mut cluster = Cluster::start(4, &["offsets.topic.replication.factor=1"]);
    cluster.runs("topic create t");
    assert_eq!(cluster.coordinator(0, "g").commit("g", "t", 0), None);
    let address = cluster.nodes[0].bootstrap().parse().unwrap();
    let client = klamm_client::Client::new(vec![address], Default::default());
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let is_complete = || {
        let all = runtime.block_on(client.offsets_of_groups(&|_| true));
        all.is_ok_and(|it| it.error.is_none())
    };
    cluster.wait_for("all groups", || is_complete().then_some(()));
    cluster.nodes[3].stop();
    cluster.wait_for("three brokers", || {
        (cluster.metadata_at(0, None)?.brokers.len() == 3).then_some(())
    });
    assert!(!is_complete());
}
