//! Work and memory do not grow with what a log has stored.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use parking_lot::Mutex;

use super::*;
use crate::cleaner::LogOwner;
use crate::scrub::{Place, ReadFrom, check, check_with};
use crate::snapshots;
use klamm_base::disk::simulated::{Crash, Operation};
use klamm_protocol::record::validate::validate;

struct Owner(Mutex<Log>);

impl LogOwner for Owner {
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
        visit(&mut self.0.lock());
        true
    }
}

fn produce(log: &mut Log, id: i64, base_sequence: i32) -> Result<LogAppendInfo, AppendError> {
    let batch = batch(
        &[("a", NOW)],
        Codec::None,
        Producer {
            id,
            epoch: 0,
            base_sequence,
        },
    );
    let validated = validate(Some(&batch), log.config(), 9, NOW).unwrap();
    log.append_as_leader(&validated, 0, AppendOrigin::Client, None, NOW)
}

fn checkpoint(bench: &Bench, log: &Log) {
    log.request_flush();
    bench.flush();
    bench.checkpoint(log).unwrap();
}

/// Returns the recovered log, and the reads of files with this extension.
fn after_power_failure(bench: &mut Bench, extension: &'static str) -> (Log, u64) {
    bench.disk.crash(Crash::Power { seed: 1 });
    let reads = Arc::new(AtomicU64::new(0));
    let counted = reads.clone();
    bench.disk.fail_when(move |operation, path| {
        counted.fetch_add(
            u64::from(
                operation == Operation::Read && path.extension().is_some_and(|it| it == extension),
            ),
            Relaxed,
        );
        None::<io::Error>
    });
    let (log, _) = bench.open_as_left(LastStop::Lost).unwrap();
    (log, reads.load(Relaxed))
}

#[test]
fn recovery_of_producers_reads_no_more_of_a_long_segment_than_of_a_short_one() {
    let value = "x".repeat(1 << 20);
    let [short, long] = [24, 72].map(|mib| {
        let mut bench = Bench::new(TopicConfig::default());
        let mut log = bench.create();
        produce(&mut log, 7, 0).unwrap();
        for n in 0..mib {
            append_at(&mut log, &[(&value, NOW + n)], 0).unwrap();
        }
        checkpoint(&bench, &log);
        // A snapshot after the saved recovery point is of no use, and must not replace the earlier one.
        append(&mut log, &["a"]).unwrap();
        log.take_snapshot().unwrap();
        snapshots::remove_replaced(&Owner(Mutex::new(log)));
        assert!(
            bench
                .files()
                .iter()
                .filter(|it| it.contains(".snapshot"))
                .count()
                <= 2
        );
        let (mut log, reads) = after_power_failure(&mut bench, "log");
        assert!(produce(&mut log, 7, 0).unwrap().duplicate);
        reads
    });
    assert!(long <= short, "{long} reads instead of {short}");
}

#[test]
fn recovery_reads_no_index_of_old_segments() {
    let [few, many] = [30, 300].map(|batches| {
        let mut bench = Bench::small_segments(2000);
        let mut log = bench.create();
        for _ in 0..batches {
            append(&mut log, &[&"x".repeat(500)]).unwrap();
        }
        checkpoint(&bench, &log);
        drop(log);
        after_power_failure(&mut bench, "index").1
    });
    assert_eq!(few, many);
}

#[test]
fn end_of_a_quiet_log_may_have_left_the_page_cache() {
    let bench = Bench::new(TopicConfig::default());
    let mut log = bench.create();
    append(&mut log, &["a"]).unwrap();
    read_all(&log, 0, 1, 1000);
    log.segments()[0].recent.forget();
    bench.disk.set_cold(true);
    assert!(!log.read(0, 1000, true, 1).unwrap().is_resident());
    append(&mut log, &["b"]).unwrap();
    assert!(!log.read(0, 1000, true, 2).unwrap().is_resident());
}

#[test]
fn new_producers_wait_for_memory_and_known_ones_continue() {
    let mut bench = Bench::new(TopicConfig::default());
    Arc::get_mut(&mut bench.settings).unwrap().producers.max = 2;
    let mut log = bench.create();
    produce(&mut log, 1, 0).unwrap();
    produce(&mut log, 2, 0).unwrap();
    assert!(produce(&mut log, 3, 0).unwrap_err().code().is_retriable());
    assert!(produce(&mut log, 1, 0).unwrap().duplicate);
    produce(&mut log, 1, 1).unwrap();
    log.remove_idle_producers(NOW + 1000, 1000);
    produce(&mut log, 3, 0).unwrap();
    assert_eq!(bench.settings.producers.count(), 1);
    drop(log);
    assert_eq!(bench.settings.producers.count(), 0);
}

#[test]
fn scrub_reads_a_segment_directly_only_after_its_appends_but_a_repair_at_once() {
    let bench = Bench::new(TopicConfig::default());
    let mut log = bench.create();
    append(&mut log, &["a"]).unwrap();
    let segment = log.segments()[0].clone();
    // Only a direct read sees this damage.
    bench.disk.fail_write_back();
    let owner = Owner(Mutex::new(log));
    let scrub = || check_with(&owner, &Place::at(0), 1000, &mut None).damage;
    assert!(scrub().is_none());
    assert!(
        check(&owner, &Place::at(0), 1000, ReadFrom::Disk)
            .damage
            .is_some()
    );
    segment.recent.forget();
    assert!(scrub().is_some());
}

#[test]
fn topic_with_ever_new_producers_leaves_room_for_other_topics() {
    let mut bench = Bench::new(TopicConfig::default());
    Arc::get_mut(&mut bench.settings).unwrap().producers.max = 80;
    let mut greedy = bench.create();
    let admitted = (0..100).filter(|id| produce(&mut greedy, *id, 0).is_ok());
    assert_eq!(admitted.count(), 70);
    assert_eq!(
        bench.settings.producers.rejected_topic().as_deref(),
        Some("t")
    );
    let (other, config) = (TopicPartition::new("other", 0), Arc::default());
    let mut other = bench
        .loader(LastStop::Clean)
        .create(&other, None, &config)
        .unwrap();
    assert!((0..8).all(|id| produce(&mut other, id, 0).is_ok()));
}
