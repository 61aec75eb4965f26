//! The disk operations that very many logs share or avoid.

use std::io;

use parking_lot::Mutex;

use super::manager::{config, create};
use super::*;
use crate::flush_queue::{Background, FlushQueue, Hint, MANY_LOGS};
use crate::segment::Segment;
use crate::{LogManager, Opened};
use klamm_base::disk::OpenMode;
use klamm_base::disk::simulated::{Crash, Operation};

pub(super) fn open(disk: &SimulatedDisk, dirs: &[&str]) -> Opened {
    let disk = Arc::new(disk.clone());
    LogManager::open_without_flushers(disk, config(dirs), &|_| Arc::default(), NOW).unwrap()
}

/// Logs with one record in each of two leader epochs.
fn filled(disk: &SimulatedDisk, count: usize) -> (LogManager, Vec<Log>) {
    let manager = open(disk, &["/a"]).manager;
    manager.set_broker_epoch(1);
    // Whatever the kernel of this machine is.
    let witness = disk.open(Path::new("/a/meta.properties"), OpenMode::Read);
    *manager.flushers().next().unwrap().witness.lock() = witness.ok();
    let mut logs: Vec<Log> = (0..count as i32).map(|n| create(&manager, n)).collect();
    for log in &mut logs {
        append_at(log, &[("first", NOW)], 0).unwrap();
        append_at(log, &[("second", NOW)], 1).unwrap();
    }
    (manager, logs)
}

/// The operations of the disk during `work`.
fn operations(disk: &SimulatedDisk, work: impl FnOnce()) -> Vec<Operation> {
    let seen = Arc::new(Mutex::new(Vec::new()));
    let noted = seen.clone();
    disk.fail_when(move |operation, _| {
        noted.lock().push(operation);
        None::<io::Error>
    });
    work();
    disk.fail_no_more();
    std::mem::take(&mut *seen.lock())
}

fn syncs(disk: &SimulatedDisk, work: impl FnOnce()) -> usize {
    let all = operations(disk, work).into_iter();
    all.filter(|it| matches!(it, Operation::Sync | Operation::SyncDir))
        .count()
}

#[test]
fn first_record_of_a_new_leader_takes_one_write() {
    let disk = SimulatedDisk::default();
    let (_manager, mut logs) = filled(&disk, 1);
    let seen = operations(&disk, || {
        logs[0].assign_epoch(2, 2);
        append_at(&mut logs[0], &[("third", NOW)], 2).unwrap();
    });
    assert_eq!(seen, [Operation::Write]);
}

#[test]
fn many_logs_become_durable_with_one_sync() {
    let disk = SimulatedDisk::default();
    let (manager, logs) = filled(&disk, MANY_LOGS);
    manager.checkpoint_recovery_points();
    assert_eq!(syncs(&disk, || manager.flush_pending()), 1);
    assert!(logs.iter().all(|log| log.recovery_point() == 2));
    manager.checkpoint_recovery_points();
    let idle = || manager.checkpoint_recovery_points();
    assert_eq!(operations(&disk, idle), []);
    drop((logs, manager));
    disk.crash(Crash::Power { seed: 1 });
    let Opened { logs, .. } = open(&disk, &["/a"]);
    assert_eq!(logs.len(), MANY_LOGS);
    for opened in logs {
        let log = opened.log;
        assert_eq!((log.log_end_offset(), log.epochs().len()), (2, 2));
        assert!(log.topic_id().is_some() && !log.is_damaged());
    }
}

#[test]
fn failed_sync_of_many_logs_makes_none_durable() {
    let disk = SimulatedDisk::default();
    let (manager, logs) = filled(&disk, MANY_LOGS);
    logs.iter().for_each(Log::request_flush);
    disk.fail_when(|operation, _| (operation == Operation::Sync).then_some(rustix::io::Errno::IO));
    manager.flush_pending();
    assert!(
        logs.iter()
            .all(|log| log.durable_end() == 0 && log.check_online().is_err())
    );
}

#[test]
fn deleting_more_logs_takes_no_more_syncs() {
    let syncs_for = |count| {
        let disk = SimulatedDisk::default();
        let (manager, logs) = filled(&disk, count);
        manager.checkpoint_high_watermarks();
        let syncs = syncs(&disk, || assert!(manager.delete_logs(logs, NOW).is_empty()));
        drop(manager);
        disk.crash(Crash::Power { seed: 1 });
        assert!(open(&disk, &["/a"]).logs.is_empty());
        syncs
    };
    assert_eq!(syncs_for(50), syncs_for(1));
}

#[test]
fn new_logs_fill_the_directory_that_deletions_have_emptied() {
    let manager = open(&SimulatedDisk::default(), &["/a", "/b"]).manager;
    let is_in_b = |log: &Log| log.dir().starts_with("/b");
    let (in_b, _in_a): (Vec<_>, Vec<_>) = (0..6).map(|n| create(&manager, n)).partition(is_in_b);
    assert!(manager.delete_logs(in_b, NOW).is_empty());
    let later: Vec<bool> = (6..10).map(|n| is_in_b(&create(&manager, n))).collect();
    assert_eq!(later, [true, true, true, false]);
}

/// Otherwise a response of 10 MiB has room for ten partitions whose files are closed.
#[test]
fn unloaded_read_reserves_little_more_than_it_can_return() {
    let bench = Bench::new(TopicConfig::default());
    let mut log = bench.create();
    let value = "x".repeat(10_000);
    for _ in 0..200 {
        append(&mut log, &[&value]).unwrap();
    }
    for (offset, most) in [(0, 1 << 20), (150, 530_000), (199, 64 << 10)] {
        let mut plan = log.read(offset, 1 << 20, true, 200).unwrap();
        assert_eq!(plan.len(), None);
        let reserved = plan.reserved_len();
        assert!(plan.finish().unwrap().records.len() <= reserved && reserved <= most);
        log.segments()[0].close_files();
    }
}

#[test]
fn endless_hints_do_not_keep_the_journal_and_the_logs_from_their_syncs() {
    let log = Bench::small_segments(1000).create();
    let segment = Segment::create(&log.shared().home, 10, 1000, NOW).unwrap();
    let queue = FlushQueue::new();
    queue.push_upkeep();
    queue.push(Arc::new(()));
    let work = [(); 4].map(|()| {
        queue.push_hint(Hint::WriteBack {
            segment: segment.clone(),
            from: 0,
            len: 0,
        });
        queue.take_background().unwrap()
    });
    assert!(work.iter().any(|it| matches!(it, Background::Upkeep)));
    assert!(work.iter().any(|it| matches!(it, Background::Sync(_))));
    assert!(work.iter().any(|it| matches!(it, Background::Hints(_))));
}
