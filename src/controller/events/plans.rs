//! The events of balancing: drained and leaving nodes, and the causes of planned moves. Pure.

use klamm_base::events::{Event, Kind};
use klamm_base::metadata::balance::{BalanceState, MoveCause};
use klamm_base::metadata::{MetadataImage, PartitionChange};

/// The nodes that a new state drains or resumes.
pub fn drain_events(new: &BalanceState, before: &MetadataImage) -> Vec<Event> {
    let old = &before.balance().state().drained;
    let changed = new.drained.symmetric_difference(old).map(|id| {
        let (kind, what) = match old.contains(id) {
            false => (
                Kind::NodeDrained,
                "was drained, so it is a partition leader only if no other replica can be",
            ),
            true => (
                Kind::NodeResumed,
                "was resumed, so it can be a partition leader again",
            ),
        };
        Event::new(kind, format!("Node {id} {what}.")).node(*id)
    });
    changed.collect()
}

/// The nodes that begin or cease to leave in a new state.
pub fn leaving_events(new: &BalanceState, before: &MetadataImage) -> Vec<Event> {
    let old = &before.balance().state().leaving;
    let changed = new.leaving.symmetric_difference(old).map(|id| {
        let (kind, what) = if old.contains(id) {
            (
                Kind::NodeStaying,
                "is no longer leaving, so it gets replicas again",
            )
        } else {
            (
                Kind::NodeLeaving,
                "is leaving, so its replicas move to other nodes",
            )
        };
        Event::new(kind, format!("Node {id} {what}.")).node(*id)
    });
    changed.collect()
}

/// Why the controller changes a partition by itself, if that is a step of a planned move. It continues
/// a sentence.
pub fn because(change: &PartitionChange, image: &MetadataImage) -> Option<&'static str> {
    let planned = (image.balance().moves()).get(&(change.topic_id, change.partition))?;
    if planned.added().any(|id| image.broker(id).is_none()) {
        return Some(", because a node of the reassignment was removed");
    }
    Some(match planned.cause {
        MoveCause::NewNode => {
            ", because partitions are being reassigned to a new node (auto.balance.enable)"
        }
        MoveCause::Rebalance => ", because `klamm cluster rebalance` planned it",
        MoveCause::Reassign => ", because `klamm topic reassign` requested it",
        MoveCause::Remove => ", because a node is leaving",
        MoveCause::Replicate => ", because `klamm topic replicate` requested it",
        MoveCause::Growth => ", because the cluster now has enough nodes for more replicas",
    })
}
