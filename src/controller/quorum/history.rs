//! Finds members whose log went back, and logs that contradict each other (decision 0019). Pure.
//!
//! Raft relies on every voter to keep what it has acknowledged. A disk that is set back to a
//! snapshot breaks that. The voters therefore remember how much each of them had, and the vote of one
//! that has less does not count.

use std::collections::{BTreeMap, BTreeSet};

use super::elections::is_majority;
use super::log::format::next_index;
use super::message::Witness;
use super::raft::{Held, LogId, VoterKey};

/// Terms per generation. `klamm cluster recover` begins the next generation.
const GENERATION: u64 = 1 << 40;

/// The number of recoveries before this term.
pub fn generation(term: u64) -> u64 {
    term / GENERATION
}

/// The first term after a recovery from this term.
pub fn next_generation(term: u64) -> u64 {
    (generation(term) + 1) * GENERATION
}

/// Whether no log can have both entries: in a log, later entries have later leaders.
pub fn contradicts(one: LogId, other: LogId) -> bool {
    one.index.cmp(&other.index) != one.cmp(&other)
}

impl Held {
    /// Adds what the leader knows. Its log ends at `end`, and entries after that are lost for good.
    /// Returns whether anything has changed.
    pub fn follow(&mut self, leaders: &Held, end: u64) -> bool {
        let merged = leaders.0.iter().map(|(voter, held)| {
            let known = self.0.get(voter).copied().unwrap_or(0);
            (*voter, known.max(*held).min(end))
        });
        let merged = Held(merged.collect());
        std::mem::replace(self, merged) != *self
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The candidate has every committed entry, as far as the voters know.
    Campaign,
    /// More answers are needed.
    Wait,
    /// A majority agrees, but committed entries may exist only on the `missing` voters.
    Doubt {
        went_back: Vec<VoterKey>,
        missing: Vec<VoterKey>,
    },
}

/// The answers of the voters to a node that wants to campaign.
#[derive(Debug)]
pub struct Poll {
    last: Option<LogId>,
    answered: BTreeSet<VoterKey>,
    granted: BTreeSet<VoterKey>,
    witnesses: BTreeMap<VoterKey, Witness>,
}

impl Poll {
    pub fn new(own: VoterKey, witness: Witness) -> Self {
        Self {
            last: witness.last,
            answered: BTreeSet::from([own]),
            granted: BTreeSet::from([own]),
            witnesses: BTreeMap::from([(own, witness)]),
        }
    }

    pub fn add(&mut self, voter: VoterKey, agrees: bool, witness: Option<Witness>) {
        self.answered.insert(voter);
        if agrees {
            self.granted.insert(voter);
        }
        // A voter that can neither agree nor be elected itself must not prevent all elections.
        if let Some(witness) = witness.filter(|it| agrees || it.last > self.last) {
            self.witnesses.insert(voter, witness);
        }
    }

    pub fn granted(&self) -> &BTreeSet<VoterKey> {
        &self.granted
    }

    /// `is_starting`: the candidate has started a moment ago.
    pub fn verdict(&self, voters: &[BTreeSet<VoterKey>], is_starting: bool) -> Verdict {
        if !is_majority(voters, &self.granted) {
            return Verdict::Wait;
        }
        let all: BTreeSet<VoterKey> = voters.iter().flatten().copied().collect();
        if all.is_subset(&self.granted) {
            // No voter has a better log, whatever has happened.
            return Verdict::Campaign;
        }
        let missing: Vec<VoterKey> = all.difference(&self.answered).copied().collect();
        let held = || self.witnesses.values().flat_map(|it| &it.held.0);
        let has_less = |voter: &VoterKey| {
            let end = self.witnesses.get(voter).map(|it| next_index(&it.last));
            end.is_some_and(|end| held().any(|(of, held)| of == voter && *held > end))
        };
        let (went_back, trusted): (BTreeSet<VoterKey>, BTreeSet<VoterKey>) =
            self.granted.iter().copied().partition(has_less);
        let lacks_entries = held().any(|(_, held)| *held > next_index(&self.last));
        if lacks_entries || !is_majority(voters, &trusted) {
            return match missing.is_empty() {
                // A voter with a better log runs, and will campaign itself.
                true => Verdict::Wait,
                false => Verdict::Doubt {
                    went_back: went_back.into_iter().collect(),
                    missing,
                },
            };
        }
        // All nodes may have been restored from snapshots, and the newest one may start last.
        let is_fresh = |voter| self.witnesses.get(voter).is_some_and(|it| it.is_fresh);
        match is_starting && !missing.is_empty() && self.granted.iter().all(is_fresh) {
            true => Verdict::Wait,
            false => Verdict::Campaign,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::raft::entry_id;
    use crate::quorum::testing::key;

    fn id(term: u64, index: u64) -> LogId {
        entry_id(term, key(1), index)
    }

    fn held(ends: [u64; 3]) -> Held {
        Held([1, 2, 3].map(key).into_iter().zip(ends).collect())
    }

    fn witness(end: u64, ends: [u64; 3]) -> Witness {
        Witness {
            last: Some(id(1, end - 1)),
            held: held(ends),
            is_fresh: true,
        }
    }

    fn verdict(poll: &Poll, is_starting: bool) -> Verdict {
        poll.verdict(&[[1, 2, 3].map(key).into()], is_starting)
    }

    #[test]
    fn entries_contradict_if_their_terms_and_offsets_disagree() {
        for other in [id(2, 5), id(2, 4), id(1, 4), id(2, 6), id(3, 6)] {
            assert!(!contradicts(id(2, 5), other), "{other}");
        }
        for other in [id(1, 5), id(3, 5), id(3, 4), id(1, 6)] {
            assert!(contradicts(id(2, 5), other), "{other}");
        }
    }

    #[test]
    fn held_offsets_only_rise_within_the_log_of_the_leader() {
        let mut known = held([5, 9, 9]);
        assert!(known.follow(&held([7, 0, 9]), 9));
        assert_eq!(known, held([7, 9, 9]));
        assert!(!known.follow(&held([0, 0, 0]), 9));
        assert!(known.follow(&held([0, 0, 0]), 8));
        assert_eq!(known, held([7, 8, 8]));
    }

    #[test]
    fn voter_that_went_back_counts_only_if_all_voters_agree() {
        let mut poll = Poll::new(key(2), witness(20, [20, 20, 20]));
        assert_eq!(verdict(&poll, false), Verdict::Wait);
        poll.add(key(1), true, Some(witness(10, [10, 10, 10])));
        let doubt = Verdict::Doubt {
            went_back: vec![key(1)],
            missing: vec![key(3)],
        };
        assert_eq!(verdict(&poll, false), doubt);
        poll.add(key(3), true, Some(witness(15, [15, 15, 15])));
        assert_eq!(verdict(&poll, false), Verdict::Campaign);
    }

    #[test]
    fn voter_that_only_lags_counts() {
        let mut poll = Poll::new(key(2), witness(20, [10, 20, 20]));
        poll.add(key(1), true, Some(witness(10, [10, 10, 10])));
        assert_eq!(verdict(&poll, false), Verdict::Campaign);
    }

    #[test]
    fn starting_nodes_wait_briefly_for_a_voter_with_more_entries() {
        let mut poll = Poll::new(key(2), witness(10, [10, 10, 10]));
        poll.add(key(1), true, Some(witness(10, [10, 10, 10])));
        assert_eq!(verdict(&poll, true), Verdict::Wait);
        assert_eq!(verdict(&poll, false), Verdict::Campaign);
        poll.add(key(3), false, Some(witness(20, [20, 10, 20])));
        assert_eq!(verdict(&poll, false), Verdict::Wait);
    }

    #[test]
    fn voters_of_older_versions_count() {
        let mut poll = Poll::new(key(2), witness(20, [20, 20, 20]));
        poll.add(key(1), true, None);
        assert_eq!(verdict(&poll, true), Verdict::Campaign);
    }
}
