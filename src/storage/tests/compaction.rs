//! Compaction of a complete log: which records remain, and the effects on readers and other
//! operations.

use parking_lot::Mutex;

use super::*;
use crate::cleaner::{LogCleaner, LogOwner, OffsetMap};
use klamm_base::config::def::cleaner::CleanerConfig;
use klamm_base::disk::simulated::Crash;
use klamm_base::time::Clock;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

/// A log with a lock, like a partition's.
pub(super) struct Owner(pub Mutex<Option<Log>>);

impl LogOwner for Owner {
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
        self.0.lock().as_mut().map(visit).is_some()
    }
}

/// A cleaner with a manual clock, and one log.
pub(super) struct Compacted {
    pub(super) bench: Bench,
    pub(super) owner: Arc<Owner>,
    pub(super) cleaner: LogCleaner,
    pub(super) map: OffsetMap,
    pub(super) time: Arc<klamm_base::time::ManualClock>,
}

pub(super) fn compacted_config() -> TopicConfig {
    TopicConfig {
        segment_bytes: 1000,
        index_interval_bytes: 200,
        cleanup_delete: false,
        cleanup_compact: true,
        min_cleanable_dirty_ratio: 0.0,
        delete_retention_ms: 1000,
        ..TopicConfig::default()
    }
}

pub(super) fn cleaner_config() -> CleanerConfig {
    klamm_base::config::BrokerConfig::default().cleaner
}

impl Compacted {
    pub(super) fn new(config: TopicConfig) -> Self {
        Self::on(Bench::new(config))
    }

    pub(super) fn on(mut bench: Bench) -> Self {
        bench.settings = Arc::new(LogSettings {
            transaction_verification: false.into(),
            ..LogSettings::default()
        });
        let log = bench.create();
        let (clock, time) = Clock::manual(NOW);
        let owner = Arc::new(Owner(Mutex::new(Some(log))));
        Self {
            bench,
            owner,
            cleaner: LogCleaner::new(clock, cleaner_config()),
            map: OffsetMap::new(1),
            time,
        }
    }

    pub(super) fn log<T>(&self, work: impl FnOnce(&mut Log) -> T) -> T {
        work(self.owner.0.lock().as_mut().unwrap())
    }

    pub(super) fn put(&self, records: &[(&str, Option<&str>)]) -> Offset {
        self.put_as(Producer::NONE, false, records)
    }

    pub(super) fn put_as(
        &self,
        producer: Producer,
        transactional: bool,
        records: &[(&str, Option<&str>)],
    ) -> Offset {
        let mut builder = BatchBuilder::new(Codec::None);
        (builder.producer, builder.transactional) = (producer, transactional);
        for (key, value) in records {
            builder.push_plain(NOW, Some(key.as_bytes()), value.map(str::as_bytes));
        }
        self.append(&builder.build())
    }

    pub(super) fn end_transaction(&self, id: ProducerId, result: TransactionResult) -> Offset {
        self.append(
            &EndTransactionMarker {
                result,
                coordinator_epoch: 1,
            }
            .batch(NOW, id, 0),
        )
    }

    pub(super) fn append(&self, batch: &Bytes) -> Offset {
        self.log(|log| {
            let appended = log
                .append_built(
                    batch,
                    0,
                    AppendOrigin::Coordinator {
                        transaction_version: 0,
                    },
                    None,
                    NOW,
                )
                .unwrap();
            log.set_high_watermark(appended.last_offset + 1);
            appended.first_offset
        })
    }

    /// Makes the whole log cleanable.
    pub(super) fn roll(&self) {
        self.log(|log| log.roll(NOW).unwrap());
        self.log(|log| log.shared().flush_in_background());
        self.bench.flush();
    }

    pub(super) fn clean(&mut self) -> bool {
        let owner: Arc<dyn LogOwner> = self.owner.clone();
        self.cleaner.clean_filthiest(0, &mut self.map, &[owner])
    }

    pub(super) fn roll_and_clean(&mut self) {
        self.roll();
        assert!(self.clean(), "{:?}", self.cleaner.state());
    }

    pub(super) fn checkpoint(&self) -> Option<Offset> {
        offsets::read(&self.bench.disk, &Path::new(DIR).join(offsets::CLEANER))
            .unwrap()
            .get(&partition())
            .copied()
    }

    pub(super) fn left(&self) -> Vec<(Offset, String)> {
        self.log(|log| left(log))
    }

    pub(super) fn files(&self) -> Vec<String> {
        let names = self
            .bench
            .files()
            .into_iter()
            .map(|name| name.split(' ').next().unwrap().to_owned());
        names
            .filter(|name| !name.ends_with(".deleted") && name.contains(".log"))
            .collect()
    }
}

/// Offsets and `key=value` of all records, read through the log; markers as `commit` or `abort`.
pub(super) fn left(log: &Log) -> Vec<(Offset, String)> {
    let (mut offset, end, mut all) = (log.log_start_offset(), log.log_end_offset(), Vec::new());
    let mut last = -1;
    while offset < end {
        let mut plan = log.read(offset, 700, true, end).unwrap();
        plan.load().unwrap();
        let fetched = plan.finish().unwrap();
        let before = offset;
        for batch in batches(&fetched.records) {
            let batch = batch.unwrap();
            batch.verify_checksum().unwrap();
            assert!(batch.header.base_offset > last, "offsets increase");
            last = batch.header.last_offset();
            for record in records(&batch.header, batch.body()) {
                let record = record.unwrap();
                let text = |bytes: Option<&[u8]>| {
                    bytes.map_or("∅".into(), |bytes| {
                        String::from_utf8_lossy(bytes).into_owned()
                    })
                };
                let told = match EndTransactionMarker::parse(record.key, record.value) {
                    Ok(marker) if batch.header.is_control() => {
                        format!("{:?}", marker.result).to_lowercase()
                    }
                    _ => format!("{}={}", text(record.key), text(record.value)),
                };
                if record.offset >= offset {
                    all.push((record.offset, told));
                }
            }
            offset = offset.max(batch.header.next_offset());
        }
        if offset == before {
            break; // nothing but a gap up to the end
        }
    }
    all
}

/// A segment whose offsets reach into the next one: replaced segments must not reappear next to the
/// new one.
pub(super) fn overlap(log: &Log, disk: &SimulatedDisk) -> Option<String> {
    let segments = log.segments();
    segments
        .iter()
        .zip(&segments[1..])
        .find_map(|(segment, next)| {
            let bytes = disk.read(&segment.path()).unwrap();
            let last = batches(&bytes[..segment.size() as usize])
                .last()?
                .unwrap()
                .header
                .last_offset();
            (last >= next.base_offset())
                .then(|| format!("{segment:?} reaches to {last}, into {next:?}"))
        })
}

pub(super) fn owned(left: &[(Offset, &str)]) -> Vec<(Offset, String)> {
    left.iter()
        .map(|(offset, text)| (*offset, text.to_string()))
        .collect()
}

#[test]
fn last_record_of_each_key_is_kept_at_its_offset() {
    let mut log = Compacted::new(compacted_config());
    for round in 0..30 {
        for key in ["a", "b", "c"] {
            log.put(&[(key, Some(&format!("{round} {}", "x".repeat(50))))]);
        }
    }
    let before = log.log(|log| log.size());
    log.roll_and_clean();
    let value = |key| format!("{key}=29 {}", "x".repeat(50));
    assert_eq!(
        log.left(),
        [(87, value("a")), (88, value("b")), (89, value("c"))]
    );
    assert_eq!(log.checkpoint(), Some(90));
    assert_eq!(
        log.log(|log| (log.log_start_offset(), log.log_end_offset())),
        (0, 90)
    );
    assert!(log.log(|log| log.size()) < before / 10);
    assert_eq!(log.files().len(), log.log(|log| log.segments().len()));
    assert!(!log.clean(), "nothing is due");

    // The next round starts at the end of this one and also compacts the remaining records.
    log.put(&[("a", Some("new"))]);
    log.roll_and_clean();
    assert_eq!(
        log.left(),
        [(88, value("b")), (89, value("c")), (90, "a=new".into())]
    );
}

#[test]
fn idle_log_is_rolled_and_compacted_within_max_compaction_lag() {
    let after = std::time::Duration::from_millis;
    for config in [
        TopicConfig {
            max_compaction_lag_ms: 100_000,
            min_cleanable_dirty_ratio: 1.0,
            ..compacted_config()
        },
        TopicConfig {
            segment_ms: 100_000,
            ..compacted_config()
        },
    ] {
        let mut log = Compacted::new(config);
        log.put(&[("ann", Some("address"))]);
        log.put(&[("ann", None)]);
        let segments = |log: &Compacted| log.log(|log| log.segments().len());
        log.time.advance(after(100_000));
        assert!(!log.clean());
        assert_eq!(segments(&log), 1);
        log.time.advance(after(1));
        // The previous roll was not durable yet; the next round compacts it.
        log.clean();
        log.bench.flush();
        assert!(log.clean(), "{:?}", log.cleaner.state());
        assert_eq!(log.left(), owned(&[(1, "ann=∅")]));
        assert_eq!(segments(&log), 2);
        log.time.advance(after(1_000_000));
        log.clean();
        assert_eq!(segments(&log), 2, "an empty segment is not rolled");
    }
}

/// A producer that copies old records must not get a new segment for each of them.
#[test]
fn recently_written_segment_is_not_rolled_by_the_clock() {
    let mut log = Compacted::new(TopicConfig {
        segment_ms: 100_000,
        ..compacted_config()
    });
    log.time.advance(std::time::Duration::from_secs(1000));
    let now = NOW + 1_000_000;
    let old = batch(&[("v", NOW)], Codec::None, Producer::NONE);
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    log.log(|log| log.append_built(&old, 0, origin, None, now).unwrap());
    log.clean();
    assert_eq!(log.log(|log| log.segments().len()), 1);
}

#[test]
fn small_segments_are_merged_within_the_size_limit() {
    let mut log = Compacted::new(compacted_config());
    for n in 0..60 {
        log.put(&[(&format!("key {n}"), Some(&"x".repeat(100)))]);
        log.put(&[("same", Some(&"x".repeat(100)))]);
    }
    log.roll_and_clean();
    log.put(&[("more", Some("1"))]);
    log.roll_and_clean();
    let sizes: Vec<u64> = log.log(|log| {
        log.segments()
            .iter()
            .map(|segment| segment.size())
            .collect()
    });
    assert!(sizes.iter().all(|size| *size <= 1000), "{sizes:?}");
    assert!(sizes.len() <= 60 * 185 / 1000 + 6, "{sizes:?}");
    assert_eq!(log.left().len(), 62);
}

#[test]
fn tombstones_are_removed_after_delete_retention() {
    let mut log = Compacted::new(compacted_config());
    log.put(&[("a", Some("1")), ("b", Some("1"))]);
    log.put(&[("a", None)]);
    log.roll_and_clean();
    assert_eq!(log.left(), owned(&[(1, "b=1"), (2, "a=∅")]));
    log.time.advance(std::time::Duration::from_millis(999));
    log.put(&[("x", Some("1"))]);
    log.roll_and_clean();
    assert_eq!(log.left(), owned(&[(1, "b=1"), (2, "a=∅"), (3, "x=1")]));
    log.time.advance(std::time::Duration::from_millis(1));
    log.put(&[("x", Some("2"))]);
    log.roll_and_clean();
    assert_eq!(log.left(), owned(&[(1, "b=1"), (4, "x=2")]));
}

#[test]
fn tombstones_expire_without_new_records_and_after_a_restart() {
    for restarts in [false, true] {
        let mut log = Compacted::new(compacted_config());
        log.put(&[("a", Some("1")), ("b", Some("1"))]);
        log.put(&[("a", None)]);
        log.roll_and_clean();
        log.time.advance(std::time::Duration::from_millis(999));
        assert!(!log.clean(), "{:?}", log.cleaner.state());
        if restarts {
            let closed = log.owner.0.lock().take().unwrap();
            let reopened = log.bench.reopen(closed);
            *log.owner.0.lock() = Some(reopened);
        }
        log.time.advance(std::time::Duration::from_millis(1));
        assert!(log.clean(), "{:?}", log.cleaner.state());
        assert_eq!(log.left(), owned(&[(1, "b=1")]));
        assert!(!log.clean(), "nothing is due");
    }
}

#[test]
fn aborted_records_are_removed_before_their_markers() {
    let mut log = Compacted::new(compacted_config());
    let producer = |id| Producer {
        id,
        epoch: 0,
        base_sequence: 0,
    };
    log.put_as(producer(1), true, &[("a", Some("aborted"))]);
    log.put_as(producer(2), true, &[("b", Some("committed"))]);
    log.end_transaction(1, TransactionResult::Abort);
    log.end_transaction(2, TransactionResult::Commit);
    log.put(&[("a", Some("before"))]);
    log.roll_and_clean();
    assert_eq!(
        log.left(),
        owned(&[
            (1, "b=committed"),
            (2, "abort"),
            (3, "commit"),
            (4, "a=before")
        ])
    );
    let aborted = |log: &Compacted| -> Vec<Offset> {
        let disk = log.bench.disk.clone();
        let of = |segment: &Arc<crate::Segment>| segment.transactions().all(&disk).unwrap();
        log.log(|log| {
            log.segments()
                .iter()
                .flat_map(of)
                .map(|txn| txn.first_offset)
                .collect()
        })
    };
    assert_eq!(
        aborted(&log),
        [0],
        "a consumer may have read the first record from another replica"
    );
    // The last batch that records a producer's sequence is kept until the producer writes again;
    // then the new last batch is kept.
    log.put_as(producer(1), true, &[("d", Some("1"))]);
    log.end_transaction(1, TransactionResult::Commit);
    log.put_as(producer(2), true, &[("e", Some("1"))]);
    log.end_transaction(2, TransactionResult::Commit);
    log.put(&[("b", Some("later"))]);
    log.roll_and_clean();
    let rest = [
        (4, "a=before"),
        (5, "d=1"),
        (6, "commit"),
        (7, "e=1"),
        (8, "commit"),
        (9, "b=later"),
    ];
    assert_eq!(
        log.left(),
        owned(&[&[(2, "abort"), (3, "commit")], &rest[..]].concat())
    );
    assert_eq!(aborted(&log), [0], "its empty batch still exists");
    log.put(&[("c", Some("1"))]);
    log.roll_and_clean();
    assert_eq!(
        log.left(),
        owned(&[&[(2, "abort"), (3, "commit")], &rest[..], &[(10, "c=1")]].concat()),
        "they have a delete horizon now"
    );
    assert_eq!(aborted(&log), [0; 0]);
    log.time.advance(std::time::Duration::from_millis(1000));
    log.put(&[("c", Some("2"))]);
    log.roll_and_clean();
    assert_eq!(log.left(), owned(&[&rest[..], &[(11, "c=2")]].concat()));
    let known = |log: &Log| {
        let mut known: Vec<_> = log
            .producers()
            .producers()
            .map(|(id, entry)| (id, entry.epoch, entry.last_offset()))
            .collect();
        known.sort_unstable();
        known
    };
    let before = log.log(|log| known(log));
    assert_eq!(before, [(1, 0, 5), (2, 0, 7)]);

    // A follower that reads the whole log derives the same producer state.
    let mut follower = Bench::new(compacted_config());
    follower.settings = log.bench.settings.clone();
    let mut copy = follower.create();
    for segment in log.log(|log| log.segments().to_vec()) {
        let bytes = Bytes::from(log.bench.disk.read(&segment.path()).unwrap());
        copy.append_as_follower(&bytes, 0, NOW).unwrap();
    }
    assert_eq!(known(&copy), before);
    assert_eq!(copy.log_end_offset(), log.log(|log| log.log_end_offset()));
}

/// The aborted batch is the last one of its producer, so its header stays.
fn compacted_with_an_abort() -> Compacted {
    let mut log = Compacted::new(compacted_config());
    let producer = Producer {
        id: 1,
        epoch: 0,
        base_sequence: 0,
    };
    log.put_as(producer, true, &[("a", Some("aborted"))]);
    log.end_transaction(1, TransactionResult::Abort);
    log.put(&[("a", Some("kept"))]);
    log.roll_and_clean();
    log
}

#[test]
fn replaced_segment_keeps_its_transaction_index_through_a_power_failure() {
    for seed in 0..64 {
        let mut log = compacted_with_an_abort();
        drop(log.owner.0.lock().take());
        log.bench.disk.crash(Crash::Power { seed });
        let (opened, _) = log.bench.open_as_left(LastStop::Lost).unwrap();
        let aborted = opened.segments()[0].transactions().all(&log.bench.disk);
        assert_eq!(aborted.unwrap().len(), 1, "seed {seed}");
    }
}

/// An index that was built from the log has no entry for an abort without records.
#[test]
fn empty_batch_keeps_its_abort_marker_without_an_index_entry() {
    let mut log = compacted_with_an_abort();
    let index = log.bench.path("00000000000000000000.txnindex");
    log.bench.disk.remove_file(&index).unwrap();
    let closed = log.owner.0.lock().take().unwrap();
    *log.owner.0.lock() = Some(log.bench.reopen(closed));
    for _ in 0..3 {
        log.time.advance(std::time::Duration::from_millis(1000));
        log.put(&[("a", Some("kept"))]);
        log.roll_and_clean();
    }
    assert_eq!(log.left(), owned(&[(1, "abort"), (5, "a=kept")]));
}

#[test]
fn only_stable_and_durable_records_are_compacted() {
    let mut log = Compacted::new(compacted_config());
    let put = |log: &Compacted| log.put(&[("a", Some(&"x".repeat(300)))]);
    for _ in 0..10 {
        put(&log);
    }
    assert!(log.log(|log| log.segments().len()) > 3);
    assert!(!log.clean(), "nothing is durable");
    log.log(|log| log.shared().flush_in_background());
    log.bench.flush();
    log.log(|log| log.set_high_watermark(4));
    assert!(log.clean());
    assert!(log.left().len() > 6, "only below the high watermark");

    let mut log = Compacted::new(compacted_config());
    log.put_as(
        Producer {
            id: 1,
            epoch: 0,
            base_sequence: 0,
        },
        true,
        &[("t", Some("open"))],
    );
    for _ in 0..10 {
        put(&log);
    }
    log.roll();
    assert!(!log.clean(), "the first transaction is still open");
    log.end_transaction(1, TransactionResult::Commit);
    log.roll_and_clean();
    assert_eq!(
        log.left()
            .iter()
            .map(|(offset, _)| *offset)
            .collect::<Vec<_>>(),
        [0, 10, 11]
    );
}

#[test]
fn full_offset_map_needs_several_rounds() {
    let mut log = Compacted::new(compacted_config());
    // Memory for 14 keys.
    let bytes = 16 * 24;
    log.cleaner.set_config(CleanerConfig {
        dedupe_buffer_size: bytes,
        ..cleaner_config()
    });
    for round in 0..3 {
        for key in 0..50 {
            log.put(&[(&format!("key {key}"), Some(&format!("{round}")))]);
        }
    }
    log.roll();
    let mut rounds = 0;
    while log.clean() {
        rounds += 1;
    }
    assert!((10..13).contains(&rounds), "{rounds}");
    assert_eq!(log.checkpoint(), Some(150));
    assert_eq!(
        log.left(),
        (0..50)
            .map(|key| (100 + key, format!("key {key}=2")))
            .collect::<Vec<_>>()
    );

    let keys: Vec<String> = (0..20).map(|n| n.to_string()).collect();
    log.put(
        &keys
            .iter()
            .map(|key| (key.as_str(), Some("v")))
            .collect::<Vec<_>>(),
    );
    log.roll();
    assert!(!log.clean());
    assert_eq!(
        log.cleaner.state().uncleanable.len(),
        1,
        "a batch with too many keys never fits"
    );
}

#[test]
fn reads_of_replaced_segments_continue() {
    let mut log = Compacted::new(compacted_config());
    for n in 0..20 {
        log.put(&[("a", Some(&format!("{n} {}", "x".repeat(200))))]);
    }
    let mut plan = log.log(|log| log.read(0, 600, true, 20).unwrap());
    plan.load().unwrap();
    let mut planned = log.log(|log| log.read(5, 600, true, 20).unwrap());
    log.roll_and_clean();
    assert_eq!(log.left().len(), 1);
    let fetched = plan.finish().unwrap();
    assert_eq!(
        batches(&fetched.records)
            .next()
            .unwrap()
            .unwrap()
            .header
            .base_offset,
        0
    );
    planned.load().unwrap();
    let records = planned.finish().unwrap().records;
    assert_eq!(
        batches(&records)
            .next()
            .unwrap()
            .unwrap()
            .header
            .base_offset,
        5,
        "the files remain for file.delete.delay.ms"
    );
    let disk = log.bench.disk.clone();
    log.log(|log| {
        log.directory()
            .deletions
            .run(&disk, TimestampMs::MAX)
            .unwrap()
    });
    assert_eq!(
        batches(&fetched.records)
            .next()
            .unwrap()
            .unwrap()
            .verify_checksum(),
        Ok(()),
        "a slice outlives the file"
    );
}

#[test]
fn retention_and_compaction_work_together() {
    let config = TopicConfig {
        cleanup_delete: true,
        retention_ms: 10_000,
        ..compacted_config()
    };
    let mut log = Compacted::new(config);
    for n in 0..10 {
        log.put(&[(&format!("old {n}"), Some(&"x".repeat(150)))]);
    }
    log.roll_and_clean();
    assert_eq!(log.left().len(), 10);
    log.time.advance(std::time::Duration::from_millis(11_000));
    let late = |key: &str| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push_plain(NOW + 11_000, Some(key.as_bytes()), Some(b"1"));
        builder.build()
    };
    log.append(&late("a"));
    log.clean();
    assert_eq!(
        log.log(|log| log.log_start_offset()),
        10,
        "the cleaner applies retention to compacted logs"
    );
    // Some deleted records are below the cleaner's checkpoint, some above it.
    log.append(&late("a"));
    log.append(&late("b"));
    log.roll_and_clean();
    assert_eq!(log.left(), owned(&[(11, "a=1"), (12, "b=1")]));
}

#[test]
fn tombstones_and_markers_stay_until_every_replica_has_them() {
    let mut log = Compacted::new(compacted_config());
    let producer = Producer {
        id: 7,
        epoch: 0,
        base_sequence: 0,
    };
    log.put(&[("a", Some("1"))]);
    log.put(&[("a", None)]);
    log.put_as(producer, true, &[("b", Some("aborted"))]);
    log.end_transaction(7, TransactionResult::Abort);
    log.put_as(
        Producer {
            base_sequence: 1,
            ..producer
        },
        true,
        &[("b", Some("1"))],
    );
    log.end_transaction(7, TransactionResult::Commit);
    log.log(|log| log.set_purge_limit(1));
    let left = |log: &Compacted| Vec::from_iter(log.left().into_iter().map(|(at, _)| at));
    // The marker gets its delete horizon in the second compaction.
    for key in ["c", "d", "e"] {
        log.put(&[(key, Some("1"))]);
        log.roll_and_clean();
        log.time.advance(std::time::Duration::from_secs(2));
    }
    assert_eq!(left(&log), [1, 3, 4, 5, 6, 7, 8]);
    assert!(log.log(|log| log.holds_overdue_tombstones()));
    assert!(!log.clean(), "another compaction would not help");
    assert_eq!(log.log(|log| log.purged_to()), 0);

    log.log(|log| log.set_purge_limit(3));
    assert!(log.clean());
    assert_eq!(left(&log), [3, 4, 5, 6, 7, 8]);
    log.log(|log| log.set_purge_limit(4));
    assert!(log.clean());
    assert_eq!(left(&log), [4, 5, 6, 7, 8]);
    assert!(!log.clean());
    let closed = log.owner.0.lock().take().unwrap();
    assert_eq!(log.bench.reopen(closed).purged_to(), 4);
}

#[path = "compaction_repair.rs"]
mod repair;
