//! Moves replicas between brokers, and lists the moves in progress (KIP-455).

use std::collections::BTreeMap;
use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, ListPartitionReassignmentsRequest,
};
use tokio::time::timeout;

use super::cluster::{Client, Topics, topic_name};
use super::metadata::{ClusterMetadata, Topic};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_network::connection::ClientError;

/// Maximum number of partitions in a request, so that each is decided quickly.
const AT_ONCE: usize = 1000;
/// Longest wait for reassignments that only refine an answer. They need an active controller.
const REFINING_TIMEOUT: Duration = Duration::from_secs(2);

/// A partition whose replicas are being moved.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reassignment {
    pub replicas: Vec<BrokerId>,
    pub adding: Vec<BrokerId>,
    pub removing: Vec<BrokerId>,
}

impl Client {
    /// Starts to move partitions to these replicas. Without replicas, cancels the move. Returns the
    /// errors of the partitions that were refused.
    pub async fn reassign(
        &self,
        moves: &[(TopicPartition, Option<Vec<BrokerId>>)],
    ) -> Result<Vec<ClientError>, ClientError> {
        let mut refused = Vec::new();
        for some in moves.chunks(AT_ONCE) {
            let mut topics: BTreeMap<&str, Vec<ReassignablePartition>> = BTreeMap::new();
            for (partition, replicas) in some {
                let ids = replicas.as_ref();
                let ids = ids.map(|ids| ids.iter().map(|id| (*id).into()).collect());
                topics.entry(&partition.topic).or_default().push(
                    ReassignablePartition::default()
                        .with_partition_index(partition.partition)
                        .with_replicas(ids),
                );
            }
            let topic = |(name, partitions): (&str, Vec<ReassignablePartition>)| {
                ReassignableTopic::default()
                    .with_name(topic_name(name))
                    .with_partitions(partitions)
            };
            let timeout = self.options().request_timeout.as_millis();
            let request = AlterPartitionReassignmentsRequest::default()
                .with_timeout_ms(i32::try_from(timeout).unwrap_or(i32::MAX))
                .with_topics(topics.into_iter().map(topic).collect());
            let response = self.send_controller(&request).await?;
            if let Some(code) = response.error_code.err() {
                return Err(ClientError::refused_with(
                    "the reassignment",
                    code,
                    response.error_message.as_deref(),
                ));
            }
            for topic in &response.responses {
                refused.extend(topic.partitions.iter().filter_map(|row| {
                    let name = format!("partition {}-{}", &*topic.name.0, row.partition_index);
                    let code = row.error_code.err()?;
                    let message = row.error_message.as_deref();
                    Some(ClientError::refused_with(name, code, message))
                }));
            }
        }
        Ok(refused)
    }

    /// Returns the partitions whose replicas are being moved.
    pub async fn reassignments(
        &self,
    ) -> Result<BTreeMap<TopicPartition, Reassignment>, ClientError> {
        let request = ListPartitionReassignmentsRequest::default().with_topics(None);
        let response = self.send_controller(&request).await?;
        if let Some(code) = response.error_code.err() {
            return Err(ClientError::refused_with(
                "the reassignments",
                code,
                response.error_message.as_deref(),
            ));
        }
        let ids = |ids: &[kafka_protocol::messages::BrokerId]| ids.iter().map(|id| id.0).collect();
        let partitions = response.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|p| {
                let reassignment = Reassignment {
                    replicas: ids(&p.replicas),
                    adding: ids(&p.adding_replicas),
                    removing: ids(&p.removing_replicas),
                };
                let partition = TopicPartition::new(&*topic.name.0, p.partition_index);
                (partition, reassignment)
            })
        });
        Ok(partitions.collect())
    }

    /// Fills in the replicas that reassignments add and remove, so that they do not make a partition
    /// look under-replicated. Changes nothing without a controller, or without the right to ask it.
    pub async fn add_reassignments(&self, metadata: &mut ClusterMetadata) {
        if !metadata.topics.values().any(is_under_replicated) {
            return;
        }
        let adding = async {
            let ongoing = self.reassignments().await.ok()?;
            fill_in(metadata, &ongoing);
            // A move may have ended between the two responses, so the rest is read again.
            let rest = metadata
                .topics
                .values()
                .filter(|it| is_under_replicated(it));
            let names: Vec<&str> = rest.map(|topic| topic.name.as_str()).collect();
            let asked = match names.len() {
                0 => return None,
                1..=AT_ONCE => Topics::Named(&names),
                _ => Topics::All,
            };
            let mut newer = self.metadata(asked, false).await.ok()?;
            fill_in(&mut newer, &ongoing);
            replace_under_replicated(metadata, &newer);
            Some(())
        };
        let _ = timeout(REFINING_TIMEOUT, adding).await;
    }
}

fn is_under_replicated(topic: &Topic) -> bool {
    topic.partitions.iter().any(|it| it.is_under_replicated())
}

fn fill_in(metadata: &mut ClusterMetadata, ongoing: &BTreeMap<TopicPartition, Reassignment>) {
    for (name, reassignment) in ongoing {
        let topic = metadata.topics.get_mut(&*name.topic);
        let partition = topic.and_then(|it| it.partitions.get_mut(name.partition as usize));
        // The move may have begun after the metadata was read.
        if let Some(partition) = partition.filter(|it| it.replicas == reassignment.replicas) {
            partition.adding.clone_from(&reassignment.adding);
            partition.removing.clone_from(&reassignment.removing);
        }
    }
}

fn replace_under_replicated(metadata: &mut ClusterMetadata, newer: &ClusterMetadata) {
    for (name, topic) in &mut metadata.topics {
        let states = newer
            .topics
            .get(name)
            .into_iter()
            .flat_map(|it| &it.partitions);
        for (partition, state) in topic.partitions.iter_mut().zip(states) {
            if partition.is_under_replicated() {
                partition.clone_from(state);
            }
        }
    }
}
