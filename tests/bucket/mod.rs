//! The backup and tiered storage, judged by docs/backup.md. `tests/simulation/faults/` adds failures.
//!
//! Numbers in comments are those of reported failures, in Kafka's issues or Redpanda's (RP).

mod copies;
mod deletion;
mod explanations;
mod jobs;
mod mock;
mod objects;
mod points;
mod purge;
mod reads;
mod real_server;
mod refill;
mod replicas;
mod restore;
mod retention;
mod stores;
mod topic_groups;
mod topic_restore;
mod trust;

use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use kafka_protocol::messages::ListOffsetsRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use serde_json::Value;
use tempfile::TempDir;

use self::mock::Mock;
use crate::cli::terminal::Terminal;
use crate::support::Client;
use crate::support::everyday::{error, fetch_request, topic_name};
use crate::support::process::{BrokerProcess, Launch};
use crate::support::waiting::eventually;
use klamm_base::ErrorCode;
use klamm_base::time::Clock;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::records::records;

pub const QUICK: [&str; 9] = [
    "remote.copy.interval.ms=200",
    "log.retention.check.interval.ms=100",
    "log.segment.delete.delay.ms=0",
    "log.segment.bytes=1048576",
    "log.cleaner.backoff.ms=100",
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "group.initial.rebalance.delay.ms=0",
];
/// Only the newest restore point stays, so that garbage goes at once.
const ONE_POINT: &str = "remote.log.delete.delay.ms=0";
/// Otherwise, a deleted topic would not come from the bucket.
const NO_TRASH: &str = "log.trash.retention.ms=0";
const TRASH: &str = "log.trash.retention.ms=86400000";
/// The records of `Client::produce` have old timestamps.
const LONG_RETENTION: &str = "log.retention.ms=3153600000000";
const TIERED: &str = "--config local.retention.ms=1";
const PAUSED: &str = "--config remote.log.copy.disable=true --config local.retention.ms=-2";
const RESUMED: &str = "--config remote.log.copy.disable=false --config local.retention.ms=1";

/// Timestamps of ListOffsets.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const LARGEST_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LAST_UPLOADED: i64 = -5;

/// A directory as a bucket.
pub struct Directory(TempDir);

impl Directory {
    pub fn new() -> Self {
        Self(TempDir::new().unwrap())
    }

    fn root(&self) -> PathBuf {
        self.0.path().join("klamm")
    }

    fn url(&self) -> String {
        format!("file://{}", self.root().display())
    }

    pub fn setting(&self) -> String {
        format!("remote.log.storage.url={}", self.url())
    }

    /// The objects of partitions with this ending, the oldest first.
    pub fn objects(&self, ending: &str) -> Vec<PathBuf> {
        let is_of_partition =
            |it: &PathBuf| it.strip_prefix(self.root()).unwrap().iter().count() == 3;
        let mut found = files(&self.root());
        found.retain(|it| is_of_partition(it) && it.to_str().unwrap().ends_with(ending));
        found.into_iter().collect()
    }

    /// Runs `work` while the directory looks as if it were not mounted.
    fn unmounted<T>(&self, work: impl FnOnce() -> T) -> T {
        let aside = self.0.path().join("aside");
        fs::rename(self.root(), &aside).unwrap();
        let result = work();
        fs::rename(&aside, self.root()).unwrap();
        result
    }
}

/// A node may be deleting them.
pub fn files(dir: &Path) -> BTreeSet<PathBuf> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    let below = entries.flat_map(|entry| {
        if entry.file_type().unwrap().is_dir() {
            files(&entry.path())
        } else {
            BTreeSet::from([entry.path()])
        }
    });
    below.collect()
}

/// A node with a terminal and a connection.
struct Site {
    client: Client,
    at: Terminal,
    node: BrokerProcess,
}

impl Site {
    fn of(node: BrokerProcess) -> Self {
        Self {
            client: Client::connect(node.address()),
            at: Terminal::of(node.bootstrap()),
            node,
        }
    }

    fn launch(settings: &[String], more: &[&str]) -> Launch {
        let settings: Vec<&str> = settings.iter().map(String::as_str).collect();
        Launch::with(&[&QUICK[..], &[NO_TRASH], &settings[..], more].concat()).on_own_port()
    }

    /// Waits until the cluster owns the bucket.
    fn start(settings: &[String], more: &[&str]) -> Self {
        let site = Self::of(Self::launch(settings, more).start());
        site.node.wait_until_it_says("uploading to the bucket");
        site
    }

    fn with_directory(more: &[&str]) -> (Self, Directory) {
        let directory = Directory::new();
        (Self::start(&[directory.setting()], more), directory)
    }

    fn with_mock(more: &[&str]) -> (Self, Mock) {
        let mock = Mock::start();
        (Self::start(&mock.settings(), more), mock)
    }

    /// This also empties the cache.
    fn restart(&mut self) {
        self.node.kill();
        self.start_again();
    }

    fn start_again(&mut self) {
        self.node.start_again();
        self.client = Client::connect(self.node.address());
    }

    /// Creates a tiered topic whose first records are only in the bucket, in uploads of these sizes.
    /// The end of a segment also ends an upload.
    fn tiered(&mut self, topic: &str, uploads: &[i64]) {
        self.at.ok(&format!("topic create {topic} {TIERED}"));
        let mut end = 0;
        for count in uploads {
            // Otherwise the interval could pass between two records, and split the upload.
            self.at.ok(&format!("topic alter {topic} {PAUSED}"));
            write(&mut self.client, topic, end..end + count);
            self.at.ok(&format!("topic alter {topic} {RESUMED}"));
            end += count;
            self.await_offset(topic, LAST_UPLOADED, end - 1);
        }
        self.await_offset(topic, EARLIEST_LOCAL, end);
    }

    fn offset(&mut self, topic: &str, timestamp: i64) -> i64 {
        list_offset(&mut self.client, topic, timestamp).unwrap()
    }

    fn await_offset(&mut self, topic: &str, timestamp: i64, offset: i64) {
        await_offset(&mut self.client, topic, timestamp, offset);
    }

    fn bucket(&self) -> Value {
        serde_json::from_str(&self.at.run("backup status --output json").stdout).unwrap()
    }

    fn await_status(&self, words: &str) -> String {
        eventually(words, || {
            Some(self.at.run("cluster status").stdout).filter(|it| it.contains(words))
        })
    }
}

fn list_offset_request(topic: &str, timestamp: i64) -> ListOffsetsRequest {
    let asked = ListOffsetsPartition::default().with_timestamp(timestamp);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![asked]);
    ListOffsetsRequest::default()
        .with_replica_id((-1).into())
        .with_timeout_ms(20_000)
        .with_topics(vec![topic])
}

fn list_offset(client: &mut Client, topic: &str, timestamp: i64) -> Result<i64, ErrorCode> {
    let response = client.call(10, &list_offset_request(topic, timestamp));
    let partition = &response.topics[0].partitions[0];
    error(partition.error_code).map_or(Ok(partition.offset), Err)
}

fn await_offset(client: &mut Client, topic: &str, timestamp: i64, offset: i64) {
    eventually(
        &format!("offset {offset} of {topic} for {timestamp}"),
        || (list_offset(client, topic, timestamp) == Ok(offset)).then_some(()),
    );
}

/// A segment has about 30 of them.
fn value(offset: i64) -> Vec<u8> {
    let mut value = format!("record {offset} ").into_bytes();
    value.resize(32 << 10, b'.');
    value
}

fn write_at(
    client: &mut Client,
    topic: &str,
    offset: i64,
    timestamp: i64,
) -> Result<i64, ErrorCode> {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push_plain(timestamp, Some(b"key"), Some(&value(offset)));
    client.try_produce(topic, 0, -1, batch.build())
}

fn write(client: &mut Client, topic: &str, offsets: Range<i64>) {
    for offset in offsets {
        let written = write_at(client, topic, offset, Clock::system().wall_ms());
        assert_eq!(written, Ok(offset));
    }
}

/// One fetch that waits for records.
fn fetch(client: &mut Client, topic: &str, offset: i64) -> Result<Vec<(i64, Vec<u8>)>, ErrorCode> {
    let request = fetch_request(topic, 0, offset, 1 << 20);
    let response = client.call(12, &request.with_max_wait_ms(20_000).with_min_bytes(1));
    let partition = &response.responses[0].partitions[0];
    error(partition.error_code).map_or(Ok(()), Err)?;
    let mut found = Vec::new();
    for batch in batches(partition.records.as_ref().unwrap()).map_while(Result::ok) {
        batch.verify_checksum().unwrap();
        let values =
            records(&batch.header, batch.body()).map(|it| it.unwrap().value.unwrap().to_vec());
        found.extend((batch.header.base_offset..).zip(values));
    }
    Ok(found)
}

/// Asserts that a consumer gets exactly the records of [`value`] at these offsets.
pub fn assert_reads(client: &mut Client, topic: &str, offsets: Range<i64>) {
    let mut next = offsets.start;
    while next < offsets.end {
        let found = fetch(client, topic, next).unwrap_or_else(|code| panic!("at {next}: {code:?}"));
        assert!(!found.is_empty(), "nothing at {next}");
        for (offset, found) in found {
            assert!(
                offset == next && found == value(next),
                "{offset} in place of {next}"
            );
            next += 1;
        }
    }
}
