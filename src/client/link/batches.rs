//! Reads the batches of one partition as they are stored.

use bytes::Bytes;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;

use crate::Client;
use crate::consumer::fetch::{ConsumerOptions, fetch};
use crate::consumer::late::{self, PATIENT_WAIT, are_records_late};
use crate::metadata::Topic;
use crate::offsets::IsolationLevel;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::Batch;

/// Fetches from the leader of a partition, and follows it when it changes.
pub struct PartitionReader<'a> {
    client: &'a Client,
    partition: TopicPartition,
    topic_id: TopicId,
    leader: Option<BrokerId>,
}

impl<'a> PartitionReader<'a> {
    pub fn new(client: &'a Client, topic: &Topic, partition: i32) -> Self {
        Self {
            client,
            partition: TopicPartition::new(topic.name.as_str(), partition),
            topic_id: topic.id,
            leader: topic.partition(partition).and_then(|it| it.leader),
        }
    }

    pub fn partition(&self) -> &TopicPartition {
        &self.partition
    }

    /// The batch that has this offset, or the next one.
    pub async fn batch_at(&mut self, offset: Offset) -> Result<Option<BatchHeader>, ClientError> {
        let data = self
            .read(offset, 1, IsolationLevel::ReadUncommitted)
            .await?;
        let records: Bytes = data.records.unwrap_or_default();
        let first = Batch::parse(&records).map_err(|error| self.unreadable(offset, error))?;
        Ok(first.map(|batch| batch.header))
    }

    pub fn unreadable(&self, offset: Offset, why: impl ToString) -> ClientError {
        ClientError::Records {
            partition: self.partition.clone(),
            reason: format!("at offset {offset}: {}", why.to_string()),
        }
    }

    /// At least one batch, for an offset below the end. The error is REQUEST_TIMED_OUT if the leader sends none.
    pub async fn read(
        &mut self,
        offset: Offset,
        max_bytes: i32,
        isolation: IsolationLevel,
    ) -> Result<PartitionData, ClientError> {
        let options = ConsumerOptions {
            isolation,
            max_wait: PATIENT_WAIT,
            partition_max_bytes: max_bytes,
            ..ConsumerOptions::default()
        };
        let mut retry = self.client.retry();
        loop {
            match self.try_read(offset, &options).await {
                Ok(data) => return Ok(data),
                Err(error) => retry.after(error).await?,
            }
            let topic = self.client.topic(&self.partition.topic, false).await?;
            self.leader = topic
                .partition(self.partition.partition)
                .and_then(|it| it.leader);
        }
    }

    async fn try_read(
        &self,
        offset: Offset,
        options: &ConsumerOptions,
    ) -> Result<PartitionData, ClientError> {
        let refused =
            |code| ClientError::refused(format!("offset {offset} of {}", self.partition), code);
        let leader = self
            .leader
            .ok_or_else(|| refused(ErrorCode::LeaderNotAvailable))?;
        let wanted = [(self.partition.clone(), offset)];
        let ids = [(self.partition.topic.clone(), self.topic_id)]
            .into_iter()
            .collect();
        let mut rows = fetch(self.client, leader, options, StrBytes::new(), &wanted, &ids).await?;
        let (_, data) = rows
            .pop()
            .ok_or_else(|| refused(ErrorCode::UnknownServerError))?;
        if let Some(code) = data.error_code.err() {
            return Err(refused(code));
        }
        if are_records_late(&data, offset, options.isolation) {
            return Err(late::error(&self.partition, offset, &data));
        }
        Ok(data)
    }
}
