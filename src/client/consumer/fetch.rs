//! Sends one fetch request of a consumer and decodes the records in the response.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::fetch_response::PartitionData;
use kafka_protocol::messages::{BrokerId as WireBrokerId, FetchRequest};
use kafka_protocol::protocol::StrBytes;

use crate::aborted::AbortedTransactions;
use crate::cluster::{Client, topic_name};
use crate::offsets::IsolationLevel;
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER_EPOCH, Offset, TopicId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::legacy;
use klamm_protocol::record::owned::{self, Record};

/// First version with topic ids instead of names.
const TOPIC_IDS: i16 = 13;
/// Maximum decompressed size of a batch.
pub const DECOMPRESSED_LIMIT: usize = 1 << 30;

#[derive(Clone, Copy, Debug)]
pub struct ConsumerOptions {
    pub isolation: IsolationLevel,
    /// Maximum time that a broker may wait for new records before it responds.
    pub max_wait: Duration,
    pub min_bytes: i32,
    pub max_bytes: i32,
    pub partition_max_bytes: i32,
    /// Maximum decompressed size of a batch.
    pub batch_max_bytes: usize,
    /// Decoding of a response stops when its records take this much memory. The rest is fetched
    /// again.
    pub decoded_max_bytes: usize,
    /// The same for the number of records of one partition.
    pub max_records: usize,
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            isolation: IsolationLevel::ReadUncommitted,
            max_wait: Duration::from_millis(500),
            min_bytes: 1,
            max_bytes: 50 << 20,
            partition_max_bytes: 1 << 20,
            batch_max_bytes: DECOMPRESSED_LIMIT,
            decoded_max_bytes: usize::MAX,
            max_records: usize::MAX,
        }
    }
}

/// Records of one partition. May be empty if the position moved past markers or aborted records.
#[derive(Debug)]
pub struct Fetched {
    pub partition: TopicPartition,
    pub records: Vec<Record>,
    /// The offset of the next fetch.
    pub position: Offset,
    pub high_watermark: Offset,
    pub epochs: Epochs,
}

/// The leader epochs of fetched batches, each with the offset at which it begins.
#[derive(Debug, Default)]
pub struct Epochs(Vec<(Offset, LeaderEpoch)>);

impl Epochs {
    fn add(&mut self, offset: Offset, epoch: LeaderEpoch) {
        if self.0.last().is_none_or(|(_, last)| *last != epoch) {
            self.0.push((offset, epoch));
        }
    }

    /// The epoch of the last batch before an offset, if that batch was fetched.
    pub fn before(&self, offset: Offset) -> Option<LeaderEpoch> {
        let last = self.0.iter().rfind(|(begin, _)| *begin < offset);
        last.map(|(_, epoch)| *epoch)
    }
}

pub(crate) async fn fetch(
    client: &Client,
    broker: BrokerId,
    options: &ConsumerOptions,
    rack: StrBytes,
    wanted: &[(TopicPartition, Offset)],
    ids: &BTreeMap<Arc<str>, TopicId>,
) -> Result<Vec<(TopicPartition, PartitionData)>, ClientError> {
    let connection = client.broker(broker).await?;
    let id_of = |topic: &str| ids.get(topic).copied().unwrap_or_default();
    let named_only = wanted
        .iter()
        .any(|(partition, _)| id_of(&partition.topic).is_nil());
    let version = connection.version_at_most::<FetchRequest>(if named_only {
        TOPIC_IDS - 1
    } else {
        i16::MAX
    })?;
    // The order of partitions in the request is the order in which the broker reads them, so a
    // topic may occur twice.
    let mut topics: Vec<(&Arc<str>, Vec<FetchPartition>)> = Vec::new();
    for (partition, position) in wanted {
        let row = FetchPartition::default()
            .with_partition(partition.partition)
            .with_current_leader_epoch(NO_LEADER_EPOCH)
            .with_fetch_offset(*position)
            .with_partition_max_bytes(options.partition_max_bytes);
        match topics
            .iter_mut()
            .find(|(topic, _)| **topic == partition.topic)
        {
            Some((_, rows)) => rows.push(row),
            None => topics.push((&partition.topic, vec![row])),
        }
    }
    let topic = |(name, rows): (&Arc<str>, Vec<FetchPartition>)| {
        let topic = FetchTopic::default().with_partitions(rows);
        if version >= TOPIC_IDS {
            topic.with_topic_id(id_of(name))
        } else {
            topic.with_topic(topic_name(name))
        }
    };
    let request = FetchRequest::default()
        .with_replica_id(WireBrokerId(-1))
        .with_max_wait_ms(i32::try_from(options.max_wait.as_millis()).unwrap_or(i32::MAX))
        .with_min_bytes(options.min_bytes)
        .with_max_bytes(options.max_bytes)
        .with_isolation_level(options.isolation as i8)
        .with_session_epoch(-1)
        .with_rack_id(rack)
        .with_topics(topics.into_iter().map(topic).collect());
    let response = connection
        .send_waiting(&request, version, options.max_wait)
        .await?;
    if let Some(code) = response.error_code.err() {
        return Err(ClientError::refused(
            format!("fetching from broker {broker}"),
            code,
        ));
    }
    let mut rows = Vec::new();
    for topic in response.responses {
        let by_id = || {
            ids.iter()
                .find(|(_, id)| **id == topic.topic_id)
                .map(|(name, _)| name.clone())
        };
        let name = if version >= TOPIC_IDS {
            by_id()
        } else {
            Some(Arc::from(&**topic.topic))
        };
        let Some(name) = name else { continue };
        for mut data in topic.partitions {
            let partition = TopicPartition::new(name.clone(), data.partition_index);
            if let Some(records) = data.records.as_mut().filter(|it| legacy::has_messages(it)) {
                *records = legacy::convert(records).map_err(|error| ClientError::Records {
                    partition: partition.clone(),
                    reason: error.to_string(),
                })?;
            }
            rows.push((partition, data));
        }
    }
    Ok(rows)
}

/// One fetch from a known leader, without retries. Also returns the end of the readable records. `None` if it brings
/// no records, for whatever reason.
pub fn fetch_once<'a>(
    client: &'a Client,
    (leader, id): (BrokerId, TopicId),
    (partition, position): (TopicPartition, Offset),
    options: &'a ConsumerOptions,
) -> BoxFuture<'a, Option<(Fetched, Offset)>> {
    Box::pin(async move {
        let ids = BTreeMap::from([(partition.topic.clone(), id)]);
        let wanted = [(partition, position)];
        let rows = fetch(client, leader, options, StrBytes::default(), &wanted, &ids).await;
        let (partition, data) = rows.ok()?.pop().filter(|(_, data)| data.error_code == 0)?;
        let end = match options.isolation {
            IsolationLevel::ReadUncommitted => data.high_watermark,
            IsolationLevel::ReadCommitted => data.last_stable_offset,
        };
        let mut room = options.decoded_max_bytes;
        Some((
            read(&partition, position, data, options, &mut room).ok()??,
            end,
        ))
    })
}

/// The approximate memory of a decoded record, in bytes.
pub fn memory_of(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let header = |it: &(Bytes, _)| size_of_val(it) + it.0.len() + length(&it.1);
    let headers: usize = record.headers.iter().map(header).sum();
    size_of::<Record>() + length(&record.key) + length(&record.value) + headers
}

/// Takes records until `room` is used up. Also returns the offset after them.
fn records_from(
    position: Offset,
    batch: &owned::DecodedBatch,
    room: &mut usize,
    most: usize,
) -> Result<(Vec<Record>, Offset), String> {
    let mut records = Vec::new();
    for record in batch.record_refs() {
        let record = record.map_err(|error| error.to_string())?;
        let offset = record.offset;
        if offset < position {
            continue;
        }
        let record = batch.own(&record);
        *room = room.saturating_sub(memory_of(&record));
        records.push(record);
        if *room == 0 || records.len() == most {
            return Ok((records, offset + 1));
        }
    }
    Ok((records, batch.header.next_offset()))
}

/// Decodes the records of one partition from `position` on. `None` if there is nothing new.
pub(crate) fn read(
    partition: &TopicPartition,
    position: Offset,
    data: PartitionData,
    options: &ConsumerOptions,
    room: &mut usize,
) -> Result<Option<Fetched>, ClientError> {
    let bytes = data.records.unwrap_or_default();
    let mut aborted = AbortedTransactions::default();
    if options.isolation == IsolationLevel::ReadCommitted {
        let transactions = data.aborted_transactions.unwrap_or_default();
        aborted = AbortedTransactions::new(
            transactions
                .iter()
                .map(|txn| (txn.first_offset, txn.producer_id.0)),
        );
    }
    let damaged = |reason: String| ClientError::Records {
        partition: partition.clone(),
        reason,
    };
    let mut records = Vec::new();
    let (mut next, mut epochs) = (position, Epochs::default());
    for batch in owned::decode(&bytes, options.batch_max_bytes) {
        let taken = batch.map_err(|error| error.to_string()).and_then(|batch| {
            epochs.add(batch.header.base_offset, batch.header.leader_epoch);
            match aborted.skips(&batch) {
                true => Ok((Vec::new(), batch.header.next_offset())),
                false => records_from(position, &batch, room, options.max_records - records.len()),
            }
        });
        match taken {
            Ok((wanted, end)) => {
                records.extend(wanted);
                next = next.max(end);
            }
            // Return the valid records before the damage first. The next fetch then starts at the
            // damage and returns the error.
            Err(_) if next > position => break,
            Err(reason) => return Err(damaged(format!("at offset {next}: {reason}"))),
        }
        if *room == 0 || records.len() == options.max_records {
            break;
        }
    }
    Ok((next > position).then_some(Fetched {
        partition: partition.clone(),
        records,
        position: next,
        high_watermark: data.high_watermark,
        epochs,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_protocol::record::builder::BatchBuilder;
    use klamm_protocol::record::compression::Codec;

    #[test]
    fn decoding_stops_inside_a_batch_when_the_room_is_used_up() {
        let mut builder = BatchBuilder::new(Codec::None);
        (0..5).for_each(|_| builder.push_plain(0, None, Some(&[0; 1000])));
        let data = PartitionData::default().with_records(Some(builder.build()));
        let partition = TopicPartition::new("t", 0);
        let fetched = read(&partition, 1, data, &Default::default(), &mut 1500);
        let fetched = fetched.unwrap().unwrap();
        assert_eq!((fetched.records.len(), fetched.position), (2, 3));
    }

    #[test]
    fn records_before_damage_are_returned() {
        let mut bytes = Vec::new();
        for offset in 0..3 {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.base_offset = offset;
            builder.push_plain(0, None, Some(b"value"));
            bytes.push(builder.build().to_vec());
        }
        bytes[2][70] ^= 1;
        let partition = TopicPartition::new("t", 0);
        let at = |position: Offset| {
            let data = PartitionData::default()
                .with_records(Some(bytes[position as usize..].concat().into()));
            let mut room = usize::MAX;
            read(&partition, position, data, &Default::default(), &mut room)
        };
        let fetched = at(0).unwrap().expect("two records precede the damage");
        assert_eq!((fetched.records.len(), fetched.position), (2, 2));
        let Err(error) = at(2) else {
            panic!("the damaged batch was accepted")
        };
        assert!(error.to_string().contains("at offset 2"), "{error}");
    }
}
