//! File compatibility with Kafka: Kafka's tools read klamm's files, klamm opens Kafka's, and Kafka
//! continues with logs that klamm has written to.
//!
//! Needs Java and the jars of Apache Kafka 4.4.0, in the directory that `KAFKA_JARS` names. Without
//! them the tests are skipped with a message.

mod exchange;
pub mod kafka;
mod tools;

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use klamm_base::config::BrokerConfig;
use klamm_base::config::def::cleaner::CleanerConfig;
use klamm_base::config::topic::TopicConfig;
use klamm_base::disk::RealDisk;
use klamm_base::ids::*;
use klamm_base::time::Clock;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::{Codec, decompress};
use klamm_protocol::record::records::records;
use klamm_storage::cleaner::{LogCleaner, LogOwner, OffsetMap};
use klamm_storage::producer_state::AppendOrigin;
use klamm_storage::{Log, LogManager, LogManagerConfig, LogSettings, OpenError, Opened};

use crate::support::waiting::eventually;

const NOW: TimestampMs = 1_700_000_000_000;
const CODECS: [Codec; 5] = [
    Codec::None,
    Codec::Gzip,
    Codec::Snappy,
    Codec::Lz4,
    Codec::Zstd,
];

/// Opens a data directory.
fn open(dir: &Path) -> Opened {
    let config = || LogManagerConfig {
        log_dirs: vec![dir.to_owned()],
        node_id: 1,
        cluster_id: None,
        boot_id: "this boot".into(),
        threads_per_dir: 2,
        open_files: 100,
        settings: Arc::new(LogSettings {
            transaction_verification: false.into(),
            ..LogSettings::default()
        }),
    };
    let topic = Arc::new(TopicConfig {
        segment_bytes: 1 << 20,
        ..TopicConfig::default()
    });
    // A process that another test is starting holds our previous lock until it runs its program.
    eventually("the lock", || {
        match LogManager::open(Arc::new(RealDisk), config(), &|_| topic.clone(), NOW) {
            Err(OpenError::InUse { .. }) => None,
            opened => Some(opened.unwrap()),
        }
    })
}

fn close(opened: Opened) {
    let logs = opened.logs.into_iter().map(|opened| opened.log);
    shut_down(&opened.manager, logs.collect());
}

/// Closes the logs and the data directory.
fn shut_down(manager: &LogManager, logs: Vec<Log>) {
    let owners: Vec<_> = logs.into_iter().map(parking_lot::Mutex::new).collect();
    assert!(manager.shutdown(&owners, |log| log.lock().close(), Some(5)));
}

/// A batch of records with one key.
fn builder(codec: Codec, n: i64, records: i64) -> BatchBuilder {
    let mut builder = BatchBuilder::new(codec);
    for record in 0..records {
        let value = format!("value {n} {record} {}", "x".repeat((n % 50) as usize));
        builder.push_plain(NOW + n * 10 - record, Some(b"key"), Some(value.as_bytes()));
    }
    builder
}

/// A batch for a compacted topic: 40 keys, some with tombstones.
fn keyed(codec: Codec, n: i64) -> BatchBuilder {
    let mut builder = BatchBuilder::new(codec);
    for record in 0..3 {
        let (key, value) = (
            format!("key {}", (n * 7 + record * 11) % 40),
            format!("value {n} {record} {}", "x".repeat(90)),
        );
        builder.push_plain(
            NOW + n * 10,
            Some(key.as_bytes()),
            ((n + record) % 9 > 0).then_some(value.as_bytes()),
        );
    }
    builder
}

/// Appends a batch. Returns its last offset.
fn append(log: &mut Log, batch: &Bytes) -> Offset {
    let epoch = log.latest_epoch().unwrap_or(0);
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    log.append_built(batch, epoch, origin, None, NOW)
        .unwrap()
        .last_offset
}

/// Offsets of all records of a log, read through klamm.
fn offsets_of(log: &Log) -> Vec<Offset> {
    let end = log.log_end_offset();
    let (mut offset, mut all) = (log.log_start_offset(), Vec::new());
    while offset < end {
        let mut plan = log.read(offset, 100_000, true, end).unwrap();
        if !plan.is_resident() {
            plan.load().unwrap();
        }
        for batch in batches(&plan.finish().unwrap().records) {
            let batch = batch.unwrap();
            batch.verify_checksum().unwrap();
            let mut plain = Vec::new();
            let body = match Codec::from_id(batch.header.compression_id()).unwrap() {
                Codec::None => batch.body(),
                _ if batch.header.record_count == 0 => &[],
                codec => {
                    decompress(codec, batch.body(), &mut plain, 1 << 20).unwrap();
                    &plain
                }
            };
            all.extend(
                records(&batch.header, body)
                    .map(|record| record.unwrap().offset)
                    .filter(|at| *at >= offset),
            );
            offset = offset.max(batch.header.next_offset());
        }
    }
    all
}

/// A log behind a lock, as in a partition.
struct Owner(parking_lot::Mutex<Log>);

impl LogOwner for Owner {
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
        visit(&mut self.0.lock());
        true
    }
}

/// Flushes a log and compacts all its closed segments.
fn clean(manager: &LogManager, mut log: Log) -> Log {
    let end = log.log_end_offset();
    log.set_high_watermark(end);
    log.roll(NOW).unwrap();
    let before = log.size();
    while log.durable_end() < end {
        manager.checkpoint_recovery_points();
        std::thread::yield_now();
    }
    let config = CleanerConfig {
        backoff_ms: 0,
        ..BrokerConfig::default().cleaner
    };
    let cleaner = LogCleaner::new(Clock::manual(NOW).0, config);
    let owner = Arc::new(Owner(parking_lot::Mutex::new(log)));
    let owners: [Arc<dyn LogOwner>; 1] = [owner.clone()];
    assert!(
        cleaner.clean_filthiest(0, &mut OffsetMap::new(5), &owners),
        "{:?}",
        cleaner.state()
    );
    assert!(
        !cleaner.clean_filthiest(0, &mut OffsetMap::new(5), &owners),
        "{:?}",
        cleaner.state()
    );
    drop(owners);
    let log = Arc::into_inner(owner)
        .expect("the cleaner keeps no log")
        .0
        .into_inner();
    assert!(log.size() < before / 2 && log.log_end_offset() == end);
    log
}
