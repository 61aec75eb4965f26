//! Data directories and the bucket of commit 953aa2c open with everything in them. `953aa2c/make`
//! wrote the fixtures with that commit's binary, and describes them.

use tempfile::TempDir;

use super::{klamm, lines, printed, prints_the_same, records, start, unpack, wait_for_upgrade};
use crate::cli::terminal::Terminal;
use crate::support::cluster::Cluster;

const COMMIT: &str = "953aa2c";

fn committed(cluster: &Cluster, topic: &str) -> String {
    let topic = format!("{topic} --isolation-level read-committed");
    records(&cluster.nodes[0], &topic)
}

/// Waits until the last expected record is readable, and asserts that the topic has no others.
pub(super) fn assert_committed(cluster: &Cluster, topic: &str, expected: &str) {
    let read = cluster.wait_for(&format!("the last record of {topic}"), || {
        let read = committed(cluster, topic);
        (read.lines().last() == expected.lines().last()).then_some(read)
    });
    assert_eq!(read, expected, "{topic}");
}

pub(super) fn wait_for_success(cluster: &Cluster, line: &str) {
    cluster.wait_for(line, || {
        let output = klamm(Some(&cluster.nodes[0]), line);
        output.status.success().then_some(())
    });
}

#[test]
fn cluster_commits_its_decided_transaction_and_aborts_its_open_one() {
    let dir = unpack("953aa2c/cluster.tar.gz");
    let cluster = start(&dir, &[("1", &[]), ("2", &[]), ("3", &[])]);
    wait_for_upgrade(&cluster);
    for topic in ["orders", "payments", "_schemas", "__transaction_state"] {
        cluster.wait_until_in_sync(topic, 3);
    }
    prints_the_same(&cluster.nodes[0], COMMIT, "cluster", "");
    assert_committed(&cluster, "orders", &lines(0..20, 0));

    wait_for_success(&cluster, "transaction fence open");
    for topic in ["payments", "single"] {
        assert_committed(&cluster, topic, "committed\ndecided\nplain\n");
        let uncommitted = format!("{topic} --isolation-level read-uncommitted");
        let all = records(&cluster.nodes[0], &uncommitted);
        assert_eq!(all, "committed\naborted\ndecided\nopen\nplain\n");
    }
    cluster.assert_replicas_are_equal("payments");
}

pub(super) fn bucket_url(dir: &TempDir) -> String {
    format!("file://{}", dir.path().join("bucket").display())
}

pub(super) fn start_with_bucket(dir: &TempDir, name: &str) -> Cluster {
    let url = format!("remote.log.storage.url={}", bucket_url(dir));
    start(dir, &[(name, &[&url, "remote.copy.interval.ms=200"])])
}

pub(super) fn restore(dir: &TempDir, options: &str) -> Cluster {
    Terminal::without_broker().ok(&format!(
        "backup restore --from-bucket {} --data {} {options}",
        bucket_url(dir),
        dir.path().join("restored").display()
    ));
    start_with_bucket(dir, "restored")
}

fn assert_has_the_uploads(cluster: &Cluster) {
    prints_the_same(&cluster.nodes[0], COMMIT, "bucket", "");
    assert_committed(cluster, "tiered", &(lines(5..20, 0) + "committed\n"));
    assert_committed(cluster, "orders", &lines(0..20, 0));
    assert_committed(cluster, "compacted", "first\nsecond\n");
    let topics = printed(&cluster.nodes[0], "topic list");
    let mut topics = topics.as_array().unwrap().iter();
    assert!(topics.all(|topic| topic["name"] != "deleted"));
}

#[test]
fn cluster_is_restored_from_the_bucket() {
    let dir = unpack("953aa2c/bucket.tar.gz");
    assert_has_the_uploads(&restore(&dir, ""));
}

#[test]
fn node_reads_its_bucket_and_continues_the_uploads() {
    let dir = unpack("953aa2c/bucket.tar.gz");
    let mut cluster = start_with_bucket(&dir, "1");
    assert_has_the_uploads(&cluster);

    Terminal::of(cluster.bootstrap()).ok_with("new\n", "produce tiered");
    cluster.nodes[0].wait_until_it_says("uploading to the bucket");
    cluster.wait_for("the upload", || {
        let bucket = printed(&cluster.nodes[0], "backup status");
        let mut topics = bucket["topics"].as_array().unwrap().iter();
        let tiered = topics.find(|topic| topic["name"] == "tiered")?;
        (tiered["waiting_bytes"] == 0).then_some(())
    });
    cluster.nodes[0].stop();
    let expected = lines(5..20, 0) + "committed\nnew\n";
    assert_committed(&restore(&dir, ""), "tiered", &expected);
}

#[test]
fn link_continues_with_records_markers_and_offsets() {
    let dir = unpack("953aa2c/link.tar.gz");
    let source = start(&dir, &[("1", &[])]);
    let target = start(&dir, &[("2", &[])]);
    let at = Terminal::of(target.bootstrap());
    prints_the_same(&target.nodes[0], COMMIT, "link", "");
    assert_committed(&target, "orders", &(lines(0..20, 0) + "committed\n"));
    at.pipe("new\n", "produce orders")
        .failed(1, "produce orders", &["mirror"]);
    at.ok_with("20\n", "produce promoted");
    assert_committed(&target, "promoted", &lines(0..21, 0));

    let address = source.bootstrap();
    at.ok(&format!("link alter old --from {address} --resume"));
    assert_committed(&target, "orders", &(lines(0..20, 0) + "committed\nlate\n"));
    wait_for_success(&target, "link status old --group readers");
    assert_eq!(at.ok("consume orders --group readers -n 1"), "10\n");
    at.ok("link verify old --topics orders");
}
