//! Data directories and the bucket of release 0.7 open with everything in them. `0.7/make` wrote the
//! fixtures with that release's binary, and describes them.

use super::format_4::{assert_committed, bucket_url, restore, start_with_bucket};
use super::format_5::assert_has_topic_and_group;
use super::{lines, prints_the_same, start, unpack};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;

const RELEASE: &str = "0.7";

fn assert_trash_is_restored(cluster: &Cluster) {
    let at = Terminal::of(cluster.bootstrap());
    for topic in ["trimmed", "deleted"] {
        at.ok(&format!("topic restore {topic}"));
        assert_has_topic_and_group(cluster, topic);
    }
}

#[test]
fn cluster_keeps_its_trash_its_unread_records_and_its_dead_letter() {
    let dir = unpack("0.7/cluster.tar.gz");
    let settings: &[&str] = &["log.retention.check.interval.ms=100"];
    let cluster = start(&dir, &[("1", settings), ("2", settings), ("3", settings)]);
    for topic in ["trimmed", "backfill", "grown", "jobs"] {
        cluster.wait_until_in_sync(topic, 3);
    }
    prints_the_same(&cluster.nodes[0], RELEASE, "cluster", "");
    assert_trash_is_restored(&cluster);

    let at = Terminal::of(cluster.bootstrap());
    assert_eq!(at.ok("consume grown --group billing -n 1"), "unread\n");
    assert_eq!(at.ok("consume jobs --share-group workers -n 1"), "2\n");
    at.ok("share redrive workers --skipped-jobs --execute");
    assert_committed(&cluster, "jobs", "0\n1\n2\n1\n");
    // Only their arrival time keeps these records within the retention.
    assert_committed(&cluster, "backfill", &lines(0..20, 0));
}

#[test]
fn cluster_is_restored_from_the_bucket_with_its_deleted_records() {
    let dir = unpack("0.7/bucket.tar.gz");
    let cluster = restore(&dir, "");
    prints_the_same(&cluster.nodes[0], RELEASE, "bucket", "");
    Terminal::of(cluster.bootstrap()).ok("backup take-over --yes");
    assert_trash_is_restored(&cluster);
}

#[test]
fn takeover_of_an_old_backup_succeeds_before_the_first_restore_point() {
    let dir = unpack("0.7/bucket.tar.gz");
    let mut cluster = restore(&dir, "");
    let at = Terminal::of(cluster.bootstrap());
    at.ok("config alter --broker-defaults --config remote.log.manager.copy.max.bytes.per.second=1");
    at.ok_with(&lines(0..1000, 0), "produce trimmed");
    // After a restart, waiting records count as old as the backup. Both this topic and
    // __consumer_offsets have some, and the rate lets only one of the two upload them.
    cluster.nodes[0].stop();
    let mut cluster = start_with_bucket(&dir, "restored");
    let at = Terminal::of(cluster.bootstrap());
    assert_eq!(at.json("backup take-over --yes")["is_late"], true);
    at.fails(1, "backup status", &["No complete restore point"]);
    cluster.nodes[0].kill();
}

#[test]
fn node_restores_its_trash_and_continues_its_backup() {
    let dir = unpack("0.7/bucket.tar.gz");
    let mut cluster = start_with_bucket(&dir, "1");
    assert_trash_is_restored(&cluster);
    let at = Terminal::of(cluster.bootstrap());
    at.ok_with("20\n", "produce deleted");
    at.ok("backup now");
    cluster.nodes[0].stop();
    at.ok(&format!("backup verify --from-bucket {}", bucket_url(&dir)));
    assert_committed(&restore(&dir, ""), "deleted", &lines(0..21, 0));
}
