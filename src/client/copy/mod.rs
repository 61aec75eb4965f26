//! Copies records to another topic, and continues an interrupted copy.
//!
//! Invariant: a checkpoint is taken only while every sent record is acknowledged, and no record of an earlier run is left to compare.

mod catch_up;
mod conversion;
mod error;
mod order;
mod resume;
mod schema_ids;
pub mod takeover;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::LocalBoxFuture;

pub use self::conversion::Conversion;
pub use self::error::CopyError;
use self::order::{Next, Order};
pub use self::resume::Checkpoint;
use self::resume::Copied;
pub use self::schema_ids::SchemaIds;
use crate::bounds::Bounds;
use crate::producer::accumulator::NewRecord;
use crate::producer::{Deliveries, Delivery, Producer};
use crate::{Client, Consumer};
use klamm_base::ids::{Offset, TopicPartition};
use klamm_network::connection::ClientError;

/// Returned instead of an `async fn`, which would be compiled in the unoptimized crate that awaits it.
type Step<'a, T> = LocalBoxFuture<'a, Result<T, CopyError>>;

/// A topic of a cluster, with the offsets of its partitions at the start of a run.
pub struct Side {
    pub client: Arc<Client>,
    pub bounds: BTreeMap<TopicPartition, Bounds>,
}

pub struct Run {
    consumer: Consumer,
    conversion: Conversion,
    producer: Producer,
    deliveries: Deliveries,
    order: Order,
    copied: Copied,
    /// The next record of each source partition, and the end of what this run knows of each target partition.
    reached: Checkpoint,
    /// Copying ends before these offsets of the source.
    ends: BTreeMap<i32, Offset>,
    under_way: u64,
    failure: Option<ClientError>,
    /// The records that the target has acknowledged.
    pub records: u64,
}

impl Run {
    /// `from` has all partitions of both topics. It moves past copies that the target has deleted since. Sends nothing.
    pub fn open<'a>(
        source: Side,
        target: Side,
        from: &'a mut Checkpoint,
        mut conversion: Conversion,
        (producer, deliveries): (Producer, Deliveries),
    ) -> Step<'a, Self> {
        Box::pin(async move {
            let begin = |(to, log): (&TopicPartition, &Bounds)| {
                (
                    to.clone(),
                    (from.targets[&to.partition].max(log.earliest), log.latest),
                )
            };
            let unknown = target
                .bounds
                .iter()
                .map(begin)
                .filter(|(_, (begin, end))| begin < end);
            let copied = catch_up::copied(&target.client, unknown.collect()).await?;
            let pairs = source.bounds.iter().zip(target.bounds.values());
            for ((partition, ours), theirs) in
                pairs.filter(|_| source.bounds.len() == target.bounds.len())
            {
                let number = partition.partition;
                let range = (
                    from.sources[&number].clamp(ours.earliest, ours.latest),
                    ours.latest,
                );
                if let Ok(deleted @ 1..) = usize::try_from(theirs.earliest - from.targets[&number])
                    && let Some(offset) = catch_up::after_deleted(
                        &source.client,
                        &mut conversion,
                        partition.clone(),
                        range,
                        deleted,
                        &copied,
                    )
                    .await?
                {
                    from.sources.insert(number, offset);
                    from.targets.insert(number, theirs.earliest);
                }
            }
            let position = |partition: &TopicPartition, log: &Bounds| {
                from.sources[&partition.partition].clamp(log.earliest, log.latest)
            };
            let open = source
                .bounds
                .iter()
                .filter(|(it, log)| position(it, log) < log.latest);
            let merged = open
                .clone()
                .map(|(it, _)| it.partition)
                .filter(|_| source.bounds.len() != target.bounds.len());
            let merged = BTreeSet::from_iter(merged);
            let mut consumer = conversion::merging_consumer(&source.client, merged.len());
            consumer.assign(open.map(|(it, log)| (it.clone(), position(it, log))));
            let ends = |side: &Side| {
                side.bounds
                    .iter()
                    .map(|(it, log)| (it.partition, log.latest))
                    .collect()
            };
            let reached = Checkpoint {
                sources: source
                    .bounds
                    .iter()
                    .map(|(it, log)| (it.partition, position(it, log)))
                    .collect(),
                targets: ends(&target),
            };
            let ends = ends(&source);
            Ok(Self {
                consumer,
                conversion,
                producer,
                deliveries,
                order: Order::new(merged),
                copied,
                reached,
                ends,
                under_way: 0,
                failure: None,
                records: 0,
            })
        })
    }

    pub fn has_changed_ids(&self) -> bool {
        self.conversion
            .schema_ids
            .as_ref()
            .is_some_and(|it| it.has_changed)
    }

    /// The offsets of the source that are not read yet.
    pub fn remaining(&self) -> u64 {
        let positions = self.reached.sources.values();
        self.ends
            .values()
            .zip(positions)
            .map(|(end, position)| (end - position) as u64)
            .sum()
    }

    /// Sends the records of one fetch. Returns whether there are more. If it is cancelled, only [`Self::settle`] may follow.
    pub fn step(&mut self) -> Step<'_, bool> {
        Box::pin(async move {
            while let Some(Some(delivery)) = self.deliveries.next().now_or_never() {
                self.note(delivery);
            }
            if self.consumer.is_empty() || self.failure.is_some() {
                return Ok(false);
            }
            let fetched = conversion::next(&mut self.consumer).await?;
            let number = fetched.partition.partition;
            let end = self.ends[&number];
            let records = self
                .conversion
                .apply(&fetched.partition, fetched.records, end)
                .await?;
            let position = fetched.position.min(end);
            // One fetch waits while the next one is under way.
            self.consumer
                .set_paused(&fetched.partition, self.order.has_records_of(number));
            self.order.add(number, records, position, position == end);
            if !self.order.has_records_of(number) {
                self.reached.sources.insert(number, position);
            }
            if position == end {
                self.consumer.remove(&fetched.partition);
            }
            while let Some(Next {
                source,
                target,
                record,
                after,
            }) = self.order.pop()
            {
                if !self.copied.take(source, target, &record) {
                    let record = NewRecord {
                        timestamp: record.timestamp,
                        key: record.key,
                        value: record.value,
                        headers: record.headers,
                    };
                    if !self.producer.send(Some(target), record).await {
                        return Ok(false);
                    }
                    self.under_way += 1;
                }
                self.reached.sources.insert(source, after);
                if !self.order.has_records_of(source) {
                    self.consumer.set_paused(
                        &TopicPartition::new(fetched.partition.topic.clone(), source),
                        false,
                    );
                }
            }
            Ok(true)
        })
    }

    /// Waits for the results of all sent records. `None` while records of an earlier run are left to compare.
    pub fn settle(&mut self) -> Step<'_, Option<Checkpoint>> {
        Box::pin(async move {
            while self.under_way > 0 {
                let delivery = self
                    .deliveries
                    .next()
                    .await
                    .expect("each record is reported");
                self.note(delivery);
            }
            if let Some(error) = &self.failure {
                return Err(CopyError::Rejected(error.clone()));
            }
            let may_move = self.conversion.may_move();
            let mut open = self
                .reached
                .sources
                .iter()
                .filter(|(number, position)| **position < self.ends[number]);
            let is_comparing =
                open.any(|(number, _)| self.copied.is_compared_with(*number, may_move));
            Ok((!is_comparing).then(|| self.reached.clone()))
        })
    }

    fn note(
        &mut self,
        Delivery {
            partition,
            records,
            result,
        }: Delivery,
    ) {
        self.under_way -= records as u64;
        match result {
            Ok(delivered) => {
                self.records += records as u64;
                // A batch that the target already had has no offset. An earlier end only means more to compare.
                if delivered.base_offset >= 0 {
                    self.reached
                        .targets
                        .insert(partition, delivered.base_offset + records as i64);
                }
            }
            Err(error) => drop(self.failure.get_or_insert(error)),
        }
    }
}
