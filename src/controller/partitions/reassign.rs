//! AlterPartitionReassignments: v0–1 (`ReplicationControlManager.alterPartitionReassignments`,
//! KIP-455). Moves replicas to other brokers, changes the replication factor, or cancels both. v1
//! adds the option to forbid a new replication factor (KIP-860).
//!
//! A reassignment first adds the new replicas and keeps the old ones. The builder of partition
//! changes completes it as soon as the new replicas are in the ISR.
//!
//! Invariants:
//! - `replicas` − `adding` is the assignment that a cancellation restores
//! - `replicas` − `removing` is the target
//! - a request for a partition that is already being reassigned keeps the first of the two and
//!   replaces the second. Kafka's controller forgets the first; a cancellation then keeps replicas
//!   that were only on their way

use std::collections::{BTreeSet, HashSet};

use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use super::leader_and_isr::TopicScope;
use super::partition_change::LeaderState;
use crate::Controller;
use crate::balance_notes::{changes_factor, note_assignment, note_chosen_factors};
use crate::decision::{Decision, code_and_text};
use crate::partitions::manual_assignment::{check_manual_assignment, check_uncordoned};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{
    MetadataImage, MetadataRecord, PartitionRegistration, Replicas, TopicImage,
};

impl Controller {
    pub fn alter_partition_reassignments(
        &mut self,
        draft: &MetadataImage,
        request: &AlterPartitionReassignmentsRequest,
    ) -> Decision<AlterPartitionReassignmentsResponse> {
        let mut records = Vec::new();
        let (mut seen, mut chosen) = (HashSet::new(), BTreeSet::new());
        let mut responses = Vec::new();
        for asked in &request.topics {
            let name = &*asked.name.0;
            let scope = draft.topic(name).map(|topic| self.scope(draft, topic));
            let partitions = asked.partitions.iter().map(|partition| {
                let index = partition.partition_index;
                let target: Option<Replicas> = partition
                    .replicas
                    .as_ref()
                    .map(|ids| ids.iter().map(|id| id.0).collect());
                let outcome = match &scope {
                    None => Err(ApiError::new(
                        ErrorCode::UnknownTopicOrPartition,
                        format!("Unable to find a topic named {name}."),
                    )),
                    // The second change would not see the first one.
                    Some(_) if !seen.insert((name, index)) => Err(ApiError::new(
                        ErrorCode::InvalidRequest,
                        format!("The request has partition {name}:{index} more than once."),
                    )),
                    Some(scope) => alter(
                        scope,
                        index,
                        target.as_deref(),
                        request.allow_replication_factor_change,
                    ),
                };
                if let (Some(scope), Ok(_)) = (&scope, &outcome) {
                    records.extend(note_assignment(draft, scope.topic.id, index));
                    if changes_factor(draft, scope.topic, index, target.as_deref()) {
                        chosen.insert(scope.topic.id);
                    }
                }
                let outcome = outcome.map(|record| records.extend(record));
                if let Err(error) = &outcome {
                    tracing::info!(topic = name, partition = index, %error, "rejected a reassignment");
                }
                let (code, text) = code_and_text(&outcome);
                ReassignablePartitionResponse::default()
                    .with_partition_index(index)
                    .with_error_code(code)
                    .with_error_message(text)
            });
            responses.push(
                ReassignableTopicResponse::default()
                    .with_partitions(partitions.collect())
                    .with_name(asked.name.clone()),
            );
        }
        records.splice(..0, note_chosen_factors(draft, chosen));
        // Partitions are independent of each other, so a request may have any number of them.
        Decision::divisible(
            records,
            AlterPartitionReassignmentsResponse::default()
                .with_allow_replication_factor_change(request.allow_replication_factor_change)
                .with_error_message(None)
                .with_responses(responses),
        )
    }

    /// Starts a reassignment that the controller itself has decided. `None` if nothing changes.
    ///
    /// # Errors
    /// Those of AlterPartitionReassignments.
    pub(crate) fn start_reassignment(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        partition: i32,
        target: &[BrokerId],
    ) -> Result<Option<MetadataRecord>, ApiError> {
        alter(&self.scope(draft, topic), partition, Some(target), true)
    }

    /// Cancels a reassignment that the controller has started, and restores the order of `before`.
    /// `None` if only the new replicas have all records, even if the topic allows to lose them.
    pub(crate) fn undo_move(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        index: i32,
        before: &[BrokerId],
    ) -> Option<MetadataRecord> {
        let partition = topic.partition(index)?;
        let is_complete = |id| partition.isr.contains(id) || partition.elr().contains(id);
        before.iter().any(is_complete).then_some(())?;
        cancel(&self.scope(draft, topic), index, partition, before).ok()?
    }
}

/// Returns the change of one partition, if there is any. Without a target, cancels the
/// reassignment.
fn alter(
    scope: &TopicScope<'_>,
    index: i32,
    target: Option<&[BrokerId]>,
    allow_factor_change: bool,
) -> Result<Option<MetadataRecord>, ApiError> {
    let partition = scope.topic.partition(index).ok_or_else(|| {
        ApiError::new(
            ErrorCode::UnknownTopicOrPartition,
            format!("Unable to find partition {}:{index}.", scope.topic.name),
        )
    })?;
    let Some(target) = target else {
        let planned = scope.draft.balance().moves().get(&(scope.topic.id, index));
        return match planned {
            // The move waits in the queue, from which the caller removes it.
            Some(planned)
                if !partition.is_reassigning() && partition.replicas == planned.before =>
            {
                Ok(None)
            }
            Some(planned) => cancel(scope, index, partition, &planned.before),
            None => cancel(scope, index, partition, &[]),
        };
    };
    check_manual_assignment(scope.draft, target, None)?;
    check_uncordoned(scope.draft, &without(target, &partition.replicas))?;
    let factor = partition.target_replicas();
    if !allow_factor_change && factor != target.len() {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!(
                "The replication factor is changed from {factor} to {}",
                target.len()
            ),
        ));
    }
    Ok(start(scope, index, partition, target))
}

fn start(
    scope: &TopicScope<'_>,
    index: i32,
    partition: &PartitionRegistration,
    target: &[BrokerId],
) -> Option<MetadataRecord> {
    let original = without(&partition.replicas, partition.adding());
    // Replicas of an earlier target that have no committed records to offer can go at once.
    let is_needed = |id: &BrokerId| {
        original.contains(id) || partition.isr.contains(id) || partition.elr().contains(id)
    };
    let mut removing = without(&partition.replicas, target);
    removing.retain(|id| is_needed(id));
    removing.sort();
    let mut replicas = Replicas::from(target);
    replicas.extend(&removing);
    let adding = without(&replicas, &original);
    let active = |id| scope.draft.is_active(id);
    scope.change(index, partition, active, |builder| {
        builder.assignment(replicas, adding, removing)
    })
}

/// The remaining replicas are sorted as in `order`, if it is not empty.
fn cancel(
    scope: &TopicScope<'_>,
    index: i32,
    partition: &PartitionRegistration,
    order: &[BrokerId],
) -> Result<Option<MetadataRecord>, ApiError> {
    if !partition.is_reassigning() {
        return Err(ApiError::new(
            ErrorCode::NoReassignmentInProgress,
            "No partition reassignment is in progress.",
        ));
    }
    let adding = partition.adding();
    let mut replicas = without(&partition.replicas, adding);
    replicas.sort_by_key(|id| order.iter().position(|it| it == id));
    let mut isr = without(&partition.isr, adding);
    let is_complete = |id: &BrokerId| partition.isr.contains(id) || partition.elr().contains(id);
    // Only the new replicas have all committed records.
    let unclean = partition.replicas.iter().any(is_complete) && !replicas.iter().any(is_complete);
    if !unclean
        && adding.contains(&partition.leader)
        && scope.leader_state(partition) != LeaderState::Replaceable
    {
        // The leader can go only after its leadership transfer, so the replicas move back.
        return Ok(start(scope, index, partition, &replicas));
    }
    if unclean {
        if !scope.is_unclean_allowed() {
            return Err(ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "Unable to revert partition assignment for {}:{index} because it would require an unclean leader election.",
                    scope.topic.name
                ),
            ));
        }
        isr.extend(replicas.first().copied());
    }
    let active = |id| scope.draft.is_active(id);
    Ok(scope.change(index, partition, active, |builder| {
        builder
            .election(scope.election())
            .isr(isr)
            .recovering(unclean || partition.recovering)
            .assignment(replicas, Replicas::new(), Replicas::new())
    }))
}

fn without(ids: &[BrokerId], excluded: &[BrokerId]) -> Replicas {
    let stays = |id: &BrokerId| !excluded.contains(id);
    ids.iter().copied().filter(stays).collect()
}
