//! Planned changes of the leader (decision 70). The controller names successors, and elects one when the
//! leader reports that this replica has its log end.
//!
//! Invariant: every change of a partition computes its successors again, so they end with their reason. Only a
//! preferred election has no other trace in the metadata.

use super::{Election, PartitionChangeBuilder};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, NO_LEADER};
use klamm_base::metadata::{PartitionChange, Replicas};

/// Whether the present leader takes part in a change of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaderState {
    /// It has failed. An election replaces it at once.
    Replaceable,
    Running,
    /// In a controlled shutdown. It leads only until it has handed over.
    Stopping,
}

impl PartitionChangeBuilder<'_> {
    pub fn leader_state(mut self, state: LeaderState) -> Self {
        self.leader_state = state;
        self
    }

    /// The leader holds new appends, and this replica has the earlier ones.
    pub fn caught_up(mut self, successor: Option<BrokerId>) -> Self {
        self.caught_up = successor;
        self
    }

    /// Whether the leader may still acknowledge records after this change.
    pub(super) fn leader_runs(&self) -> bool {
        self.leader_state != LeaderState::Replaceable && self.isr.contains(&self.partition.leader)
    }

    /// The next leader, if the present one runs. A stopping leader leaves the ISR with its lead.
    pub(super) fn plan_leader(&mut self) -> Option<BrokerId> {
        if !self.leader_runs() {
            return None;
        }
        let present = self.partition.leader;
        if has_bug(Bug::DrainElectsAnyReplica) && self.drained.contains(&present) {
            let is_behind = |r: &&BrokerId| !self.isr.contains(r) && (self.acceptable)(**r);
            if let Some(behind) = self.replicas.iter().find(is_behind) {
                return Some(*behind);
            }
        }
        let successors = self.successors_of(present);
        let is_stopping = self.leader_state == LeaderState::Stopping;
        // A stop that must go on takes the most complete follower, even a drained one.
        let is_wanted = |id: BrokerId| is_stopping || successors.contains(&id);
        let next = match self.caught_up {
            Some(id) if id != present && self.may_lead(id) && is_wanted(id) => Some(id),
            _ if is_stopping && successors.is_empty() => None,
            _ => return Some(present),
        };
        // Without ELR, an empty ISR is not written, so the failed followers would stay in it.
        if is_stopping && (self.elr_enabled || self.isr.len() > 1) {
            self.isr.retain(|id| *id != present);
        }
        next
    }

    /// Call it after the election.
    pub(super) fn set_successors(&self, change: &mut PartitionChange) {
        let leader = change.leader.unwrap_or(self.partition.leader);
        let successors = if self.leader_state == LeaderState::Replaceable || leader == NO_LEADER {
            Replicas::new()
        } else {
            self.successors_of(leader)
        };
        debug_assert!(
            successors
                .iter()
                .all(|id| *id != leader && self.replicas.contains(id)),
            "a successor is another replica"
        );
        // A new leader begins without successors.
        let is_same_leader = leader == self.partition.leader;
        let before = if is_same_leader {
            self.partition.successors()
        } else {
            &[]
        };
        if successors[..] != *before {
            change.successors = Some(successors);
        }
    }

    /// The replicas that should lead instead of `leader`.
    fn successors_of(&self, leader: BrokerId) -> Replicas {
        let others = self.replicas.iter().copied().filter(|id| *id != leader);
        let eligible: Replicas = others.clone().filter(|id| self.may_lead(*id)).collect();
        let mut undrained = eligible.clone();
        undrained.retain(|id| !self.drained.contains(id));
        let is_stopping =
            self.leader_state == LeaderState::Stopping && leader == self.partition.leader;
        let is_removed = self.needs_staying_leader && self.removing.contains(&leader);
        if is_stopping && eligible.is_empty() {
            // They would be elected without the records that only the leader has, so they must catch up first.
            let is_electable =
                |id: &BrokerId| self.partition.isr.contains(id) || self.elr.contains(id);
            return others
                .filter(|id| is_electable(id) && (self.acceptable)(*id))
                .collect();
        }
        if (is_stopping || is_removed) && undrained.is_empty() {
            return eligible;
        }
        if is_stopping || is_removed || self.drained.contains(&leader) {
            return undrained;
        }
        let preferred = self.replicas[0];
        let is_requested =
            self.election == Election::Preferred || self.partition.successors() == [preferred];
        undrained.retain(|id| is_requested && *id == preferred);
        undrained
    }
}
