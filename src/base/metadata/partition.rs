//! The state of a partition, and the changes to it.
//!
//! Invariants:
//! - isr ⊆ replicas
//! - leader = NO_LEADER or leader ∈ isr
//! - elr ∩ isr = ∅
//! - directories.len() = replicas.len()
//! - every change raises the partition epoch by one; a change with a leader (even the same one)
//!   also raises the leader epoch by one

use std::sync::Arc;

use smallvec::SmallVec;
use uuid::Uuid;

use super::trash::Trim;
use super::uploads::Uploads;
use crate::ids::{BrokerId, LeaderEpoch, NO_LEADER, Offset, TopicId};

/// Broker ids. Up to four need no heap allocation; few partitions have more replicas.
pub type Replicas = SmallVec<BrokerId, 4>;
/// The log directory of each replica, in the order of the replicas.
pub type Directories = SmallVec<Uuid, 1>;

/// State of a partition (Kafka's `PartitionRegistration`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionRegistration {
    /// The brokers assigned to the partition. The first one is the preferred leader.
    pub replicas: Replicas,
    /// The log directory of each replica (KIP-858). Ids below 100 are reserved, see
    /// [`DIRECTORY_UNASSIGNED`](super::DIRECTORY_UNASSIGNED).
    pub directories: Directories,
    /// Replicas that hold every committed record.
    pub isr: Replicas,
    /// [`NO_LEADER`] if no replica may lead.
    pub leader: BrokerId,
    pub leader_epoch: LeaderEpoch,
    /// Raised by every change. AlterPartition compares it.
    pub partition_epoch: i32,
    /// Set by an unclean election until the leader reports that it has recovered (KIP-704).
    pub recovering: bool,
    /// DeleteRecords has deleted the records before this offset. Every leader starts its log there or
    /// later. Not maintained for partitions with one replica and no uploads.
    pub deleted_before: Offset,
    /// Fields that are empty for most partitions, boxed to save memory.
    rare: Option<Box<Rare>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Rare {
    elr: Replicas,
    last_known_elr: Replicas,
    adding: Replicas,
    removing: Replicas,
    successors: Replicas,
    uploads: Option<Arc<Uploads>>,
    trims: Vec<Trim>,
    renamed_in: LeaderEpoch,
}

/// Kafka's definition, for commands, metrics and the console. `replication_factor` leaves out the
/// replicas that a reassignment adds.
pub fn is_under_replicated(in_sync: usize, replication_factor: usize) -> bool {
    in_sync < replication_factor
}

impl PartitionRegistration {
    /// Creates a partition with epochs 0, led by the first broker in `isr`.
    pub fn new(replicas: Replicas, directories: Directories, isr: Replicas) -> Self {
        assert_eq!(
            replicas.len(),
            directories.len(),
            "one directory per replica"
        );
        let leader = isr.first().copied().unwrap_or(NO_LEADER);
        Self {
            replicas,
            directories,
            isr,
            leader,
            leader_epoch: 0,
            partition_epoch: 0,
            recovering: false,
            deleted_before: 0,
            rare: None,
        }
    }

    /// Eligible leader replicas: outside the ISR, but with every record below the high watermark
    /// (KIP-966).
    pub fn elr(&self) -> &[BrokerId] {
        self.rare.as_ref().map_or(&[], |r| &r.elr)
    }

    /// Replicas that would be in the ELR, but have stopped uncleanly. One that has been unfenced since
    /// has proven that it is complete.
    pub fn last_known_elr(&self) -> &[BrokerId] {
        self.rare.as_ref().map_or(&[], |r| &r.last_known_elr)
    }

    /// Replicas that the current reassignment adds (KIP-455).
    pub fn adding(&self) -> &[BrokerId] {
        self.rare.as_ref().map_or(&[], |r| &r.adding)
    }

    /// The number of replicas without those that are being added.
    pub fn settled_replicas(&self) -> usize {
        self.replicas.len() - self.adding().len()
    }

    /// The number of replicas after the current reassignment.
    pub fn target_replicas(&self) -> usize {
        self.replicas.len() - self.removing().len()
    }

    /// Replicas that the current reassignment removes (KIP-455).
    pub fn removing(&self) -> &[BrokerId] {
        self.rare.as_ref().map_or(&[], |r| &r.removing)
    }

    /// The replicas to which the leader is asked to hand over, the best first. Empty unless a planned change
    /// of the leader is waiting (decision 70).
    pub fn successors(&self) -> &[BrokerId] {
        self.rare.as_ref().map_or(&[], |r| &r.successors)
    }

    pub fn set_successors(&mut self, successors: Replicas) {
        let rare = self.rare.take().map(|rare| *rare).unwrap_or_default();
        self.keep(Rare { successors, ..rare });
    }

    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(self.isr.len(), self.settled_replicas())
    }

    pub fn is_reassigning(&self) -> bool {
        !self.adding().is_empty() || !self.removing().is_empty()
    }

    pub fn has_leader(&self) -> bool {
        self.leader != NO_LEADER
    }

    pub fn preferred_leader(&self) -> BrokerId {
        self.replicas.first().copied().unwrap_or(NO_LEADER)
    }

    /// The log directory of `broker`'s replica; `None` if it has no replica.
    pub fn directory_of(&self, broker: BrokerId) -> Option<Uuid> {
        let at = self.replicas.iter().position(|r| *r == broker)?;
        self.directories.get(at).copied()
    }

    /// Also ends a hand-over.
    pub fn set_rare(
        &mut self,
        elr: Replicas,
        last_known_elr: Replicas,
        adding: Replicas,
        removing: Replicas,
    ) {
        let rare = self.rare.take().map(|rare| *rare).unwrap_or_default();
        self.keep(Rare {
            elr,
            last_known_elr,
            adding,
            removing,
            successors: Replicas::new(),
            ..rare
        });
    }

    /// `None` before the first commit of an upload.
    pub fn uploads(&self) -> Option<&Arc<Uploads>> {
        self.rare.as_ref()?.uploads.as_ref()
    }

    pub fn set_uploads(&mut self, uploads: Option<Arc<Uploads>>) {
        let rare = self.rare.take().map(|rare| *rare).unwrap_or_default();
        self.keep(Rare { uploads, ..rare });
    }

    /// The deletions of records that can still be undone, the oldest first. Their offsets rise, and are above
    /// [`Self::deleted_before`].
    pub fn trims(&self) -> &[Trim] {
        self.rare.as_ref().map_or(&[], |r| &r.trims)
    }

    /// Clients see no record before this offset.
    pub fn hidden_before(&self) -> Offset {
        self.trims()
            .last()
            .map_or(self.deleted_before, |it| it.before)
    }

    /// The leader epoch that began when the topic last went to the trash or came back; 0 if it never did.
    pub fn renamed_in(&self) -> LeaderEpoch {
        self.rare.as_ref().map_or(0, |r| r.renamed_in)
    }

    pub fn set_trash(&mut self, trims: Vec<Trim>, renamed_in: LeaderEpoch) {
        let rare = self.rare.take().map(|rare| *rare).unwrap_or_default();
        self.keep(Rare {
            trims,
            renamed_in,
            ..rare
        });
    }

    /// The state after the topic has got another name. The new epoch fences the requests for the former one.
    pub(super) fn renamed(&self) -> Self {
        let mut renamed = self.merge(&PartitionChange {
            leader: Some(self.leader),
            ..PartitionChange::default()
        });
        renamed.set_trash(self.trims().to_vec(), renamed.leader_epoch);
        renamed
    }

    fn keep(&mut self, rare: Rare) {
        self.rare = (rare != Rare::default()).then(|| Box::new(rare));
    }

    /// Returns the state after `change`. Only this method computes epochs.
    pub fn merge(&self, change: &PartitionChange) -> Self {
        let pick = |new: &Option<Replicas>, old: &[BrokerId]| {
            new.clone().unwrap_or_else(|| Replicas::from(old))
        };
        let mut merged = Self {
            replicas: pick(&change.replicas, &self.replicas),
            directories: change
                .directories
                .clone()
                .unwrap_or_else(|| self.directories.clone()),
            isr: pick(&change.isr, &self.isr),
            leader: change.leader.unwrap_or(self.leader),
            leader_epoch: self.leader_epoch + i32::from(change.leader.is_some()),
            partition_epoch: self.partition_epoch + 1,
            recovering: change.recovering.unwrap_or(self.recovering),
            deleted_before: change.deleted_before.unwrap_or(self.deleted_before),
            rare: None,
        };
        let is_same_leader = merged.leader == self.leader;
        let successors = if is_same_leader {
            self.successors()
        } else {
            &[]
        };
        let trims = change.trims.as_deref().unwrap_or(self.trims()).iter();
        let trims = trims.filter(|it| it.before > merged.deleted_before);
        let trims = trims.copied().collect();
        merged.keep(Rare {
            elr: pick(&change.elr, self.elr()),
            last_known_elr: pick(&change.last_known_elr, self.last_known_elr()),
            adding: pick(&change.adding, self.adding()),
            removing: pick(&change.removing, self.removing()),
            successors: pick(&change.successors, successors),
            uploads: change.uploads.as_ref().or(self.uploads()).cloned(),
            trims,
            renamed_in: self.renamed_in(),
        });
        merged
    }

    /// Describes the first violated invariant; `None` if all hold.
    pub fn broken_invariant(&self) -> Option<&'static str> {
        if self.directories.len() != self.replicas.len() {
            return Some("the numbers of directories and replicas differ");
        }
        if !self.isr.iter().all(|b| self.replicas.contains(b)) {
            return Some("a broker in the ISR has no replica");
        }
        if self.has_leader() && !self.isr.contains(&self.leader) {
            return Some("the leader is not in the ISR");
        }
        if self.elr().iter().any(|b| self.isr.contains(b)) {
            return Some("a replica is in both ISR and ELR");
        }
        self.uploads()?.broken_invariant()
    }
}

/// A change of a partition; `None` keeps a field (Kafka's `PartitionChangeRecord`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionChange {
    pub topic_id: TopicId,
    pub partition: i32,
    pub isr: Option<Replicas>,
    /// `Some` raises the leader epoch, even for the current leader.
    pub leader: Option<BrokerId>,
    pub replicas: Option<Replicas>,
    pub directories: Option<Directories>,
    pub removing: Option<Replicas>,
    pub adding: Option<Replicas>,
    pub elr: Option<Replicas>,
    pub last_known_elr: Option<Replicas>,
    /// `None` keeps them only if the leader stays.
    pub successors: Option<Replicas>,
    pub recovering: Option<bool>,
    pub deleted_before: Option<Offset>,
    pub uploads: Option<Arc<Uploads>>,
    pub trims: Option<Vec<Trim>>,
}

impl PartitionChange {
    pub fn is_empty(&self) -> bool {
        let Self {
            topic_id: _,
            partition: _,
            isr,
            leader,
            replicas,
            directories,
            removing,
            adding,
            elr,
            last_known_elr,
            successors,
            recovering,
            deleted_before,
            uploads,
            trims,
        } = self;
        isr.is_none()
            && leader.is_none()
            && replicas.is_none()
            && directories.is_none()
            && removing.is_none()
            && adding.is_none()
            && elr.is_none()
            && last_known_elr.is_none()
            && successors.is_none()
            && recovering.is_none()
            && deleted_before.is_none()
            && uploads.is_none()
            && trims.is_none()
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn partition() -> PartitionRegistration {
        PartitionRegistration::new(
            [1, 2, 3].into(),
            [Uuid::from_u128(100); 3].into(),
            [1, 2, 3].into(),
        )
    }

    #[test]
    fn changes_raise_the_partition_epoch_and_with_a_leader_the_leader_epoch() {
        let shrunk = partition().merge(&PartitionChange {
            isr: Some([1, 3].into()),
            ..Default::default()
        });
        assert_eq!(
            (shrunk.leader, shrunk.leader_epoch, shrunk.partition_epoch),
            (1, 0, 1)
        );
        let same = shrunk.merge(&PartitionChange {
            leader: Some(1),
            ..Default::default()
        });
        assert_eq!(
            (same.leader, same.leader_epoch, same.partition_epoch),
            (1, 1, 2)
        );
    }

    #[test]
    fn empty_rare_lists_are_not_allocated() {
        let with = partition().merge(&PartitionChange {
            elr: Some([2].into()),
            isr: Some([1, 3].into()),
            ..Default::default()
        });
        assert_eq!(with.elr(), [2]);
        let without = with.merge(&PartitionChange {
            elr: Some([].into()),
            ..Default::default()
        });
        assert!(without.rare.is_none() && without.elr().is_empty());
        assert!(std::mem::size_of::<PartitionRegistration>() <= 104);
    }

    #[test]
    fn violated_invariants_are_described() {
        assert_eq!(partition().broken_invariant(), None);
        let outside = partition().merge(&PartitionChange {
            isr: Some([1, 4].into()),
            ..Default::default()
        });
        assert_eq!(
            outside.broken_invariant(),
            Some("a broker in the ISR has no replica")
        );
        let foreign = partition().merge(&PartitionChange {
            isr: Some([2].into()),
            ..Default::default()
        });
        assert_eq!(
            foreign.broken_invariant(),
            Some("the leader is not in the ISR")
        );
    }
}
