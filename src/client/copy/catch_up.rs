//! Reads what an interrupted copy has written after its last checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;

use super::CopyError;
use super::resume::Copied;
use crate::consumer::{ConsumerOptions, Polled};
use crate::offsets::IsolationLevel;
use crate::{Client, Consumer};
use klamm_base::ids::{Offset, TopicPartition};

/// Reads the records of the target between these offsets.
// Not an `async fn`, which would be compiled in the unoptimized crate that awaits it.
pub fn copied(
    there: &Arc<Client>,
    ranges: BTreeMap<TopicPartition, (Offset, Offset)>,
) -> BoxFuture<'_, Result<BTreeMap<i32, Copied>, CopyError>> {
    let mut consumer = Consumer::new(there.clone(), ConsumerOptions::default()).with_end(true);
    consumer.assign(
        ranges
            .iter()
            .map(|(partition, (begin, _))| (partition.clone(), *begin)),
    );
    Box::pin(async move {
        let mut all = BTreeMap::<i32, Copied>::new();
        while !consumer.is_empty() {
            let fetched = match consumer.poll().await? {
                Polled::Records(fetched) => fetched,
                Polled::OutOfRange { partition, .. } => return Err(CopyError::Deleted(partition)),
                Polled::Truncated { partition, end, .. } => {
                    return Err(CopyError::Truncated(partition, end.offset));
                }
            };
            let (_, end) = ranges[&fetched.partition];
            let copied = all.entry(fetched.partition.partition).or_default();
            for record in fetched.records.iter().filter(|record| record.offset < end) {
                copied.push(record);
            }
            if fetched.position >= end {
                consumer.remove(&fetched.partition);
            }
        }
        Ok(all)
    })
}

/// The offset of the source at which the comparison begins, if the target has deleted the first
/// `deleted` records after the checkpoint. `None` unless the target has the record there: the deleted
/// ones may have come from other producers, and skipping would then lose records.
pub(super) async fn after_deleted(
    here: &Arc<Client>,
    source: TopicPartition,
    (begin, end): (Offset, Offset),
    deleted: usize,
    copied: &Copied,
) -> Result<Option<Offset>, CopyError> {
    let mut consumer = source_consumer(here);
    consumer.assign([(source, begin)]);
    let (mut left, mut position) = (deleted, begin);
    while position < end {
        let fetched = match consumer.poll().await? {
            Polled::Records(fetched) => fetched,
            Polled::OutOfRange { partition, .. } => return Err(CopyError::Deleted(partition)),
            Polled::Truncated { partition, end, .. } => {
                return Err(CopyError::Truncated(partition, end.offset));
            }
        };
        if let Some(record) = fetched.records.get(left) {
            return Ok((record.offset < end && copied.has(record)).then_some(record.offset));
        }
        (left, position) = (left - fetched.records.len(), fetched.position);
    }
    Ok(None)
}

pub(super) fn source_consumer(here: &Arc<Client>) -> Consumer {
    let options = ConsumerOptions {
        isolation: IsolationLevel::ReadCommitted,
        ..ConsumerOptions::default()
    };
    Consumer::new(here.clone(), options).with_end(true)
}
