//! Says in words why the voters change.

use std::collections::BTreeSet;

use super::seats::Seats;
use crate::quorum::raft::VoterKey;
use klamm_base::metadata::Roles;

/// Why the current voters become `next`.
pub fn of(seats: &Seats, next: &BTreeSet<VoterKey>) -> String {
    let leaving = seats.current.difference(next);
    let joining = next.difference(seats.current);
    let leaving = leaving.filter_map(|voter| of_leaving(seats, voter));
    let joining = joining.filter_map(|voter| of_joining(seats, voter));
    let causes: Vec<String> = leaving.chain(joining).collect();
    if !causes.is_empty() {
        return causes.join(", and ");
    }
    match next.len().cmp(&seats.current.len()) {
        std::cmp::Ordering::Equal => "the new voters are spread better over the racks".into(),
        std::cmp::Ordering::Less if seats.rules.count > 3 && seats.has_racks_only_for_three() => {
            "three voters survive the loss of any rack, and five would not".into()
        }
        std::cmp::Ordering::Less => format!("cluster.voters is {}", seats.rules.count),
        std::cmp::Ordering::Greater => format!(
            "cluster.voters is {}, and enough nodes are ready for {}",
            seats.rules.count,
            next.len()
        ),
    }
}

fn of_leaving(seats: &Seats, voter: &VoterKey) -> Option<String> {
    let id = voter.id;
    Some(if seats.rules.roles(id) == Roles::Broker {
        format!("node {id} has process.roles=broker")
    } else if !seats.may_vote(voter) {
        format!("an operator has removed node {id} from the voters")
    } else if seats.is_replaced(voter) {
        format!("node {id} has returned with a new disk")
    } else if seats.is_lost(voter) {
        let seconds = seats.view(voter).silent_for.as_secs();
        format!("node {id} has not answered for {seconds} s")
    } else {
        return None;
    })
}

fn of_joining(seats: &Seats, voter: &VoterKey) -> Option<String> {
    let id = voter.id;
    if seats.is_seated(voter) {
        None
    } else if seats.is_added_by_hand(voter) {
        Some(format!("an operator has added node {id} to the voters"))
    } else {
        let is_preferred = seats.rules.roles(id) == Roles::Controller;
        is_preferred.then(|| format!("node {id} has process.roles=controller"))
    }
}
