//! Tests the judge with fixed histories: each row of the table, and each kind of violation.

mod jobs;
mod link;
mod status;

use std::time::Duration;

use super::judge;
use super::table::Row;
use crate::faults::history::Event::{Harm, Settled, WrittenBack};
use crate::faults::history::Loss::{Anything, Since, Unflushed, Unnoticed};
use crate::faults::history::{DAY, Fetch, Time, Transaction, Update, Write};
use crate::faults::history::{Event, History, Key, Lookup, Outcome, Reading, Register, Span};
use crate::faults::plan::Flush::{self, Auto, Background, OnAck};
use crate::faults::plan::{Partition, Plan, Topic};

fn at(seconds: u64) -> Time {
    Duration::from_secs(seconds)
}

fn span(from: u64) -> Span {
    Span {
        from: at(from),
        until: Some(at(from + 1)),
    }
}

fn plan(replicas: usize, flush: Flush) -> Plan {
    Plan {
        seed: 0,
        nodes: if replicas == 1 { 1 } else { 3 },
        replicas,
        flush,
        has_journal: true,
        first_was_alone: false,
        has_slow_links: false,
        link: None,
        workloads: Vec::new(),
        steps: Vec::new(),
    }
}

/// The events happen from second 10 on.
fn timed(events: &[Event]) -> Vec<(Time, Event)> {
    (10..).map(at).zip(events.iter().copied()).collect()
}

#[test]
fn only_the_faults_in_the_table_excuse_a_loss() {
    let power = |nodes: i32| (1..=nodes).map(|n| Harm(n, Unflushed)).collect::<Vec<_>>();
    let (disk, other_disk) = (Harm(1, Anything), Harm(2, Anything));
    let cases = [
        (1, Auto, power(1), false),
        (1, Auto, vec![disk], true),
        (1, OnAck, vec![Harm(1, Since(at(5)))], false),
        (1, OnAck, vec![Harm(1, Since(at(0)))], true),
        (1, Background, vec![], false),
        (1, Background, power(1), true),
        (1, Background, vec![Settled, Harm(1, Unflushed)], false),
        (2, Auto, power(1), false),
        (2, Auto, power(2), false),
        (2, Auto, vec![disk], true),
        (2, Auto, vec![Settled, disk], false),
        (3, Auto, vec![disk, disk, Harm(1, Unflushed)], false),
        (3, Auto, power(3), false),
        (3, Auto, [power(3), vec![disk]].concat(), false),
        (3, Background, power(3), true),
        (3, Background, [vec![Settled], power(3)].concat(), false),
        (3, Background, [vec![WrittenBack], power(3)].concat(), false),
        (3, Background, [power(2), vec![WrittenBack]].concat(), true),
        (
            3,
            Background,
            [vec![disk, WrittenBack], power(3)].concat(),
            false,
        ),
        (
            3,
            Background,
            [power(1), vec![WrittenBack, other_disk]].concat(),
            true,
        ),
        (
            3,
            Background,
            vec![WrittenBack, Harm(1, Since(at(5))), other_disk],
            true,
        ),
        (3, Auto, vec![WrittenBack, disk, other_disk], true),
        (3, Auto, vec![disk, other_disk], true),
        (3, Auto, vec![disk, Settled, other_disk], false),
        (3, Auto, vec![Settled, disk, other_disk], false),
        (2, Auto, vec![Settled, disk, other_disk], true),
        (
            3,
            Auto,
            vec![Harm(3, Unnoticed), Settled, disk, other_disk],
            true,
        ),
        (3, OnAck, [power(3), vec![disk]].concat(), false),
        (3, OnAck, vec![disk, other_disk], true),
    ];
    for (replicas, flush, events, expected) in cases {
        let row = Row::of_records(&plan(replicas, flush));
        let may_lose = row.may_lose(span(0), &timed(&events));
        assert_eq!(may_lose, expected, "{row:?}, {events:?}");
    }
}

/// Records 0 to 2 are acknowledged at offsets 0 to 2, and two replicas have them.
fn history(topic: Topic) -> History {
    let partition = Partition(topic, 0);
    let write = |offset| Write {
        partition,
        key: None,
        transaction: None,
        span: span(0),
        offset: Some(offset),
    };
    let reading = |node| Reading {
        partition,
        node,
        start: 0,
        end: 3,
        uncommitted: vec![(0, 0), (1, 1), (2, 2)],
        committed: vec![(0, 0), (1, 1), (2, 2)],
    };
    History {
        writes: (0..3).map(write).collect(),
        readings: vec![reading(1), reading(2)],
        finished: at(100),
        ..History::default()
    }
}

fn lose(history: &mut History, id: usize) {
    for reading in &mut history.readings {
        reading.uncommitted.retain(|record| record.1 != id);
    }
    hide(history, id);
}

fn hide(history: &mut History, id: usize) {
    for reading in &mut history.readings {
        reading.committed.retain(|record| record.1 != id);
    }
}

/// Puts records 1 and 2 into a transaction.
fn transaction(history: &mut History, outcome: Outcome) {
    let span = span(0);
    history.transactions.push(Transaction { span, outcome });
    for write in &mut history.writes[1..] {
        write.transaction = Some(0);
    }
}

fn update(history: &mut History, register: Register, value: i64) {
    history.updates.push(Update {
        register,
        value,
        span: span(0),
        transaction: None,
    });
}

fn look_up(history: &mut History, register: Register, value: i64) {
    history.lookups.push(Lookup {
        register,
        asked: at(50),
        value,
    });
}

#[track_caller]
fn assert_accepted(history: &History) {
    assert_eq!(judge(&plan(3, Background), history), [""; 0]);
}

#[track_caller]
fn assert_reported(history: &History, words: &str) {
    let violations = judge(&plan(3, Background), history);
    let is_reported = violations.iter().any(|it| it.contains(words));
    assert!(is_reported, "{violations:?}");
}

#[test]
fn excused_loss_does_not_excuse_a_later_one() {
    let mut history = history(Topic::Plain);
    history.events = timed(&[Harm(1, Anything), Harm(2, Anything)]);
    history.writes[2].span = span(20);
    lose(&mut history, 1);
    assert_accepted(&history);
    lose(&mut history, 2);
    assert_reported(&history, "is missing at 2");
}

#[test]
fn consumed_record_must_stay_without_an_acknowledgement() {
    let mut history = history(Topic::Plain);
    (history.writes[2].offset, history.writes[2].span.until) = (None, None);
    lose(&mut history, 2);
    assert_accepted(&history);
    history.consumed.insert(2, (2, at(1)));
    assert_reported(&history, "is missing at 2");
}

#[test]
fn power_failure_excuses_only_records_after_the_last_write_back() {
    let mut history = history(Topic::Plain);
    history.events = timed(&[WrittenBack, Harm(1, Unflushed), Harm(2, Unflushed)]);
    history.writes[2].span = span(10);
    lose(&mut history, 2);
    assert_accepted(&history);
    lose(&mut history, 1);
    assert_reported(&history, "is missing at 1");
}

/// A consumer moves from offset 0 to 3, and gets these records.
fn fetch(history: &mut History, asked: u64, ids: &[usize]) {
    history.fetches = vec![Fetch {
        partition: history.writes[0].partition,
        asked: at(asked),
        offsets: 0..3,
        high_watermark: 3,
        records: ids.iter().map(|id| (*id as i64, *id)).collect(),
    }];
}

#[test]
fn consumer_must_not_skip_a_record_that_all_replicas_have_later() {
    let mut history = history(Topic::Plain);
    fetch(&mut history, 5, &[0, 1, 2]);
    assert_accepted(&history);
    fetch(&mut history, 5, &[0, 2]);
    assert_reported(&history, "skipped record 1 at 1");
    history.fetches[0].offsets.start = 2;
    assert_accepted(&history);
}

#[test]
fn consumer_skips_only_aborted_transactions() {
    let mut history = history(Topic::Ledger);
    transaction(&mut history, Outcome::Committed(at(1)));
    fetch(&mut history, 5, &[0]);
    assert_reported(&history, "skipped record 1 at 1");
    history.transactions[0].outcome = Outcome::Aborted;
    (1..3).for_each(|id| hide(&mut history, id));
    assert_accepted(&history);
}

#[test]
fn reused_offset_excuses_a_skip_only_until_the_cluster_settles() {
    let mut history = history(Topic::Plain);
    history.events = timed(&[Harm(1, Unflushed), Harm(2, Unflushed), Settled]);
    history.writes[2].span = span(20);
    fetch(&mut history, 5, &[0, 1]);
    assert_accepted(&history);
    fetch(&mut history, 30, &[0, 1]);
    assert_reported(&history, "skipped record 2 at 2");
}

#[test]
fn consumer_must_not_read_above_the_high_watermark() {
    let mut history = history(Topic::Plain);
    fetch(&mut history, 5, &[0, 1, 2]);
    history.fetches[0].high_watermark = 2;
    assert_reported(&history, "above the high watermark 2");
}

#[test]
fn duplicates_and_differences_are_never_excused() {
    let mut history = history(Topic::Plain);
    history.events = timed(&[Harm(1, Anything), Harm(2, Anything)]);
    history.readings[1].uncommitted[2].1 = 0;
    assert_reported(&history, "record 0 is repeated");
    assert_reported(&history, "record 0 is out of order");
    assert_reported(&history, "differs from node 1 at 2");
}

#[test]
fn aborted_records_must_be_hidden() {
    let mut history = history(Topic::Ledger);
    transaction(&mut history, Outcome::Aborted);
    assert_reported(&history, "aborted record 1");
    (1..3).for_each(|id| hide(&mut history, id));
    assert_accepted(&history);
    history.consumed.insert(1, (1, at(1)));
    assert_reported(&history, "but it is aborted");
}

#[test]
fn transaction_with_unknown_outcome_must_be_atomic() {
    let mut history = history(Topic::Ledger);
    transaction(&mut history, Outcome::Unknown);
    assert_accepted(&history);
    hide(&mut history, 1);
    assert_reported(&history, "is missing at 1 (read_committed)");
    hide(&mut history, 2);
    assert_accepted(&history);
}

#[test]
fn offset_of_an_aborted_transaction_must_not_appear() {
    let mut history = history(Topic::Ledger);
    transaction(&mut history, Outcome::Aborted);
    update(&mut history, Register::TransactionalOffset(1), 7);
    history.updates[0].transaction = Some(0);
    look_up(&mut history, Register::TransactionalOffset(1), 7);
    assert_reported(&history, "which is aborted");
}

#[test]
fn deleted_key_must_not_return() {
    let mut history = history(Topic::Compacted);
    history.writes[0].key = Some(Key::Set(7));
    history.writes[1].key = Some(Key::Deleted(7));
    lose(&mut history, 1);
    assert_reported(&history, "key 7 has record Some(0)");
    lose(&mut history, 0);
    assert_accepted(&history);
    history.writes[1].key = Some(Key::Set(7));
    assert_reported(&history, "key 7 has record None");
}

#[test]
fn deleted_records_may_be_missing_and_must_not_return() {
    let mut history = history(Topic::Trimmed);
    update(&mut history, Register::LogStartOffset, 1);
    lose(&mut history, 0);
    look_up(&mut history, Register::LogStartOffset, 1);
    assert_accepted(&history);
    history.events = timed(&[Harm(1, Unflushed), Harm(2, Unflushed), Harm(3, Unflushed)]);
    look_up(&mut history, Register::LogStartOffset, 0);
    assert_reported(&history, "LogStartOffset is 0");
}

#[test]
fn committed_offset_goes_back_only_to_a_commit_without_a_response() {
    let mut history = history(Topic::Plain);
    update(&mut history, Register::CommittedOffset, 1);
    update(&mut history, Register::CommittedOffset, 2);
    look_up(&mut history, Register::CommittedOffset, 1);
    assert_reported(&history, "after 2 was acknowledged");
    history.updates[0].span.until = None;
    assert_accepted(&history);
}

#[test]
fn share_group_must_get_every_record() {
    let mut history = history(Topic::Queue);
    history.delivered.extend([0, 2]);
    assert_reported(&history, "never got record 1");
}

#[test]
fn only_a_skipped_week_excuses_a_missing_record_and_not_in_a_compacted_topic() {
    let emptied = |topic, days| {
        let mut history = history(topic);
        history.skipped_to = DAY * days;
        for reading in &mut history.readings {
            reading.uncommitted.clear();
            reading.committed.clear();
        }
        history
    };
    assert_accepted(&emptied(Topic::Plain, 8));
    assert_reported(&emptied(Topic::Plain, 6), "is missing");
    assert_reported(&emptied(Topic::Compacted, 8), "is missing");

    let awaited = |days| {
        let mut history = emptied(Topic::Plain, days);
        history.fell_behind = Some(span(0));
        history.writes.iter_mut().for_each(|it| it.partition.1 = 1);
        (history.readings.iter_mut()).for_each(|it| it.partition.1 = 1);
        history
    };
    assert_reported(&awaited(8), "is missing");
    assert_accepted(&awaited(36));
}

#[test]
fn only_a_retry_after_a_skipped_day_may_repeat_a_record() {
    let mut history = history(Topic::Plain);
    history.skipped_to = DAY * 2;
    for reading in &mut history.readings {
        reading.uncommitted.push((3, 2));
    }
    assert_reported(&history, "is repeated");
    history.writes[2].span.until = Some(DAY * 2);
    assert_accepted(&history);
}

#[test]
fn record_with_acks_1_may_be_lost_only_near_a_failure() {
    let mut history = history(Topic::Quick);
    lose(&mut history, 2);
    assert_reported(&history, "is missing at 2");
    history.failures = vec![span(50)];
    assert_reported(&history, "is missing at 2");
    history.failures = vec![span(2)];
    assert_accepted(&history);
}
