//! Decides who votes (decision 0036). The other members follow without a vote.
//!
//! The number of voters is odd, unless the operator has added or removed some. Two voters would be
//! worse than one, because the loss of either stops the quorum. So a second member gets its vote
//! together with the third.
//!
//! Invariants:
//! - most of the new voters are alive, and the leader is one of them
//! - the new voters tolerate as much as the old ones, unless the operator has asked for the change,
//!   or three voters survive any rack and five do not. During the change, raft needs a majority of
//!   both
//! - while nothing else changes, the changes end

mod cause;
mod seats;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use self::seats::{Aim, Seats};
use super::members::{Members, Rules};
use super::raft::VoterKey;
use klamm_base::ids::BrokerId;

pub type Voters = BTreeSet<VoterKey>;

#[derive(Debug, PartialEq, Eq)]
pub enum Change {
    /// The new voters, and the cause in words.
    Voters(Voters, String),
    /// The leader must lose its vote, so this voter continues as leader.
    LeadershipTransfer(VoterKey),
    /// These members have no vote and will not return.
    Remove(BTreeSet<VoterKey>),
}

/// Ends a change that an earlier leader could not complete. `voters` has several sets then.
pub fn completion(leader: VoterKey, voters: &[Voters]) -> Option<Change> {
    let [old, .., new] = voters else {
        return None;
    };
    let (voters, cause) = match new.contains(&leader) {
        true => (new, "an interrupted change is completed"),
        false => (old, "an interrupted change is undone"),
    };
    Some(Change::Voters(voters.clone(), cause.into()))
}

/// The next change that the leader must make, if any.
pub fn next_change(
    leader: VoterKey,
    current: &Voters,
    members: &Members,
    rules: &Rules,
) -> Option<Change> {
    let seats = Seats::new(leader, current, members, rules);
    let step = target(&seats).and_then(|(next, aim)| step_towards(&seats, next, aim));
    step.or_else(|| {
        let others = members.keys().filter(|key| !current.contains(key));
        let left: BTreeSet<VoterKey> = others
            .filter(|key| seats.is_replaced(key))
            .copied()
            .collect();
        (!left.is_empty()).then_some(Change::Remove(left))
    })
}

/// A deliberate bug: when voters are lost, the running ones lose their votes instead.
pub fn wrong_change(
    leader: VoterKey,
    current: &Voters,
    members: &Members,
    rules: &Rules,
) -> Option<Change> {
    let is_lost = |key: &VoterKey| {
        let view = members.get(key);
        view.is_some_and(|view| view.silent_for >= rules.timeout(key.id))
    };
    let mut next: Voters = current.iter().copied().filter(is_lost).collect();
    next.insert(leader);
    (next.len() > 1 && next != *current)
        .then(|| Change::Voters(next, "a voter does not answer".into()))
}

/// The voters after all changes. `None` if the rules would leave no live majority.
pub fn outcome(
    leader: VoterKey,
    current: &Voters,
    members: &Members,
    rules: &Rules,
) -> Option<Voters> {
    target(&Seats::new(leader, current, members, rules)).map(|(next, _)| next)
}

/// The voters without the node `id`, which is not the leader. `None` without a live majority.
pub fn without(
    leader: VoterKey,
    current: &Voters,
    members: &Members,
    rules: &Rules,
    id: BrokerId,
) -> Option<Voters> {
    let mut members = members.clone();
    members.retain(|key, _| key.id != id);
    let seats = Seats::new(leader, current, &members, rules);
    let next = seats.fill_with_leader(seats.size(), Aim::FewestChanges);
    seats.tolerance(&next).has_majority().then_some(next)
}

/// The voters that the cluster should have now.
fn target(seats: &Seats) -> Option<(Voters, Aim)> {
    let (size, current) = (seats.size(), seats.current);
    let is_ordered = size < current.len() || seats.breaks_a_rule();
    // More voters tolerate less if too many of them are in one rack.
    let same_size = (size > current.len() && !is_ordered).then_some(current.len());
    // A voter that is away for a moment must not lose its vote to a node that is as good.
    let best = seats.is_calm().then_some(Aim::Best);
    let aims = || best.into_iter().chain([Aim::FewestChanges]);
    let options = || {
        let sizes = [size].into_iter().chain(same_size);
        let all = sizes.flat_map(|size| aims().map(move |aim| (seats.fill(size, aim), aim)));
        all.filter(|(next, _)| seats.tolerance(next).has_majority())
    };
    let before = seats.tolerance(current);
    let safe = options().find(|(next, _)| seats.tolerance(next).is_at_least(before));
    safe.or_else(|| options().find(|_| is_ordered))
}

fn step_towards(seats: &Seats, next: Voters, aim: Aim) -> Option<Change> {
    let step = match next.contains(&seats.leader) {
        true => next.clone(),
        false => {
            let mut staying = next.intersection(seats.current);
            if let Some(successor) = staying.find(|voter| seats.is_ready(voter)) {
                return Some(Change::LeadershipTransfer(*successor));
            }
            // Only a voter can take the lead.
            match next.len() {
                ..3 => next.iter().copied().chain([seats.leader]).collect(),
                size => seats.fill_with_leader(size, aim),
            }
        }
    };
    let is_step = step != *seats.current && seats.tolerance(&step).has_majority();
    is_step.then(|| Change::Voters(step, cause::of(seats, &next)))
}
