//! What the leader knows when it chooses the voters (`choice.rs`): the rules that the controller has
//! set, and for how long each member has been silent. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use super::elections::is_majority;
use super::raft::VoterKey;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{BrokerRegistration, Roles, Voting};
use klamm_base::time::Mono;

/// A node that was stopped cleanly may be silent this many times longer. It is probably restarting.
const STOPPED_FACTOR: u32 = 10;
/// A longer time between two looks does not count as silence: the leader itself was not attentive.
const LONGEST_LOOK: Duration = Duration::from_secs(1);
/// Time for the members to answer a new leader.
const SETTLING: Duration = Duration::from_secs(2);
/// Time between two attempts to hand over. The cluster has no controller during an attempt.
const TRANSFER_PAUSE: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemberView {
    /// It answers.
    pub is_alive: bool,
    /// It has nearly all entries, and answers promptly.
    pub is_caught_up: bool,
    /// Set by [`Watch::look`].
    pub silent_for: Duration,
}

impl MemberView {
    pub fn is_ready(&self) -> bool {
        self.is_alive && self.is_caught_up
    }
}

pub type Members = BTreeMap<VoterKey, MemberView>;

/// What the configuration and the metadata say about voters.
#[derive(Clone, Debug)]
pub struct Rules {
    /// `cluster.voters`
    pub count: usize,
    /// `cluster.voter.timeout.ms`
    pub timeout: Duration,
    /// A member without a registration gets no vote, because its roles are unknown.
    pub nodes: BTreeMap<BrokerId, Arc<BrokerRegistration>>,
    /// The nodes that have announced their stop, and have not started again.
    pub stopped: BTreeSet<BrokerId>,
}

impl Rules {
    pub fn roles(&self, id: BrokerId) -> Roles {
        self.nodes.get(&id).map_or(Roles::Both, |node| node.roles)
    }

    pub fn voting(&self, id: BrokerId) -> Voting {
        let node = self.nodes.get(&id);
        node.map_or(Voting::Automatic, |node| node.voting)
    }

    pub fn rack(&self, id: BrokerId) -> Option<&str> {
        self.nodes.get(&id)?.rack.as_deref()
    }

    /// The silence after which a voter is replaced.
    pub fn timeout(&self, id: BrokerId) -> Duration {
        match self.stopped.contains(&id) {
            true => self.timeout.saturating_mul(STOPPED_FACTOR),
            false => self.timeout,
        }
    }

    /// These rules after a decision of the operator.
    pub fn with_voting(mut self, id: BrokerId, voting: Voting) -> Self {
        if let Some(node) = self.nodes.get_mut(&id) {
            Arc::make_mut(node).voting = voting;
        }
        self
    }
}

/// The observations of one active controller. The next one starts again.
#[derive(Debug)]
pub struct Watch {
    pub rules: Arc<Rules>,
    silences: BTreeMap<VoterKey, Duration>,
    last_look: Option<Mono>,
    watched_for: Duration,
    next_transfer: Mono,
}

impl Watch {
    pub fn new(rules: Arc<Rules>) -> Self {
        Self {
            rules,
            silences: BTreeMap::new(),
            last_look: None,
            watched_for: Duration::ZERO,
            next_transfer: Mono::ZERO,
        }
    }

    /// Fills in the silences. Returns whether the views are complete enough for a choice.
    pub fn look(
        &mut self,
        voters: &[BTreeSet<VoterKey>],
        members: &mut Members,
        now: Mono,
    ) -> bool {
        let last = self.last_look.replace(now);
        let passed = last.map_or(Duration::ZERO, |last| now.since(last).min(LONGEST_LOOK));
        self.watched_for += passed;
        let is_alive = |key: &&VoterKey| members.get(key).is_some_and(|view| view.is_alive);
        let alive = voters.iter().flatten().filter(is_alive).copied().collect();
        // Without a majority, the cause is probably common to all nodes.
        let counted = match is_majority(voters, &alive) {
            true => passed,
            false => Duration::ZERO,
        };
        let before = std::mem::take(&mut self.silences);
        for (key, view) in members.iter_mut().filter(|(_, view)| !view.is_alive) {
            view.silent_for = before.get(key).map_or(Duration::ZERO, |it| *it + counted);
            self.silences.insert(*key, view.silent_for);
        }
        self.watched_for >= SETTLING || members.values().all(MemberView::is_ready)
    }

    /// Whether the leader may try to hand over now. Counts the attempt.
    pub fn may_transfer(&mut self, now: Mono) -> bool {
        let is_due = now >= self.next_transfer;
        if is_due {
            self.next_transfer = now + TRANSFER_PAUSE;
        }
        is_due
    }
}

/// Whether a node would lose its vote by an entry that is not committed. `entries` has, for each new
/// membership, whether the node votes in it and whether it is committed.
///
/// The node must not store such an entry yet. If the leader then failed, the node might have the
/// longest log, so it would vote for no other node, and it could not campaign itself.
pub fn is_demoted_early(mut votes: bool, entries: impl IntoIterator<Item = (bool, bool)>) -> bool {
    entries.into_iter().any(|(votes_then, is_committed)| {
        std::mem::replace(&mut votes, votes_then) && !votes_then && !is_committed
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::quorum::testing::{key, rules};

    /// Whether a choice is possible, and the silence of node 3 in milliseconds.
    fn look(watch: &mut Watch, alive: [bool; 3], at_ms: u64) -> (bool, u128) {
        let view = |is_alive| MemberView {
            is_alive,
            is_caught_up: true,
            ..MemberView::default()
        };
        let keys = [1, 2, 3].map(key);
        let mut members: Members = keys.into_iter().zip(alive.map(view)).collect();
        let is_settled = watch.look(&[keys.into()], &mut members, Mono::from_millis(at_ms));
        (is_settled, members[&key(3)].silent_for.as_millis())
    }

    #[test]
    fn silence_counts_only_while_the_leader_is_attentive_and_has_a_majority() {
        let watch = &mut Watch::new(rules().into());
        let without_3 = [true, true, false];
        assert_eq!(look(watch, without_3, 0), (false, 0));
        assert_eq!(look(watch, without_3, 400), (false, 400));
        assert_eq!(look(watch, without_3, 120_000), (false, 1400));
        assert_eq!(look(watch, [true, false, false], 121_000), (true, 1400));
        assert_eq!(look(watch, [true; 3], 121_100), (true, 0));
        assert_eq!(look(watch, without_3, 121_200), (true, 0));
    }

    #[test]
    fn failed_transfer_is_not_repeated_at_once() {
        let mut watch = Watch::new(rules().into());
        let attempts = [0, 3000, 15_000].map(|ms| watch.may_transfer(Mono::from_millis(ms)));
        assert_eq!(attempts, [true, false, true]);
    }

    #[test]
    fn voter_learns_of_its_demotion_only_after_the_commit() {
        assert!(is_demoted_early(true, [(true, true), (false, false)]));
        assert!(is_demoted_early(false, [(true, true), (false, false)]));
        assert!(!is_demoted_early(true, [(false, true), (false, false)]));
        assert!(!is_demoted_early(false, [(false, false), (true, false)]));
    }
}
