//! A replay that meets damage leaves the log incomplete, and a repair rebuilds all of its state.

use super::compaction::Compacted;
use super::*;
use crate::producer_state::Incomplete;
use crate::scrub::{Place, ReadFrom, check, copy_out, mend, mend_indexes, rebuild_state};
use klamm_base::deliberate_bug::{Bug, switch_on};
use klamm_protocol::record::control::TransactionResult::{self, Abort, Commit};

/// One batch per letter. A small letter is a record in a transaction of its producer, a capital one
/// commits it, and `!` aborts that of `b`. A dot is a record without a producer.
fn write(log: &Compacted, story: &str) {
    for letter in story.chars() {
        let id = letter.to_ascii_lowercase() as ProducerId;
        let end = |id, result: TransactionResult| log.end_transaction(id, result);
        let producer = Producer {
            id,
            epoch: 0,
            base_sequence: 0,
        };
        match letter {
            '.' => log.put(&[("key", Some("plain"))]),
            '!' => end('b' as ProducerId, Abort),
            'A'..='Z' => end(id, Commit),
            _ => log.put_as(producer, true, &[("key", Some("value"))]),
        };
    }
}

/// A replica whose recovery point is at the end of `flushed`.
fn replica(flushed: &str, unflushed: &str) -> Compacted {
    let log = Compacted::new(TopicConfig {
        index_interval_bytes: 1,
        ..TopicConfig::default()
    });
    write(&log, flushed);
    // As in a long segment: recovery begins at the last entry of the index.
    log.log(|log| log.segments()[0].write_whole_index())
        .unwrap();
    log.log(|log| log.shared().flush_in_background());
    log.bench.flush();
    log.log(|it| log.bench.checkpoint(it)).unwrap();
    write(&log, unflushed);
    log
}

/// Changes the bytes of the batch at `offset`, in the first segment.
fn damage(log: &Compacted, offset: usize, change: impl FnOnce(&mut [u8])) {
    let path = log.log(|log| log.segments()[0].path());
    log.bench.disk.damage(&path, |bytes| {
        let lens: Vec<usize> = batches(bytes).map(|it| it.unwrap().bytes().len()).collect();
        let start: usize = lens[..offset].iter().sum();
        change(&mut bytes[start..][..lens[offset]]);
    });
}

fn restart(log: &mut Compacted, last_stop: LastStop) {
    let mut old = log.owner.0.lock().take().unwrap();
    let opened = if last_stop == LastStop::Clean {
        old.set_high_watermark(old.log_end_offset());
        log.bench.reopen(old)
    } else {
        drop(old);
        log.bench.open_as_left(last_stop).unwrap().0
    };
    *log.owner.0.lock() = Some(opened);
}

fn incomplete(log: &Compacted) -> Option<Incomplete> {
    log.log(|log| log.incomplete())
}

/// The first offsets of the open transactions, and the first and last ones of the aborted ones.
fn transactions(log: &Compacted) -> (Vec<Offset>, Vec<(Offset, Offset)>) {
    log.log(|it| {
        let open = it.producers().ongoing().map(|txn| txn.first_offset);
        let indexes = it.segments().iter();
        let aborted = indexes.flat_map(|it| it.transactions().all(&log.bench.disk).unwrap());
        let aborted = aborted.map(|txn| (txn.first_offset, txn.last_offset));
        (open.collect(), aborted.collect())
    })
}

fn repair(log: &Compacted, good: &Compacted) {
    let found = check(&*log.owner, &Place::at(0), u64::MAX, ReadFrom::Cache).damage;
    // Without the aborted transactions, so that the replica must derive them.
    let source = |offset| {
        let mut copied = copy_out(&*good.owner, offset).ok()?;
        copied.aborted.clear();
        Some(copied)
    };
    let (cleaner, owner) = (&log.cleaner, &*log.owner);
    mend(cleaner, owner, &found.unwrap(), &[&source], &|| false, NOW).unwrap();
}

fn rebuild(log: &Compacted) {
    rebuild_state(&*log.owner, &|| false).unwrap();
}

#[test]
fn any_damaged_batch_makes_the_state_incomplete_until_its_repair() {
    let (flushed, unflushed) = ("aAb!abA.cbB.b..", "!C.a");
    let good = replica(flushed, unflushed);
    let kinds: [fn(&mut [u8]); 4] = [
        |batch| batch.fill(0),
        |batch| batch[batch.len() - 9] ^= 1,
        // The base offset and the length, which no checksum covers.
        |batch| batch[5] ^= 1,
        |batch| batch[11] ^= 2,
    ];
    // Recovery truncates at damage in the last indexed batches.
    for (offset, (kind, change)) in
        (0..13).flat_map(|it| kinds.iter().enumerate().map(move |kind| (it, kind)))
    {
        let case = format!("offset {offset}, kind {kind}");
        let mut log = replica(flushed, unflushed);
        damage(&log, offset, change);
        restart(&mut log, LastStop::Killed);
        let found = incomplete(&log).unwrap_or_else(|| panic!("{case}"));
        assert_eq!(found.offset, offset as Offset, "{case}");
        rebuild(&log);
        assert_eq!(incomplete(&log), Some(found), "{case}");
        repair(&log, &good);
        assert!(incomplete(&log).is_some(), "{case}");
        rebuild(&log);
        assert_eq!(incomplete(&log), None, "{case}");
        assert_eq!(transactions(&log), transactions(&good), "{case}");
    }
}

#[test]
fn incomplete_state_gets_no_snapshot_and_a_start_after_the_repair_corrects_it() {
    let (good, mut log) = (replica("aAb...", "b!"), replica("aAb...", "b!"));
    damage(&log, 2, |batch| batch.fill(0));
    restart(&mut log, LastStop::Killed);
    log.roll();
    restart(&mut log, LastStop::Clean);
    assert!(incomplete(&log).is_some());
    assert_ne!(transactions(&log), transactions(&good));
    repair(&log, &good);
    restart(&mut log, LastStop::Clean);
    assert_eq!(incomplete(&log), None);
    assert_eq!(transactions(&log), transactions(&good));
}

#[test]
fn only_a_marker_that_may_be_lost_puts_transactions_in_doubt() {
    for (story, offset, is_in_doubt, open) in [
        (".....", 1, false, &[][..]),
        ("aA.b..", 2, false, &[3]),
        ("aAaA..", 1, true, &[]),
        ("b!bB..", 1, true, &[]),
        ("aA....", 1, true, &[0]),
        ("bBb!..", 1, true, &[]),
    ] {
        let mut log = replica(story, "");
        damage(&log, offset, |batch| batch.fill(0));
        restart(&mut log, LastStop::Killed);
        assert_eq!(
            incomplete(&log).unwrap().is_in_doubt,
            is_in_doubt,
            "{story}"
        );
        assert_eq!(transactions(&log).0, open, "{story}");
    }
}

#[test]
fn damage_beside_a_lost_transaction_index_puts_transactions_in_doubt() {
    for loses_index in [false, true] {
        let mut log = replica("b!....", "");
        damage(&log, 3, |batch| batch.fill(0));
        if loses_index {
            let index = log.log(|log| log.segments()[0].transactions().path().to_owned());
            log.bench.disk.damage(&index, |bytes| bytes.clear());
        }
        restart(&mut log, LastStop::Killed);
        assert_eq!(incomplete(&log).unwrap().is_in_doubt, loses_index);
    }
}

#[test]
fn abort_covers_a_damaged_batch_that_consumers_can_still_fetch() {
    let mut log = replica(".bb...", "!");
    damage(&log, 1, |batch| batch[batch.len() - 2] ^= 1);
    restart(&mut log, LastStop::Killed);
    assert_eq!(transactions(&log).1, [(1, 6)]);
    assert!(!incomplete(&log).unwrap().is_in_doubt);
}

#[test]
fn truncation_that_replays_damage_makes_the_state_incomplete() {
    let (good, log) = (replica("aAb...", ""), replica("aAb...", "!."));
    damage(&log, 1, |batch| batch.fill(0));
    assert!(log.log(|log| log.truncate_to(6, NOW)).unwrap());
    assert_eq!(incomplete(&log).unwrap().offset, 1);
    repair(&log, &good);
    rebuild(&log);
    assert_eq!(transactions(&log), (vec![2], vec![]));
}

#[test]
fn truncation_at_a_damaged_header_keeps_the_log_whole() {
    let log = Compacted::new(TopicConfig::default());
    write(&log, "aAb...");
    damage(&log, 3, |batch| batch.fill(0));
    let truncated = log.log(|log| log.truncate_to(4, NOW));
    assert!(matches!(truncated, Err(LogError::Corrupt { .. })));
    assert_eq!(log.log(|log| log.log_end_offset()), 6);
    assert!(incomplete(&log).is_some());
    // Without a copy, the follower gives up the segment.
    assert!(log.log(|log| log.truncate_to(0, NOW)).unwrap());
    assert_eq!((incomplete(&log), log.log(|log| log.size())), (None, 0));
}

#[test]
fn leader_epochs_that_are_rebuilt_from_damaged_records_make_the_log_incomplete() {
    let mut log = replica("....", "");
    log.log(|log| append_at(log, &[("later", NOW)], 3)).unwrap();
    restart(&mut log, LastStop::Clean);
    damage(&log, 1, |batch| batch.fill(0));
    let epochs = log.bench.path(crate::leader_epochs::FILE_NAME);
    log.bench.disk.damage(&epochs, |bytes| bytes.fill(b'?'));
    restart(&mut log, LastStop::Clean);
    assert_eq!(incomplete(&log).unwrap().offset, 1);
    assert_eq!(log.log(|log| log.epoch_for_offset(4)), Some(3));
}

#[test]
fn audit_finds_the_wrong_state_that_an_earlier_release_has_left() {
    let (good, mut log) = (replica("aaAb...", "!"), replica("aaAb...", "!"));
    damage(&log, 1, |batch| batch.fill(0));
    switch_on(Some(Bug::IncompleteProducerState));
    restart(&mut log, LastStop::Killed);
    repair(&log, &good);
    switch_on(None);
    restart(&mut log, LastStop::Clean);
    assert_eq!(transactions(&log), (vec![0], vec![]));
    assert!(mend_indexes(&log.cleaner, &*log.owner, &|| false).is_err());
    rebuild(&log);
    assert_eq!(incomplete(&log), None);
    assert_eq!(transactions(&log), transactions(&good));
}
