//! Data directories and the bucket of commit 90ec702 open with everything in them. `90ec702/make`
//! wrote the fixtures with that commit's binary, and describes them.

use super::format_4::{assert_committed, bucket_url, restore, start_with_bucket};
use super::{
    elect_unclean_as_advised, json, lines, prints_the_same, start, unpack, wait_for_conversion,
    wait_for_running_replicas, wait_for_upgrade,
};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;

pub(super) fn assert_has_topic_and_group(cluster: &Cluster, topic: &str) {
    assert_committed(cluster, topic, &lines(0..20, 0));
    let at = Terminal::of(cluster.bootstrap());
    assert_eq!(
        at.ok(&format!("consume {topic} --group readers -n 1")),
        "7\n"
    );
}

#[test]
fn cluster_is_restored_with_pages_and_the_records_behind_an_open_transaction() {
    let dir = unpack("90ec702/points.tar.gz");
    let cluster = restore(&dir, "");
    assert_committed(&cluster, "paged", &lines(0..140, 0));
    assert_committed(&cluster, "orders", "plain\n");
    assert_has_topic_and_group(&cluster, "again");
}

#[test]
fn earlier_restore_point_has_the_deleted_topic() {
    let dir = unpack("90ec702/points.tar.gz");
    let time = &json("90ec702/contents.json")["points"]["before_deletion"];
    let cluster = restore(&dir, &format!("--at {}", time.as_str().unwrap()));
    assert_has_topic_and_group(&cluster, "deleted");
}

#[test]
fn node_with_a_restored_topic_continues_its_backup() {
    let dir = unpack("90ec702/points.tar.gz");
    let mut cluster = start_with_bucket(&dir, "1");
    assert_has_topic_and_group(&cluster, "again");
    let at = Terminal::of(cluster.bootstrap());
    at.ok_with("140\n", "produce paged");
    at.ok("backup now");
    cluster.nodes[0].stop();
    at.ok(&format!("backup verify --from-bucket {}", bucket_url(&dir)));
    assert_committed(&restore(&dir, ""), "paged", &lines(0..141, 0));
}

#[test]
fn share_group_keeps_its_order_and_its_schedule() {
    let dir = unpack("90ec702/queues.tar.gz");
    let cluster = start(&dir, &[("1", &[])]);
    prints_the_same(&cluster.nodes[0], "90ec702", "queues", "");
    let at = Terminal::of(cluster.bootstrap());
    let work = |line: &str| at.ok(&format!("consume {line} --share-group workers"));
    assert_eq!(
        work("invoices -n 2 --format '%k %v,'"),
        "ann create,ann pay,"
    );
    assert_eq!(work("reminders -n 1"), "due\n");
    assert_eq!(work("invoices reminders --exit-at-end"), "");
}

#[test]
fn cluster_is_converted_and_transfers_a_leadership() {
    let dir = unpack("90ec702/cluster.tar.gz");
    let mut cluster = start(&dir, &[("1", &[]), ("2", &[]), ("3", &[])]);
    wait_for_upgrade(&cluster);
    cluster.wait_until_in_sync("orders", 3);
    prints_the_same(&cluster.nodes[0], "90ec702", "cluster", "");
    cluster.nodes[1].stop();
    assert_has_topic_and_group(&cluster, "orders");
}

/// Nodes 2 and 3 were killed, and a copy of their files cannot prove that it is complete.
#[test]
fn cluster_is_converted_without_the_node_that_never_returns() {
    let dir = unpack("90ec702/cluster.tar.gz");
    let cluster = start(&dir, &[("2", &[]), ("3", &[])]);
    wait_for_conversion(&cluster);
    elect_unclean_as_advised(&cluster);
    wait_for_running_replicas(&cluster, "orders");
    assert_has_topic_and_group(&cluster, "orders");
    Terminal::of(cluster.bootstrap()).ok_with("20\n", "produce orders --acks all");
    assert_committed(&cluster, "orders", &lines(0..21, 0));
}
