//! CreatePartitions: v0–3 (`ReplicationControlManager.createPartitions`). Adds partitions to a
//! topic; the replication factor stays the same. v2 is flexible; v3 adds THROTTLING_QUOTA_EXCEEDED
//! (KIP-599).

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_partitions_response::CreatePartitionsTopicResult;
use kafka_protocol::messages::{CreatePartitionsRequest, CreatePartitionsResponse};

use super::coordinator_topics;
use super::create_topics::{duplicate_names, no_active_broker, registration};
use super::mirrors::check_no_mirror;
use super::replica_placement;
use crate::Controller;
use crate::decision::{Decision, MAX_RECORDS_PER_USER_OP, code_and_text};
use crate::partitions::manual_assignment::{check_manual_assignment, check_uncordoned};
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::{MetadataImage, MetadataRecord, Replicas};

impl Controller {
    /// # Errors
    /// POLICY_VIOLATION if the request creates more than 10,000 partitions.
    pub fn create_partitions(
        &mut self,
        draft: &MetadataImage,
        request: &CreatePartitionsRequest,
    ) -> Result<Decision<CreatePartitionsResponse>, ApiError> {
        let duplicates = duplicate_names(request.topics.iter().map(|t| &*t.name.0));
        let mut records = Vec::new();
        let mut results = Vec::new();
        for topic in &request.topics {
            if duplicates.contains(&*topic.name.0) {
                continue;
            }
            let outcome = check_no_mirror(draft, &topic.name)
                .and_then(|()| self.grow(draft, topic, MAX_RECORDS_PER_USER_OP - records.len()))
                .map(|new| records.extend(new));
            if outcome
                .as_ref()
                .is_err_and(|error| *error == ApiError::too_many_records())
            {
                return Err(ApiError::too_many_records());
            }
            results.push(result(topic, &outcome));
        }
        let duplicate: Result<(), _> = Err(ApiError::new(
            ErrorCode::InvalidRequest,
            "Duplicate topic name.",
        ));
        let mut unreported = duplicates;
        results.extend(
            request
                .topics
                .iter()
                .filter(|t| unreported.remove(&*t.name.0))
                .map(|topic| result(topic, &duplicate)),
        );
        if request.validate_only {
            records.clear();
        }
        Ok(Decision::atomic(
            records,
            CreatePartitionsResponse::default().with_results(results),
        ))
    }

    /// Returns the records of the new partitions; at most `max_records`.
    pub(crate) fn grow(
        &mut self,
        draft: &MetadataImage,
        asked: &CreatePartitionsTopic,
        max_records: usize,
    ) -> Result<Vec<MetadataRecord>, ApiError> {
        let name = &*asked.name.0;
        let topic = draft
            .topic(name)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let present = topic.partitions.len();
        let refuse = |message: String| Err(ApiError::new(ErrorCode::InvalidPartitions, message));
        let count = usize::try_from(asked.count).unwrap_or(0);
        if count == present {
            return refuse(format!("Topic already has {present} partition(s)."));
        }
        if count < present {
            return refuse(format!(
                "The topic {name} currently has {present} partition(s); {} would not be an increase.",
                asked.count
            ));
        }
        let additional = count - present;
        if let Some(assignments) = asked.assignments.as_ref().filter(|a| a.len() != additional) {
            let message = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, message));
        }
        super::audit_topic::refuse(draft, name, ErrorCode::InvalidPartitions)?;
        coordinator_topics::check_new_partitions(name, &self.config.http)?;
        if additional > max_records {
            return Err(ApiError::too_many_records());
        }
        // A partition that is being moved has its old and its new replicas.
        let first = topic.partitions.first();
        let factor = first.map_or(0, |p| p.target_replicas());
        let replicas: Vec<Replicas> = match &asked.assignments {
            Some(assignments) => assignments
                .iter()
                .map(|a| a.broker_ids.iter().map(|id| id.0).collect())
                .collect(),
            None => replica_placement::place(draft, &mut self.random, additional, factor as i16)?,
        };
        let manual = asked.assignments.is_some();
        (present as i32..)
            .zip(replicas)
            .map(|(partition, replicas)| {
                if manual {
                    check_manual_assignment(draft, &replicas, Some(factor))?;
                    check_uncordoned(draft, &replicas)?;
                }
                let registration = registration(draft, replicas).ok_or_else(|| match manual {
                    true => no_active_broker(partition),
                    false => ApiError::new(
                        ErrorCode::InvalidReplicationFactor,
                        format!(
                            "Unable to replicate the partition {factor} time(s): All brokers are currently fenced or in controlled shutdown."
                        ),
                    ),
                })?;
                Ok(MetadataRecord::Partition { topic_id: topic.id, partition, registration })
            })
            .collect()
    }
}

fn result(
    topic: &CreatePartitionsTopic,
    outcome: &Result<(), ApiError>,
) -> CreatePartitionsTopicResult {
    let (code, text) = code_and_text(outcome);
    CreatePartitionsTopicResult::default()
        .with_name(topic.name.clone())
        .with_error_code(code)
        .with_error_message(text)
}
