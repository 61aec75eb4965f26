//! Decides which records of the source are copied, with which bytes, and to which partition.

use std::sync::Arc;

use super::error::CopyError;
use super::schema_ids::SchemaIds;
use crate::consumer::{ConsumerOptions, Fetched, Polled};
use crate::offsets::IsolationLevel;
use crate::producer::Partitioner;
use crate::registry::Part;
use crate::search::Selection;
use crate::{Client, Consumer};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_protocol::record::owned::Record;

pub struct Conversion {
    pub selection: Option<Selection>,
    pub schema_ids: Option<SchemaIds>,
    pub source_partitions: i32,
    pub target_partitions: i32,
    /// `None` if records keep their partitions, and the source does not show its partitioner.
    pub partitioner: Option<Partitioner>,
}

impl Conversion {
    /// Whether a record can get another partition than it has in the source.
    pub(super) fn may_move(&self) -> bool {
        self.source_partitions != self.target_partitions || self.schema_ids.is_some()
    }

    /// Each selected record before `end`, with its partition in the target.
    pub(super) async fn apply(
        &mut self,
        from: &TopicPartition,
        mut records: Vec<Record>,
        end: Offset,
    ) -> Result<Vec<(i32, Record)>, CopyError> {
        records.truncate(records.partition_point(|it| it.offset < end));
        if let Some(selection) = &mut self.selection {
            selection.retain(from, &mut records, None).await?;
        }
        let mut converted = Vec::with_capacity(records.len());
        for mut record in records {
            let key = self.schema_ids.as_ref().and(record.key.clone());
            if let Some(ids) = &mut self.schema_ids {
                for part in Part::BOTH {
                    ids.convert(&mut record, part).await?;
                }
            }
            let replaced_key = key.filter(|it| Some(it) != record.key.as_ref());
            converted.push((
                self.partition(from.partition, &record, replaced_key.as_deref()),
                record,
            ));
        }
        Ok(converted)
    }

    /// It depends only on its arguments, so that a later run finds the record again.
    fn partition(&self, source: i32, record: &Record, replaced_key: Option<&[u8]>) -> i32 {
        let count = self.target_partitions;
        if count == self.source_partitions {
            // With a new schema id, a key has another hash, and the producers of the target put it there.
            let is_hashed = |by: &Partitioner| {
                replaced_key.is_some_and(|old| by.partition(old, count) == source)
            };
            let rehashed = self.partitioner.filter(is_hashed).zip(record.key.as_ref());
            return rehashed.map_or(source, |(by, key)| by.partition(key, count));
        }
        match &record.key {
            Some(key) => self.partitioner.unwrap_or_default().partition(key, count),
            None => ((i64::from(source) + record.offset) % i64::from(count)) as i32,
        }
    }
}

pub(super) fn consumer(client: &Arc<Client>, isolation: IsolationLevel) -> Consumer {
    Consumer::new(
        client.clone(),
        ConsumerOptions {
            isolation,
            ..ConsumerOptions::default()
        },
    )
    .with_end(true)
}

/// For the source. Each of the `merged` partitions keeps up to two fetches in memory.
pub(super) fn merging_consumer(client: &Arc<Client>, merged: usize) -> Consumer {
    const ALL_BYTES: usize = 32 << 20;
    let options = ConsumerOptions::default();
    let share = (ALL_BYTES / merged.max(1)) as i32;
    let options = ConsumerOptions {
        isolation: IsolationLevel::ReadCommitted,
        partition_max_bytes: options.partition_max_bytes.min(share),
        ..options
    };
    Consumer::new(client.clone(), options).with_end(true)
}

pub(super) async fn next(consumer: &mut Consumer) -> Result<Fetched, CopyError> {
    match consumer.poll().await? {
        Polled::Records(fetched) => Ok(fetched),
        Polled::OutOfRange { partition, .. } => Err(CopyError::Deleted(partition)),
        Polled::Truncated { partition, end, .. } => {
            Err(CopyError::Truncated(partition, end.offset))
        }
    }
}
