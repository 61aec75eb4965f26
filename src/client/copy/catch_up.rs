//! Reads what an interrupted copy has written after its last checkpoint.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::conversion::{Conversion, consumer, next};
use super::error::CopyError;
use super::resume::Copied;
use crate::Client;
use crate::offsets::IsolationLevel;
use klamm_base::ids::{Offset, TopicPartition};

/// Reads the records of the target between these offsets.
pub(super) async fn copied(
    there: &Arc<Client>,
    ranges: BTreeMap<TopicPartition, (Offset, Offset)>,
) -> Result<Copied, CopyError> {
    let mut consumer = consumer(there, IsolationLevel::ReadUncommitted);
    consumer.assign(
        ranges
            .iter()
            .map(|(partition, (begin, _))| (partition.clone(), *begin)),
    );
    let mut copied = Copied::default();
    while !consumer.is_empty() {
        let fetched = next(&mut consumer).await?;
        let (_, end) = ranges[&fetched.partition];
        for record in fetched.records.iter().filter(|record| record.offset < end) {
            copied.push(fetched.partition.partition, record);
        }
        if fetched.position >= end {
            consumer.remove(&fetched.partition);
        }
    }
    Ok(copied)
}

/// The offset of the source at which the comparison begins, if the same partition of the target has deleted the first
/// `deleted` records after the checkpoint. `None` unless the target has the record there: the deleted
/// ones may have come from other producers, and skipping would then lose records.
pub(super) async fn after_deleted(
    here: &Arc<Client>,
    conversion: &mut Conversion,
    source: TopicPartition,
    (begin, end): (Offset, Offset),
    deleted: usize,
    copied: &Copied,
) -> Result<Option<Offset>, CopyError> {
    let mut consumer = consumer(here, IsolationLevel::ReadCommitted);
    consumer.assign([(source.clone(), begin)]);
    let (mut left, mut position) = (deleted, begin);
    while position < end {
        let fetched = next(&mut consumer).await?;
        let records = conversion.apply(&source, fetched.records, end).await?;
        if records
            .iter()
            .any(|(target, _)| *target != source.partition)
        {
            return Ok(None);
        }
        if let Some((target, record)) = records.get(left) {
            return Ok(copied.has(*target, record).then_some(record.offset));
        }
        (left, position) = (left - records.len(), fetched.position);
    }
    Ok(None)
}
