//! The events of partitions: leaders, in-sync replicas and moves. All partitions to which a decision
//! does the same share one event. Pure.

use std::collections::{BTreeMap, BTreeSet};

use klamm_base::events::{Event, Kind, Topics};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, PartitionChange, PartitionRegistration};

/// Number of nodes that a sentence names.
const NAMED: usize = 5;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum What {
    /// The moves begin later, in decisions that have no client.
    Planned,
    MoveBegun,
    MoveCancelled,
    /// A change of the replicas that had nothing to copy.
    ReplicasSet,
    Expanded(BrokerId),
    MoveEnded,
    /// The leader changes later, in a decision that has no client.
    LeadershipTransfer,
    LeaderMoved,
    LeaderDrained,
    LeaderPreferred,
    Unclean,
    Elected,
    Leaderless,
    Shrunk(BrokerId),
}

/// The partitions of an event, and the nodes that have lost or gained something.
#[derive(Default)]
struct Affected {
    topics: Topics,
    from: BTreeSet<BrokerId>,
    to: BTreeSet<BrokerId>,
}

/// By what happens, and by the cause if it is not that of the whole decision.
#[derive(Default)]
pub struct PartitionEvents(BTreeMap<(What, Option<&'static str>), Affected>);

impl PartitionEvents {
    pub fn add_planned(&mut self, topic: &str, partition: i32) {
        let affected = self.0.entry((What::Planned, None)).or_default();
        affected.topics.add(topic, Some(partition));
    }

    pub fn add(
        &mut self,
        change: &PartitionChange,
        image: &MetadataImage,
        because: Option<&'static str>,
    ) {
        let Some(topic) = image.topic_by_id(change.topic_id) else {
            return;
        };
        let Some(old) = topic.partition(change.partition) else {
            return;
        };
        let new = old.merge(change);
        let mut note = |what, from: &[BrokerId], to: &[BrokerId]| {
            let affected = self.0.entry((what, because)).or_default();
            affected.topics.add(&topic.name, Some(change.partition));
            affected.from.extend(from.iter().filter(|id| **id >= 0));
            affected.to.extend(to.iter().filter(|id| **id >= 0));
        };
        let moved = move_of(old, &new);
        match moved {
            Some(What::MoveBegun) => note(What::MoveBegun, new.removing(), new.adding()),
            Some(What::ReplicasSet) => {
                let mut removed = old.replicas.clone();
                removed.retain(|id| !new.replicas.contains(id));
                note(What::ReplicasSet, &removed, &new.replicas);
            }
            Some(what) => note(what, old.removing(), old.adding()),
            None => {}
        }
        if new.leader != old.leader {
            // A leader that has failed or stops leaves the ISR.
            let is_transfer =
                old.successors().contains(&new.leader) && new.isr.contains(&old.leader);
            let what = match (new.has_leader(), change.recovering, moved) {
                (false, _, _) => What::Leaderless,
                (_, Some(true), _) => What::Unclean,
                (_, _, Some(What::MoveEnded)) => What::LeaderMoved,
                _ if is_transfer && old.removing().contains(&old.leader) => What::LeaderMoved,
                _ if image.balance().is_drained(old.leader) && new.isr.contains(&old.leader) => {
                    What::LeaderDrained
                }
                _ if is_transfer => What::LeaderPreferred,
                _ => What::Elected,
            };
            note(what, &[old.leader], &[new.leader]);
        }
        // The other leadership transfers have their events: a stop, a drain or a move.
        let is_requested = new.successors() == [new.preferred_leader()]
            && image.is_active(new.leader)
            && !image.balance().is_drained(new.leader)
            && !new.is_reassigning();
        if is_requested && old.successors().is_empty() {
            note(What::LeadershipTransfer, &[new.leader], new.successors());
        }
        let has_left = |id: &&BrokerId| !new.isr.contains(id) && new.replicas.contains(id);
        for id in old.isr.iter().filter(has_left) {
            note(What::Shrunk(*id), &[*id], &[]);
        }
        // A new leader joins by its election, and the last replica of a move by ending it.
        let has_joined = |id: &&BrokerId| !old.isr.contains(id) && **id != new.leader;
        for id in new.isr.iter().filter(has_joined) {
            if moved != Some(What::MoveEnded) {
                note(What::Expanded(*id), &[], &[*id]);
            }
        }
    }

    /// `because` continues each sentence that has no cause of its own.
    pub fn finish(self, because: &str) -> impl Iterator<Item = Event> {
        self.0.into_iter().map(move |((what, own), affected)| {
            let (kind, message) = sentence(what, &affected, own.unwrap_or(because));
            Event {
                nodes: affected.from.union(&affected.to).copied().collect(),
                topics: affected.topics,
                ..Event::new(kind, message)
            }
        })
    }
}

fn move_of(old: &PartitionRegistration, new: &PartitionRegistration) -> Option<What> {
    if new.is_reassigning() {
        let is_same = (old.adding(), old.removing()) == (new.adding(), new.removing());
        return (!is_same).then_some(What::MoveBegun);
    }
    if !old.is_reassigning() {
        return (old.replicas != new.replicas).then_some(What::ReplicasSet);
    }
    let stays = |id| new.replicas.contains(id);
    match old.adding().iter().all(stays) && !old.removing().iter().any(stays) {
        true => Some(What::MoveEnded),
        false => Some(What::MoveCancelled),
    }
}

fn sentence(what: What, affected: &Affected, because: &str) -> (Kind, String) {
    let from = nodes(" from", &affected.from);
    let to = nodes(" to", &affected.to);
    let (kind, text) = match what {
        What::Planned => (
            Kind::MoveBegun,
            format!("A rebalance of replicas and leaders was planned{because}"),
        ),
        What::MoveBegun if affected.to.is_empty() => (
            Kind::MoveBegun,
            format!("The removal of replicas{from} began{because}"),
        ),
        What::MoveEnded if affected.to.is_empty() => (
            Kind::MoveEnded,
            format!("Replicas were removed{from}, because the others have the records on disk"),
        ),
        What::MoveBegun => (
            Kind::MoveBegun,
            format!("The reassignment of replicas{from}{to} began{because}"),
        ),
        What::MoveCancelled => (
            Kind::MoveCancelled,
            format!("The reassignment of replicas{from}{to} was canceled{because}"),
        ),
        What::ReplicasSet => (
            Kind::MoveEnded,
            format!("The replicas were set{to}{because}. Nothing had to be copied"),
        ),
        What::MoveEnded => (
            Kind::MoveEnded,
            format!(
                "The reassignment of replicas{from}{to} ended, because the new replicas are in sync"
            ),
        ),
        What::LeadershipTransfer => (
            Kind::HandOverBegun,
            format!("A hand-over{from}{to} began{because}"),
        ),
        What::LeaderMoved => (
            Kind::LeaderElected,
            format!("The leader changed{from}{to}, because the leader's replica was reassigned"),
        ),
        What::LeaderDrained => (
            Kind::LeaderElected,
            format!("The leader changed{from}{to}, because the previous leader is drained"),
        ),
        What::LeaderPreferred => (
            Kind::LeaderElected,
            format!("The leader changed{from}{to}, because the preferred replica has caught up"),
        ),
        What::Elected => (
            Kind::LeaderElected,
            format!("The leader changed{from}{to}{because}"),
        ),
        What::Unclean => (
            Kind::UncleanElection,
            format!(
                "The leader changed{from}{to} in an unclean election{because}. Acknowledged records may be lost"
            ),
        ),
        What::Leaderless => (
            Kind::LeaderLost,
            format!("Partitions lost their leader{because}. No other replica can lead"),
        ),
        What::Shrunk(id) => (
            Kind::IsrShrunk,
            format!("Node {id} left the in-sync replicas{because}"),
        ),
        What::Expanded(id) => (
            Kind::IsrExpanded,
            format!(
                "Node {id} joined the in-sync replicas, because it has caught up with the leader"
            ),
        ),
    };
    (kind, text + ".")
}

/// ` from node 1`, ` to nodes 1, 2, 3, 4, 5 and 7 more`, or nothing.
fn nodes(preposition: &str, ids: &BTreeSet<BrokerId>) -> String {
    let named: Vec<String> = ids.iter().take(NAMED).map(ToString::to_string).collect();
    let named = named.join(", ");
    match ids.len() {
        0 => String::new(),
        1 => format!("{preposition} node {named}"),
        2..=NAMED => format!("{preposition} nodes {named}"),
        count => format!("{preposition} nodes {named} and {} more", count - NAMED),
    }
}
