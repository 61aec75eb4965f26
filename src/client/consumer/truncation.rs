//! Notices that an unclean election has removed records that a consumer has read (KIP-320). Other
//! records then get their offsets, and the consumer would skip them.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{BrokerId, OffsetForLeaderEpochRequest};

use crate::cluster::{Client, topic_name};
use crate::leaders::PerPartition;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset, TopicPartition};
use klamm_network::connection::{ClientError, Connection};

/// Where a batch has its leader epoch: after its offset and its length.
const EPOCH_IN_BATCH: usize = 12;
/// Earlier versions of OffsetForLeaderEpoch need a right that only brokers have.
const FOR_CONSUMERS: i16 = 3;

/// The place of a consumer in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The next offset to read.
    pub offset: Offset,
    /// The leader epoch of the record before it, or [`NO_LEADER_EPOCH`].
    pub epoch: LeaderEpoch,
}

impl From<Offset> for Position {
    fn from(offset: Offset) -> Self {
        Self {
            offset,
            epoch: NO_LEADER_EPOCH,
        }
    }
}

impl Position {
    /// Whether a response may continue another log than the one that was read.
    pub(super) fn needs_check(self, response: &PartitionData) -> bool {
        if self.epoch == NO_LEADER_EPOCH {
            return false;
        }
        let records = response.records.as_deref().unwrap_or_default();
        let epoch = records
            .get(EPOCH_IN_BATCH..)
            .and_then(|rest| rest.first_chunk());
        response.error_code == ErrorCode::OffsetOutOfRange.code()
            || epoch.is_some_and(|bytes| LeaderEpoch::from_be_bytes(*bytes) != self.epoch)
    }
}

impl Client {
    /// The partitions whose logs were truncated below these positions, each with the position up to which
    /// its log has the records that were read.
    pub fn truncations(
        &self,
        mut positions: Vec<(TopicPartition, Position)>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, Position>, ClientError>> {
        Box::pin(async move {
            positions.retain(|(_, position)| position.epoch != NO_LEADER_EPOCH);
            let mut truncated = BTreeMap::new();
            if positions.is_empty() {
                return Ok(truncated);
            }
            let mut ends = self.ask_leaders(positions.clone(), ask_for_ends).await?;
            for (partition, position) in positions {
                let end = ends
                    .remove(&partition)
                    .expect("each partition has an answer");
                let end = end
                    .map_err(|code| ClientError::refused(format!("partition {partition}"), code))?;
                // The end is negative if the leader does not know the epoch.
                if (0..position.offset).contains(&end.offset) {
                    truncated.insert(partition, end);
                }
            }
            Ok(truncated)
        })
    }
}

/// Where each of these epochs ends in the leader's log.
async fn ask_for_ends(
    connection: Arc<Connection>,
    positions: Vec<(TopicPartition, Position)>,
) -> Result<PerPartition<Position>, ClientError> {
    let Ok(version @ FOR_CONSUMERS..) = connection.version_of::<OffsetForLeaderEpochRequest>()
    else {
        let unknown = |(partition, _)| (partition, Ok(Position::from(-1)));
        return Ok(positions.into_iter().map(unknown).collect());
    };
    let by_topic = positions.chunk_by(|(one, _), (other, _)| one.topic == other.topic);
    let topics = by_topic.map(|same| {
        let rows = same.iter().map(|(partition, position)| {
            OffsetForLeaderPartition::default()
                .with_partition(partition.partition)
                .with_current_leader_epoch(NO_LEADER_EPOCH)
                .with_leader_epoch(position.epoch)
        });
        OffsetForLeaderTopic::default()
            .with_topic(topic_name(&same[0].0.topic))
            .with_partitions(rows.collect())
    });
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id(BrokerId(-1))
        .with_topics(topics.collect());
    let mut ends = PerPartition::new();
    for topic in connection.send_version(&request, version).await?.topics {
        for row in topic.partitions {
            let end = Position {
                offset: row.end_offset,
                epoch: row.leader_epoch,
            };
            let partition = TopicPartition::new(&**topic.topic, row.partition);
            ends.insert(partition, row.error_code.err().map_or(Ok(end), Err));
        }
    }
    Ok(ends)
}
