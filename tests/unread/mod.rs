//! With default configs, no record is deleted or skipped before its readers have had it.

mod commands;
mod partitions;
mod queues;
mod retention;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};

use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, topic_name};

const EARLIEST: i64 = -2;
const DAY: Duration = Duration::from_hours(24);
/// The second setting makes the tests independent of how full the disk is.
const QUICK: [&str; 2] = [
    "log.retention.check.interval.ms=1000",
    "log.retention.unread.min.free.percent=1",
];

fn segments(log: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(log).into_iter().flatten().flatten();
    let paths = files.map(|it| it.path());
    Vec::from_iter(paths.filter(|it| it.extension().is_some_and(|it| it == "log")))
}

/// Stops all nodes, and starts them as if the records of these topics had arrived this long ago.
fn age(cluster: &mut Cluster, topics: &[&str], by: Duration) {
    let all = Vec::from_iter(0..cluster.nodes.len());
    cluster.nodes.iter_mut().for_each(|node| node.kill());
    for node in &cluster.nodes {
        for path in topics.iter().flat_map(|it| segments(&node.log_of(it, 0))) {
            let file = File::options().write(true).open(path).unwrap();
            file.set_modified(SystemTime::now() - by).unwrap();
        }
    }
    cluster.start_together(&all);
}

/// The first offset of partition 0.
fn start_of(cluster: &Cluster, topic: &str) -> i64 {
    let partition = ListOffsetsPartition::default().with_timestamp(EARLIEST);
    let asked = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![partition]);
    let request = ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![asked]);
    cluster.wait_for(&format!("the start of {topic}"), || {
        let response = cluster.ask(cluster.leader(topic, 0), 7, &request)?;
        let found = &response.topics[0].partitions[0];
        (found.error_code == 0).then_some(found.offset)
    })
}

fn wait_for_start(cluster: &Cluster, topic: &str, offset: i64) {
    cluster.wait_for(&format!("{topic} begins at {offset}"), || {
        (start_of(cluster, topic) == offset).then_some(())
    });
}

fn wait_for_description(cluster: &Cluster, topic: &str, words: &str) {
    cluster.wait_for(&format!("{words:?} for {topic}"), || {
        let said = cluster.klamm(&["topic", "describe", topic], "").stdout;
        String::from_utf8_lossy(&said).contains(words).then_some(())
    });
}

/// Writes records with a timestamp from 2023.
fn backfill(cluster: &Cluster, topic: &str, count: usize) {
    let records = batch(&vec![&b"old"[..]; count]);
    cluster.wait_for("a write", || {
        let mut leader = cluster.connect(cluster.leader(topic, 0));
        leader.try_produce(topic, 0, -1, records.clone()).ok()
    });
}

fn commit(cluster: &Cluster, group: &str, topic: &str, offset: i64) {
    let mut coordinator = cluster.coordinator(0, group);
    assert_eq!(coordinator.commit(group, topic, offset), None);
}
