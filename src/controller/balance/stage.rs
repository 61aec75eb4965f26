//! How far a planned move is. This follows from its partition, so a new controller needs no other state
//! to continue.

use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::balance::{MoveCause, PlannedMove};
use klamm_base::metadata::{MetadataImage, PartitionRegistration, TopicImage};
use klamm_protocol::balance::RequestedMove;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stage {
    Waiting,
    Copying,
    /// The partition has its new replicas. Its preferred leader may not lead yet.
    Copied,
    /// The leader is handing over to the preferred one.
    HandingOver,
    /// Something else has changed the replicas.
    Superseded,
}

/// The move from the replicas that its plan has assumed.
pub fn as_planned(asked: &RequestedMove, cause: MoveCause) -> PlannedMove {
    PlannedMove {
        cause,
        before: asked.before.iter().copied().collect(),
        replicas: asked.replicas.iter().copied().collect(),
        bytes: asked.bytes,
    }
}

/// A planned move with its partition.
pub struct Queued<'a> {
    pub topic: &'a TopicImage,
    pub index: i32,
    pub partition: &'a PartitionRegistration,
    pub planned: &'a PlannedMove,
}

impl<'a> Queued<'a> {
    /// `None` if the topic was deleted.
    pub fn of(
        image: &'a MetadataImage,
        (topic_id, index): (TopicId, i32),
        planned: &'a PlannedMove,
    ) -> Option<Self> {
        let topic = image.topic_by_id(topic_id)?;
        Some(Self {
            topic,
            index,
            partition: topic.partition(index)?,
            planned,
        })
    }

    pub fn stage(&self) -> Stage {
        let (partition, planned) = (self.partition, self.planned);
        let stays = |id: &&BrokerId| !partition.removing().contains(id);
        let is_target = partition
            .replicas
            .iter()
            .filter(stays)
            .eq(&planned.replicas);
        match (is_target, partition.is_reassigning()) {
            (true, true) => Stage::Copying,
            (true, false) if partition.successors() == [partition.preferred_leader()] => {
                Stage::HandingOver
            }
            (true, false) => Stage::Copied,
            (false, false) if partition.replicas == planned.before => Stage::Waiting,
            (false, _) => Stage::Superseded,
        }
    }

    /// The nodes that copy the partition, and the one that they copy from.
    pub fn busy_nodes(&self) -> impl Iterator<Item = BrokerId> {
        let source = self.planned.added().next().map(|_| self.partition.leader);
        self.planned.added().chain(source)
    }

    /// Whether the move replaces a replica on a node that is being removed, and does not run.
    pub fn replaces_lost_replica(&self, image: &MetadataImage) -> bool {
        let mut dropped = self.planned.dropped();
        dropped.any(|id| image.balance().is_leaving(id) && !image.is_active(id))
    }

    /// The nodes that hold up the move. Every copy needs a leader. A copy that only balances also waits
    /// until all replicas are in sync, so that it does not compete with the recovery of a node.
    pub fn awaited(&self, image: &MetadataImage) -> impl Iterator<Item = BrokerId> {
        let planned = self.planned;
        let is_waiting = self.stage() == Stage::Waiting;
        // The removal of a node relies on the earlier moves that take its replicas.
        let is_required = planned.dropped().any(|id| image.balance().is_leaving(id));
        let is_patient = is_waiting && planned.cause.is_balancing() && !is_required;
        // A partition that gets fewer replicas waits for all that remain (`partition_change/`).
        let shrinks = !is_waiting && planned.replicas.len() < planned.before.len();
        let is_unfit = move |id: &BrokerId| {
            let is_new = !planned.before.contains(id);
            let is_drained = is_patient && image.balance().is_drained(*id);
            ((is_new || shrinks) && !image.is_active(*id)) || (is_new && is_drained)
        };
        let copies = planned.added().next().is_some();
        let is_needed = copies && (is_patient || !self.partition.has_leader());
        let is_behind = move |id: &BrokerId| is_needed && !self.partition.isr.contains(id);
        let behind = planned.before.iter().copied().filter(is_behind);
        planned
            .replicas
            .iter()
            .copied()
            .filter(is_unfit)
            .chain(behind)
    }
}
