//! The status must not say that everything works while a partition or a transaction makes no progress.
//!
//! A status is wrong only in the middle of a stall, because nodes need time to notice a stall, and clients
//! need time to notice its end. Slowness is no stall: the producer must also fail repeatedly, with growing timeouts.

use std::time::Duration;

use crate::faults::history::{CountedTime, History, Rounds, Status};

/// The time that nodes have to notice a stall, and clients to notice its end. docs/guarantees.md promises 15 s,
/// and a client may pause for 3 s.
pub const STALL: Duration = Duration::from_secs(18);
/// The number of rounds that must begin after a status, and fail.
const FAILURES: usize = 3;

/// A status has said that everything works, although a producer had made no progress for [`STALL`].
struct Suspicion<'a> {
    status: &'a Status,
    producer: &'a str,
    stalled_since: CountedTime,
    verdict: Verdict,
}

#[derive(PartialEq, Eq)]
enum Verdict {
    /// The stall has ended soon.
    Accepted,
    Wrong,
    Undecided,
}

fn suspicions(history: &History) -> impl Iterator<Item = Suspicion<'_>> {
    let statuses = history.statuses.iter();
    let reassuring = statuses.filter(|it| it.says_everything_works());
    reassuring.flat_map(|status| history.rounds.iter().filter_map(|it| suspicion(status, it)))
}

fn suspicion<'a>(status: &'a Status, rounds: &'a Rounds) -> Option<Suspicion<'a>> {
    let stalled_since = rounds.last_progress(status.asked);
    if status.asked < stalled_since + STALL {
        return None;
    }
    let mut failures = 0;
    let mut verdict = Verdict::Undecided;
    for round in rounds.all.iter().filter(|it| it.ended > stalled_since) {
        if round.has_succeeded {
            verdict = Verdict::Accepted;
            break;
        }
        failures += usize::from(round.begun > status.answered);
        if failures >= FAILURES && round.begun >= status.answered + STALL {
            verdict = Verdict::Wrong;
            break;
        }
    }
    Some(Suspicion {
        status,
        producer: &rounds.producer,
        stalled_since,
        verdict,
    })
}

/// Describes the first wrong status.
pub fn violation(history: &History) -> Option<String> {
    let wrong = suspicions(history).find(|it| it.verdict == Verdict::Wrong)?;
    Some(format!(
        "the status says {:?}, although {} has made no progress for {:.1?}",
        wrong.status.summary,
        wrong.producer,
        wrong.status.asked - wrong.stalled_since
    ))
}

/// Whether a status turns out to be wrong if the stall continues.
pub fn is_undecided(history: &History) -> bool {
    suspicions(history).any(|it| it.verdict == Verdict::Undecided)
}
