//! Full and failing disks.

use super::*;
use klamm_base::disk::simulated::{Crash, Operation};
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

#[test]
fn full_disk_rejects_appends_and_serves_reads_until_space_is_freed() {
    let bench = Bench::small_segments(3000);
    let mut log = bench.create();
    let mut appended = 0;
    for round in 0..20 {
        bench
            .disk
            .set_capacity(Some(bench.disk.used() + 700 * round));
        loop {
            match append(
                &mut log,
                &[&format!("value {appended} {}", "x".repeat(100))],
            ) {
                Ok(_) => appended += 1,
                Err(AppendError::Refused { .. }) => break,
                Err(other) => panic!("{other}"),
            }
        }
        assert_eq!(
            (
                log.log_end_offset(),
                read_all(&log, 0, appended, 1000).len() as Offset
            ),
            (appended, appended)
        );
        bench.disk.set_capacity(None);
        append(&mut log, &[&format!("value {appended}")]).unwrap();
        appended += 1;
    }
    assert!(
        log.segments().len() > 3,
        "some of the rejected appends needed a roll"
    );
    assert!(bench.directory.offline().is_none());
    let mut bench = bench;
    let log = bench.reopen(log);
    assert_eq!(read_all(&log, 0, appended, 1000).len() as Offset, appended);
}

#[test]
fn log_stays_consistent_when_any_operation_is_refused() {
    use std::io::ErrorKind;
    let run = |fail_at: Option<usize>, refusal: ErrorKind| {
        let bench = Bench::small_segments(700);
        let mut log = bench.create();
        let (mut count, mut struck) = (0, false);
        let counter = Arc::new(parking_lot::Mutex::new((0usize, false)));
        let seen = counter.clone();
        bench.disk.fail_when(move |operation, _| {
            let is_refused = match operation {
                Operation::Write | Operation::Create | Operation::Reserve => true,
                Operation::Open | Operation::Rename => refusal == ErrorKind::PermissionDenied,
                _ => false,
            };
            if !is_refused {
                return None;
            }
            let mut seen = seen.lock();
            seen.0 += 1;
            let strikes = fail_at == Some(seen.0);
            seen.1 |= strikes;
            strikes.then_some(refusal)
        });
        for n in 0..30 {
            match append(&mut log, &[&format!("value {n} {}", "y".repeat(60))]) {
                Ok(appended) => {
                    assert_eq!(appended.first_offset, count);
                    count += 1;
                }
                Err(AppendError::Refused { .. }) => struck = true,
                Err(other) => panic!("at operation {fail_at:?}: {other}"),
            }
        }
        assert!(!struck || counter.lock().1);
        bench.disk.fail_no_more();
        let mut bench = bench;
        assert_eq!(
            read_all(&log, 0, count, 500).len() as Offset,
            count,
            "at operation {fail_at:?}"
        );
        let log = bench.reopen(log);
        assert_eq!(read_all(&log, 0, count, 500).len() as Offset, count);
        counter.lock().0
    };
    for refusal in [ErrorKind::StorageFull, ErrorKind::PermissionDenied] {
        let operations = run(None, refusal);
        assert!(operations > 50);
        for at in 1..=operations {
            run(Some(at), refusal);
        }
    }
}

/// A large batch needs a new segment, of which only some files can be created. A later small batch
/// still fits into the old segment.
#[test]
fn failed_roll_leaves_no_partial_segment() {
    use rustix::io::Errno;
    for (errno, extension) in [
        (Errno::MFILE, "log"),
        (Errno::ACCESS, "log"),
        (Errno::NOMEM, "log"),
        (Errno::MFILE, "index"),
        (Errno::NOSPC, "index"),
        (Errno::NOSPC, "timeindex"),
    ] {
        for (stop, rolls_later) in [
            (LastStop::Clean, false),
            (LastStop::Clean, true),
            (LastStop::Killed, false),
            (LastStop::Killed, true),
        ] {
            let mut bench = Bench::small_segments(1000);
            let mut log = bench.create();
            append(&mut log, &[&"x".repeat(600)]).unwrap();
            bench.disk.fail_when(move |operation, path| {
                let strikes = operation == Operation::Create
                    && path.extension().is_some_and(|e| e == extension);
                strikes.then_some(errno)
            });
            let refused = append(&mut log, &[&"y".repeat(600)]);
            assert!(
                matches!(refused, Err(AppendError::Refused { .. })),
                "{refused:?}"
            );
            bench.disk.fail_no_more();
            append(&mut log, &["small"]).unwrap();
            if rolls_later {
                append(&mut log, &[&"z".repeat(600)]).unwrap();
            }
            let (when, end) = (
                format!("{errno} {extension} {stop:?} {rolls_later}"),
                log.log_end_offset(),
            );
            let expected = read_all(&log, 0, end, 5000);
            assert_eq!(expected.len() as Offset, end, "{when}: {:?}", bench.files());
            let log = match stop {
                LastStop::Clean => bench.reopen(log),
                _ => {
                    drop(log);
                    bench.disk.crash(Crash::Process);
                    bench.open(stop, Checkpoints::default()).0
                }
            };
            assert_eq!(log.log_end_offset(), end, "{when}: {:?}", bench.files());
            for from in 0..end {
                assert_eq!(
                    read_all(&log, from, end, 5000),
                    expected[from as usize..],
                    "{when}: {:?}",
                    bench.files()
                );
            }
        }
    }
}

/// Recovery does not read records below the next checkpoint: missing index entries of a sealed
/// segment would be missing forever.
#[test]
fn segment_is_not_sealed_without_space_for_its_index() {
    use rustix::io::Errno;
    for errno in [Errno::NOSPC, Errno::MFILE, Errno::ACCESS] {
        for extension in ["index", "timeindex"] {
            let mut bench = Bench::new(TopicConfig {
                index_interval_bytes: 1,
                ..TopicConfig::default()
            });
            let mut log = bench.create();
            log.set_flush_on_ack(true);
            for n in 0..1000 {
                append_at(&mut log, &[("v", NOW + n)], 0).unwrap();
            }
            let index = bench.path(&format!("00000000000000000000.{extension}"));
            bench.disk.fail_when(move |operation, path| {
                (operation == Operation::Write && path == index).then_some(errno)
            });
            let refused = log.roll(NOW);
            assert!(
                matches!(refused, Err(LogError::Refused { .. })),
                "{errno} {extension}: {refused:?}"
            );
            assert_eq!(log.segments().len(), 1, "{errno} {extension}");
            append_at(&mut log, &[("v", NOW + 1000)], 0).unwrap();
            bench.disk.fail_no_more();
            log.roll(NOW).unwrap();
            append_at(&mut log, &[("v", NOW + 1001)], 0).unwrap();
            bench.flush();
            assert_eq!(log.durable_end(), 1002);
            bench.checkpoint(&log).unwrap();
            drop(log);
            bench.disk.crash(Crash::Process);
            let (log, _) = bench.open_as_left(LastStop::Killed).unwrap();
            assert_eq!(
                log.segments()[0].largest_timestamp().unwrap(),
                NOW + 1000,
                "{errno} {extension}"
            );
            let found = log
                .search_timestamps()
                .unwrap()
                .first_at_or_after(NOW + 900, 1002)
                .unwrap();
            assert_eq!(
                found.map(|found| found.offset),
                Some(900),
                "{errno} {extension}"
            );
        }
    }
}

#[test]
fn retention_frees_space_on_a_full_disk() {
    let mut bench = Bench::new(TopicConfig {
        index_interval_bytes: 1,
        retention_ms: 1000,
        ..TopicConfig::default()
    });
    let mut log = bench.create();
    for n in 0..100 {
        append_old(&mut log, "old", NOW - 5000 + n);
    }
    log.set_high_watermark(100);
    bench.flush();
    let used = bench.disk.used();
    bench.disk.set_capacity(Some(used));
    assert_eq!(delete_old_segments(&mut log, NOW).unwrap(), 1);
    bench
        .directory
        .deletions
        .run(&bench.disk, TimestampMs::MAX)
        .unwrap();
    assert!(bench.disk.used() < used / 2);
    assert_eq!(append(&mut log, &["new"]).unwrap().first_offset, 100);
    let log = bench.reopen(log);
    assert_eq!(
        (log.log_start_offset(), read_all(&log, 100, 101, 1000).len()),
        (100, 1)
    );
}

/// A repeated sync must include everything again.
#[test]
fn sync_without_a_free_descriptor_is_repeated_completely() {
    use rustix::io::Errno;
    let run = |strike: usize, seed: u64| {
        let mut bench = Bench::small_segments(100_000);
        bench.settings = Arc::new(LogSettings {
            transaction_verification: false.into(),
            ..LogSettings::default()
        });
        let mut log = bench.create();
        log.set_flush_on_ack(true);
        append(&mut log, &["first"]).unwrap();
        let (count, mut seen) = (Arc::new(parking_lot::Mutex::new(0)), 0);
        let counted = count.clone();
        let mut transaction = BatchBuilder::new(Codec::None);
        (transaction.producer, transaction.transactional) = (
            Producer {
                id: 1,
                epoch: 0,
                base_sequence: 0,
            },
            true,
        );
        transaction.push_plain(NOW, None, Some(b"aborted"));
        let abort = EndTransactionMarker {
            result: TransactionResult::Abort,
            coordinator_epoch: 1,
        }
        .batch(NOW, 1, 0);
        for batch in [transaction.build(), abort] {
            log.append_built(
                &batch,
                0,
                AppendOrigin::Coordinator {
                    transaction_version: 0,
                },
                None,
                NOW,
            )
            .unwrap();
        }
        bench.disk.fail_when(move |operation, _| {
            let is_one = matches!(operation, Operation::Open | Operation::SyncDir);
            seen += usize::from(is_one);
            *counted.lock() = seen;
            (is_one && seen == strike).then_some(Errno::MFILE)
        });
        bench.flush();
        bench.disk.fail_no_more();
        assert_eq!(log.durable_end(), 3, "at operation {strike}");
        drop(log);
        bench.disk.crash(Crash::Power { seed });
        // Recovery does not read records below the recovery point.
        let checkpoints = Checkpoints {
            recovery_point: Some(3),
            high_watermark: Some(3),
            ..Checkpoints::default()
        };
        let (log, loss) = bench.open(LastStop::Lost, checkpoints);
        assert!(loss.is_none(), "at operation {strike}: {loss:?}");
        assert_eq!(read_all(&log, 0, 2, 5000).len(), 2, "at operation {strike}");
        let aborted = log.segments()[0].transactions().all(&bench.disk).unwrap();
        assert_eq!(aborted.len(), 1, "at operation {strike}");
        *count.lock()
    };
    let operations = run(usize::MAX, 0);
    assert!(operations >= 3, "{operations}");
    for strike in 1..=operations {
        for seed in 0..8 {
            run(strike, seed * 7919);
        }
    }
}

/// The log end offset must not include an abort marker before the transaction index contains its
/// transaction.
#[test]
fn aborted_transactions_are_indexed_before_the_log_end_offset_advances() {
    let mut bench = Bench::small_segments(100_000);
    bench.settings = Arc::new(LogSettings {
        transaction_verification: false.into(),
        ..LogSettings::default()
    });
    let mut log = bench.create();
    let mut transaction = BatchBuilder::new(Codec::None);
    (transaction.producer, transaction.transactional) = (
        Producer {
            id: 1,
            epoch: 0,
            base_sequence: 0,
        },
        true,
    );
    transaction.push_plain(NOW, None, Some(b"aborted"));
    let abort = EndTransactionMarker {
        result: TransactionResult::Abort,
        coordinator_epoch: 1,
    }
    .batch(NOW, 1, 0);
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    log.append_built(&transaction.build(), 0, origin, None, NOW)
        .unwrap();
    let (shared, told) = (
        log.shared().clone(),
        Arc::new(parking_lot::Mutex::new(Vec::new())),
    );
    let ends = told.clone();
    bench.disk.fail_when(move |operation, path| {
        if operation == Operation::Write && path.extension().is_some_and(|e| e == "txnindex") {
            ends.lock().push(shared.log_end_offset());
        }
        None::<std::io::ErrorKind>
    });
    log.append_built(&abort, 0, origin, None, NOW).unwrap();
    assert_eq!((told.lock().clone(), log.log_end_offset()), (vec![1], 2));
}

/// Below the recovery point, epochs are not read from the records again.
#[test]
fn recovery_point_waits_for_the_checkpoint_of_the_leader_epochs() {
    let is_refused = |operation, path: &Path| {
        let is_epochs = path.to_string_lossy().contains("leader-epoch-checkpoint");
        (is_epochs && operation == Operation::Write).then_some(std::io::ErrorKind::StorageFull)
    };
    let mut bench = Bench::small_segments(100_000);
    let mut log = bench.create();
    append_at(&mut log, &[("first", NOW)], 3).unwrap();
    flusher::sync(log.shared()).unwrap();
    append_at(&mut log, &[("second", NOW)], 4).unwrap();
    let epochs = log.epochs().to_vec();
    bench.disk.fail_when(is_refused);
    flusher::sync(log.shared()).unwrap();
    assert_eq!((log.recovery_point(), log.durable_end()), (1, 2));
    assert!(matches!(log.close(), Err(LogError::Refused { .. })));
    bench.checkpoint(&log).unwrap();
    drop(log);

    let (log, _) = bench.open_as_left(LastStop::Killed).unwrap();
    log.shared().all_synced();
    assert_eq!((log.epochs(), log.recovery_point()), (&epochs[..], 1));
    bench.disk.fail_no_more();
    flusher::sync(log.shared()).unwrap();
    assert_eq!(log.recovery_point(), 2);
    bench.checkpoint(&log).unwrap();
    drop(log);
    bench.disk.crash(Crash::Power { seed: 1 });
    assert_eq!(
        bench.open_as_left(LastStop::Lost).unwrap().0.epochs(),
        epochs
    );
}

#[test]
fn unwritable_file_fails_only_its_own_requests() {
    use rustix::io::Errno;
    for errno in [
        Errno::ACCESS,
        Errno::PERM,
        Errno::NFILE,
        Errno::NOMEM,
        Errno::FBIG,
        Errno::ROFS,
    ] {
        let bench = Bench::small_segments(3000);
        let mut log = bench.create();
        append(&mut log, &["before"]).unwrap();
        bench.disk.fail_when(move |operation, path| {
            let is_change = matches!(operation, Operation::Write | Operation::Create);
            (is_change && path.starts_with("/data/t-0")).then_some(errno)
        });
        let refused = append(&mut log, &["refused"]);
        assert!(
            matches!(refused, Err(AppendError::Refused { .. })),
            "{errno}: {refused:?}"
        );
        assert_eq!(read_all(&log, 0, 1, 1000).len(), 1);
        bench.disk.fail_no_more();
        assert_eq!(append(&mut log, &["after"]).unwrap().first_offset, 1);
        assert!(bench.directory.offline().is_none(), "{errno}");
    }
}

#[test]
fn read_only_file_system_takes_the_directory_offline() {
    use rustix::io::Errno;
    let bench = Bench::small_segments(3000);
    let mut log = bench.create();
    bench.disk.fail_when(|operation, _| {
        matches!(operation, Operation::Write | Operation::Create).then_some(Errno::ROFS)
    });
    assert!(matches!(
        append(&mut log, &["x"]),
        Err(AppendError::Offline(_))
    ));
    assert!(bench.directory.offline().is_some());
}

#[test]
fn segment_deletion_is_retried_after_a_failed_rename() {
    use rustix::io::Errno;
    for strike in 0..3 {
        let mut bench = Bench::small_segments(300);
        bench.config.retention_ms = 1000;
        let mut log = bench.create();
        for n in 0..20 {
            append_old(
                &mut log,
                "old and long enough to fill a segment",
                NOW - 5000 + n,
            );
        }
        log.set_high_watermark(20);
        let (segments, mut renames) = (log.segments().len(), 0);
        assert!(segments > 3);
        // The log file or one of its indexes, for example an immutable file.
        bench.disk.fail_when(move |operation, path| {
            let is_first = path.to_string_lossy().contains("/00000000000000000000.");
            renames += usize::from(operation == Operation::Rename && is_first);
            (operation == Operation::Rename && is_first && renames == strike + 1)
                .then_some(Errno::PERM)
        });
        let refused = delete_old_segments(&mut log, NOW);
        assert!(
            matches!(refused, Err(LogError::Refused { .. })),
            "{refused:?}"
        );
        assert_eq!(log.segments().len(), segments);
        bench.disk.fail_no_more();
        assert_eq!(delete_old_segments(&mut log, NOW).unwrap(), segments);
        assert_eq!(append(&mut log, &["new"]).unwrap().first_offset, 20);
        let log = bench.reopen(log);
        assert_eq!((log.log_start_offset(), log.log_end_offset()), (20, 21));
    }
}

#[test]
fn sync_is_retried_until_the_files_can_be_opened() {
    use rustix::io::Errno;
    let bench = Bench::small_segments(100_000);
    let mut log = bench.create();
    log.set_flush_on_ack(true);
    append(&mut log, &["x"]).unwrap();
    bench.disk.fail_when(|operation, path| {
        (operation == Operation::Open && path.starts_with("/data/t-0")).then_some(Errno::ACCESS)
    });
    bench.flush();
    assert_eq!(
        (log.durable_end(), bench.directory.offline().is_none()),
        (0, true)
    );
    bench.disk.fail_no_more();
    log.shared().flush_if_due(NOW);
    bench.flush();
    assert_eq!(log.durable_end(), 1);
}

#[test]
fn other_write_errors_take_the_directory_offline_permanently() {
    let bench = Bench::small_segments(3000);
    let mut log = bench.create();
    append(&mut log, &["before"]).unwrap();
    bench.disk.fail_when(|operation, _| {
        (operation == Operation::Write).then_some(std::io::ErrorKind::Other)
    });
    let error = append(&mut log, &["x"]).unwrap_err();
    assert_eq!(error.code(), klamm_base::ErrorCode::KafkaStorageError);
    bench.disk.fail_no_more();
    assert!(matches!(
        append(&mut log, &["x"]),
        Err(AppendError::Offline(_))
    ));
    assert!(matches!(log.truncate_to(0, NOW), Err(LogError::Offline(_))));
    assert!(matches!(log.roll(NOW), Err(LogError::Offline(_))));
    assert!(log.close().is_err());
    let reason = bench.directory.offline().unwrap().to_string();
    assert!(
        reason.contains("append to /data/t-0/00000000000000000000.log"),
        "{reason}"
    );
}

#[test]
fn failed_truncation_after_a_failed_write_takes_the_log_offline() {
    let bench = Bench::small_segments(3000);
    let mut log = bench.create();
    bench.disk.fail_when(|operation, _| match operation {
        Operation::Write => Some(std::io::ErrorKind::StorageFull),
        Operation::SetLen => Some(std::io::ErrorKind::Other),
        _ => None,
    });
    assert!(matches!(
        append(&mut log, &["x"]),
        Err(AppendError::Offline(_))
    ));
}

#[test]
fn truncation_waits_for_room_on_a_full_disk() {
    let bench = Bench::small_segments(3000);
    let mut log = bench.create();
    for _ in 0..3 {
        append(&mut log, &["x"]).unwrap();
    }
    log.set_high_watermark(3);
    bench.checkpoint(&log).unwrap();
    bench.disk.set_capacity(Some(bench.disk.used()));
    let refused = |result| matches!(result, Err(LogError::Refused { .. }));
    assert!(refused(log.truncate_fully_and_start_at(10, NOW)));
    assert!(refused(log.truncate_to(1, NOW).map(drop)));
    assert_eq!(read_all(&log, 0, 3, 1000).len(), 3);

    bench.disk.set_capacity(None);
    log.truncate_fully_and_start_at(10, NOW).unwrap();
    assert_eq!(append(&mut log, &["x"]).unwrap().first_offset, 10);
}

#[test]
fn follower_may_write_markers_into_the_reserve_but_few_records() {
    let bench = Bench::small_segments(1 << 20);
    let log = bench.create();
    bench.disk.set_capacity(Some(100 << 20));
    bench.directory.room.set_min_free(1 << 20);
    let filler = bench
        .disk
        .open(&bench.path("filler"), klamm_base::disk::OpenMode::ReadWrite)
        .unwrap();
    filler.set_len((99 << 20) - bench.disk.used()).unwrap();
    assert!(log.check_room(100).is_err());

    let records = |bytes: usize| batch(&[(&"x".repeat(bytes), NOW)], Codec::None, Producer::NONE);
    let commit = EndTransactionMarker {
        result: TransactionResult::Commit,
        coordinator_epoch: 1,
    };
    let (few, many, commit) = (records(100), records(600_000), commit.batch(NOW, 1, 0));
    let allowed = |batches: &[&Bytes]| {
        let fetched = Bytes::from_iter(batches.iter().flat_map(|it| it.iter().copied()));
        log.part_for_reserve(&fetched).len()
    };
    assert_eq!(allowed(&[&few]), 0);
    assert_eq!(allowed(&[&few, &commit, &few]), few.len() + commit.len());
    assert_eq!(allowed(&[&commit, &many, &commit]), commit.len());
}
