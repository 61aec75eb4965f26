//! Checks the invariants in the header of [the builder](super) on every change that it builds.

use super::{LeaderState, PartitionChangeBuilder};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{PartitionChange, PartitionRegistration};

impl PartitionChangeBuilder<'_> {
    /// `leader_ran` is [`Self::leader_runs`] before the election.
    pub(super) fn assert_invariants(
        &self,
        change: &PartitionChange,
        requested_isr: &[BrokerId],
        leader_ran: bool,
    ) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (before, after) = (self.partition, &self.partition.merge(change));
        let check = |holds: bool, invariant: &str| {
            assert!(holds, "{invariant}: {before:?} became {after:?}");
        };
        if let Some(broken) = after.broken_invariant() {
            check(false, broken);
        }
        check(
            self.elr_enabled || change.isr.as_ref().is_none_or(|isr| !isr.is_empty()),
            "without ELR, the ISR never becomes empty",
        );
        let required = self.min_isr.required(after.settled_replicas());
        if self.elr_enabled && after.has_leader() && after.isr.len() >= required {
            check(
                after.elr().is_empty() && after.last_known_elr().is_empty(),
                "the ELR and the last known ELR are empty while the leader commits records",
            );
        }
        if after.leader == before.leader || has_bug(Bug::DrainElectsAnyReplica) {
            return;
        }
        if leader_ran {
            let is_stopping = self.leader_state == LeaderState::Stopping;
            check(
                self.caught_up == Some(after.leader) || is_stopping,
                "a running leader is replaced only at its own request",
            );
        }
        if after.has_leader() {
            check((self.acceptable)(after.leader), "the new leader is active");
            check(
                self.is_proven(after, requested_isr)
                    || (after.recovering && after.isr[..] == [after.leader]),
                "a leader that may lack committed records is recovering, and alone in the ISR",
            );
        }
    }

    /// Whether the new leader has every committed record.
    fn is_proven(&self, after: &PartitionRegistration, requested_isr: &[BrokerId]) -> bool {
        let before = self.partition;
        let was_eligible =
            before.isr.contains(&after.leader) || before.elr().contains(&after.leader);
        // The previous leader may add its successor to the ISR in the same request.
        let has_joined = requested_isr.contains(&after.leader);
        let has_best_log = self
            .compared
            .is_some_and(|it| it.leader == after.leader && !it.unclean);
        was_eligible || has_joined || has_best_log
    }
}
