//! The scrub finds damage, and repairs it from other replicas, whether these are compacted or not.

use super::*;
use crate::scrub::{
    Damage, MendError, Place, ReadFrom, Source, check, check_with, copy_out, mend, mend_indexes,
};
use crate::transaction_ledger::Ledger;
use klamm_base::disk::simulated::Crash;

/// A replica with 30 batches of the same length in three segments, the last one active.
fn replica() -> Compacted {
    let log = Compacted::new(TopicConfig {
        segment_bytes: 1000,
        index_interval_bytes: 200,
        ..TopicConfig::default()
    });
    for n in 0..30 {
        log.put(&[("key", Some(&format!("value number {n:02}")))]);
    }
    log
}

/// Changes the bytes of a segment, by its index.
fn damage(log: &Compacted, segment: usize, change: impl FnOnce(&mut Vec<u8>)) {
    let path = log.log(|log| log.segments()[segment].path());
    log.bench.disk.damage(&path, change);
}

fn scrub(log: &Compacted) -> Vec<Damage> {
    let (mut next, mut found) = (Some(Place::at(0)), Vec::new());
    while let Some(place) = next {
        let checked = check(&*log.owner, &place, 200, ReadFrom::Disk);
        found.extend(checked.damage);
        next = checked.next;
    }
    found
}

/// Repairs all damage that the scrub finds.
fn repair(log: &Compacted, others: &[&Compacted]) -> Result<(), MendError> {
    let sources = others
        .iter()
        .map(|it| |offset| copy_out(&*it.owner, offset).ok());
    let sources: Vec<_> = sources.collect();
    let sources: Vec<Source<'_>> = sources.iter().map(|it| it as Source<'_>).collect();
    let found = scrub(log);
    assert!(!found.is_empty(), "the scrub finds the damage");
    let mend = |damage| mend(&log.cleaner, &*log.owner, damage, &sources, &|| false, NOW);
    found.iter().try_for_each(mend)
}

fn batch_len(log: &Compacted) -> usize {
    log.log(|log| log.size() as usize / 30)
}

#[test]
fn any_damaged_byte_is_found_and_repaired() {
    let good = replica();
    assert!(scrub(&good).is_empty());
    let len = batch_len(&good);
    // The first, a middle and the last batch of a sealed segment, and the active segment.
    for (segment, batch) in [(0, 0), (1, 4), (1, 1000 / len - 1), (2, 1)] {
        for (byte, flip) in (0..len).flat_map(|byte| [(byte, 0x01), (byte, 0x84)]) {
            let log = replica();
            damage(&log, segment, |bytes| bytes[batch * len + byte] ^= flip);
            let case = format!("segment {segment}, batch {batch}, byte {byte} ^ {flip}");
            repair(&log, &[&good]).unwrap_or_else(|error| panic!("{case}: {error}"));
            assert!(scrub(&log).is_empty(), "{case}");
            assert_eq!(log.left(), good.left(), "{case}");
            assert_eq!(log.put(&[("key", Some("later"))]), 30);
        }
    }
}

#[test]
fn two_replicas_repair_each_other() {
    let (a, b, expected) = (replica(), replica(), replica().left());
    let len = batch_len(&a);
    damage(&a, 1, |bytes| bytes[len + 30..3 * len].fill(0));
    damage(&a, 1, |bytes| bytes[9 * len - 1] ^= 1);
    damage(&b, 1, |bytes| bytes[6 * len - 1] ^= 1);
    repair(&a, &[&b]).unwrap();
    repair(&b, &[&a]).unwrap();
    assert_eq!((a.left(), b.left()), (expected.clone(), expected));
}

#[test]
fn replicas_with_interleaved_damaged_headers_repair_each_other() {
    let (a, b, expected) = (replica(), replica(), replica().left());
    let len = batch_len(&a);
    for (log, batches) in [(&a, [0, 2, 4, 6, 8]), (&b, [1, 3, 5, 7, 9])] {
        for batch in batches {
            damage(log, 1, |bytes| bytes[batch * len..][..len].fill(0));
        }
    }
    repair(&a, &[&b]).unwrap();
    repair(&b, &[&a]).unwrap();
    assert_eq!((a.left(), b.left()), (expected.clone(), expected));
}

#[test]
fn shortened_segment_is_completed() {
    let (log, good) = (replica(), replica());
    damage(&log, 0, |bytes| bytes.truncate(300));
    repair(&log, &[&good]).unwrap();
    assert_eq!(log.left(), good.left());
}

#[test]
fn records_that_a_follower_has_skipped_are_restored() {
    let (good, log) = (replica(), Compacted::new(TopicConfig::default()));
    let (len, records) = (batch_len(&good), copy_out(&*good.owner, 0).unwrap().records);
    for part in [0..2 * len, 4 * len..records.len()] {
        log.log(|log| {
            log.append_as_follower(&records.slice(part), 0, NOW)
                .unwrap()
        });
    }
    repair(&log, &[&good]).unwrap();
    assert_eq!(log.left(), good.left()[..records.len() / len]);
}

#[test]
fn damage_without_a_good_copy_changes_nothing() {
    let (log, damaged) = (replica(), replica());
    let diverged = Compacted::new(TopicConfig::default());
    for _ in 0..30 {
        diverged.log(|log| append_at(log, &[("of another leader", NOW)], 1).unwrap());
    }
    for it in [&log, &damaged] {
        damage(it, 2, |bytes| bytes[70] ^= 1);
    }
    let files = log.bench.files();
    let failed = repair(&log, &[&damaged, &diverged]);
    assert!(matches!(failed, Err(MendError::NoCopy(_))), "{failed:?}");
    assert_eq!(log.bench.files(), files);
}

#[test]
fn damage_in_deleted_records_is_ignored() {
    let (log, good) = (replica(), replica());
    let len = batch_len(&log);
    for it in [&log, &good] {
        it.log(|log| log.maybe_increment_log_start_offset(5).unwrap());
    }
    damage(&log, 0, |bytes| bytes[2 * len - 1] ^= 1);
    assert!(scrub(&log).is_empty());
    damage(&log, 0, |bytes| bytes[8 * len - 1] ^= 1);
    repair(&log, &[&good]).unwrap();
    assert_eq!(log.left(), good.left());
}

#[test]
fn power_failure_during_a_repair_loses_no_record() {
    let good = replica();
    for changes in 0.. {
        let mut log = replica();
        log.roll();
        log.log(|it| log.bench.checkpoint(it)).unwrap();
        damage(&log, 1, |bytes| bytes[70] ^= 1);
        log.bench.disk.stop_after(changes);
        let is_complete = repair(&log, &[&good]).is_ok();
        *log.owner.0.lock() = None;
        log.bench.disk.do_not_stop();
        log.bench.disk.crash(Crash::Power { seed: changes });
        let (opened, _) = log.bench.open_as_left(LastStop::Lost).unwrap();
        *log.owner.0.lock() = Some(opened);
        if !scrub(&log).is_empty() {
            repair(&log, &[&good]).unwrap();
        }
        assert_eq!(log.left(), good.left(), "stopped after {changes} changes");
        if is_complete {
            break;
        }
    }
}

/// An aborted transaction, and keys that are written twice.
fn compactable() -> Compacted {
    let log = Compacted::new(compacted_config());
    let producer = Producer {
        id: 7,
        epoch: 0,
        base_sequence: 0,
    };
    log.put(&[("a", Some("1"))]);
    log.put_as(producer, true, &[("b", Some("x"))]);
    log.end_transaction(7, TransactionResult::Abort);
    for (key, value) in [("c", "1"), ("d", "1"), ("e", "1"), ("c", "2"), ("d", "2")] {
        log.put(&[(key, Some(value))]);
    }
    log
}

fn aborted(log: &Compacted) -> Vec<Offset> {
    let copied = copy_out(&*log.owner, 0).unwrap();
    copied.aborted.iter().map(|txn| txn.first_offset).collect()
}

#[test]
fn compaction_continues_after_a_repair() {
    let (mut log, mut good) = (compactable(), compactable());
    log.roll();
    damage(&log, 0, |bytes| *bytes.last_mut().unwrap() ^= 1);
    assert!(!log.clean());
    repair(&log, &[&good]).unwrap();
    assert_eq!(aborted(&log), [1]);
    assert!(log.clean());
    good.roll_and_clean();
    assert_eq!(log.left(), good.left());
}

#[test]
fn replicas_that_are_compacted_differently_are_not_mixed() {
    for is_own_compacted in [true, false] {
        let (mut log, mut other) = (compactable(), compactable());
        match is_own_compacted {
            true => log.roll_and_clean(),
            false => other.roll_and_clean(),
        }
        // Offset 5 follows a gap in the compacted log, and offset 4 exists only in the other one.
        let offset = if is_own_compacted { 5 } else { 4 };
        damage(&log, 0, |bytes| {
            let before = batches(bytes).map(Result::unwrap);
            let before = before.take_while(|it| it.header.base_offset <= offset);
            let end: usize = before.map(|it| it.bytes().len()).sum();
            bytes[end - 1] ^= 1;
        });
        repair(&log, &[&other]).unwrap();
        assert_eq!(log.left(), other.left());
        assert_eq!(aborted(&log), aborted(&other));
        assert!(log.clean(), "the copy is compacted again");
        assert!(!log.left().iter().any(|(_, text)| text == "c=1"));
    }
}

/// Two producers commit and abort in turn, with transactions that overlap and span segments.
fn transactional(config: TopicConfig) -> Compacted {
    let log = Compacted::new(config);
    for n in 0..12 {
        for id in [1, 2] {
            let producer = Producer {
                id,
                epoch: 0,
                base_sequence: n,
            };
            let value = if (n + id as i32) % 3 == 0 {
                "aborted"
            } else {
                "committed"
            };
            log.put_as(producer, true, &[(&format!("key {id}"), Some(value))]);
        }
        for id in [1, 2] {
            log.end_transaction(
                id,
                match (n + id as i32) % 3 {
                    0 => TransactionResult::Abort,
                    _ => TransactionResult::Commit,
                },
            );
        }
    }
    log
}

fn scrub_doubts_an_index(log: &Compacted) -> bool {
    let (mut next, mut ledger, mut doubts) = (Some(Place::at(0)), Some(Ledger::default()), false);
    while let Some(place) = next {
        let checked = check_with(&*log.owner, &place, 200, &mut ledger);
        doubts |= checked.doubts_index;
        next = checked.next;
    }
    doubts
}

/// The offsets that a `read_committed` consumer skips, if it fetches one batch at a time.
fn skipped(log: &Compacted) -> Vec<Offset> {
    let is_aborted = |offset: &Offset| {
        let mut plan = log
            .log(|log| log.read(*offset, 1, true, Offset::MAX))
            .unwrap();
        let header = batches(&plan.finish().unwrap().records)
            .next()
            .unwrap()
            .unwrap()
            .header;
        let mut aborted = plan.aborted_transactions().unwrap().into_iter();
        aborted.any(|txn| {
            txn.producer_id == header.producer_id
                && (txn.first_offset..txn.last_offset).contains(offset)
                && !header.is_control()
        })
    };
    (0..log.log(|log| log.log_end_offset()))
        .filter(is_aborted)
        .collect()
}

fn transaction_indexes(log: &Compacted) -> Vec<PathBuf> {
    let segments = log.log(|log| log.segments().to_vec());
    let used = segments.iter().filter(|it| !it.transactions().is_empty());
    used.map(|it| it.transactions().path().to_owned()).collect()
}

#[test]
fn damaged_transaction_index_is_rebuilt() {
    let good = transactional(compacted_config());
    assert!(!scrub_doubts_an_index(&good));
    let (expected, paths) = (skipped(&good), transaction_indexes(&good));
    assert!(expected.len() == 8 && paths.len() > 2);
    for path in [&paths[1], paths.last().unwrap()] {
        let len = good.bench.disk.read(path).unwrap().len();
        let flips = (0..len).flat_map(|byte| [1, 4, 0x80].map(|flip| Some((byte, flip))));
        for flip in flips.chain([None]) {
            let log = transactional(compacted_config());
            match flip {
                Some((byte, flip)) => log.bench.disk.damage(path, |bytes| bytes[byte] ^= flip),
                None => log.bench.disk.remove_file(path).unwrap(),
            }
            if scrub_doubts_an_index(&log) {
                mend_indexes(&log.cleaner, &*log.owner, &|| false).unwrap();
            }
            assert!(!scrub_doubts_an_index(&log), "{flip:?}");
            assert_eq!(skipped(&log), expected, "{flip:?}");
        }
    }
}

#[test]
fn compaction_does_not_believe_a_damaged_transaction_index() {
    let mut log = transactional(compacted_config());
    for path in transaction_indexes(&log) {
        log.bench.disk.damage(&path, |bytes| bytes.fill(0));
    }
    for _ in 0..3 {
        log.put(&[("other", Some("value"))]);
        log.roll_and_clean();
        assert!(!scrub_doubts_an_index(&log));
        log.time.advance(std::time::Duration::from_secs(2));
    }
    let left = format!("{:?}", log.left());
    assert!(
        !left.contains("aborted") && left.matches("committed").count() == 2,
        "{left}"
    );
}

/// Empties the second segment while the process is down. Returns the log that the next one opens.
fn reopen_with_an_emptied_segment(log: &mut Compacted) -> Log {
    let path = log.log(|log| log.segments()[1].path());
    log.bench
        .checkpoint(log.owner.0.lock().as_ref().unwrap())
        .unwrap();
    drop(log.owner.0.lock().take());
    log.bench.disk.damage(&path, |bytes| bytes.clear());
    log.bench.open_as_left(LastStop::Killed).unwrap().0
}

#[test]
fn records_that_a_compacted_log_has_lost_are_restored_before_they_are_compacted() {
    let replica = || {
        let mut log = Compacted::new(compacted_config());
        log.log(|log| log.set_replicated(true));
        for n in 0..40 {
            log.put(&[(&format!("key {:02}", n.max(5)), Some("value"))]);
            if n == 9 {
                log.roll_and_clean();
            }
        }
        log.roll();
        log
    };
    let (mut log, good) = (replica(), replica());
    let mut opened = reopen_with_an_emptied_segment(&mut log);
    opened.set_replicated(true);
    *log.owner.0.lock() = Some(opened);

    assert!(!log.clean());
    repair(&log, &[&good]).unwrap();
    assert_eq!(log.left(), good.left());
    assert!(log.clean());
}

#[test]
fn lost_tombstone_is_not_replaced_by_the_empty_batch_of_another_replica() {
    // The log has lost it above its cleaner checkpoint, or is known to have lost bytes below it.
    for is_compacted in [false, true] {
        let replica = || {
            let log = Compacted::new(compacted_config());
            log.put(&[("deleted", Some("secret")), ("kept", Some("value"))]);
            log.roll();
            log.put(&[("deleted", None)]);
            log.roll();
            log
        };
        let (mut log, mut good) = (replica(), replica());
        assert!(good.clean());
        good.time.advance(std::time::Duration::from_secs(2));
        assert!(good.clean());
        let mut opened = reopen_with_an_emptied_segment(&mut log);
        if is_compacted {
            opened.note_gaps_below(3);
            opened.set_shortened(true);
        }
        *log.owner.0.lock() = Some(opened);
        repair(&log, &[&good]).unwrap();
        assert!(!format!("{:?}", log.left()).contains("secret"));
        assert!(scrub(&log).is_empty());
    }
}

#[test]
fn gaps_that_a_follower_has_copied_from_a_compacted_log_are_no_damage() {
    let mut leader = Compacted::new(compacted_config());
    for key in ["a", "b", "a", "b"] {
        leader.put(&[(key, Some("value"))]);
    }
    leader.roll_and_clean();
    let follower = Compacted::new(compacted_config());
    let records = copy_out(&*leader.owner, 0).unwrap().records;
    follower.log(|log| {
        log.set_replicated(true);
        log.append_as_follower(&records, 0, NOW).unwrap()
    });
    assert!(scrub(&follower).is_empty());
    assert_eq!(follower.left(), leader.left());
}

/// Its second segment has three batches of the same length, which are not compacted yet.
fn compacted_once() -> Compacted {
    let mut log = Compacted::new(compacted_config());
    log.put(&[("first", Some("0"))]);
    log.roll_and_clean();
    for value in ["1", "2", "3"] {
        log.put(&[("key", Some(value))]);
    }
    log.roll();
    log
}

#[test]
fn damaged_offset_stops_the_compaction_until_its_repair() {
    for batch in 0..3 {
        let mut log = compacted_once();
        damage(&log, 1, |bytes| {
            let start = bytes.len() / 3 * batch;
            bytes[start + 5] ^= 0x55;
        });
        assert!(!log.clean(), "batch {batch}");
        repair(&log, &[&compacted_once()]).unwrap();
        assert!(log.clean());
        assert_eq!(log.left(), [(0, "first=0".into()), (3, "key=3".into())]);
    }
}

#[test]
fn epoch_that_has_not_begun_is_repaired_from_a_replica_that_is_compacted_further() {
    let log = compacted_once();
    let mut good = compacted_once();
    assert!(good.clean());
    damage(&log, 1, |bytes| bytes[13] ^= 0x55);
    repair(&log, &[&good]).unwrap();
    assert!(scrub(&log).is_empty());
    assert_eq!(log.left(), good.left());
}
