//! A real broker on disks that are full, missing, read-only or damaged. It rejects what it cannot do
//! with a clear error, continues with everything else, and loses no acknowledged record. It needs no
//! restart when the disk works again.
//!
//! Some tests mount a small file system. They are skipped with a message where that is not allowed.

mod case;
mod damage;
mod directories;
mod frozen;
mod full;
mod slow;

use crate::support;

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest};
use klamm_base::ErrorCode;
use support::Client;
use support::everyday::{batch, error, topic_name};
use support::process::BrokerProcess;
use tempfile::TempDir;

use crate::support::skip::skip;

/// A small file system in memory.
struct SmallDisk {
    dir: TempDir,
}

impl SmallDisk {
    fn mount(bytes: usize) -> Option<Self> {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let options = format!("size={bytes}");
        let mut mount = Command::new("mount");
        mount
            .args(["-t", "tmpfs", "-o", &options, "klamm-test"])
            .arg(dir.path())
            .stderr(Stdio::null());
        if !mount.status().is_ok_and(|status| status.success()) {
            skip("mounting a small file system is not allowed here");
            return None;
        }
        Some(Self { dir })
    }

    fn remount(&self, option: &str) {
        let options = format!("remount,{option}");
        let status = Command::new("mount")
            .args(["-o", &options])
            .arg(self.dir.path())
            .status()
            .expect("mount has worked before");
        assert!(status.success(), "cannot remount {option}");
    }

    fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Fills the disk, as another program would. Returns the file to delete.
    fn fill(&self) -> PathBuf {
        let path = self.dir.path().join("ballast");
        let file = fs::File::create(&path).expect("an empty file fits");
        let mut at = 0;
        for size in [1 << 20, 4096, 1] {
            while let Ok(written @ 1..) = file.write_at(&vec![0; size], at) {
                at += written as u64;
            }
        }
        path
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount")
            .arg("-l")
            .arg(self.dir.path())
            .status();
    }
}

const STORAGE: Option<ErrorCode> = Some(ErrorCode::KafkaStorageError);

fn value(n: i64) -> Vec<u8> {
    let mut value = format!("record {n} ").into_bytes();
    value.resize(32 * 1024, b'.');
    value
}

/// Writes record `n` to a partition. Returns its offset.
fn write(client: &mut Client, topic: &str, partition: i32, n: i64) -> Result<i64, ErrorCode> {
    client.try_produce(topic, partition, -1, batch(&[&value(n)]))
}

/// Asserts that partition 0 has the records `from` to `to`, at their offsets.
fn assert_records(client: &mut Client, topic: &str, from: i64, to: i64) {
    let found = client.read_from(topic, 0, from);
    let expected: Vec<_> = (from..to).map(|n| (n, value(n))).collect();
    assert_eq!(found.len(), expected.len());
    assert!(
        found == expected,
        "acknowledged records are missing or changed"
    );
}

/// All directories and files below a directory, with the contents of the files.
fn files_below(dir: &Path) -> BTreeMap<PathBuf, Option<Vec<u8>>> {
    let mut found = BTreeMap::new();
    for path in fs::read_dir(dir)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        match path.is_dir() {
            true => found.extend(files_below(&path)),
            false => drop(found.insert(path.clone(), Some(fs::read(&path).unwrap()))),
        }
        found.entry(path).or_default();
    }
    found
}

/// A broker that `stop` has stopped, with a topic of several segments. Returns the number of records.
fn stopped_with_records(stop: impl Fn(&mut BrokerProcess)) -> (BrokerProcess, i64) {
    let mut broker =
        BrokerProcess::start(&["log.segment.bytes=1048576", "log.index.interval.bytes=4096"]);
    let mut client = Client::connect(broker.address());
    client.make_topic("t");
    let count = 120;
    for n in 0..count {
        assert_eq!(write(&mut client, "t", 0, n), Ok(n));
    }
    stop(&mut broker);
    (broker, count)
}

/// The log end offset of a partition.
fn end_of(client: &mut Client, topic: &str, partition: i32) -> Result<i64, ErrorCode> {
    let asked = ListOffsetsPartition::default()
        .with_partition_index(partition)
        .with_timestamp(-1);
    let topic = ListOffsetsTopic::default()
        .with_name(topic_name(topic))
        .with_partitions(vec![asked]);
    let request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(vec![topic]);
    let response = client.call(6, &request);
    let partition = &response.topics[0].partitions[0];
    error(partition.error_code).map_or(Ok(partition.offset), Err)
}

/// Asserts that a partition rejects writes, reads and questions about its offsets.
fn assert_not_served(client: &mut Client, topic: &str, partition: i32) {
    for acks in [1, -1] {
        assert_eq!(
            client
                .try_produce(topic, partition, acks, batch(&[&value(0)]))
                .err(),
            STORAGE,
            "{topic}-{partition}"
        );
    }
    assert_eq!(
        client.try_fetch(topic, partition, 0, 1 << 20).err(),
        STORAGE,
        "{topic}-{partition}"
    );
    assert_eq!(
        end_of(client, topic, partition).err(),
        STORAGE,
        "{topic}-{partition}"
    );
}
