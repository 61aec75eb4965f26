//! Recovery after a crash or disk damage: incomplete writes, flipped bits, and missing or damaged
//! indexes.

use parking_lot::Mutex;

use super::*;
use crate::ReadError;
use crate::scan::BadBatchReason;
use klamm_base::disk::simulated::{Crash, Operation};

const RECORDS: Offset = 60;

/// A cleanly closed log of several segments, and its records.
fn closed_log() -> (Bench, Checkpoints, Vec<(Offset, String)>) {
    let bench = Bench::small_segments(2000);
    let mut log = bench.create();
    for n in 0..RECORDS {
        append_at(&mut log, &[(&format!("value {n}"), NOW + n)], 0).unwrap();
    }
    log.set_high_watermark(RECORDS);
    let contents = read_all(&log, 0, RECORDS, 500);
    log.close().unwrap();
    (bench, checkpoints_of(&log), contents)
}

fn first_segments(bench: &Bench, extension: &str) -> PathBuf {
    let names: Vec<String> = bench
        .files()
        .iter()
        .map(|name| name.split(' ').next().unwrap().to_owned())
        .collect();
    let of_kind = names
        .into_iter()
        .filter(|name| name.ends_with(extension))
        .collect::<Vec<_>>();
    assert!(of_kind.len() > 2, "{of_kind:?}");
    bench.path(&of_kind[1])
}

fn unknown() -> Checkpoints {
    Checkpoints::default()
}

#[test]
fn incomplete_last_batch_is_removed_and_reported() {
    for torn in 1..70 {
        let mut bench = Bench::small_segments(1 << 20);
        let mut log = bench.create();
        append(&mut log, &["kept"]).unwrap();
        append(
            &mut log,
            &["incomplete, because the process was killed during the write"],
        )
        .unwrap();
        bench.disk.crash(Crash::Process);
        let path = bench.path("00000000000000000000.log");
        let whole = bench.disk.read(&path).unwrap().len();
        bench
            .disk
            .damage(&path, |bytes| bytes.truncate(whole - torn));
        let (mut log, loss) = bench.open(LastStop::Killed, unknown());
        let loss = loss.unwrap();
        assert!(
            matches!(loss.bad.reason, BadBatchReason::CutOff { .. }),
            "{loss:?}"
        );
        assert_eq!((loss.log_end_offset, loss.damaged), (1, false));
        assert_eq!(read_all(&log, 0, 1, 1000), [(0, "kept".to_owned())]);
        assert_eq!(append(&mut log, &["goes on"]).unwrap().first_offset, 1);
    }
}

#[test]
fn flipped_bit_is_detected_anywhere_in_a_batch() {
    let original = {
        let bench = Bench::small_segments(1 << 20);
        let mut log = bench.create();
        for n in 0..12 {
            append(&mut log, &[&format!("value {n}")]).unwrap();
        }
        bench
            .disk
            .read(&bench.path("00000000000000000000.log"))
            .unwrap()
    };
    let ends: Vec<usize> = batches(&original)
        .scan(0, |end, batch| {
            *end += batch.unwrap().bytes().len();
            Some(*end)
        })
        .collect();
    for at in 0..original.len() {
        let good = ends.iter().filter(|end| **end <= at).count();
        let within = at - if good == 0 { 0 } else { ends[good - 1] };
        if within < 8 || (12..16).contains(&within) {
            continue; // base offset and leader epoch are the broker's to write, and not covered
        }
        let mut bench = Bench::small_segments(1 << 20);
        bench.create();
        bench
            .disk
            .damage(&bench.path("00000000000000000000.log"), |bytes| {
                *bytes = original.clone();
                bytes[at] ^= 1 << (at % 8);
            });
        let (log, loss) = bench.open(LastStop::Foreign, unknown());
        assert_eq!(
            (log.log_end_offset(), loss.unwrap().log_end_offset),
            (good as Offset, good as Offset),
            "byte {at}"
        );
        assert_eq!(read_all(&log, 0, good as Offset, 1000).len(), good);
    }
}

#[test]
fn loss_below_the_high_watermark_is_reported_as_damage() {
    let (mut bench, checkpoints, contents) = closed_log();
    let path = first_segments(&bench, ".log");
    bench.disk.damage(&path, |bytes| bytes[100] ^= 1);
    let running = Checkpoints {
        recovery_point: Some(0),
        active_size: None,
        ..checkpoints
    };
    let (log, loss) = bench.open(LastStop::Lost, running);
    let loss = loss.unwrap();
    assert!(loss.damaged && loss.bytes > 2000, "{loss:?}");
    assert_eq!(loss.path, path);
    assert_eq!(log.log_end_offset(), loss.log_end_offset);
    let end = log.log_end_offset();
    assert_eq!(read_all(&log, 0, end, 500), contents[..end as usize]);
    assert_eq!(log.high_watermark(), end);
}

#[test]
fn records_below_the_recovery_point_are_not_read() {
    let (mut bench, checkpoints, _) = closed_log();
    bench
        .disk
        .damage(&first_segments(&bench, ".log"), |bytes| bytes[100] ^= 1);
    let (log, loss) = bench.open(
        LastStop::Killed,
        Checkpoints {
            active_size: None,
            ..checkpoints
        },
    );
    assert!(loss.is_none());
    assert_eq!(log.log_end_offset(), RECORDS);
}

#[test]
fn reading_an_invalid_batch_is_an_error_with_its_position() {
    // An invalid magic byte, and a length that exceeds the segment.
    for (at, byte) in [(16, 9), (9, 1)] {
        let (mut bench, checkpoints, _) = closed_log();
        bench
            .disk
            .damage(&bench.path("00000000000000000000.log"), |bytes| {
                bytes[at] = byte
            });
        let (log, _) = bench.open(LastStop::Clean, checkpoints);
        let mut plan = log.read(0, 1000, true, RECORDS).unwrap();
        match plan.load().and_then(|()| plan.finish().map(|_| ())) {
            Err(ReadError::Corrupt { position: 0, path }) => {
                assert!(path.ends_with("00000000000000000000.log"))
            }
            other => panic!("{at}: {other:?}"),
        }
        assert!(
            bench.directory.offline().is_none(),
            "one damaged file does not take the directory offline"
        );
    }
}

#[test]
fn missing_or_damaged_indexes_are_rebuilt() {
    type Damage = (&'static str, fn(&mut Vec<u8>));
    let damages: [Damage; 6] = [
        ("emptied", |bytes| bytes.clear()),
        ("truncated within an entry", |bytes| {
            bytes.truncate(bytes.len() - 3)
        }),
        ("preallocated", |bytes| bytes.resize(10 << 20, 0)),
        ("zeroed", |bytes| bytes.fill(0)),
        ("garbage", |bytes| {
            bytes
                .iter_mut()
                .enumerate()
                .for_each(|(n, byte)| *byte = (n * 37) as u8)
        }),
        ("of another log", |bytes| {
            bytes
                .iter_mut()
                .skip(7)
                .step_by(8)
                .for_each(|byte| *byte ^= 0x15)
        }),
    ];
    for (what, damage) in damages {
        for extension in [".index", ".timeindex"] {
            for stop in [LastStop::Clean, LastStop::Lost, LastStop::Foreign] {
                let (mut bench, checkpoints, contents) = closed_log();
                bench
                    .disk
                    .damage(&first_segments(&bench, extension), damage);
                let (mut log, loss) = bench.open(stop, checkpoints);
                assert!(loss.is_none(), "{what}: {loss:?}");
                assert_eq!(
                    read_all(&log, 0, RECORDS, 300),
                    contents,
                    "{extension} {what} after {stop:?}"
                );
                for n in 0..RECORDS {
                    let found = log
                        .search_timestamps()
                        .unwrap()
                        .first_at_or_after(NOW + n, RECORDS)
                        .unwrap();
                    assert_eq!(
                        found.map(|f| f.offset),
                        Some(n),
                        "{extension} {what} after {stop:?}"
                    );
                }
                assert_eq!(
                    append(&mut log, &["goes on"]).unwrap().first_offset,
                    RECORDS
                );
            }
        }
    }
}

#[test]
fn concurrent_readers_rebuild_a_damaged_index_once() {
    let (mut bench, checkpoints, _) = closed_log();
    let (log, _) = bench.open(LastStop::Clean, checkpoints);
    let segment = log.segments()[1].clone();
    segment.distrust_index();
    let before = bench.disk.changes();
    segment.rebuild_index().unwrap();
    let rebuilt = bench.disk.changes();
    assert!(rebuilt > before);
    segment.rebuild_index().unwrap();
    assert_eq!(
        bench.disk.changes(),
        rebuilt,
        "the second reader waits and finds the index rebuilt"
    );
}

#[test]
fn missing_index_files_are_created_again() {
    let (mut bench, checkpoints, contents) = closed_log();
    for file in bench.files() {
        let name = file.split(' ').next().unwrap();
        if name.ends_with("index") {
            bench.disk.remove_file(&bench.path(name)).unwrap();
        }
    }
    let (log, loss) = bench.open(LastStop::Clean, checkpoints);
    assert!(loss.is_none());
    assert_eq!(read_all(&log, 0, RECORDS, 300), contents);
    let found = log
        .search_timestamps()
        .unwrap()
        .first_at_or_after(NOW + 33, RECORDS)
        .unwrap()
        .unwrap();
    assert_eq!((found.offset, found.timestamp), (33, NOW + 33));
    let log = bench.reopen(log);
    assert_eq!(read_all(&log, 0, RECORDS, 300), contents);
}

#[test]
fn missing_segments_are_reported_and_offsets_are_not_reused() {
    for stop in [
        LastStop::Clean,
        LastStop::Killed,
        LastStop::Lost,
        LastStop::Foreign,
    ] {
        let (mut bench, checkpoints, _) = closed_log();
        for file in bench.files() {
            bench
                .disk
                .remove_file(&bench.path(file.split(' ').next().unwrap()))
                .unwrap();
        }
        let (mut log, loss) = bench.open(stop, checkpoints);
        assert!(loss.is_some_and(|loss| loss.damaged), "{stop:?}");
        assert_eq!(
            (log.log_start_offset(), log.log_end_offset()),
            (RECORDS, RECORDS),
            "{stop:?}"
        );
        assert_eq!(
            append(&mut log, &["goes on"]).unwrap().first_offset,
            RECORDS,
            "{stop:?}"
        );
        assert_eq!(
            read_all(&log, RECORDS, RECORDS + 1, 300).len(),
            1,
            "{stop:?}"
        );
    }
}

#[test]
fn leftover_files_are_removed_and_an_interrupted_swap_is_completed() {
    let (mut bench, checkpoints, contents) = closed_log();
    let first = bench.path("00000000000000000000.log");
    let bytes = bench.disk.read(&first).unwrap();
    for (name, contents) in [
        ("00000000000000000000.log.swap", &bytes[..]),
        ("00000000000000000000.index.swap", &[][..]),
        ("00000000000000000000.timeindex.swap", &[][..]),
        ("00000000000000000100.log.cleaned", b"half written"),
        ("00000000000000000777.log.deleted", b"going"),
        ("00000000000000000555.timeindex", &[0; 12]),
        ("leader-epoch-checkpoint.tmp", b"0"),
    ] {
        bench.disk.replace(&bench.path(name), contents).unwrap();
    }
    bench.disk.damage(&first, |bytes| bytes.fill(0xff));
    let (log, _) = bench.open(LastStop::Clean, checkpoints);
    assert_eq!(
        read_all(&log, 0, RECORDS, 300),
        contents,
        "the swapped file has taken the place of the old one"
    );
    let strange: Vec<String> = bench
        .files()
        .into_iter()
        .filter(|n| {
            ["swap", "cleaned", "deleted", "tmp", "0777", "0555"]
                .iter()
                .any(|s| n.contains(s))
        })
        .collect();
    assert!(strange.is_empty(), "{strange:?}");
}

/// Creating and renaming files would take most of the time when opening thousands of small logs.
#[test]
fn opening_an_intact_log_creates_no_files() {
    let mut bench = Bench::small_segments(1 << 20);
    let mut log = bench.create();
    for epoch in 0..3 {
        append_at(&mut log, &[(&format!("{epoch}"), NOW)], epoch).unwrap();
    }
    let epochs = log.epochs().to_vec();
    flusher::sync(log.shared()).unwrap();
    drop(log);
    bench.disk.crash(Crash::Process);
    let made = Arc::new(Mutex::new(Vec::new()));
    let seen = made.clone();
    bench.disk.fail_when(move |operation, path| {
        if matches!(
            operation,
            Operation::Create | Operation::Rename | Operation::Remove
        ) {
            seen.lock().push((operation, path.to_owned()));
        }
        None::<std::io::Error>
    });
    let (log, loss) = bench.open(LastStop::Killed, unknown());
    assert!(loss.is_none());
    assert_eq!(log.epochs(), epochs);
    assert_eq!(*made.lock(), []);
}

#[test]
fn damaged_leader_epoch_checkpoint_is_rebuilt_from_the_log() {
    let mut bench = Bench::small_segments(1000);
    let mut log = bench.create();
    for epoch in 0..5 {
        for n in 0..4 {
            append_at(&mut log, &[(&format!("{epoch} {n}"), NOW)], epoch).unwrap();
        }
    }
    let epochs = log.epochs().to_vec();
    log.close().unwrap();
    let checkpoints = checkpoints_of(&log);
    bench
        .disk
        .damage(&bench.path("leader-epoch-checkpoint"), |bytes| {
            bytes.truncate(5)
        });
    let (log, _) = bench.open(LastStop::Clean, checkpoints);
    assert_eq!(log.epochs(), epochs);
    assert_eq!(log.last_offset_for_leader_epoch(2).unwrap().end_offset, 12);
}

/// A power failure after DeleteRecords removed records that were never synced. Lookups scan the
/// first segment from its start, including the part below the log start offset.
#[test]
fn recovery_removes_damaged_data_below_the_log_start_offset() {
    let mut met = 0;
    for seed in 0..200 {
        let mut bench = Bench::small_segments(100_000);
        let mut log = bench.create();
        for n in 0..6 {
            append(&mut log, &[&format!("value {n} {}", "x".repeat(300))]).unwrap();
        }
        log.set_high_watermark(5);
        log.maybe_increment_log_start_offset(5).unwrap();
        bench.checkpoint(&log).unwrap();
        bench.disk.sync_dir(Path::new("/data")).unwrap();
        bench.disk.sync_dir(Path::new("/data/t-0")).unwrap();
        drop(log);
        bench.disk.crash(Crash::Power { seed });
        let found = bench
            .disk
            .read(&bench.path("00000000000000000000.log"))
            .unwrap();
        let whole = batches(&found)
            .map_while(|batch| batch.ok().filter(|batch| batch.verify_checksum().is_ok()))
            .count() as Offset;
        let (mut log, _) = bench
            .open_as_left(LastStop::Lost)
            .unwrap_or_else(|error| panic!("{seed}: {error}"));
        assert_eq!(
            (log.log_start_offset(), log.log_end_offset()),
            (5, whole.max(5)),
            "{seed}"
        );
        for segment in log.segments().iter() {
            let bytes = bench.disk.read(&segment.path()).unwrap();
            for batch in batches(&bytes[..segment.size() as usize]) {
                batch
                    .unwrap_or_else(|bad| panic!("{seed}: {bad}"))
                    .verify_checksum()
                    .unwrap();
            }
        }
        // The crash left damaged data below the log start offset, followed by data that a lookup
        // would scan.
        met += usize::from(whole < 5 && found.len() > 5 * 300);
        let end = append(&mut log, &["more"]).unwrap().last_offset + 1;
        assert_eq!(read_all(&log, end - 1, end, 5000).len(), 1, "{seed}");
    }
    assert!(met > 20, "{met}");
}

/// After an idle log has rolled, its newest index entries describe records below the recovery
/// point, but no sync has covered the index.
#[test]
fn unsynced_index_of_a_segment_sealed_at_the_recovery_point_is_rebuilt() {
    let right = |log: &Log, when: &str| {
        assert_eq!(
            log.segments()[0].largest_timestamp().unwrap(),
            NOW + 999,
            "{when}"
        );
        let found = log
            .search_timestamps()
            .unwrap()
            .first_at_or_after(NOW + 900, 1000)
            .unwrap();
        assert_eq!(found.map(|found| found.offset), Some(900), "{when}");
    };
    let mut sealed = 0;
    let seeds = u64::from(klamm_base::skip::repetitions(120));
    for (seed, stop) in
        (0..seeds).flat_map(|seed| [(seed, LastStop::Lost), (seed, LastStop::Killed)])
    {
        let mut bench = Bench::new(TopicConfig {
            index_interval_bytes: 1,
            ..TopicConfig::default()
        });
        let mut log = bench.create();
        log.set_flush_on_ack(true);
        for n in 0..1000 {
            append_at(&mut log, &[("v", NOW + n)], 0).unwrap();
        }
        bench.flush();
        bench.checkpoint(&log).unwrap();
        assert_eq!(log.durable_end(), 1000);
        log.roll(NOW).unwrap();
        drop(log);
        bench.disk.crash(if stop == LastStop::Lost {
            Crash::Power { seed }
        } else {
            Crash::Process
        });
        let (mut log, loss) = bench.open_as_left(stop).unwrap();
        assert!(loss.is_none(), "{seed} {loss:?}");
        if log.segments().len() < 2 {
            continue; // the name of the new segment was lost
        }
        sealed += 1;
        right(&log, &format!("{seed} {stop:?}"));
        // Its records are below the recovery point from now on.
        log.set_flush_on_ack(true);
        append_at(&mut log, &[("v", NOW + 1000)], 0).unwrap();
        bench.flush();
        bench.checkpoint(&log).unwrap();
        assert_eq!(log.durable_end(), 1001);
        drop(log);
        bench.disk.crash(Crash::Power { seed: seed + 7919 });
        let (log, loss) = bench.open_as_left(LastStop::Lost).unwrap();
        assert!(loss.is_none(), "{seed} {loss:?}");
        right(
            &log,
            &format!("{seed} {stop:?}, after a second power failure"),
        );
    }
    assert!(sealed > seeds * 5 / 4, "{sealed}");
}

#[test]
fn shortened_time_index_does_not_make_a_segment_look_older() {
    let (mut bench, checkpoints, _) = closed_log();
    let newest = |log: &Log| log.segments()[1].largest_timestamp().unwrap();
    let expected = newest(&bench.open(LastStop::Clean, checkpoints).0);
    let path = first_segments(&bench, ".timeindex");
    bench.disk.damage(&path, |bytes| bytes.truncate(12));
    assert_eq!(
        newest(&bench.open(LastStop::Clean, checkpoints).0),
        expected
    );
}

#[test]
fn damaged_recovery_point_does_not_move_the_end_of_a_closed_log() {
    for wrong in [RECORDS - 1, RECORDS + 100] {
        let (mut bench, checkpoints, _) = closed_log();
        let damaged = Checkpoints {
            recovery_point: Some(wrong),
            ..checkpoints
        };
        assert_eq!(
            bench.open(LastStop::Clean, damaged).0.log_end_offset(),
            RECORDS
        );
    }
}
