//! Reads the batches of one partition as they are stored, and compares those of two clusters.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::protocol::StrBytes;

use crate::Client;
use crate::consumer::fetch::{ConsumerOptions, are_records_late, fetch};
use crate::metadata::Topic;
use crate::offsets::IsolationLevel;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, Offset, TopicId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::legacy::is_converted;

/// How the first batch that a source returns for the last offset of a mirror relates to the mirror's batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Likeness {
    Equal,
    /// Compaction has changed one of them, or has removed the source's. This proves nothing.
    Compacted,
    Different,
}

pub fn likeness(own: &BatchHeader, source: &BatchHeader, is_compacted: bool) -> Likeness {
    // Compaction keeps these fields.
    let identity = |it: &BatchHeader| {
        let producer = (it.producer_id, it.producer_epoch, it.base_sequence);
        (it.base_offset, it.last_offset_delta, producer)
    };
    let is_cleaned = |it: &BatchHeader| lacks_records(it) || it.delete_horizon_ms().is_some();
    if identity(own) != identity(source) {
        let is_removed = source.base_offset > own.last_offset();
        // In the old formats, compaction does not keep the first offset of a batch.
        let is_shortened = is_converted(source)
            && source.base_offset > own.base_offset
            && source.last_offset() == own.last_offset();
        return if is_compacted && (is_removed || is_shortened) {
            Likeness::Compacted
        } else {
            Likeness::Different
        };
    }
    if own.crc == source.crc {
        Likeness::Equal
    } else if is_cleaned(own) || is_cleaned(source) || may_be_packed_differently(own, source) {
        Likeness::Compacted
    } else {
        Likeness::Different
    }
}

/// A converted batch is compressed again, and another release or processor may get other bytes.
pub(super) fn may_be_packed_differently(own: &BatchHeader, source: &BatchHeader) -> bool {
    let [own_fields, source_fields] = [own, source].map(|it| BatchHeader {
        batch_length: 0,
        leader_epoch: 0,
        crc: 0,
        ..*it
    });
    is_converted(source) && source.compression_id() != 0 && own_fields == source_fields
}

/// Whether a batch has fewer records than offsets.
pub fn lacks_records(batch: &BatchHeader) -> bool {
    batch.record_count <= batch.last_offset_delta
}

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

    /// At least one batch, if there is one.
    pub async fn read(
        &mut self,
        offset: Offset,
        max_bytes: i32,
        isolation: IsolationLevel,
    ) -> Result<PartitionData, ClientError> {
        let options = ConsumerOptions {
            isolation,
            max_wait: Duration::from_millis(100),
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
        let ids = BTreeMap::from([(self.partition.topic.clone(), self.topic_id)]);
        let mut rows = fetch(self.client, leader, options, StrBytes::new(), &wanted, &ids).await?;
        let (_, data) = rows
            .pop()
            .ok_or_else(|| refused(ErrorCode::UnknownServerError))?;
        let is_late = are_records_late(&data, offset, options.isolation);
        data.error_code
            .err()
            .or(is_late.then_some(ErrorCode::RequestTimedOut))
            .map_or(Ok(data), |code| Err(refused(code)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::record::batch::attributes::DELETE_HORIZON;

    #[test]
    fn only_the_traces_of_compaction_excuse_another_checksum() {
        let own = BatchHeader {
            base_offset: 10,
            last_offset_delta: 2,
            record_count: 3,
            ..BatchHeader::parse(&[0; 61]).unwrap()
        };
        let other = BatchHeader { crc: 1, ..own };
        let cases = [
            (
                BatchHeader {
                    leader_epoch: 9,
                    ..own
                },
                Likeness::Equal,
            ),
            (other, Likeness::Different),
            (
                BatchHeader {
                    record_count: 1,
                    ..other
                },
                Likeness::Compacted,
            ),
            (
                BatchHeader {
                    attributes: DELETE_HORIZON,
                    ..other
                },
                Likeness::Compacted,
            ),
            (
                BatchHeader {
                    record_count: 1,
                    producer_id: 4,
                    ..other
                },
                Likeness::Different,
            ),
            (
                BatchHeader {
                    base_offset: 12,
                    ..other
                },
                Likeness::Different,
            ),
            (
                BatchHeader {
                    base_offset: 13,
                    ..other
                },
                Likeness::Compacted,
            ),
        ];
        for (source, expected) in cases {
            assert_eq!(likeness(&own, &source, true), expected, "{source:?}");
        }
        let later = BatchHeader {
            base_offset: 13,
            ..own
        };
        assert_eq!(likeness(&own, &later, false), Likeness::Different);
    }
}
