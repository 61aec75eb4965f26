//! A log that downloads its earlier records becomes equal to the original, wherever it is interrupted.

use parking_lot::Mutex;

use super::compaction::Owner;
use super::following::fetched;
use super::*;
use crate::cleaner::{LogCleaner, with_log};
use crate::refill::{Refill, RefillError, Unmarked};
use crate::transaction_index::AbortedTxn;
use klamm_base::config::BrokerConfig;
use klamm_base::disk::simulated::Crash;
use klamm_base::metadata::uploads::{ManifestSummary, Uploads};
use klamm_base::random::Random;
use klamm_base::time::Clock;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};

fn bench() -> Bench {
    let bench = Bench::small_segments(300);
    bench.disk.set_capacity(Some(1 << 30));
    let verification = &bench.settings.transaction_verification;
    verification.store(false, std::sync::atomic::Ordering::Relaxed);
    bench
}

fn data(id: ProducerId, time: TimestampMs) -> Bytes {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.transactional = true;
    builder.producer = Producer {
        id,
        epoch: 0,
        base_sequence: 0,
    };
    builder.push_plain(time, None, Some(b"first"));
    builder.push_plain(time, None, Some(b"second"));
    builder.build()
}

fn marker(id: ProducerId, result: TransactionResult) -> Bytes {
    EndTransactionMarker {
        result,
        coordinator_epoch: 0,
    }
    .batch(NOW, id, 0)
}

fn add(log: &mut Log, batch: &Bytes, epoch: LeaderEpoch) {
    let origin = AppendOrigin::Coordinator {
        transaction_version: 0,
    };
    log.append_built(batch, epoch, origin, None, NOW).unwrap();
    log.set_high_watermark(log.log_end_offset());
}

/// Interleaved transactions of three producers, in several leader epochs. It stands for the bucket.
fn original(seed: u64, batches: i32) -> Log {
    let (mut log, mut random, mut open) = (bench().create(), Random(seed), [false; 3]);
    let results = [TransactionResult::Abort, TransactionResult::Commit];
    for n in 0..batches {
        let id = random.below(3) as usize;
        open[id] = !open[id] || random.chance(2);
        let batch = if open[id] {
            data(id as ProducerId, NOW + i64::from(n))
        } else {
            marker(id as ProducerId, random.pick(&results))
        };
        add(&mut log, &batch, n / 25);
    }
    for id in 0..3 {
        add(
            &mut log,
            &marker(id, TransactionResult::Abort),
            batches / 25,
        );
    }
    log
}

fn read(log: &Log, offset: Offset, end: Offset, max_bytes: usize) -> (Bytes, Vec<AbortedTxn>) {
    let mut plan = log.read(offset, max_bytes, true, end).unwrap();
    plan.load().unwrap();
    let records = plan.finish().unwrap().records;
    let whole: usize = batches(&records)
        .map_while(Result::ok)
        .map(|it| it.bytes().len())
        .sum();
    (records.slice(..whole), plan.aborted_transactions().unwrap())
}

/// The base offset of the batch with `offset`.
fn border(log: &Log, offset: Offset) -> Offset {
    let (records, _) = read(log, offset, Offset::MAX, 1);
    batches(&records)
        .next()
        .unwrap()
        .unwrap()
        .header
        .base_offset
}

fn serve(log: &mut Log, bucket: &Log, deleted_before: Offset) {
    let manifest = ManifestSummary {
        end: bucket.log_end_offset(),
        bytes: bucket.size() as i64,
        ..ManifestSummary::default()
    };
    let uploads = Uploads {
        manifest: Some(manifest),
        ..Uploads::default()
    };
    log.set_uploads(Some(&Arc::new(uploads)), deleted_before);
}

/// A durable log with the records from `start` to `end`.
fn replica(bench: &Bench, bucket: &Log, start: Offset, end: Offset) -> Owner {
    let mut log = bench.create();
    log.truncate_fully_and_start_at(start, NOW).unwrap();
    while log.log_end_offset() < end {
        let (records, _) = read(bucket, log.log_end_offset(), end, 1);
        log.append_as_follower(&records, i32::MAX, NOW).unwrap();
    }
    log.set_high_watermark(end);
    flusher::sync(log.shared()).unwrap();
    serve(&mut log, bucket, 0);
    Owner(Mutex::new(Some(log)))
}

fn download(owner: &Owner, bucket: &Log) -> Result<Option<Refill>, RefillError> {
    let Some(mut window) = Refill::begin(owner, NOW)? else {
        return Ok(None);
    };
    while !window.rest().is_empty() {
        let (records, aborted) = read(bucket, window.rest().start, window.rest().end, 500);
        window.add(&records, &aborted)?;
    }
    Ok(Some(window))
}

fn finish(window: &mut Refill, owner: &Owner) -> Result<Vec<Unmarked>, RefillError> {
    window.finish(
        &LogCleaner::new(Clock::system(), BrokerConfig::default().cleaner),
        owner,
    )
}

fn refill(owner: &Owner, bucket: &Log) -> Result<(), RefillError> {
    while let Some(mut window) = download(owner, bucket)? {
        assert_eq!(finish(&mut window, owner)?, []);
    }
    Ok(())
}

/// Readers of `log` get what those of `bucket` get, from its start on.
fn assert_equal(log: &Log, bucket: &Log) {
    let end = bucket.log_end_offset();
    assert_eq!((log.log_end_offset(), log.last_stable_offset()), (end, end));
    assert!(log.incomplete().is_none() && !log.is_damaged() && !log.may_lack_start());
    for offset in log.log_start_offset()..end {
        let seen = |log: &Log| {
            let (records, aborted) = read(log, offset, end, 1);
            let header = batches(&records).next().unwrap().unwrap().header;
            let covers = |txn: &AbortedTxn| {
                txn.producer_id == header.producer_id && txn.first_offset <= offset
            };
            let is_aborted = !header.is_control() && aborted.iter().any(covers);
            (records, is_aborted, log.epoch_for_offset(offset))
        };
        assert_eq!(seen(log), seen(bucket), "at offset {offset}");
    }
}

fn take(owner: Owner) -> Log {
    owner.0.into_inner().unwrap()
}

#[test]
fn refilled_log_has_the_records_outcomes_epochs_and_times_of_the_original() {
    for seed in 0..u64::from(klamm_base::skip::repetitions(20)) {
        let (bucket, mut bench) = (original(seed, 200), bench());
        let owner = replica(
            &bench,
            &bucket,
            border(&bucket, 240),
            bucket.log_end_offset(),
        );
        // A follower's start may be inside a segment.
        with_log(&owner, |log| {
            log.maybe_increment_log_start_offset(border(&bucket, 240 + seed as i64))
        });
        refill(&owner, &bucket).unwrap();
        let log = take(owner);
        assert_eq!(fetched(&log), fetched(&bucket));
        assert_equal(&log, &bucket);
        let search = |log: &Log| {
            log.search_timestamps()
                .unwrap()
                .first_at_or_after(NOW + 77, Offset::MAX)
                .unwrap()
        };
        assert_eq!(search(&log), search(&bucket));
        assert!(log.segments().iter().all(|it| it.size() <= 300));
        assert_equal(&bench.reopen(log), &bucket);
    }
}

#[test]
fn crash_at_any_operation_loses_nothing_and_the_download_continues() {
    let bucket = original(1, 24);
    let start = border(&bucket, 26);
    for operations in 0.. {
        let mut bench = bench();
        let owner = replica(&bench, &bucket, start, bucket.log_end_offset());
        bench.disk.stop_after(operations);
        let _ = refill(&owner, &bucket);
        let reported = take(owner).log_start_offset();
        if !bench.disk.has_stopped() {
            assert_eq!(reported, 0);
            break;
        }
        let (crash, stop) = match operations % 4 {
            0 => (Crash::Process, LastStop::Killed),
            _ => (Crash::Power { seed: operations }, LastStop::Lost),
        };
        bench.disk.crash(crash);
        let (mut log, loss) = bench.open_as_left(stop).unwrap();
        assert!(
            loss.is_none() && log.log_start_offset() <= reported,
            "after {operations} operations"
        );
        log.set_high_watermark(log.log_end_offset());
        assert_equal(&log, &bucket);
        serve(&mut log, &bucket, 0);
        let owner = Owner(Mutex::new(Some(log)));
        refill(&owner, &bucket).unwrap();
        let log = take(owner);
        assert_eq!(log.log_start_offset(), 0);
        assert_equal(&log, &bucket);
        assert!(!bench.files().iter().any(|name| name.contains(".download")));
    }
}

#[test]
fn records_that_are_deleted_meanwhile_do_not_return() {
    let (bucket, mut bench) = (original(2, 30), bench());
    let owner = replica(
        &bench,
        &bucket,
        border(&bucket, 40),
        bucket.log_end_offset(),
    );
    let mut window = download(&owner, &bucket).unwrap().unwrap();
    with_log(&owner, |log| serve(log, &bucket, 11));
    finish(&mut window, &owner).unwrap();
    drop(owner);
    bench.disk.crash(Crash::Power { seed: 1 });
    assert_eq!(
        bench
            .open_as_left(LastStop::Lost)
            .unwrap()
            .0
            .log_start_offset(),
        11
    );
}

#[test]
fn truncation_discards_the_window() {
    let (bucket, bench) = (original(2, 30), bench());
    let owner = replica(
        &bench,
        &bucket,
        border(&bucket, 40),
        bucket.log_end_offset(),
    );
    let mut window = download(&owner, &bucket).unwrap().unwrap();
    with_log(&owner, |log| {
        log.truncate_fully_and_start_at(45, NOW).unwrap()
    });
    assert!(matches!(
        finish(&mut window, &owner),
        Err(RefillError::Changed)
    ));
    drop(window);
    assert!(!bench.files().iter().any(|name| name.contains(".download")));
}

#[test]
fn window_waits_for_a_lost_marker_and_rejects_another_outcome() {
    let mut bucket = bench().create();
    add(&mut bucket, &data(7, NOW), 0);
    add(&mut bucket, &marker(7, TransactionResult::Abort), 0);
    for result in [TransactionResult::Abort, TransactionResult::Commit] {
        let owner = replica(&bench(), &bucket, 2, 2);
        let mut window = download(&owner, &bucket).unwrap().unwrap();
        let unmarked = finish(&mut window, &owner).unwrap();
        assert_eq!(
            (unmarked[0].producer_id, unmarked[0].result),
            (7, TransactionResult::Abort)
        );
        with_log(&owner, |log| add(log, &marker(7, result), 0));
        let finished = finish(&mut window, &owner);
        let log = take(owner);
        if result == TransactionResult::Abort {
            assert_eq!(log.log_start_offset(), 0);
            assert_equal(&log, &bucket);
        } else {
            assert!(matches!(finished, Err(RefillError::Contradiction(0))));
            assert_eq!(log.log_start_offset(), 2);
        }
    }
}

#[test]
fn download_leaves_room_for_producers() {
    let (bucket, bench) = (original(3, 30), bench());
    let owner = replica(
        &bench,
        &bucket,
        border(&bucket, 40),
        bucket.log_end_offset(),
    );
    bench.disk.set_capacity(Some(bench.disk.used() + 1500));
    assert!(matches!(
        refill(&owner, &bucket),
        Err(RefillError::NoRoom(_))
    ));
    bench.disk.set_capacity(Some(1 << 30));
    refill(&owner, &bucket).unwrap();
    assert_equal(&take(owner), &bucket);
}
