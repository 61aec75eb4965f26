//! Tests the rule for the status.

use super::{assert_accepted, assert_reported};
use crate::faults::history::{CountedTime, History, Round, Rounds, Status};
use crate::faults::judge::status::{STALL, is_undecided};

const WORKS: &str = "3 nodes: everything works, and any one node may stop.";

fn at(tick: u32) -> CountedTime {
    STALL / 6 * tick
}

/// Each character of `ticks` is a tick: `+` ends a successful round, `-` ends a failed one, and a
/// round continues through a space. The status takes from tick 10 to tick 11.
fn history(summary: &str, ticks: &str) -> History {
    let mut rounds = Rounds::new("Transactions 1", at(0));
    for (tick, mark) in (1..).zip(ticks.chars()).filter(|(_, it)| *it != ' ') {
        rounds.all.push(Round {
            begun: rounds.all.last().map_or(at(0), |it| it.ended),
            ended: at(tick),
            has_succeeded: mark == '+',
        });
    }
    History {
        rounds: vec![rounds],
        statuses: vec![Status {
            asked: at(10),
            answered: at(11),
            summary: summary.into(),
        }],
        ..History::default()
    }
}

#[test]
fn status_must_not_say_that_everything_works_during_a_stall() {
    let stall = "++------------------++";
    let words = "Transactions 1 has made no progress for 24.0s";
    assert_reported(&history(WORKS, stall), words);
    let qualified = "3 nodes: 1 is down; all partitions are available.";
    assert_reported(&history(qualified, stall), words);
    assert_accepted(&history("3 nodes: some partitions reject writes.", stall));
}

#[test]
fn producer_that_has_never_succeeded_is_stalled_since_its_start() {
    let mut history = history(WORKS, "--------------------");
    assert_reported(&history, "no progress for 30.0s");
    history.rounds[0].started = at(5);
    assert_accepted(&history);
}

#[test]
fn progress_of_another_producer_does_not_hide_a_stall() {
    let mut both = history(WORKS, "++++++++++++++++++++");
    both.rounds
        .extend(history(WORKS, "++------------------").rounds);
    assert_reported(&both, "no progress");
}

#[test]
fn status_may_miss_the_beginning_and_the_end_of_a_stall() {
    for ticks in [
        "+++++-------------------",
        "++--------+-------------",
        "++--------------+-------",
    ] {
        let history = history(WORKS, ticks);
        assert_accepted(&history);
        assert!(!is_undecided(&history), "{ticks}");
    }
}

#[test]
fn slow_rounds_are_no_stall() {
    assert_accepted(&history(WORKS, "+                              +"));
    assert_accepted(&history(WORKS, "+-  -       -      -        -  +"));
}

#[test]
fn status_is_undecided_until_the_stall_has_continued() {
    let history = history(WORKS, "++-------------");
    assert_accepted(&history);
    assert!(is_undecided(&history));
}
