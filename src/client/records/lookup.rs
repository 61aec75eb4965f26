//! Reads single records by their offsets. The next one is often near the last one of its partition.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::bounds::{Bounds, bounds};
use crate::consumer::{ConsumerOptions, Fetched, Polled, memory_of};
use crate::offsets::IsolationLevel;
use crate::{Client, Consumer};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::record::owned::Record;

/// The memory for the last fetch of all partitions.
const KEPT_BYTES: usize = 32 << 20;

pub struct Lookup {
    client: Arc<Client>,
    /// Maximum decompressed size of a batch, and of the records of one fetch.
    read_max_bytes: usize,
    ends: BTreeMap<TopicPartition, Bounds>,
    /// Each with the offset at which it began, and its memory.
    fetches: BTreeMap<TopicPartition, (Offset, Fetched, usize)>,
}

impl Lookup {
    pub fn new(client: Arc<Client>, read_max_bytes: usize) -> Self {
        Self {
            client,
            read_max_bytes,
            ends: BTreeMap::new(),
            fetches: BTreeMap::new(),
        }
    }

    /// `None` if the partition has no record at this offset.
    pub async fn record(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<Option<Record>, ClientError> {
        let is_fetched = |(begin, fetched, _): &(Offset, Fetched, usize)| {
            (*begin..fetched.position).contains(&offset)
        };
        if !self.fetches.get(partition).is_some_and(is_fetched) {
            self.fetch(partition, offset).await?;
        }
        let records = self
            .fetches
            .get(partition)
            .map_or(&[][..], |(_, fetched, _)| &fetched.records);
        let found = records.binary_search_by_key(&offset, |it| it.offset);
        Ok(found.ok().map(|at| records[at].clone()))
    }

    async fn fetch(
        &mut self,
        partition: &TopicPartition,
        offset: Offset,
    ) -> Result<(), ClientError> {
        // A read at the end would wait for ever.
        if self
            .ends
            .get(partition)
            .is_none_or(|log| offset >= log.latest)
        {
            let one = std::slice::from_ref(partition);
            self.ends
                .extend(bounds(&self.client, one, IsolationLevel::ReadUncommitted).await?);
        }
        if !self
            .ends
            .get(partition)
            .is_some_and(|log| (log.earliest..log.latest).contains(&offset))
        {
            return Ok(());
        }
        // The fetches of many partitions must fit into the memory together, also after decoding.
        let share = (KEPT_BYTES / 4 / self.ends.len()).clamp(16 << 10, 1 << 20);
        let options = ConsumerOptions {
            partition_max_bytes: share as i32,
            ..options(self.read_max_bytes)
        };
        self.fetches.remove(partition);
        if let Some(fetched) = read_with(&self.client, partition, offset, options).await? {
            let bytes = fetched.records.iter().map(memory_of).sum::<usize>();
            if self.fetches.values().map(|it| it.2).sum::<usize>() + bytes > KEPT_BYTES {
                self.fetches.clear();
            }
            self.fetches
                .insert(partition.clone(), (offset, fetched, bytes));
        }
        Ok(())
    }
}

/// The next records from an offset on; `None` if it was deleted.
pub async fn read(
    client: &Arc<Client>,
    partition: &TopicPartition,
    offset: Offset,
    max_bytes: usize,
) -> Result<Option<Fetched>, ClientError> {
    read_with(client, partition, offset, options(max_bytes)).await
}

fn options(max_bytes: usize) -> ConsumerOptions {
    ConsumerOptions {
        // The consumer reads ahead, and later requests on its connection wait for that.
        max_wait: Duration::from_millis(1),
        batch_max_bytes: max_bytes,
        decoded_max_bytes: max_bytes,
        ..ConsumerOptions::default()
    }
}

async fn read_with(
    client: &Arc<Client>,
    partition: &TopicPartition,
    offset: Offset,
    options: ConsumerOptions,
) -> Result<Option<Fetched>, ClientError> {
    let mut consumer = Consumer::new(client.clone(), options);
    consumer.add(partition.clone(), offset);
    Ok(match consumer.poll().await? {
        Polled::Records(fetched) => Some(fetched),
        Polled::OutOfRange { .. } | Polled::Truncated { .. } => None,
    })
}
