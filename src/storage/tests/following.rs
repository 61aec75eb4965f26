//! A follower's log: replicated appends, truncation, gaps, leader epochs, and the checks on
//! replicated batches.

use super::*;
use klamm_base::disk::simulated::{Crash, Operation};

/// The epoch that the follower follows; no batch is newer.
const EPOCH: LeaderEpoch = 10;

/// All batches of the leader's log, as in a fetch response.
pub(super) fn fetched(log: &Log) -> Bytes {
    let end = log.log_end_offset();
    let mut all = Vec::new();
    let mut offset = log.log_start_offset();
    while offset < end {
        let records = log
            .read(offset, 1 << 20, true, end)
            .unwrap()
            .finish()
            .unwrap()
            .records;
        offset = batches(&records)
            .last()
            .unwrap()
            .unwrap()
            .header
            .next_offset();
        all.extend_from_slice(&records);
    }
    all.into()
}

fn leader(records: Offset) -> (Bench, Log) {
    let bench = Bench::small_segments(5000);
    let mut log = bench.create();
    for n in 0..records {
        append_at(
            &mut log,
            &[(&format!("value {n}"), NOW + n)],
            (n / 10) as LeaderEpoch,
        )
        .unwrap();
    }
    (bench, log)
}

#[test]
fn follower_has_the_same_batches_in_its_own_segments() {
    let (_leader_bench, leader) = leader(60);
    let bench = Bench::small_segments(700);
    let mut log = bench.create();
    let all = fetched(&leader);
    let appended = log.append_as_follower(&all, EPOCH, NOW).unwrap().unwrap();
    assert_eq!((appended.first_offset, appended.last_offset), (0, 59));
    assert!(log.segments().len() > 5);
    assert!(log.segments().iter().all(|segment| segment.size() <= 700));
    assert_eq!(fetched(&log), all, "byte for byte");
    assert_eq!(log.epochs(), leader.epochs());
    assert_eq!(
        log.append_as_follower(&Bytes::new(), EPOCH, NOW).unwrap(),
        None
    );
}

#[test]
fn batches_of_a_newer_epoch_than_the_followed_one_are_ignored() {
    let (_bench, leader) = leader(40);
    let all = fetched(&leader);
    let mut log = Bench::small_segments(5000).create();
    let appended = log.append_as_follower(&all, 1, NOW).unwrap().unwrap();
    assert_eq!((appended.last_offset, log.latest_epoch()), (19, Some(1)));
    let (_bench, newer) = self::leader(40);
    let newer = newer.read(20, 1 << 20, true, 40).unwrap().finish().unwrap();
    assert_eq!(
        log.append_as_follower(&newer.records, 1, NOW).unwrap(),
        None
    );
    assert_eq!(log.log_end_offset(), 20);
}

#[test]
fn follower_deletes_only_what_its_leader_has_deleted() {
    let config = TopicConfig {
        segment_bytes: 700,
        retention_ms: 1000,
        ..TopicConfig::default()
    };
    let mut log = Bench::new(config).create();
    for n in 0..60 {
        append(&mut log, &[&format!("value {n}")]).unwrap();
    }
    log.set_high_watermark(60);
    log.set_follower(true);
    let later = NOW + 10_000;
    assert_eq!(delete_old_segments(&mut log, later).unwrap(), 0);
    log.maybe_increment_log_start_offset(20).unwrap();
    assert!(delete_old_segments(&mut log, later).unwrap() > 0);
    assert_eq!(log.log_start_offset(), 20);
    log.set_follower(false);
    delete_old_segments(&mut log, later).unwrap();
    assert_eq!(log.log_start_offset(), 60);
}

#[test]
fn follower_accepts_a_batch_above_its_segment_size() {
    let (_leader_bench, mut leader) = leader(1);
    append(&mut leader, &[&"x".repeat(2000)]).unwrap();
    append(&mut leader, &["after"]).unwrap();
    let mut bench = Bench::small_segments(600);
    let mut log = bench.create();
    log.append_as_follower(&fetched(&leader), EPOCH, NOW)
        .unwrap();
    assert_eq!(log.segments().len(), 3);
    let log = bench.reopen(log);
    assert_eq!(read_all(&log, 0, 3, 100), read_all(&leader, 0, 3, 100));
}

#[test]
fn incomplete_last_batch_is_ignored() {
    let (_bench, leader) = leader(3);
    let all = fetched(&leader);
    let bench = Bench::small_segments(5000);
    let mut log = bench.create();
    let appended = log
        .append_as_follower(&all.slice(..all.len() - 5), EPOCH, NOW)
        .unwrap()
        .unwrap();
    assert_eq!((appended.last_offset, log.log_end_offset()), (1, 2));
    assert_eq!(
        log.append_as_follower(&all.slice(..30), EPOCH, NOW)
            .unwrap(),
        None
    );
}

#[test]
fn invalid_or_non_contiguous_batches_are_rejected_completely() {
    let (_bench, leader) = leader(4);
    let all = fetched(&leader);
    let bench = Bench::small_segments(5000);
    let mut log = bench.create();
    log.append_as_follower(&all, EPOCH, NOW).unwrap();
    let again = log.append_as_follower(&all, EPOCH, NOW);
    assert!(matches!(
        again,
        Err(AppendError::UnexpectedOffset {
            first_offset: 0,
            last_offset: 0,
            log_end_offset: 4
        })
    ));

    let mut log = Bench::small_segments(5000).create();
    let mut flipped = all.to_vec();
    *flipped.last_mut().unwrap() ^= 1;
    assert!(matches!(
        log.append_as_follower(&flipped.into(), EPOCH, NOW),
        Err(AppendError::Checksum(_))
    ));
    let twice = [&all[..], &all[..]].concat();
    assert!(matches!(
        log.append_as_follower(&twice.into(), EPOCH, NOW),
        Err(AppendError::OffsetsOutOfOrder { last: 3, next: 0 })
    ));
    assert_eq!(
        log.log_end_offset(),
        0,
        "nothing is appended, not even the valid batch"
    );
}

#[test]
fn follower_keeps_the_gaps_of_a_compacted_log() {
    let bench = Bench::small_segments(600);
    let mut log = bench.create();
    let mut offsets = Vec::new();
    for n in 0..30i64 {
        let mut builder = BatchBuilder::new(Codec::None);
        (builder.base_offset, builder.leader_epoch) = (n * n * 7, 1);
        builder.push_plain(NOW, None, Some(b"value"));
        log.append_as_follower(&builder.build(), EPOCH, NOW)
            .unwrap();
        offsets.push(n * n * 7);
    }
    let far = offsets.last().unwrap() + i64::from(i32::MAX) + 10;
    let mut builder = BatchBuilder::new(Codec::None);
    (builder.base_offset, builder.leader_epoch) = (far, 1);
    builder.push_plain(NOW, None, Some(b"value"));
    log.append_as_follower(&builder.build(), EPOCH, NOW)
        .unwrap();
    offsets.push(far);
    assert_eq!(
        log.segments().last().unwrap().base_offset(),
        far,
        "offsets too far apart need another segment"
    );

    let mut bench = bench;
    let end = log.log_end_offset();
    for _ in 0..2 {
        let read: Vec<Offset> = read_all(&log, 0, end, 300)
            .into_iter()
            .map(|(offset, _)| offset)
            .collect();
        assert_eq!(read, offsets);
        for start in [1, 8, 4000, far - 1, far] {
            let next = offsets.iter().copied().find(|offset| *offset >= start);
            assert_eq!(
                read_all(&log, start, end, 300)
                    .first()
                    .map(|(offset, _)| *offset),
                next,
                "from {start}"
            );
        }
        log = bench.reopen(log);
    }
    bench
        .disk
        .crash(klamm_base::disk::simulated::Crash::Process);
    let (log, loss) = bench.open(LastStop::Lost, Checkpoints::default());
    assert!(
        loss.is_none(),
        "gaps from compaction are no damage: {loss:?}"
    );
    assert_eq!(log.log_end_offset(), end);
}

#[test]
fn truncation_removes_whole_batches_and_their_state() {
    let mut bench = Bench::small_segments(700);
    let mut log = bench.create();
    for n in 0..30 {
        append_at(
            &mut log,
            &[(&format!("a{n}"), NOW + n), (&format!("b{n}"), NOW + n)],
            (n / 5) as LeaderEpoch,
        )
        .unwrap();
    }
    assert!(!log.truncate_to(60, NOW).unwrap() && !log.truncate_to(100, NOW).unwrap());
    assert!(log.truncate_to(41, NOW).unwrap());
    assert_eq!(
        log.log_end_offset(),
        40,
        "offsets 40 and 41 are in one batch"
    );
    assert_eq!(log.latest_epoch(), Some(3));
    let largest = log
        .search_timestamps()
        .unwrap()
        .max_timestamp()
        .unwrap()
        .unwrap();
    assert_eq!((largest.timestamp, largest.offset), (NOW + 19, 38));
    assert_eq!(
        append_at(&mut log, &[("new", NOW + 100)], 9)
            .unwrap()
            .first_offset,
        40
    );
    assert_eq!(
        log.last_offset_for_leader_epoch(5)
            .map(|end| (end.epoch, end.end_offset)),
        Some((3, 40))
    );
    let mut log = bench.reopen(log);
    assert_eq!(
        read_all(&log, 38, 41, 1000)
            .into_iter()
            .map(|(_, value)| value)
            .collect::<Vec<_>>(),
        ["a19", "b19", "new"]
    );
    log.truncate_to(0, NOW).unwrap();
    assert_eq!(
        (log.log_end_offset(), log.size(), log.epochs().len()),
        (0, 0, 0)
    );
    assert_eq!(append(&mut log, &["again"]).unwrap().first_offset, 0);
}

#[test]
fn truncate_fully_restarts_the_log_at_any_offset() {
    let mut bench = Bench::small_segments(700);
    let mut log = bench.create();
    for n in 0..30 {
        append(&mut log, &[&format!("value {n}")]).unwrap();
    }
    log.truncate_fully_and_start_at(1000, NOW).unwrap();
    assert_eq!(
        (
            log.log_start_offset(),
            log.high_watermark(),
            log.log_end_offset()
        ),
        (1000, 1000, 1000)
    );
    assert_eq!(append(&mut log, &["x"]).unwrap().first_offset, 1000);
    log.set_high_watermark(1001);
    let mut log = bench.reopen(log);
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (1000, 1001));
    assert!(
        log.truncate_to(500, NOW).unwrap(),
        "below the first segment"
    );
    assert_eq!((log.log_start_offset(), log.log_end_offset()), (500, 500));
    log.truncate_fully_and_start_at(500, NOW).unwrap();
    assert_eq!(append(&mut log, &["y"]).unwrap().first_offset, 500);
}

#[test]
fn deleted_log_rejects_appends() {
    let bench = Bench::small_segments(700);
    let mut log = bench.create();
    append(&mut log, &["x"]).unwrap();
    log.mark_deleted(7).unwrap();
    assert!(matches!(append(&mut log, &["y"]), Err(AppendError::Closed)));
    assert_eq!(
        read_all(&log, 0, 1, 100).len(),
        1,
        "existing readers can still read"
    );
    let mut closed = Bench::small_segments(700).create();
    closed.close().unwrap();
    assert!(matches!(
        append(&mut closed, &["y"]),
        Err(AppendError::Closed)
    ));
    let error: Result<(), LogError> = closed.close();
    error.unwrap();
}

/// After a power failure at any point, all segments are connected, and later appends are readable
/// at their offsets.
#[test]
fn full_truncation_survives_a_power_failure_at_any_point() {
    let filled = || {
        let bench = Bench::small_segments(5000);
        let mut log = bench.create();
        log.set_flush_on_ack(true);
        for n in 0..30 {
            append(&mut log, &[&format!("value {n}")]).unwrap();
        }
        log.set_high_watermark(30);
        bench.flush();
        bench.checkpoint(&log).unwrap();
        (bench, log)
    };
    for start in [20, 1000] {
        let changes = {
            let (bench, mut log) = filled();
            let before = bench.disk.changes();
            log.truncate_fully_and_start_at(start, NOW).unwrap();
            bench.disk.changes() - before
        };
        for (stop_after, seed) in (0..=changes).flat_map(|stop_after| {
            (0..u64::from(klamm_base::skip::repetitions(40))).map(move |seed| (stop_after, seed))
        }) {
            let (mut bench, mut log) = filled();
            bench.disk.stop_after(stop_after);
            let _ = log.truncate_fully_and_start_at(start, NOW);
            drop(log);
            bench.disk.crash(Crash::Power {
                seed: seed * 7919 + stop_after,
            });
            let (mut log, _) = bench.open_as_left(LastStop::Lost).unwrap();
            append(&mut log, &["next"]).unwrap();
            let (from, to) = (log.log_start_offset(), log.log_end_offset());
            let offsets: Vec<Offset> = read_all(&log, from, to, 300)
                .into_iter()
                .map(|(offset, _)| offset)
                .collect();
            assert_eq!(
                offsets,
                (from..to).collect::<Vec<_>>(),
                "{start} {stop_after} {seed}: {:?}",
                bench.files()
            );
        }
    }
}

/// After the end was lowered, a failed truncation must take the log offline. Otherwise new records
/// would follow old ones that should be gone.
#[test]
fn truncation_on_a_full_disk_is_complete_or_takes_the_log_offline() {
    let run = |target: Offset, strike: usize| {
        let bench = Bench::small_segments(700);
        let mut log = bench.create();
        log.set_flush_on_ack(true);
        for n in 0..30 {
            append_at(
                &mut log,
                &[(&format!("value {n}"), NOW)],
                (n / 5) as LeaderEpoch,
            )
            .unwrap();
        }
        log.set_high_watermark(30);
        bench.flush();
        bench.checkpoint(&log).unwrap();
        // A reader holds the truncated file, so a copy must replace it.
        let held = log.read(27, 1000, true, 30).unwrap().finish().unwrap();
        let (count, mut seen) = (Arc::new(parking_lot::Mutex::new(0)), 0);
        let counted = count.clone();
        bench.disk.fail_when(move |operation, _| {
            seen += usize::from(matches!(operation, Operation::Create | Operation::Write));
            *counted.lock() = seen;
            (seen == strike).then_some(std::io::ErrorKind::StorageFull)
        });
        let truncated = log.truncate_to(target, NOW);
        bench.disk.fail_no_more();
        match truncated {
            Ok(true) => assert_eq!(
                (
                    log.log_end_offset(),
                    append(&mut log, &["next"]).unwrap().first_offset
                ),
                (target, target)
            ),
            Err(LogError::Offline(_)) => assert!(
                append(&mut log, &["next"]).is_err(),
                "at operation {strike}"
            ),
            Err(LogError::Refused { .. }) => assert_eq!(read_all(&log, 0, 30, 1000).len(), 30),
            other => panic!("at operation {strike}: {other:?}"),
        }
        drop(held);
        *count.lock()
    };
    for target in [28, 12] {
        let operations = run(target, usize::MAX);
        assert!(operations > 5, "{operations}");
        for strike in 1..=operations {
            run(target, strike);
        }
    }
}
