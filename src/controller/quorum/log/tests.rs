//! The guarantees of the metadata log: acknowledged entries survive every crash, a torn tail is
//! truncated, damage is reported.

use std::io;

use openraft::EntryPayload;
use uuid::Uuid;

use super::*;
use crate::quorum::raft::{VoterKey, entry_id};
use klamm_base::disk::simulated::{Crash, Operation, SimulatedDisk};
use klamm_base::metadata::{MetadataRecord, RecordBatch};

fn dir() -> PathBuf {
    PathBuf::from("/metadata")
}

fn id(index: u64) -> LogId {
    entry_id(
        3,
        VoterKey {
            id: 1,
            dir: Uuid::from_u128(7),
        },
        index,
    )
}

/// Creates an entry with a record of about `bytes` bytes.
fn entry(index: u64, bytes: usize) -> Entry {
    let record = MetadataRecord::Topic {
        topic_id: Uuid::from_u128(index as u128),
        name: "x".repeat(bytes).into(),
    };
    let batch = RecordBatch {
        claim_epoch: 1,
        seq: index,
        records: vec![record],
    };
    Entry {
        log_id: id(index),
        payload: EntryPayload::Normal(Arc::new(batch)),
    }
}

fn open(disk: &SimulatedDisk) -> Result<MetadataLog, QuorumError> {
    MetadataLog::open(Arc::new(disk.clone()), &dir())
}

fn indexes(log: &mut MetadataLog) -> Vec<u64> {
    log.read(0..u64::MAX)
        .unwrap()
        .iter()
        .map(|e| e.log_id.index)
        .collect()
}

#[test]
fn entries_are_read_back_before_and_after_a_restart() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    assert_eq!((log.last(), log.purged()), (None, None));
    log.append(vec![entry(0, 10)]).unwrap();
    log.append(vec![entry(1, 2000), entry(2, 0)]).unwrap();
    for _ in 0..2 {
        assert_eq!(
            log.read(1..3).unwrap(),
            [entry(1, 2000), entry(2, 0)],
            "from memory first, then from the file"
        );
        assert_eq!(log.read(0..9).unwrap().len(), 3);
        assert_eq!(log.read(3..9).unwrap(), []);
    }
    let mut log = open(&disk).unwrap();
    assert_eq!(log.last(), Some(id(2)));
    assert_eq!(
        log.read(0..3).unwrap(),
        [entry(0, 10), entry(1, 2000), entry(2, 0)]
    );
}

#[test]
fn purging_removes_the_first_segments() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..6 {
        log.append(vec![entry(index, 8 << 10)]).unwrap();
    }
    let names = |disk: &SimulatedDisk| {
        let mut names: Vec<String> = disk
            .list(&dir())
            .unwrap()
            .into_iter()
            .map(|e| e.name)
            .collect();
        names.sort();
        names
    };
    assert_eq!(
        names(&disk),
        [
            "00000000000000000000.log",
            "00000000000000000002.log",
            "00000000000000000004.log"
        ]
    );
    assert!((16 << 10..17 << 10).contains(&log.bytes_from(4)) && log.bytes_from(6) == 0);

    log.purge(id(2)).unwrap();
    assert_eq!(
        names(&disk).len(),
        2,
        "entries 2 and 3 share a segment, which is kept because of 3"
    );
    assert_eq!((log.purged(), log.last()), (Some(id(1)), Some(id(5))));
    let mut log = open(&disk).unwrap();
    assert_eq!(
        (log.purged(), indexes(&mut log)),
        (Some(id(1)), vec![2, 3, 4, 5])
    );

    log.purge(id(9)).unwrap();
    assert_eq!(
        (log.purged(), log.last(), indexes(&mut log)),
        (Some(id(9)), Some(id(9)), vec![])
    );
    log.append(vec![entry(10, 1)]).unwrap();
    let mut log = open(&disk).unwrap();
    assert_eq!((log.purged(), indexes(&mut log)), (Some(id(9)), vec![10]));
}

#[test]
fn truncation_removes_entries_across_segments() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..6 {
        log.append(vec![entry(index, 8 << 10)]).unwrap();
    }
    log.truncate(3).unwrap();
    assert_eq!(
        (log.last(), indexes(&mut log)),
        (Some(id(2)), vec![0, 1, 2])
    );
    log.append(vec![entry(3, 5)]).unwrap();
    let mut log = open(&disk).unwrap();
    assert_eq!(log.read(3..4).unwrap(), [entry(3, 5)]);
    log.truncate(0).unwrap();
    assert_eq!((log.last(), indexes(&mut log)), (None, vec![]));
    assert_eq!(open(&disk).unwrap().last(), None);
}

/// Appends and purges until the disk stops. Returns the last acknowledged entry, and the last one
/// whose purge was requested.
fn history(disk: &SimulatedDisk) -> (Option<u64>, u64) {
    let (mut acked, mut purged) = (None, 0);
    let Ok(mut log) = open(disk) else {
        return (acked, purged);
    };
    let mut next = 0;
    for step in 0..12 {
        let (count, bytes) = [(1, 10), (3, 600), (1, 12 << 10), (2, 5000)][step % 4];
        let run: Vec<Entry> = (next..next + count)
            .map(|index| entry(index, bytes))
            .collect();
        next += count;
        if log.append(run).is_err() {
            return (acked, purged);
        }
        acked = Some(next - 1);
        if step == 9 {
            purged = 8;
            if log.purge(id(8)).is_err() {
                return (acked, purged);
            }
        }
    }
    (acked, purged)
}

#[test]
fn acknowledged_entries_survive_a_crash_at_any_point() {
    let whole = SimulatedDisk::default();
    let (last, _) = history(&whole);
    assert_eq!(last, Some(20));
    for point in 0..whole.changes() {
        for seed in 0..6 {
            let disk = SimulatedDisk::default();
            disk.stop_after(point);
            let (acked, purged) = history(&disk);
            disk.crash(if seed == 0 {
                Crash::Process
            } else {
                Crash::Power {
                    seed: point * 100 + seed,
                }
            });
            let mut log =
                open(&disk).unwrap_or_else(|e| panic!("crash at {point}, seed {seed}: {e}"));
            let last = log.last().map(|l| l.index);
            assert!(
                last >= acked,
                "crash at {point}, seed {seed}: {last:?} remains, but acknowledged was {acked:?}"
            );
            let first = log.purged().map_or(0, |p| p.index + 1);
            assert!(first <= purged + 1);
            let left = log.read(0..u64::MAX).unwrap();
            assert!(
                left.iter()
                    .map(|e| e.log_id.index)
                    .eq(first..last.map_or(first, |l| l + 1)),
                "no gaps"
            );
            let next = last.map_or(0, |l| l + 1);
            log.append(vec![entry(next, 1)]).unwrap();
            assert_eq!(
                open(&disk).unwrap().last(),
                Some(id(next)),
                "appends continue after the truncation"
            );
        }
    }
}

#[test]
fn purge_beyond_the_log_survives_a_crash_at_any_point() {
    let replace = |disk: &SimulatedDisk| {
        let mut log = open(disk)?;
        for index in 0..6 {
            log.append(vec![entry(index, 8 << 10)])?;
        }
        let begun = disk.changes();
        log.purge(id(20))?;
        log.append(vec![entry(21, 1)])?;
        Ok::<_, QuorumError>(begun)
    };
    let whole = SimulatedDisk::default();
    let begun = replace(&whole).unwrap();
    for point in begun..whole.changes() {
        for seed in 0..4 {
            let disk = SimulatedDisk::default();
            disk.stop_after(point);
            let _ = replace(&disk);
            disk.crash(Crash::Power {
                seed: point * 10 + seed,
            });
            let mut log = open(&disk).unwrap_or_else(|e| panic!("crash at {point}: {e}"));
            // At its start, raft purges what the snapshot has.
            if log.last() < Some(id(20)) {
                log.purge(id(20)).unwrap();
            }
            let next = log.last().unwrap().index + 1;
            log.append(vec![entry(next, 1)]).unwrap();
            assert_eq!(indexes(&mut log), (21..=next).collect::<Vec<_>>());
        }
    }
}

#[test]
fn other_members_get_entries_in_parts_and_the_state_machine_all() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..6 {
        log.append(vec![entry(index, 8 << 10)]).unwrap();
    }
    for _ in 0..2 {
        let part = |from: u64, bytes| {
            let entries = log.read_some(from..6, bytes).unwrap();
            entries.iter().map(|e| e.log_id.index).collect::<Vec<_>>()
        };
        assert_eq!(part(1, 1), [1], "at least one");
        assert_eq!(part(1, 20 << 10), [1, 2, 3]);
        assert_eq!(part(3, u64::MAX), [3, 4, 5]);
        assert!(part(6, u64::MAX).is_empty());
        assert_eq!(indexes(&mut log), [0, 1, 2, 3, 4, 5], "then from the files");
    }
    assert_eq!(log.first_of_last(2, u64::MAX), 4);
    assert_eq!(log.first_of_last(100, 20 << 10), 4, "whole segments");
}

#[test]
fn damage_to_acknowledged_entries_is_reported_without_truncation() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 50)]).unwrap();
    log.append(vec![entry(1, 50), entry(2, 50)]).unwrap();
    drop(log);
    let path = dir().join("00000000000000000000.log");
    let whole = disk.read(&path).unwrap();
    for at in 0..whole.len() {
        let disk = SimulatedDisk::default();
        disk.create_dir_all(&dir()).unwrap();
        disk.open(&path, OpenMode::ReadWrite)
            .unwrap()
            .write_all_at(&[IoSlice::new(&whole)], 0)
            .unwrap();
        disk.damage(&path, |bytes| bytes[at] ^= 0x10);
        // The header and the first entry were synced before the other two entries were written.
        // Those were written together, so either of them could be torn.
        let synced = HEADER_LEN + (whole.len() - HEADER_LEN) / 3;
        match open(&disk) {
            Ok(mut log) => {
                assert!(at >= synced, "damage at {at} of {synced} was not detected");
                assert!(!indexes(&mut log).is_empty());
            }
            Err(QuorumError::Damaged { what, .. }) => {
                assert!(
                    at < synced,
                    "a torn tail at {at} of {synced} was reported as damage"
                );
                assert_eq!(what, "an entry's checksum does not match");
            }
            Err(other) => panic!("damage at {at}: {other}"),
        }
    }
}

#[test]
fn missing_segment_is_reported() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    for index in 0..6 {
        log.append(vec![entry(index, 8 << 10)]).unwrap();
    }
    disk.remove_file(&dir().join("00000000000000000002.log"))
        .unwrap();
    let error = open(&disk).err().unwrap();
    assert!(
        matches!(error, QuorumError::MissingEntries { from: 2, to: 4, .. }),
        "{error}"
    );
}

#[test]
fn nothing_is_written_after_a_failed_write() {
    use klamm_base::disk::simulated::Operation;
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 10)]).unwrap();
    disk.fail_when(|operation, _| {
        (operation == Operation::Sync).then_some(std::io::ErrorKind::Other)
    });
    assert!(matches!(
        log.append(vec![entry(1, 10)]),
        Err(QuorumError::Io { op: "sync", .. })
    ));
    disk.fail_no_more();
    assert!(matches!(
        log.append(vec![entry(1, 10)]),
        Err(QuorumError::Poisoned { .. })
    ));
    assert!(matches!(
        log.purge(id(0)),
        Err(QuorumError::Poisoned { .. })
    ));
    assert_eq!(log.last(), Some(id(0)));
}

/// Lets other programs fill the disk, up to `left` bytes.
fn fill(disk: &SimulatedDisk, left: u64) {
    disk.set_capacity(Some(disk.used() + left));
}

#[test]
fn full_disk_leaves_the_reserve_and_refuses_entries_after_it() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 10)]).unwrap();
    fill(&disk, 0);
    assert!(log.room().reserved >= RESERVE && log.room().free == 0);
    let mut next = 1;
    let error = loop {
        match log.append(vec![entry(next, 500)]) {
            Ok(_) => next += 1,
            Err(error) => break error,
        }
    };
    assert!(is_full_disk(&error), "{error}");
    assert!(next as usize * 500 > RESERVE as usize && log.room().reserved < 600);
    assert_eq!(indexes(&mut log), (0..next).collect::<Vec<_>>());

    fill(&disk, 64 << 10);
    log.append(vec![entry(next, 500)]).unwrap();
    assert!(log.room().reserved >= RESERVE, "it is renewed");
    assert_eq!(open(&disk).unwrap().last(), Some(id(next)));
}

#[test]
fn full_segment_continues_while_there_is_no_space_for_the_next() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 15 << 10)]).unwrap();
    log.append(vec![entry(1, 1 << 10)]).unwrap();
    fill(&disk, 100);
    log.append(vec![entry(2, 10)]).unwrap();
    log.append(vec![entry(3, 10)]).unwrap();
    assert_eq!(disk.list(&dir()).unwrap().len(), 1);
    let mut log = open(&disk).unwrap();
    assert_eq!(indexes(&mut log), [0, 1, 2, 3]);
    fill(&disk, 64 << 10);
    log.append(vec![entry(4, 10)]).unwrap();
    assert_eq!(disk.list(&dir()).unwrap().len(), 2);
    assert_eq!(indexes(&mut open(&disk).unwrap()), [0, 1, 2, 3, 4]);
}

/// Appends on a disk that is full at times, until the disk stops. Returns the last acknowledged
/// entry.
fn history_on_a_full_disk(disk: &SimulatedDisk) -> Option<u64> {
    let mut acked = None;
    let Ok(mut log) = open(disk) else {
        return acked;
    };
    for next in 0..8 {
        match next % 4 {
            2 => fill(disk, 50),
            0 => disk.set_capacity(None),
            _ => {}
        }
        if log.append(vec![entry(next, 5500)]).is_err() {
            break;
        }
        acked = Some(next);
    }
    acked
}

#[test]
fn entries_survive_a_crash_while_the_disk_is_full() {
    let whole = SimulatedDisk::default();
    assert_eq!(history_on_a_full_disk(&whole), Some(7));
    for point in 0..whole.changes() {
        for seed in 0..6 {
            let disk = SimulatedDisk::default();
            disk.stop_after(point);
            let acked = history_on_a_full_disk(&disk);
            disk.crash(Crash::Power {
                seed: point * 100 + seed,
            });
            disk.set_capacity(None);
            let log = open(&disk).unwrap_or_else(|e| panic!("crash at {point}, seed {seed}: {e}"));
            assert!(log.last().map(|l| l.index) >= acked);
        }
    }
}

#[test]
fn refused_entries_leave_no_trace_after_a_crash() {
    use klamm_base::disk::simulated::Operation;
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 10)]).unwrap();
    // A file system that cannot reserve space.
    disk.fail_when(|operation, _| {
        (operation == Operation::Write).then_some(std::io::ErrorKind::StorageFull)
    });
    let refused = log.append(vec![entry(1, 3000)]).unwrap_err();
    assert!(is_full_disk(&refused), "{refused}");
    disk.fail_no_more();
    log.append(vec![entry(1, 20)]).unwrap();
    disk.crash(Crash::Power { seed: 1 });
    assert_eq!(indexes(&mut open(&disk).unwrap()), [0, 1]);
}

#[test]
fn vote_borrows_the_reserve() {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 10)]).unwrap();
    fill(&disk, 0);
    let path = dir().join("voter");
    let full = disk.replace(&path, b"vote").unwrap_err();
    assert!(is_full(&full));
    log.lend_reserve(|| disk.replace(&path, b"vote")).unwrap();
    assert!(log.room().reserved >= RESERVE / 2);
    log.append(vec![entry(1, 10)]).unwrap();
}

/// The log has one durable entry, and one whose sync has failed.
fn disk_after_a_failed_sync() -> SimulatedDisk {
    let disk = SimulatedDisk::default();
    let mut log = open(&disk).unwrap();
    log.append(vec![entry(0, 10)]).unwrap();
    disk.fail_when(|operation, _| (operation == Operation::Sync).then_some(io::ErrorKind::Other));
    assert!(log.append(vec![entry(1, 10)]).is_err());
    disk.fail_no_more();
    disk
}

#[test]
fn entry_that_only_the_page_cache_has_is_not_continued() {
    for seed in 0..20 {
        let disk = disk_after_a_failed_sync();
        disk.fail_write_back();
        disk.crash(Crash::Process);

        let mut log = open(&disk).unwrap();
        assert_eq!(indexes(&mut log), [0]);
        log.append(vec![entry(1, 20)]).unwrap();
        log.append(vec![entry(2, 20)]).unwrap();
        disk.crash(Crash::Power { seed });
        assert_eq!(indexes(&mut open(&disk).unwrap()), [0, 1, 2]);
    }
}

#[test]
fn entries_that_a_start_has_found_survive_a_power_failure() {
    for seed in 0..20 {
        let disk = disk_after_a_failed_sync();
        disk.crash(Crash::Process);
        let found = indexes(&mut open(&disk).unwrap());
        disk.crash(Crash::Power { seed });
        assert_eq!(indexes(&mut open(&disk).unwrap()), found);
    }
}
