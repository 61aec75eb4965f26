//! How much the disk is given at once in the background. Acknowledgements wait behind it.

use std::io;
use std::sync::atomic::Ordering;

use parking_lot::Mutex;

use super::manager::create;
use super::many_logs::open;
use super::*;
use crate::segment::Segment;
use klamm_base::disk::simulated::Operation;

const MIB: u64 = 1 << 20;

fn given_to_the_disk(segment: &Segment) -> u64 {
    segment.written_back.load(Ordering::Relaxed)
}

#[test]
fn write_back_starts_after_one_mib_if_acknowledgements_wait_and_after_eight_otherwise() {
    let value = "x".repeat(100_000);
    for (waits, expected) in [(true, 1), (false, 8)] {
        let manager = open(&SimulatedDisk::default(), &["/a"]).manager;
        let mut log = create(&manager, 0);
        log.set_flush_on_ack(waits);
        for _ in 0..100 {
            if given_to_the_disk(&log.segments()[0]) == 0 {
                append(&mut log, &[&value]).unwrap();
            }
        }
        assert_eq!(given_to_the_disk(&log.segments()[0]) / MIB, expected);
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
    assert!(totals.last() > Some(&(3 * MIB)), "{totals:?}");
    let largest = totals.windows(2).map(|pair| pair[1] - pair[0]).max();
    assert!(largest < Some(3 * MIB / 2), "{totals:?}");
}
