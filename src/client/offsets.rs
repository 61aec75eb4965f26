//! Finds the first and last offsets of partitions, and offsets by time.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, ListOffsetsRequest, OffsetForLeaderEpochRequest};

use super::cluster::{Client, topic_name};
use super::leaders::PerPartition;
use super::metadata::Topic;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TimestampMs, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_network::connection::Connection;

/// A new leader returns OFFSET_NOT_AVAILABLE, too, until its followers have fetched.
const NEW_LEADER_TIMEOUT: Duration = Duration::from_secs(1);

/// The offset to look up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetSpec {
    /// The first existing record.
    Earliest,
    /// The first record on the disk of the leader (KIP-405).
    EarliestLocal,
    /// After the last record that consumers may read.
    Latest,
    /// The record with the largest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this time.
    Timestamp(TimestampMs),
}

impl OffsetSpec {
    /// The value in the request (`ListOffsetsRequest`).
    pub fn timestamp(self) -> TimestampMs {
        match self {
            Self::Latest => -1,
            Self::Earliest => -2,
            Self::MaxTimestamp => -3,
            Self::EarliestLocal => -4,
            Self::Timestamp(at) => at,
        }
    }
}

/// Whether to include the records of open and aborted transactions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum IsolationLevel {
    #[default]
    ReadUncommitted = 0,
    ReadCommitted = 1,
}

/// The found offset. Offset and timestamp are −1 if no record matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FoundOffset {
    pub offset: Offset,
    pub timestamp: TimestampMs,
    pub leader_epoch: LeaderEpoch,
}

impl Client {
    /// Looks up one offset per partition at the partitions' leaders.
    pub fn list_offsets(
        &self,
        wanted: Vec<(TopicPartition, OffsetSpec)>,
        isolation: IsolationLevel,
    ) -> BoxFuture<'_, Result<PerPartition<FoundOffset>, ClientError>> {
        Box::pin(async move {
            self.ask_leaders(wanted, async |connection, wanted| {
                ask(connection, wanted, isolation).await
            })
            .await
        })
    }

    /// The same for an overview, which does not wait for a topic that is being restored. Its partitions fail with
    /// POLICY_VIOLATION.
    pub(crate) fn list_available_offsets(
        &self,
        wanted: Vec<(TopicPartition, OffsetSpec)>,
    ) -> BoxFuture<'_, Result<PerPartition<FoundOffset>, ClientError>> {
        Box::pin(async move {
            let began = Instant::now();
            self.ask_leaders(wanted, async |connection, wanted| {
                let mut found = ask(connection, wanted, IsolationLevel::ReadUncommitted).await?;
                if began.elapsed() > NEW_LEADER_TIMEOUT {
                    let lasting = found
                        .values_mut()
                        .filter(|it| **it == Err(ErrorCode::OffsetNotAvailable));
                    lasting.for_each(|it| *it = Err(ErrorCode::PolicyViolation));
                }
                Ok(found)
            })
            .await
        })
    }

    /// Asks the leaders of a topic's partitions for their log end offsets, which include records that
    /// are not replicated yet. −1 if a leader does not tell.
    pub async fn log_ends(
        &self,
        topic: &str,
        partitions: &[TopicPartition],
    ) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
        let wanted = partitions.iter().map(|it| (it.clone(), ())).collect();
        let answers = self.ask_leaders(wanted, async |connection, wanted| {
            // Each attempt needs the current epochs.
            let topic = self.try_topic(topic, false).await?;
            ask_for_log_ends(connection, &topic, wanted).await
        });
        all_found(answers.await?)
    }
}

/// The end of the leader's own epoch is the end of its log. ListOffsets returns that only to replicas.
async fn ask_for_log_ends(
    connection: Arc<Connection>,
    topic: &Topic,
    wanted: Vec<(TopicPartition, ())>,
) -> Result<PerPartition<FoundOffset>, ClientError> {
    let found = |offset| FoundOffset {
        offset,
        timestamp: -1,
        leader_epoch: NO_LEADER_EPOCH,
    };
    let Ok(version) = connection.version_of::<OffsetForLeaderEpochRequest>() else {
        let unknown = |(partition, ())| (partition, Ok(found(-1)));
        return Ok(wanted.into_iter().map(unknown).collect());
    };
    let rows = wanted.iter().map(|(partition, ())| {
        let known = topic.partitions.get(partition.partition as usize);
        let epoch = known.map_or(NO_LEADER_EPOCH, |it| it.leader_epoch);
        OffsetForLeaderPartition::default()
            .with_partition(partition.partition)
            .with_current_leader_epoch(epoch)
            .with_leader_epoch(epoch)
    });
    let asked = OffsetForLeaderTopic::default()
        .with_topic(topic_name(&topic.name))
        .with_partitions(rows.collect());
    let mut request = OffsetForLeaderEpochRequest::default().with_topics(vec![asked]);
    if version >= 3 {
        request.replica_id = BrokerId(-1);
    }
    let response = connection.send_version(&request, version).await?;
    let rows = response.topics.into_iter().flat_map(|it| it.partitions);
    let answers = rows.map(|row| {
        let answer = row.error_code.err().map_or(Ok(found(row.end_offset)), Err);
        (TopicPartition::new(&*topic.name, row.partition), answer)
    });
    Ok(answers.collect())
}

async fn ask(
    connection: Arc<Connection>,
    wanted: Vec<(TopicPartition, OffsetSpec)>,
    isolation: IsolationLevel,
) -> Result<PerPartition<FoundOffset>, ClientError> {
    let mut topics = BTreeMap::<&str, Vec<ListOffsetsPartition>>::new();
    for (partition, spec) in &wanted {
        let row = ListOffsetsPartition::default()
            .with_partition_index(partition.partition)
            .with_current_leader_epoch(NO_LEADER_EPOCH)
            .with_timestamp(spec.timestamp());
        topics.entry(&partition.topic).or_default().push(row);
    }
    let version = connection.version_of::<ListOffsetsRequest>()?;
    let topics = topics.into_iter().map(|(name, partitions)| {
        ListOffsetsTopic::default()
            .with_name(topic_name(name))
            .with_partitions(partitions)
    });
    let mut request = ListOffsetsRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics.collect());
    if version >= 2 {
        request.isolation_level = isolation as i8;
    }
    let response = connection.send_version(&request, version).await?;
    let mut found = PerPartition::new();
    for topic in response.topics {
        for row in topic.partitions {
            let answer = match row.error_code.err() {
                Some(code) => Err(code),
                None => Ok(FoundOffset {
                    offset: row.offset,
                    timestamp: row.timestamp,
                    leader_epoch: row.leader_epoch,
                }),
            };
            found.insert(
                TopicPartition::new(&**topic.name, row.partition_index),
                answer,
            );
        }
    }
    Ok(found)
}

/// Returns only the offsets, or the first error.
pub fn all_found(
    answers: PerPartition<FoundOffset>,
) -> Result<BTreeMap<TopicPartition, Offset>, ClientError> {
    let each = |(partition, answer): (TopicPartition, Result<FoundOffset, ErrorCode>)| match answer
    {
        Ok(found) => Ok((partition, found.offset)),
        Err(code) => Err(ClientError::refused(
            format!("offsets of {partition}"),
            code,
        )),
    };
    answers.into_iter().map(each).collect()
}
