//! Decides who votes. The target is three voters; the other members follow without a vote.
//!
//! The number of voters is odd. Two voters would be worse than one, because the loss of either stops
//! the quorum. So a second member gets its vote together with the third.

use std::collections::{BTreeMap, BTreeSet};

use super::raft::VoterKey;
use klamm_base::ids::BrokerId;

/// The number of voters of a cluster that has enough members.
const TARGET: usize = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberView {
    /// It answers.
    pub is_alive: bool,
    /// It has nearly all entries.
    pub is_caught_up: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    Voters(BTreeSet<VoterKey>),
    /// These members have no vote and will not return.
    Remove(BTreeSet<VoterKey>),
}

/// The next change that the leader must make, if any. `voters` has several sets while a change is
/// not complete.
pub fn next_change(
    leader: VoterKey,
    voters: &[BTreeSet<VoterKey>],
    members: &BTreeMap<VoterKey, MemberView>,
) -> Option<Change> {
    let [current] = voters else {
        // The leader that began the change could not complete it.
        return voters.last().cloned().map(Change::Voters);
    };
    let is_replaced = |old: &VoterKey| is_replaced(old, members);
    let next = choose(leader, current, members, |member| !is_replaced(member));
    if next != *current {
        return Some(Change::Voters(next));
    }
    let left: BTreeSet<VoterKey> = members
        .keys()
        .filter(|member| !current.contains(member) && is_replaced(member))
        .copied()
        .collect();
    (!left.is_empty()).then_some(Change::Remove(left))
}

/// The voters without the node `id`.
pub fn without(
    leader: VoterKey,
    voters: &[BTreeSet<VoterKey>],
    members: &BTreeMap<VoterKey, MemberView>,
    id: BrokerId,
) -> BTreeSet<VoterKey> {
    let current = voters.last().cloned().unwrap_or_default();
    choose(leader, &current, members, |member| member.id != id)
}

/// Keeps the voters that may stay, and adds members until the number is right.
fn choose(
    leader: VoterKey,
    current: &BTreeSet<VoterKey>,
    members: &BTreeMap<VoterKey, MemberView>,
    may_vote: impl Fn(&VoterKey) -> bool,
) -> BTreeSet<VoterKey> {
    let is_ready = |member: &VoterKey| {
        members
            .get(member)
            .is_some_and(|m| m.is_alive && m.is_caught_up)
    };
    let staying = current.iter().filter(|voter| may_vote(voter));
    let joining = members
        .keys()
        .filter(|member| !current.contains(member) && may_vote(member) && is_ready(member));
    let mut candidates: Vec<VoterKey> = staying.chain(joining).copied().collect();
    // The leader comes first, because fewer voters than before may remain.
    candidates.sort_by_key(|member| *member != leader);
    let most = TARGET.max(current.len());
    let count = candidates.len().min(most);
    candidates.truncate(if count.is_multiple_of(2) {
        count.saturating_sub(1)
    } else {
        count
    });
    candidates.into_iter().collect()
}

/// Whether the same node has returned with another directory.
fn is_replaced(old: &VoterKey, members: &BTreeMap<VoterKey, MemberView>) -> bool {
    let is_new = |(member, view): (&VoterKey, &MemberView)| {
        member.id == old.id && member.dir != old.dir && view.is_alive && view.is_caught_up
    };
    members.get(old).is_none_or(|view| !view.is_alive) && members.iter().any(is_new)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    /// Node `id` with its directory number `dir`.
    fn key((id, dir): (i32, u128)) -> VoterKey {
        let dir = Uuid::from_u128(dir);
        VoterKey { id, dir }
    }

    fn set(keys: &[(i32, u128)]) -> BTreeSet<VoterKey> {
        keys.iter().copied().map(key).collect()
    }

    /// Members: node, directory, whether it is alive and caught up.
    fn change(voters: &[(i32, u128)], members: &[(i32, u128, bool)]) -> Option<Change> {
        let view = |ready| MemberView {
            is_alive: ready,
            is_caught_up: ready,
        };
        let members = members
            .iter()
            .map(|(id, dir, ready)| (key((*id, *dir)), view(*ready)));
        next_change(key(voters[0]), &[set(voters)], &members.collect())
    }

    #[test]
    fn second_and_third_member_get_their_votes_together() {
        assert_eq!(change(&[(1, 0)], &[(1, 0, true)]), None);
        assert_eq!(change(&[(1, 0)], &[(1, 0, true), (2, 0, true)]), None);
        let three = |ready| [(1, 0, true), (2, 0, true), (3, 0, ready)];
        assert_eq!(change(&[(1, 0)], &three(false)), None);
        let all = [(1, 0), (2, 0), (3, 0)];
        assert_eq!(
            change(&[(1, 0)], &three(true)),
            Some(Change::Voters(set(&all)))
        );
        assert_eq!(
            change(&all, &three(false)),
            None,
            "a silent voter keeps its vote"
        );
        let four = [(1, 0, true), (2, 0, true), (3, 0, false), (4, 0, true)];
        assert_eq!(change(&all, &four), None);
    }

    #[test]
    fn returned_node_replaces_its_old_member() {
        let members = [(1, 0, true), (2, 0, false), (2, 9, true), (3, 0, true)];
        assert_eq!(
            change(&[(1, 0), (2, 0), (3, 0)], &members),
            Some(Change::Voters(set(&[(1, 0), (2, 9), (3, 0)])))
        );
        assert_eq!(
            change(&[(1, 0), (2, 9), (3, 0)], &members),
            Some(Change::Remove(set(&[(2, 0)])))
        );
    }

    #[test]
    fn incomplete_change_is_completed() {
        let voters = [set(&[(1, 0)]), set(&[(1, 0), (2, 0), (3, 0)])];
        assert_eq!(
            next_change(key((1, 0)), &voters, &BTreeMap::new()),
            Some(Change::Voters(voters[1].clone()))
        );
    }

    #[test]
    fn removal_leaves_an_odd_number_of_voters() {
        let voters = [set(&[(1, 0), (2, 0), (3, 0)])];
        let ready = MemberView {
            is_alive: true,
            is_caught_up: true,
        };
        let mut members: BTreeMap<_, _> = voters[0].iter().map(|k| (*k, ready)).collect();
        assert_eq!(without(key((3, 0)), &voters, &members, 1), set(&[(3, 0)]));
        members.insert(key((4, 0)), ready);
        assert_eq!(
            without(key((3, 0)), &voters, &members, 1),
            set(&[(2, 0), (3, 0), (4, 0)])
        );
    }
}
