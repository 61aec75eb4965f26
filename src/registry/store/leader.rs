//! Requests to the leader of the registry's partition.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{FetchRequest, ListOffsetsRequest};

use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER, Offset, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_broker::Broker;
use klamm_client::Client;
use klamm_client::cluster::topic_name;
use klamm_client::offsets::OffsetSpec;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::front::AppendAtRequest;
use klamm_replica::partition::Partition;

const FETCH_VERSION: i16 = 13;
const FETCH_BYTES: i32 = 1 << 20;
const APPEND_TIMEOUT_MS: i32 = 5000;

/// The leader as this node's metadata has it.
#[derive(Clone, PartialEq, Eq)]
pub struct Leader {
    pub topic: TopicId,
    pub name: Arc<str>,
    pub id: BrokerId,
    epoch: LeaderEpoch,
}

impl Leader {
    /// `None` if the topic does not exist.
    pub fn of(image: &MetadataImage, name: &str) -> Option<Self> {
        let topic = image.topic(name)?;
        let partition = topic.partition(0)?;
        Some(Self {
            topic: topic.id,
            name: topic.name.clone(),
            id: partition.leader,
            epoch: partition.leader_epoch,
        })
    }

    /// Waits until the metadata has another leader. A paused node would never respond.
    pub async fn replaced(&self, broker: &Broker) -> ClientError {
        let is_other = |image: &MetadataImage| Self::of(image, &self.name).as_ref() != Some(self);
        broker.metadata.wait_until(is_other).await;
        self.error(ErrorCode::NotLeaderOrFollower)
    }

    /// The partition, if this node is the leader.
    pub fn here(&self, broker: &Broker) -> Option<Arc<Partition>> {
        let topic = broker.replicas.topic_by_id(self.topic);
        topic
            .filter(|_| self.id == broker.id)?
            .partition_or_error(0)
            .ok()
    }

    pub fn error(&self, code: ErrorCode) -> ClientError {
        ClientError::refused(format!("topic {}", self.name), code)
    }

    fn check(&self, code: i16) -> Result<(), ClientError> {
        code.err().map_or(Ok(()), |code| Err(self.error(code)))
    }

    async fn connect(&self, client: &Client) -> Result<Arc<Connection>, ClientError> {
        match self.id {
            NO_LEADER => Err(self.error(ErrorCode::LeaderNotAvailable)),
            id => client.broker(id).await,
        }
    }

    /// A new leader refuses to name the latest offset until its high watermark has caught up.
    pub async fn offset(&self, client: &Client, which: OffsetSpec) -> Result<Offset, ClientError> {
        let partition = ListOffsetsPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_timestamp(which.timestamp());
        let topic = ListOffsetsTopic::default()
            .with_name(topic_name(&self.name))
            .with_partitions(vec![partition]);
        let request = ListOffsetsRequest::default()
            .with_replica_id((-1).into())
            .with_topics(vec![topic]);
        let response = self.connect(client).await?.send(&request).await?;
        let found = response.topics.iter().flat_map(|it| &it.partitions).next();
        let found = found.ok_or_else(|| self.error(ErrorCode::UnknownServerError))?;
        self.check(found.error_code).map(|()| found.offset)
    }

    /// `last_epoch` is that of the batch before `offset`, or −1. If the leader's log lacks that batch,
    /// the error is OFFSET_OUT_OF_RANGE.
    pub async fn fetch(
        &self,
        client: &Client,
        offset: Offset,
        last_epoch: LeaderEpoch,
        wait: Duration,
    ) -> Result<PartitionData, ClientError> {
        let partition = FetchPartition::default()
            .with_current_leader_epoch(self.epoch)
            .with_fetch_offset(offset)
            .with_last_fetched_epoch(last_epoch)
            .with_partition_max_bytes(FETCH_BYTES);
        let topic = FetchTopic::default()
            .with_topic_id(self.topic)
            .with_partitions(vec![partition]);
        let request = FetchRequest::default()
            .with_max_wait_ms(wait.as_millis() as i32)
            .with_min_bytes(1)
            .with_max_bytes(FETCH_BYTES)
            .with_session_epoch(-1)
            .with_topics(vec![topic]);
        let connection = self.connect(client).await?;
        let response = connection
            .send_waiting(&request, FETCH_VERSION, wait)
            .await?;
        self.check(response.error_code)?;
        let data = response
            .responses
            .into_iter()
            .flat_map(|it| it.partitions)
            .next();
        let data = data.ok_or_else(|| self.error(ErrorCode::UnknownServerError))?;
        self.check(data.error_code)?;
        match data.diverging_epoch.end_offset {
            0.. => Err(self.error(ErrorCode::OffsetOutOfRange)),
            _ => Ok(data),
        }
    }

    pub async fn append(
        &self,
        client: &Client,
        offset: Offset,
        batch: Bytes,
    ) -> Result<(), ClientError> {
        let request = AppendAtRequest {
            topic_id: self.topic,
            partition: 0,
            offset,
            timeout_ms: APPEND_TIMEOUT_MS,
            batch,
        };
        let response = self
            .connect(client)
            .await?
            .send_version(&request, 0)
            .await?;
        self.check(response.error_code)
    }
}
