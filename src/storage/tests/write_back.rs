//! How much the disk is given at once in the background. Acknowledgements wait behind it.

use std::io;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::manager::create;
use super::many_logs::open;
use super::*;
use crate::segment::Segment;
use klamm_base::disk::simulated::{Crash, Operation};

const MIB: u64 = 1 << 20;

fn given_to_the_disk(segment: &Segment) -> u64 {
    segment.written_back.load(Ordering::Relaxed)
}

#[test]
fn write_back_starts_after_one_mib_if_acknowledgements_wait_and_after_eight_otherwise() {
    let value = "x".repeat(100_000);
    let requested = |log: &Log| {
        log.segments()[0]
            .write_back_requested
            .load(Ordering::Relaxed)
    };
    for (waits, expected) in [(true, 1), (false, 8)] {
        let manager = open(&SimulatedDisk::default(), &["/a"]).manager;
        let mut log = create(&manager, 0);
        log.set_flush_on_ack(waits);
        for _ in 0..100 {
            if requested(&log) == 0 {
                append(&mut log, &[&value]).unwrap();
            }
        }
        assert_eq!(requested(&log) / MIB, expected);
    }
}

#[test]
fn journal_that_needs_space_gives_the_disk_about_one_mib_at_a_time() {
    let disk = SimulatedDisk::default();
    let manager = open(&disk, &["/a"]).manager;
    manager.create_journals(8 * MIB).unwrap();
    let mut logs: Vec<Log> = (0..16).map(|n| create(&manager, n)).collect();
    logs.iter_mut().for_each(|log| log.set_flush_on_ack(true));
    let segments: Vec<_> = logs.iter().map(|log| log.segments()[0].clone()).collect();
    let totals = Arc::new(Mutex::new(vec![0]));
    let noted = totals.clone();
    disk.fail_when(move |operation, _| {
        if operation == Operation::Sync {
            let total = segments.iter().map(|it| given_to_the_disk(it)).sum();
            noted.lock().push(total);
        }
        None::<io::Error>
    });
    let value = "x".repeat(10_000);
    for _ in 0..40 {
        for log in &mut logs {
            append(log, &[&value]).unwrap();
        }
        manager.flush_pending();
    }
    disk.fail_no_more();
    let totals = totals.lock();
    assert!(totals.last() > Some(&(2 * MIB)), "{totals:?}");
    let largest = totals.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert!(largest < Some(3 * MIB / 2), "{totals:?}");
}

#[test]
fn burst_reaches_the_disk_eight_mib_at_a_time_also_before_a_sync() {
    for is_synced_first in [false, true] {
        let watched = Arc::new(Mutex::new(None::<Arc<Segment>>));
        let given = Arc::new(Mutex::new(vec![0]));
        let (segment, noted) = (watched.clone(), given.clone());
        let disk = SimulatedDisk::default().with_delay(move |operation, _| {
            if matches!(operation, Operation::WriteBack | Operation::Sync) {
                noted
                    .lock()
                    .extend(segment.lock().as_deref().map(given_to_the_disk));
            }
        });
        let manager = open(&disk, &["/a"]).manager;
        let mut log = create(&manager, 0);
        *watched.lock() = Some(log.segments()[0].clone());
        let value = "x".repeat(MIB as usize);
        for _ in 0..32 {
            append(&mut log, &[&value]).unwrap();
        }
        if is_synced_first {
            log.request_flush();
        }
        manager.flush_pending();
        watched.lock().take();
        let given = given.lock();
        assert_eq!(given.last(), Some(&log.size()));
        assert!(
            given.windows(2).all(|it| it[1] - it[0] <= 8 * MIB),
            "{given:?}"
        );
    }
}

#[test]
fn journal_grows_with_its_logs_and_completes_them_after_a_power_failure() {
    let disk = SimulatedDisk::default();
    let manager = open(&disk, &["/a"]).manager;
    manager.create_journals(3 * MIB).unwrap();
    manager.set_journal_bytes(5 * MIB);
    let mut logs: Vec<Log> = (0..20).map(|n| create(&manager, n)).collect();
    logs.iter_mut().for_each(|log| log.set_flush_on_ack(true));
    let value = "x".repeat(10_000);
    for _ in 0..22 {
        for log in &mut logs {
            append(log, &[&value]).unwrap();
        }
        manager.flush_pending();
    }
    assert_eq!(manager.journals().next().unwrap().1.total, 5 * MIB);
    assert!(logs.iter().any(|it| it.recovery_point() < 15));
    disk.crash(Crash::Power { seed: 1 });
    let ends = Vec::from_iter(
        open(&disk, &["/a"])
            .logs
            .iter()
            .map(|it| it.log.log_end_offset()),
    );
    assert_eq!(ends, [22; 20]);
}

#[test]
fn appends_of_one_request_wait_for_its_end_but_those_of_others_do_not() {
    let bench = Bench::new(TopicConfig::default());
    let mut log = bench.create();
    log.set_flush_on_ack(true);
    bench.flush();
    let together = crate::AppendsTogether::begin();
    append(&mut log, &["a"]).unwrap();
    bench.flush();
    assert_eq!(log.durable_end(), 0);
    std::thread::scope(|scope| {
        scope
            .spawn(|| append(&mut log, &["b"]).unwrap())
            .join()
            .unwrap()
    });
    bench.flush();
    assert_eq!(log.durable_end(), 2);
    append(&mut log, &["c"]).unwrap();
    drop(together);
    bench.flush();
    assert_eq!(log.durable_end(), 3);
}
