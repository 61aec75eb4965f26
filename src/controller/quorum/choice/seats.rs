//! Ranks the members for the seats of the voters, and measures what a set of voters tolerates.

use std::collections::BTreeSet;

use crate::quorum::members::{MemberView, Members, Rules};
use crate::quorum::raft::VoterKey;
use klamm_base::metadata::{Roles, Voting};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aim {
    /// Racks come first, then nodes without partitions, then the current voters.
    Best,
    /// The current voters come first.
    FewestChanges,
}

/// The further failures that the quorum survives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tolerance {
    /// Live voters beyond the majority.
    nodes: isize,
    any_rack: bool,
}

impl Tolerance {
    pub fn has_majority(self) -> bool {
        self.nodes >= 0
    }

    pub fn is_at_least(self, other: Self) -> bool {
        self.nodes >= other.nodes && (self.any_rack || !other.any_rack)
    }
}

pub struct Seats<'a> {
    pub leader: VoterKey,
    pub current: &'a BTreeSet<VoterKey>,
    pub rules: &'a Rules,
    members: &'a Members,
    /// The voters that may stay, and the members that may get a vote. No node id is in it twice.
    pool: Vec<VoterKey>,
}

impl<'a> Seats<'a> {
    pub fn new(
        leader: VoterKey,
        current: &'a BTreeSet<VoterKey>,
        members: &'a Members,
        rules: &'a Rules,
    ) -> Self {
        let mut seats = Self {
            leader,
            current,
            rules,
            members,
            pool: Vec::new(),
        };
        let allowed = members.keys().copied().filter(|key| seats.may_vote(key));
        let (mut pool, mut others): (Vec<_>, Vec<_>) = allowed.partition(|it| current.contains(it));
        others.retain(|key| seats.is_ready(key) && rules.nodes.contains_key(&key.id));
        others.dedup_by_key(|key| key.id);
        pool.retain(|old| seats.view(old).is_alive || others.iter().all(|new| new.id != old.id));
        others.retain(|new| pool.iter().all(|old| old.id != new.id));
        pool.append(&mut others);
        // A voter with the role of a broker stays, if the quorum would shrink without it.
        let has_wrong_role = |key: &&VoterKey| {
            members.contains_key(key)
                && rules.roles(key.id) == Roles::Broker
                && rules.voting(key.id) != Voting::Never
        };
        let mut brokers: Vec<_> = current.iter().filter(has_wrong_role).copied().collect();
        brokers.sort_by_key(|key| !seats.is_ready(key));
        let lacking = odd(rules.count.min(current.len())).saturating_sub(pool.len());
        pool.extend(brokers.get(..lacking).unwrap_or_default());
        seats.pool = pool;
        seats
    }

    pub fn view(&self, key: &VoterKey) -> MemberView {
        self.members.get(key).copied().unwrap_or_default()
    }

    pub fn may_vote(&self, key: &VoterKey) -> bool {
        self.rules.roles(key.id) != Roles::Broker && self.rules.voting(key.id) != Voting::Never
    }

    pub fn is_added_by_hand(&self, key: &VoterKey) -> bool {
        self.rules.voting(key.id) == Voting::Always
    }

    pub fn is_ready(&self, key: &VoterKey) -> bool {
        self.view(key).is_ready() && !self.rules.stopped.contains(&key.id)
    }

    /// Whether a member has been silent for too long.
    pub fn is_lost(&self, key: &VoterKey) -> bool {
        let view = self.view(key);
        !view.is_alive && view.silent_for >= self.rules.timeout(key.id)
    }

    /// Whether the same node has returned with another directory.
    pub fn is_replaced(&self, old: &VoterKey) -> bool {
        let is_new = |(key, view): (&VoterKey, &MemberView)| key.id == old.id && view.is_ready();
        !self.view(old).is_alive && self.members.iter().any(is_new)
    }

    /// Whether the node votes now, with this or another directory.
    pub fn is_seated(&self, key: &VoterKey) -> bool {
        self.current.iter().any(|voter| voter.id == key.id)
    }

    /// Whether no voter is expected back.
    pub fn is_calm(&self) -> bool {
        let is_settled = |voter| self.is_ready(voter) || self.is_lost(voter);
        self.current.iter().all(is_settled)
    }

    /// Whether the voters contradict the roles, or a decision of the operator.
    pub fn breaks_a_rule(&self) -> bool {
        let is_missing = |key| self.is_added_by_hand(key) && !self.current.contains(key);
        let must_go = |key| !self.may_vote(key) && !self.pool.contains(key);
        self.current.iter().any(must_go) || self.pool.iter().any(is_missing)
    }

    /// The number of voters. An operator who adds or removes one changes no other.
    pub fn size(&self) -> usize {
        let most = match self.has_racks_only_for_three() {
            true => self.rules.count.min(3),
            false => self.rules.count,
        };
        let odd = odd(most.min(self.pool.len()));
        let is_decided = |key: &VoterKey| self.rules.voting(key.id) != Voting::Automatic;
        if !self.members.keys().any(is_decided) {
            return odd;
        }
        let (added, others): (Vec<_>, Vec<_>) =
            self.pool.iter().partition(|key| self.is_added_by_hand(key));
        let seated = others.into_iter().filter(|key| self.is_seated(key)).count();
        odd.max(added.len() + seated.min(self.rules.count))
    }

    /// Whether three voters could survive the loss of any rack, but five could not. A voter that is away
    /// for a moment counts.
    pub fn has_racks_only_for_three(&self) -> bool {
        let present = self.pool.iter().filter(|key| !self.is_lost(key));
        let mut seen = Vec::new();
        let (mut firsts, mut seconds) = (0, 0);
        for key in present {
            // Five seats are enough to decide, and the pool may have a thousand nodes.
            if firsts + seconds == 5 {
                return false;
            }
            match self.in_rack_of(key, seen.iter()) {
                0 => firsts += 1,
                1 => seconds += 1,
                _ => continue,
            }
            seen.push(*key);
        }
        firsts >= 3 && firsts + seconds < 5
    }

    /// The best members for `size` seats.
    pub fn fill(&self, size: usize, aim: Aim) -> BTreeSet<VoterKey> {
        self.fill_up(BTreeSet::new(), size, aim)
    }

    /// The same if the leader must stay for now.
    pub fn fill_with_leader(&self, size: usize, aim: Aim) -> BTreeSet<VoterKey> {
        let added = self.pool.iter().filter(|key| self.is_added_by_hand(key));
        self.fill_up(added.copied().chain([self.leader]).collect(), size, aim)
    }

    fn fill_up(&self, mut chosen: BTreeSet<VoterKey>, size: usize, aim: Aim) -> BTreeSet<VoterKey> {
        // The loss of a rack with no more voters than this leaves a majority.
        let per_rack = (size.saturating_sub(1) / 2).max(1);
        while chosen.len() < size {
            let rank = |key: &&VoterKey| {
                let neighbours = self.in_rack_of(key, chosen.iter());
                let is_new = !self.is_seated(key);
                let is_away = !is_new && !self.is_ready(key);
                (
                    !self.is_added_by_hand(key),
                    self.is_lost(key),
                    (aim == Aim::FewestChanges).then_some((is_new, is_away)),
                    neighbours >= per_rack,
                    self.rules.roles(key.id) != Roles::Controller,
                    neighbours,
                    is_new,
                    **key != self.leader,
                    key.id,
                )
            };
            let free = self.pool.iter().filter(|key| !chosen.contains(key));
            let Some(&best) = free.min_by_key(rank) else {
                break;
            };
            chosen.insert(best);
        }
        chosen
    }

    /// How many of `all` fail together with `key`. A node without a rack fails alone.
    fn in_rack_of<'k>(&self, key: &VoterKey, all: impl Iterator<Item = &'k VoterKey>) -> usize {
        let rack = self.rules.rack(key.id);
        all.filter(|it| *it == key || (rack.is_some() && self.rules.rack(it.id) == rack))
            .count()
    }

    pub fn tolerance(&self, voters: &BTreeSet<VoterKey>) -> Tolerance {
        let live = || voters.iter().filter(|voter| self.view(voter).is_alive);
        let nodes = live().count() as isize - (voters.len() / 2 + 1) as isize;
        let any_rack = live().all(|voter| self.in_rack_of(voter, live()) as isize <= nodes);
        Tolerance { nodes, any_rack }
    }
}

/// The largest odd number up to this one, or 0.
fn odd(most: usize) -> usize {
    most.saturating_sub(usize::from(most.is_multiple_of(2)))
}
