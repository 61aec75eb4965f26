//! Data directories and the bucket of commit 5b23ffcb open with everything in them. `5b23ffcb/make`
//! wrote the fixtures with that commit's binary, and describes them.

use super::format_4::{assert_committed, bucket_url, restore, start_with_bucket, wait_for_success};
use super::format_5::assert_has_topic_and_group;
use super::{lines, login, prints_the_same, start, unpack, wait_for_upgrade};
use crate::cli::terminal::Terminal;

const COMMIT: &str = "5b23ffcb";

#[test]
fn cluster_keeps_its_groups_its_transactions_and_its_skipped_job() {
    let dir = unpack("5b23ffcb/cluster.tar.gz");
    let cluster = start(&dir, &[("1", &[]), ("2", &[]), ("3", &[])]);
    wait_for_upgrade(&cluster);
    for topic in [
        "orders",
        "payments",
        "jobs",
        "_schemas",
        "__transaction_state",
    ] {
        cluster.wait_until_in_sync(topic, 3);
    }
    prints_the_same(&cluster.nodes[0], COMMIT, "cluster", "");
    assert_has_topic_and_group(&cluster, "orders");

    let at = Terminal::of(cluster.bootstrap());
    assert_eq!(at.ok("consume jobs --share-group workers -n 1"), "2\n");
    assert_committed(&cluster, "payments", "committed\n");
    wait_for_success(&cluster, "transaction describe open");
    let described = at.ok("transaction describe open --output json");
    let described: serde_json::Value = serde_json::from_str(&described).unwrap();
    assert_eq!(described[0]["timeout_ms"], 60_000, "{described}");
    wait_for_success(&cluster, "transaction fence open");
    assert_committed(&cluster, "payments", "committed\nplain\n");
    cluster.assert_replicas_are_equal("payments");
}

#[test]
fn audit_log_gets_the_records_in_the_buffer_of_a_killed_node() {
    let dir = unpack("5b23ffcb/audit.tar.gz");
    let settings: &[&str] = &[
        "audit.enable=true",
        "audit.retention.ms=36500d",
        "audit.buffer.bytes=1MiB",
    ];
    let cluster = start(&dir, &[("1", settings)]);
    let admin = login(&dir, "admin", None);
    prints_the_same(&cluster.nodes[0], COMMIT, "audit", &admin);
    let at = Terminal::of(cluster.bootstrap());
    let log = cluster.wait_for("the records of the buffer", || {
        let log = at.run(&format!("audit {admin}")).stdout;
        log.contains("DeleteTopics topic deleted").then_some(log)
    });
    for operation in ["CreateTopics topic orders", "to User:alice", "to Group:ops"] {
        assert!(log.contains(operation), "{operation} is not in\n{log}");
    }
    let alice = login(&dir, "alice", Some("alice-secret"));
    let read = at.ok(&format!("consume orders --from-beginning -e {alice}"));
    assert_eq!(read, "order\n");
}

#[test]
fn cluster_is_restored_from_the_bucket_and_still_knows_its_deleted_topic() {
    let dir = unpack("5b23ffcb/bucket.tar.gz");
    let cluster = restore(&dir, "");
    prints_the_same(&cluster.nodes[0], COMMIT, "bucket", "");
    assert_has_topic_and_group(&cluster, "orders");
    let at = Terminal::of(cluster.bootstrap());
    at.ok("backup take-over --yes");
    at.ok("topic restore deleted");
    assert_committed(&cluster, "deleted", &lines(0..20, 0));
}

#[test]
fn node_restores_its_deleted_topic_and_continues_its_backup() {
    let dir = unpack("5b23ffcb/bucket.tar.gz");
    let mut cluster = start_with_bucket(&dir, "1");
    let at = Terminal::of(cluster.bootstrap());
    at.ok("topic restore deleted");
    assert_has_topic_and_group(&cluster, "deleted");
    at.ok_with("20\n", "produce orders");
    at.ok("backup now");
    cluster.nodes[0].stop();
    at.ok(&format!("backup verify --from-bucket {}", bucket_url(&dir)));
    assert_committed(&restore(&dir, ""), "orders", &lines(0..21, 0));
}
