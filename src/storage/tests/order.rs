//! A read returns no damaged batch, and never skips records because of one.

use super::*;
use crate::ReadError;

const RECORDS: Offset = 40;

/// A log of several segments with two records in each batch.
fn filled(is_replicated: bool) -> (Bench, Log) {
    let bench = Bench::small_segments(600);
    let mut log = bench.create();
    log.set_replicated(is_replicated);
    for n in (0..RECORDS).step_by(2) {
        append(&mut log, &[&format!("{n}"), &format!("{}", n + 1)]).unwrap();
    }
    assert!(log.segments().len() > 2);
    (bench, log)
}

/// Reads as a consumer does. Returns how far it gets, and the error there.
fn consume(log: &Log, max_bytes: usize) -> (Offset, Option<ReadError>) {
    let mut next = 0;
    while next < RECORDS {
        let fetched = log
            .read(next, max_bytes, true, RECORDS)
            .and_then(|mut plan| {
                plan.load()?;
                plan.finish()
            });
        let records_of_fetch = match fetched {
            Ok(fetched) => fetched.records,
            Err(error) => return (next, Some(error)),
        };
        assert!(!records_of_fetch.is_empty(), "an empty fetch at {next}");
        for batch in batches(&records_of_fetch).map(Result::unwrap) {
            for record in records(&batch.header, batch.body()).map(Result::unwrap) {
                assert_eq!(record.offset, next, "the consumer skips records");
                assert_eq!(record.value.unwrap(), next.to_string().as_bytes());
                next += 1;
            }
        }
    }
    (next, None)
}

/// The position and the base offset of each batch of a segment.
fn batches_of(bench: &Bench, path: &Path) -> Vec<(usize, Offset)> {
    let (bytes, mut position) = (bench.disk.read(path).unwrap(), 0);
    let found = batches(&bytes).map(Result::unwrap).map(|batch| {
        position += batch.bytes().len();
        (position - batch.bytes().len(), batch.header.base_offset)
    });
    found.collect()
}

#[test]
fn damaged_base_offset_is_an_error_at_its_batch() {
    let (bench, log) = filled(false);
    let places = log.segments().iter().flat_map(|segment| {
        let found = batches_of(&bench, &segment.path());
        found.into_iter().map(|it| (segment.path(), it))
    });
    for (path, (position, base)) in places.collect::<Vec<_>>() {
        for wrong in [base + 1, base - 1, base + 4, base - 4, i64::MAX, i64::MIN] {
            for (is_replicated, max_bytes) in [(false, 1), (false, 200), (true, 1), (true, 5000)] {
                let (bench, log) = filled(is_replicated);
                bench.disk.damage(&path, |bytes| {
                    bytes[position..position + 8].copy_from_slice(&wrong.to_be_bytes());
                });
                let (reached, error) = consume(&log, max_bytes);
                let case = format!("{base} has become {wrong}, {max_bytes} bytes: {error:?}");
                assert!(error.is_some_and(|error| error.is_damage()), "{case}");
                // Of two batches that overlap, either may be the damaged one.
                assert!((base - 2..=base).contains(&reached), "{reached}: {case}");
            }
        }
    }
}

#[test]
fn every_flipped_bit_is_an_error_at_its_batch_although_it_was_read_before() {
    let (bench, log) = filled(true);
    let path = log.segments()[1].path();
    let [_, (start, base), (end, _), ..] = batches_of(&bench, &path)[..] else {
        panic!("too few batches");
    };
    for bit in start * 8..end * 8 {
        let flip = || {
            bench
                .disk
                .damage(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8))
        };
        assert_eq!(consume(&log, 5000).0, RECORDS);
        flip();
        for max_bytes in [1, 200, 5000] {
            let (reached, error) = consume(&log, max_bytes);
            let case = format!("byte {}, {max_bytes} bytes: {error:?}", bit / 8 - start);
            assert!(error.is_some_and(|error| error.is_damage()), "{case}");
            let is_offset = bit / 8 - start < 8;
            assert!(
                reached == base || (is_offset && reached == base - 2),
                "{reached}: {case}"
            );
        }
        flip();
    }
}

#[test]
fn single_replica_does_not_skip_a_batch_whose_offsets_seem_lower() {
    // The last bytes of the base offset and of the last offset delta.
    for byte in [7, 26] {
        let bench = Bench::small_segments(1 << 20);
        let mut log = bench.create();
        let large = "x".repeat(5000);
        for _ in 0..4 {
            append(&mut log, &[&large, &large]).unwrap();
        }
        let path = log.segments()[0].path();
        let (position, base) = batches_of(&bench, &path)[2];
        bench
            .disk
            .damage(&path, |bytes| bytes[position + byte] -= 1);
        let read = (log.read(base + 1, 1, true, 8)).and_then(|mut plan| plan.finish());
        assert!(read.is_err_and(|error| error.is_damage()), "byte {byte}");
    }
}

#[test]
fn wrong_leader_epoch_fails_reads_only_while_a_repair_may_replace_it() {
    let (bench, mut log) = filled(true);
    let path = log.segments()[1].path();
    let (position, base) = batches_of(&bench, &path)[1];
    bench.disk.damage(&path, |bytes| bytes[position + 15] ^= 1);
    assert_eq!(consume(&log, 5000).0, base);
    log.set_replicated(false);
    assert_eq!(consume(&log, 5000).0, RECORDS);
    log.set_replicated(true);
    log.accept_gaps();
    assert_eq!(consume(&log, 5000).0, RECORDS);
}

#[test]
fn timestamp_search_does_not_answer_from_a_damaged_batch() {
    let (bench, log) = filled(false);
    let path = log.segments()[0].path();
    // The base timestamp of the first batch.
    bench.disk.damage(&path, |bytes| bytes[29] ^= 1);
    let found = log
        .search_timestamps()
        .unwrap()
        .first_at_or_after(NOW, RECORDS);
    assert!(
        matches!(found, Err(ReadError::Damaged { offset: 0, .. })),
        "{found:?}"
    );
}

#[test]
fn index_is_rebuilt_around_a_base_offset_that_it_cannot_hold() {
    for wrong in [-1, 1 << 40, i64::MAX, i64::MIN] {
        let (bench, log) = filled(true);
        let segment = &log.segments()[1];
        let (position, base) = batches_of(&bench, &segment.path())[0];
        bench.disk.damage(&segment.path(), |bytes| {
            bytes[position..position + 8].copy_from_slice(&wrong.to_be_bytes());
        });
        segment.distrust_index();
        segment.rebuild_index().unwrap();
        let (reached, error) = consume(&log, 1);
        assert_eq!(reached, base, "{wrong}");
        assert!(error.is_some_and(|error| error.is_damage()), "{wrong}");
    }
}

#[test]
fn replicated_log_skips_missing_records_only_after_the_repair_has_given_up() {
    let (mut bench, log) = filled(true);
    let path = log.segments()[1].path();
    let (position, missing) = *batches_of(&bench, &path).last().unwrap();
    let log = bench.reopen(log);
    let checkpoints = checkpoints_of(&log);
    drop(log);
    bench.disk.damage(&path, |bytes| bytes.truncate(position));
    let (mut log, _) = bench.open(LastStop::Clean, checkpoints);
    log.set_replicated(true);

    let (reached, error) = consume(&log, 5000);
    assert_eq!(reached, missing);
    assert!(matches!(error, Some(ReadError::Gap { offset, .. }) if offset == missing));
    log.accept_gaps();
    assert_eq!(read_all(&log, missing, RECORDS, 5000)[0].0, missing + 2);
}

#[test]
fn recovery_does_not_believe_a_jump_in_the_last_batch() {
    let (mut bench, log) = filled(true);
    let path = log.segments().last().unwrap().path();
    let (position, base) = *batches_of(&bench, &path).last().unwrap();
    drop(log);
    bench.disk.damage(&path, |bytes| bytes[position + 6] ^= 1);
    let (log, loss) = bench.open_as_left(LastStop::Killed).unwrap();
    assert_eq!(log.log_end_offset(), base);
    assert!(loss.is_some());
}

#[test]
fn truncation_at_a_damaged_offset_leaves_no_gap() {
    let (bench, mut log) = filled(true);
    let path = log.segments()[0].path();
    let (position, base) = batches_of(&bench, &path)[2];
    bench.disk.damage(&path, |bytes| bytes[position + 6] ^= 1);
    log.truncate_to(base + 2, NOW).unwrap();
    assert_eq!(log.log_end_offset(), base);
}
