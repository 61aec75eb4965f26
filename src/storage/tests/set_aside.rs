//! A truncation never destroys records: it sets them aside first, or changes nothing.

use super::manager::{config, open, topic};
use super::*;
use crate::{LogManager, LogManagerConfig, Opened, SetAsideRecords};
use klamm_base::disk::RealDisk;
use klamm_base::disk::simulated::{Crash, Operation};

const WEEK_MS: i64 = 7 * 24 * 3_600_000;

/// A durable log with 30 records in several segments, of which 20 are committed.
fn filled(manager: &LogManager) -> Log {
    let config = Arc::new(TopicConfig {
        segment_bytes: 600,
        ..TopicConfig::default()
    });
    let mut log = manager.create_log(&topic(0), None, &config, NOW).unwrap();
    for n in 0..30 {
        append(&mut log, &[&format!("value {n}")]).unwrap();
    }
    log.set_high_watermark(20);
    flusher::sync(log.shared()).unwrap();
    log
}

fn start(disk: &SimulatedDisk, boot_id: &str) -> Opened {
    let config = LogManagerConfig {
        boot_id: boot_id.into(),
        ..config(&["/a"])
    };
    LogManager::open_without_flushers(Arc::new(disk.clone()), config, &|_| Arc::default(), NOW)
        .unwrap()
}

/// The offsets of the valid batches in the files.
fn offsets_in(disk: &dyn Disk, records: &SetAsideRecords) -> Vec<Offset> {
    let mut offsets = Vec::new();
    for entry in disk.list(&records.path).unwrap() {
        let bytes = disk.read(&records.path.join(entry.name)).unwrap();
        let valid = batches(&bytes)
            .map_while(Result::ok)
            .filter(|batch| batch.verify_checksum().is_ok());
        offsets.extend(valid.map(|batch| batch.header.base_offset));
    }
    offsets.sort_unstable();
    offsets
}

#[test]
fn truncated_records_are_kept_for_a_week_across_restarts() {
    let dir = tempfile::tempdir().unwrap();
    let config = LogManagerConfig {
        log_dirs: vec![dir.path().join("data")],
        ..config(&[])
    };
    let open =
        || LogManager::open(Arc::new(RealDisk), config.clone(), &|_| Arc::default(), NOW).unwrap();
    let Opened { manager, .. } = open();
    let mut log = filled(&manager);
    log.truncate_to(25, NOW).unwrap();
    log.truncate_to(3, NOW + 1).unwrap();
    append(&mut log, &["another history"]).unwrap();
    manager.expire_set_aside(Some(NOW + 3_600_000));
    manager.expire_set_aside(None);
    drop((log, manager));
    let Opened { manager, .. } = open();
    let [uncommitted, committed] = &manager.set_aside_records()[..] else {
        panic!("{:?}", manager.set_aside_records())
    };
    assert!(!uncommitted.were_committed() && committed.were_committed());
    assert_eq!(
        (&committed.partition, &committed.offsets),
        (&topic(0), &(3..25))
    );
    assert_eq!(offsets_in(&RealDisk, uncommitted), Vec::from_iter(25..30));
    assert_eq!(offsets_in(&RealDisk, committed), Vec::from_iter(3..25));
    manager.expire_set_aside(Some(NOW + WEEK_MS));
    assert_eq!(manager.set_aside_records(), std::slice::from_ref(committed));
    assert!(!uncommitted.path.exists());
    std::fs::remove_dir_all(&committed.path).unwrap();
    manager.expire_set_aside(Some(NOW + WEEK_MS));
    assert_eq!(manager.set_aside_records(), []);
}

#[test]
fn records_that_the_leader_has_deleted_are_not_set_aside() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = open(&disk, config(&["/a"])).unwrap();
    let mut log = filled(&manager);
    log.truncate_fully_and_start_at(50, NOW).unwrap();
    assert_eq!(manager.set_aside_records(), []);
}

#[test]
fn every_record_is_in_the_log_or_set_aside_after_a_power_failure_at_any_point() {
    for is_full in [false, true] {
        for changes in 0.. {
            let disk = SimulatedDisk::default();
            let Opened { manager, .. } = start(&disk, "first");
            let mut log = filled(&manager);
            disk.stop_after(changes);
            let _ = match is_full {
                true => log.truncate_fully_and_start_at(0, NOW),
                false => log.truncate_to(3, NOW).map(drop),
            };
            let is_done = !disk.has_stopped();
            drop((log, manager));
            disk.crash(Crash::Power { seed: changes });
            let Opened { manager, logs } = start(&disk, "second");
            let mut found = Vec::from_iter(0..logs[0].log.log_end_offset());
            for records in manager.set_aside_records() {
                found.extend(offsets_in(&disk, &records));
            }
            assert!((0..30).all(|n| found.contains(&n)), "{changes}: {found:?}");
            if is_done {
                break;
            }
        }
    }
}

#[test]
fn truncation_waits_for_space_to_set_records_aside() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = start(&disk, "boot");
    let mut log = filled(&manager);
    disk.fail_when(|operation, path| {
        let is_copy = operation == Operation::Write && path.starts_with("/a/set-aside");
        is_copy.then_some(std::io::ErrorKind::StorageFull)
    });
    let refused = log.truncate_to(3, NOW);
    assert!(
        matches!(refused, Err(LogError::Refused { .. })),
        "{refused:?}"
    );
    assert_eq!(read_all(&log, 0, 30, 1000).len(), 30);
    assert!(disk.list(Path::new("/a/set-aside")).unwrap().is_empty());
    disk.fail_no_more();
    assert!(log.truncate_to(3, NOW).unwrap());
}

#[test]
fn recovery_sets_aside_committed_records_after_a_damaged_batch() {
    let disk = SimulatedDisk::default();
    let Opened { manager, .. } = start(&disk, "first");
    let log = filled(&manager);
    manager.checkpoint_high_watermarks();
    let first = log.segments()[0].path();
    drop((log, manager));
    disk.damage(&first, |bytes| bytes[140] ^= 1);
    let Opened { manager, logs } = start(&disk, "second");
    assert_eq!(logs[0].log.log_end_offset(), 1);
    let records = &manager.set_aside_records()[0];
    assert!(records.were_committed());
    assert_eq!(offsets_in(&disk, records), Vec::from_iter(2..30));
}
