//! Lowers the committed offsets that are above the end of their restored partitions. A group would otherwise
//! skip new records, or be reset. Pure.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use super::plan::Plan;
use klamm_base::ids::{NO_LEADER_EPOCH, Offset, TimestampMs};
use klamm_coordinator::group::record::Record;
use klamm_coordinator::group::record::offset::{OffsetCommitKey, OffsetCommitValue};
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::records::records;
use klamm_storage::transaction_index::AbortedTxn;

/// The end offsets by topic, in the order of the partitions.
pub type Ends = HashMap<Arc<str>, Vec<Offset>>;

pub fn ends_of(plan: &Plan) -> Ends {
    let mut ends = Ends::new();
    for partition in &plan.partitions {
        ends.entry(partition.name.topic.clone())
            .or_default()
            .push(partition.end);
    }
    ends
}

/// For one partition of `__consumer_offsets`.
pub struct Lowering {
    ends: Arc<Ends>,
    /// With the lowered offsets.
    too_high: BTreeMap<OffsetCommitKey, OffsetCommitValue>,
}

impl Lowering {
    pub fn new(ends: Arc<Ends>) -> Self {
        Self {
            ends,
            too_high: BTreeMap::new(),
        }
    }

    /// The next batch of the log. `aborted` are those of its upload.
    pub fn add(&mut self, batch: &Batch<'_>, aborted: &[AbortedTxn]) {
        let header = &batch.header;
        let contains = |txn: &AbortedTxn| {
            txn.producer_id == header.producer_id
                && (txn.first_offset..txn.last_offset).contains(&header.base_offset)
        };
        if header.is_control() || (header.is_transactional() && aborted.iter().any(contains)) {
            return;
        }
        for record in records(header, batch.body()).map_while(Result::ok) {
            let Ok(Record::OffsetCommit { key, value }) =
                Record::decode(record.key.unwrap_or_default(), record.value)
            else {
                continue;
            };
            // A topic that is not restored may be created again, and then begins at 0.
            let ends = self.ends.get(key.topic.as_str());
            let end = ends
                .and_then(|ends| ends.get(key.partition as usize))
                .copied()
                .unwrap_or(0);
            match value.filter(|value| value.offset > end) {
                Some(value) => self.too_high.insert(
                    key,
                    OffsetCommitValue {
                        offset: end,
                        leader_epoch: NO_LEADER_EPOCH,
                        ..value
                    },
                ),
                None => self.too_high.remove(&key),
            };
        }
    }

    /// One batch for each offset.
    pub fn finish(self, now: TimestampMs) -> Vec<Bytes> {
        let batches = self.too_high.into_iter().map(|(key, value)| {
            let (key, value) = Record::OffsetCommit {
                key,
                value: Some(value),
            }
            .encode();
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push_plain(now, Some(&key), value.as_deref());
            builder.build()
        });
        batches.collect()
    }
}
