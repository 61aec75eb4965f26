//! Erases deleted topics, deleted records and keys. The nodes do the work, and name the places that are left.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use kafka_protocol::error::ParseResponseErrorCode;
use serde::Serialize;

use crate::bounds::settled_bounds;
use crate::consumer::{ConsumerOptions, Polled};
use crate::offsets::IsolationLevel;
use crate::producer::ProducerOptions;
use crate::producer::accumulator::NewRecord;
use crate::records::hex;
use crate::search::{SearchError, Selection};
use crate::{Client, Consumer, Producer};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::time::Clock;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::VERSION;
use klamm_protocol::trash::{ERASE_TIMEOUT, EraseRequest, ErasedPartition};

/// The fields are those of the commands' JSON.
#[derive(Debug, Default, Serialize)]
pub struct Erased {
    /// The deleted topics that have left the trash.
    #[serde(skip)]
    pub emptied_topics: i32,
    /// The places that may still have the data. It is gone only if there are none.
    pub remaining: Vec<Place>,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Place {
    pub place: String,
    pub advice: String,
}

/// Where a topic has the keys that a search has matched. One text can have several encodings.
#[derive(Debug, Default)]
pub struct FoundKeys {
    /// How far each partition was read.
    ends: BTreeMap<i32, Offset>,
    keys: BTreeMap<Bytes, BTreeMap<i32, Occurrences>>,
    pub has_binary_keys: bool,
}

/// Of one key in one partition.
#[derive(Debug, Default)]
struct Occurrences {
    values: i64,
    /// The last record is no tombstone.
    is_current: bool,
}

impl FoundKeys {
    /// The number of records with a value.
    pub fn values(&self) -> i64 {
        self.keys
            .values()
            .flat_map(BTreeMap::values)
            .map(|it| it.values)
            .sum()
    }

    pub fn has(&self, key: &[u8]) -> bool {
        self.keys.contains_key(key)
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.keys.remove(key);
    }

    pub fn partitions(&self) -> BTreeSet<i32> {
        self.keys
            .values()
            .flat_map(BTreeMap::keys)
            .copied()
            .collect()
    }

    /// Without a match, the files of the nodes are still searched for these bytes.
    pub fn or_key(mut self, key: Bytes) -> Self {
        if self.keys.is_empty() {
            self.keys.insert(key, BTreeMap::new());
        }
        self
    }
}

impl Client {
    /// Fails unless the cluster can erase. Call it before deleting what is to be erased.
    pub async fn check_erasure(&self) -> Result<(), ClientError> {
        let connection = self.retrying(|| self.any()).await?;
        if connection.versions().knows_level(KLAMM_VERSION_0_7) {
            return Ok(());
        }
        let why = "erasing needs klamm 0.7 or later on all nodes";
        Err(ClientError::refused_with(
            "the erasure",
            ErrorCode::UnsupportedVersion,
            Some(why),
        ))
    }

    /// All deleted topics with this name.
    pub async fn erase_deleted_topics(&self, topic: &str) -> Result<Erased, ClientError> {
        self.erase(topic, &BTreeMap::new(), None).await
    }

    /// The records before these offsets, which must be deleted already.
    pub async fn erase_records(
        &self,
        topic: &str,
        before: &BTreeMap<i32, Offset>,
    ) -> Result<Erased, ClientError> {
        assert!(!before.is_empty(), "that would erase deleted topics");
        self.erase(topic, before, None).await
    }

    /// Reads all committed records, and waits for the transactions that are open now. Changes nothing.
    pub async fn find_keys(
        self: &Arc<Self>,
        topic: &str,
        selection: &mut Selection,
    ) -> Result<FoundKeys, SearchError> {
        self.check_erasure().await?;
        let count = self.topic(topic, false).await?.partitions.len() as i32;
        self.erase(topic, &BTreeMap::new(), Some(Bytes::new()))
            .await?;
        let partitions = Vec::from_iter((0..count).map(|it| TopicPartition::new(topic, it)));
        let bounds = settled_bounds(self, topic, &partitions).await?;
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadCommitted,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::new(self.clone(), options).with_end(true);
        let mut found = FoundKeys::default();
        for (partition, log) in &bounds {
            found.ends.insert(partition.partition, log.latest);
            if log.earliest < log.latest {
                consumer.add(partition.clone(), log.earliest);
            }
        }
        while !consumer.is_empty() {
            let mut fetched = match consumer.poll().await? {
                Polled::Records(fetched) => fetched,
                Polled::OutOfRange { partition, .. } | Polled::Truncated { partition, .. } => {
                    let why = "records were deleted during the search; repeat the command";
                    let subject = format!("partition {partition}");
                    return Err(ClientError::refused_with(
                        subject,
                        ErrorCode::OffsetOutOfRange,
                        Some(why),
                    )
                    .into());
                }
            };
            let (number, end) = (
                fetched.partition.partition,
                bounds[&fetched.partition].latest,
            );
            if fetched.position >= end {
                consumer.remove(&fetched.partition);
            }
            fetched.records.retain(|it| it.offset < end);
            let mut keys = fetched.records.iter().filter_map(|it| it.key.as_deref());
            found.has_binary_keys =
                found.has_binary_keys || keys.any(|it| hex::as_text(it).is_none());
            selection
                .retain(&fetched.partition, &mut fetched.records, None)
                .await?;
            for record in &fetched.records {
                let key = Bytes::copy_from_slice(record.key.as_deref().unwrap_or_default());
                let own = found
                    .keys
                    .entry(key)
                    .or_default()
                    .entry(number)
                    .or_default();
                own.is_current = record.value.is_some();
                own.values += i64::from(own.is_current);
            }
        }
        Ok(found)
    }

    /// Writes a tombstone wherever a key has a current value, and erases all values before it.
    pub async fn erase_keys(
        self: &Arc<Self>,
        topic: &str,
        found: &FoundKeys,
    ) -> Result<Erased, ClientError> {
        let mut all = Erased::default();
        for (key, partitions) in &found.keys {
            let mut before = found.ends.clone();
            let current = Vec::from_iter(
                partitions
                    .iter()
                    .filter(|(_, it)| it.is_current)
                    .map(|(it, _)| *it),
            );
            if !current.is_empty() {
                before.extend(self.write_tombstones(topic, key, &current).await?);
            }
            for place in self
                .erase(topic, &before, Some(key.clone()))
                .await?
                .remaining
            {
                if !all.remaining.contains(&place) {
                    all.remaining.push(place);
                }
            }
        }
        Ok(all)
    }

    /// Returns the offset after each tombstone, so that a replica has it before it loses the values.
    async fn write_tombstones(
        self: &Arc<Self>,
        topic: &str,
        key: &Bytes,
        partitions: &[i32],
    ) -> Result<BTreeMap<i32, Offset>, ClientError> {
        let (producer, mut deliveries) = Producer::open(
            self.clone(),
            topic,
            ProducerOptions {
                auto_create: false,
                ..ProducerOptions::default()
            },
        )
        .await?;
        let sending = async move {
            for partition in partitions {
                let tombstone = NewRecord {
                    timestamp: Clock::system().wall_ms(),
                    key: Some(key.clone()),
                    value: None,
                    headers: Vec::new(),
                };
                // The delivery has the error.
                if !producer.send(Some(*partition), tombstone).await {
                    break;
                }
            }
        };
        let receiving = async move {
            let mut ends = BTreeMap::new();
            while let Some(delivery) = deliveries.next().await {
                ends.insert(delivery.partition, delivery.result?.base_offset + 1);
            }
            Ok::<_, ClientError>(ends)
        };
        let ends = tokio::join!(sending, receiving).1?;
        if ends.len() < partitions.len() || ends.values().any(|end| *end <= 0) {
            let why = "the offset of a tombstone is unknown; repeat the command";
            return Err(ClientError::refused_with(
                format!("topic {topic}"),
                ErrorCode::UnknownServerError,
                Some(why),
            ));
        }
        Ok(ends)
    }

    async fn erase(
        &self,
        topic: &str,
        before: &BTreeMap<i32, Offset>,
        key: Option<Bytes>,
    ) -> Result<Erased, ClientError> {
        let request = EraseRequest {
            topic: topic.to_owned(),
            partitions: before
                .iter()
                .map(|(&partition, &before)| ErasedPartition { partition, before })
                .collect(),
            key,
            ..EraseRequest::default()
        };
        let asking = async || {
            let response = self
                .any()
                .await?
                .send_waiting(&request, VERSION, ERASE_TIMEOUT)
                .await?;
            let message = Some(&*response.error_message).filter(|it| !it.is_empty());
            match response.error_code.err() {
                Some(code) => Err(ClientError::refused_with(
                    format!("topic {topic}"),
                    code,
                    message,
                )),
                None => Ok(response),
            }
        };
        let response = self.retrying(asking).await?;
        let places = response.remainders.into_iter();
        Ok(Erased {
            emptied_topics: response.emptied_topics,
            remaining: places
                .map(|it| Place {
                    place: it.place,
                    advice: it.advice,
                })
                .collect(),
        })
    }
}
