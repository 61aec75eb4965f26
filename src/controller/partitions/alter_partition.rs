//! AlterPartition: v2–3 (`ReplicationControlManager.alterPartition`, KIP-497, KIP-841, KIP-903).
//! The leader of a partition requests a change of its ISR. v3 adds the broker epochs of the ISR
//! members.
//!
//! The request is a compare-and-set on the leader epoch and partition epoch. It succeeds without a
//! record if nothing changes.
//!
//! A leader that stays in a reassignment sends a request only with all committed records on its disk.
//! So its request may complete the reassignment, even without a change of the ISR.
//!
//! With the tagged field [`SUCCESSOR`], the leader also hands over.
//!
//! A partition with the tagged field [`DELETED_BEFORE`] reports a
//! deletion of records instead, and its ISR is ignored. With [`SOURCE_START`], the source of a mirror has
//! deleted them. With [`TRIMMED_BEFORE`], they go to the trash.

use std::sync::Arc;

use kafka_protocol::messages::alter_partition_request::{BrokerState, PartitionData};
use kafka_protocol::messages::alter_partition_response::{
    PartitionData as PartitionResult, TopicData as TopicResult,
};
use kafka_protocol::messages::{AlterPartitionRequest, AlterPartitionResponse};

use super::leader_and_isr::TopicScope;
use crate::Controller;
use crate::decision::Decision;
use crate::trash::trims::with_trim;
use klamm_base::ErrorCode;
use klamm_base::ids::BrokerId;
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::{
    MetadataImage, MetadataRecord, PartitionChange, PartitionRegistration, Replicas,
};
use klamm_protocol::links::SOURCE_START;
use klamm_protocol::repair::{DELETED_BEFORE, SUCCESSOR, TRIMMED_BEFORE, tagged_offset};

/// Values of `LeaderRecoveryState` in requests and responses.
const RECOVERED: i8 = 0;
const RECOVERING: i8 = 1;

impl Controller {
    /// `version` is the API version of the request.
    pub fn alter_partition(
        &mut self,
        draft: &MetadataImage,
        request: &AlterPartitionRequest,
        version: i16,
    ) -> Decision<AlterPartitionResponse> {
        let sender = request.broker_id.0;
        if let Err(error) = Self::check_broker_epoch(draft, sender, request.broker_epoch) {
            return Decision::reply(
                AlterPartitionResponse::default().with_error_code(error.code.code()),
            );
        }
        let is_stopping = !draft.is_active(sender);
        self.because(if is_stopping {
            format!("node {sender} is shutting down")
        } else {
            // A leader has only these reasons to remove a follower.
            format!(
                "it copied nothing from its leader, node {sender}, or did not catch up within replica.lag.time.max.ms"
            )
        });
        let mut records = Vec::new();
        let trash = self
            .has_trash(draft)
            .then_some((self.wall_ms, self.config.log_upkeep.trash_retention_ms));
        let mut topics = Vec::new();
        for asked in &request.topics {
            let topic = draft.topic_by_id(asked.topic_id);
            let scope = topic.map(|topic| self.scope(draft, topic));
            let partitions = asked
                .partitions
                .iter()
                .map(|data| {
                    let outcome = match &scope {
                        None => Err(ErrorCode::UnknownTopicId),
                        Some(scope) => alter(
                            scope,
                            sender,
                            data,
                            &isr_with_epochs(data, version),
                            trash,
                            &mut records,
                        ),
                    };
                    result(data.partition_index, outcome)
                })
                .collect();
            topics.push(
                TopicResult::default()
                    .with_topic_id(asked.topic_id)
                    .with_partitions(partitions),
            );
        }
        if is_stopping && !records.is_empty() {
            // The other brokers must know the new leaders before this one stops.
            self.heartbeats.postpone_shutdown(sender, draft.offset());
        }
        Decision::divisible(
            records,
            AlterPartitionResponse::default().with_topics(topics),
        )
    }
}

/// The new ISR with broker epochs. Before v3, requests have no epochs: −1 skips the check.
fn isr_with_epochs(data: &PartitionData, version: i16) -> Vec<BrokerState> {
    match version {
        ..3 => data
            .new_isr
            .iter()
            .map(|id| {
                BrokerState::default()
                    .with_broker_id(*id)
                    .with_broker_epoch(-1)
            })
            .collect(),
        _ => data.new_isr_with_epochs.clone(),
    }
}

/// `trash` has the time and `log.trash.retention.ms`, if there is a trash.
fn alter(
    scope: &TopicScope<'_>,
    sender: BrokerId,
    data: &PartitionData,
    members: &[BrokerState],
    trash: Option<(TimestampMs, i64)>,
    records: &mut Vec<MetadataRecord>,
) -> Result<PartitionRegistration, ErrorCode> {
    let partition: &Arc<PartitionRegistration> = scope
        .topic
        .partition(data.partition_index)
        .ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let source_start = tagged_offset(&data.unknown_tagged_fields, SOURCE_START);
    let trimmed = tagged_offset(&data.unknown_tagged_fields, TRIMMED_BEFORE);
    let deleted = tagged_offset(&data.unknown_tagged_fields, DELETED_BEFORE);
    if let Some(offset) = source_start.or(deleted).or(trimmed) {
        // After a promotion, the offset could be above records of clients.
        if source_start.is_some() && scope.draft.active_mirror(&scope.topic.name).is_none() {
            return Err(ErrorCode::PolicyViolation);
        }
        if sender != partition.leader || data.leader_epoch != partition.leader_epoch {
            return Err(ErrorCode::FencedLeaderEpoch);
        }
        let trash = trash.filter(|_| trimmed.is_some());
        if offset <= trash.map_or(partition.deleted_before, |_| partition.hidden_before()) {
            return Ok((**partition).clone());
        }
        let change = PartitionChange {
            topic_id: scope.topic.id,
            partition: data.partition_index,
            deleted_before: trash.is_none().then_some(offset),
            trims: trash
                .map(|(now, retention_ms)| with_trim(partition.trims(), offset, now, retention_ms)),
            // The log of a mirror begins again at this offset, so its followers need a new epoch.
            leader: source_start.map(|_| sender),
            ..PartitionChange::default()
        };
        let merged = partition.merge(&change);
        records.push(MetadataRecord::PartitionChange(Box::new(change)));
        return Ok(merged);
    }
    if let Err(code) = check(scope.draft, partition, sender, data, members) {
        // Usual during a failover, for each partition. The leader asks again.
        tracing::debug!(
            topic = &*scope.topic.name,
            partition = data.partition_index,
            broker = sender,
            ?code,
            leader_epoch = data.leader_epoch,
            partition_epoch = data.partition_epoch,
            "rejected a change of the ISR"
        );
        return Err(code);
    }
    let isr: Replicas = members.iter().map(|m| m.broker_id.0).collect();
    let active = |id| scope.draft.is_active(id);
    let successor = tagged_offset(&data.unknown_tagged_fields, SUCCESSOR);
    let change = scope.change(data.partition_index, partition, active, |b| {
        let stays = !partition.removing().contains(&sender);
        let b = if stays { b.flushed() } else { b };
        b.election(scope.election())
            .isr(isr)
            .caught_up(successor.and_then(|id| BrokerId::try_from(id).ok()))
            .recovering(data.leader_recovery_state == RECOVERING)
    });
    let Some(MetadataRecord::PartitionChange(change)) = change else {
        return Ok((**partition).clone());
    };
    let merged = partition.merge(&change);
    records.push(MetadataRecord::PartitionChange(change));
    if merged.leader != sender {
        // The records are written. The error makes the sender read newer metadata before it retries.
        return Err(ErrorCode::NewLeaderElected);
    }
    Ok(merged)
}

/// The checks in Kafka's order. NOT_CONTROLLER: an epoch above ours means that another controller
/// is active and this one does not know it yet.
fn check(
    draft: &MetadataImage,
    partition: &PartitionRegistration,
    sender: BrokerId,
    data: &PartitionData,
    members: &[BrokerState],
) -> Result<(), ErrorCode> {
    if data.leader_epoch > partition.leader_epoch
        || data.partition_epoch > partition.partition_epoch
    {
        return Err(ErrorCode::NotController);
    }
    if data.leader_epoch < partition.leader_epoch {
        return Err(ErrorCode::FencedLeaderEpoch);
    }
    if sender != partition.leader {
        return Err(ErrorCode::InvalidRequest);
    }
    if data.partition_epoch < partition.partition_epoch {
        return Err(ErrorCode::InvalidUpdateVersion);
    }
    let is_replica = |m: &BrokerState| partition.replicas.contains(&m.broker_id.0);
    let is_repeated = |at: usize| {
        members[..at]
            .iter()
            .any(|m| m.broker_id == members[at].broker_id)
    };
    if !members.iter().all(is_replica) || (0..members.len()).any(is_repeated) {
        return Err(ErrorCode::InvalidRequest);
    }
    if !members.iter().any(|m| m.broker_id.0 == partition.leader) {
        return Err(ErrorCode::InvalidRequest);
    }
    match data.leader_recovery_state {
        RECOVERED => {}
        RECOVERING if partition.recovering && members.len() == 1 => {}
        _ => return Err(ErrorCode::InvalidRequest),
    }
    let is_eligible = |m: &BrokerState| {
        draft.broker(m.broker_id.0).is_some_and(|broker| {
            // A stopping leader stays in the ISR until it has handed over.
            let is_member = broker.is_active() || (broker.id == sender && !broker.fenced);
            is_member && (m.broker_epoch == -1 || m.broker_epoch == broker.epoch)
        })
    };
    if !members.iter().all(is_eligible) {
        return Err(ErrorCode::IneligibleReplica);
    }
    Ok(())
}

fn result(index: i32, outcome: Result<PartitionRegistration, ErrorCode>) -> PartitionResult {
    let result = PartitionResult::default().with_partition_index(index);
    match outcome {
        Err(code) => result.with_error_code(code.code()),
        Ok(partition) => result
            .with_leader_id(partition.leader.into())
            .with_leader_epoch(partition.leader_epoch)
            .with_isr(partition.isr.iter().map(|id| (*id).into()).collect())
            .with_leader_recovery_state(if partition.recovering {
                RECOVERING
            } else {
                RECOVERED
            })
            .with_partition_epoch(partition.partition_epoch),
    }
}
