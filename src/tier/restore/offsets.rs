//! The progress of groups in restored records. Where it is above the end of a restored partition, it is lowered:
//! the group would otherwise skip new records, or be reset. Pure.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use bytes::Bytes;

use super::partition::PlannedPartition;
use crate::format::names::Folder;
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE};
use klamm_base::ids::{NO_LEADER_EPOCH, Offset, ProducerId, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_coordinator::group::offsets::same_topic;
use klamm_coordinator::group::record::Record;
use klamm_coordinator::group::record::offset::{OffsetCommitKey, OffsetCommitValue};
use klamm_coordinator::positions::GroupPosition;
use klamm_coordinator::shard::{Position, Shard};
use klamm_coordinator::share_state::shard::ShareShard;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::builder::BatchBuilder;
use klamm_protocol::record::compression::Codec;
use klamm_protocol::record::control::TransactionResult;
use klamm_protocol::record::records::records;
use klamm_storage::transaction_marker::marker_of;

/// The end offsets of the restored partitions.
#[derive(Default)]
pub struct Ends {
    by_name: HashMap<(Arc<str>, i32), Offset>,
    by_id: HashMap<Folder, Offset>,
}

impl Ends {
    pub fn of(partitions: &[PlannedPartition]) -> Self {
        let all = || partitions.iter();
        Self {
            by_name: all()
                .map(|it| ((it.name.topic.clone(), it.name.partition), it.end))
                .collect(),
            by_id: all().map(|it| (it.folder, it.end)).collect(),
        }
    }

    /// `None` unless the offset is too high. A topic that is not restored may be created again, and then begins at 0.
    pub fn lowered(
        &self,
        key: &OffsetCommitKey,
        value: &OffsetCommitValue,
    ) -> Option<OffsetCommitValue> {
        let end = self
            .by_name
            .get(&(key.topic.as_str().into(), key.partition));
        let end = end.copied().unwrap_or(0);
        (value.offset > end).then(|| OffsetCommitValue {
            offset: end,
            leader_epoch: NO_LEADER_EPOCH,
            ..value.clone()
        })
    }
}

/// A commit or a tombstone, with the offset of its record.
type Commit = (Offset, Option<OffsetCommitValue>);

/// Of one partition of `__consumer_offsets`.
#[derive(Default)]
pub struct GroupOffsets {
    committed: BTreeMap<OffsetCommitKey, Commit>,
    pending: HashMap<ProducerId, Vec<(OffsetCommitKey, Commit)>>,
}

impl GroupOffsets {
    /// The next batches of the log.
    pub fn add(&mut self, bytes: &[u8]) {
        batches(bytes)
            .map_while(Result::ok)
            .for_each(|batch| self.add_batch(&batch));
    }

    fn add_batch(&mut self, batch: &Batch<'_>) {
        let header = &batch.header;
        if header.is_control() {
            let pending = self.pending.remove(&header.producer_id).unwrap_or_default();
            let marker = marker_of(header, batch.body()).unwrap_or_default();
            if marker.is_some_and(|it| it.marker.result == TransactionResult::Commit) {
                pending
                    .into_iter()
                    .for_each(|(key, commit)| self.commit(key, commit));
            }
            return;
        }
        for record in records(header, batch.body()).map_while(Result::ok) {
            let Ok(Record::OffsetCommit { key, value }) =
                Record::decode(record.key.unwrap_or_default(), record.value)
            else {
                continue;
            };
            if header.is_transactional() {
                self.pending
                    .entry(header.producer_id)
                    .or_default()
                    .push((key, (record.offset, value)));
            } else {
                self.commit(key, (record.offset, value));
            }
        }
    }

    /// The later record wins, even if the transaction of the earlier one commits after it.
    fn commit(&mut self, key: OffsetCommitKey, commit: Commit) {
        if self
            .committed
            .get(&key)
            .is_none_or(|known| known.0 < commit.0)
        {
            self.committed.insert(key, commit);
        }
    }

    pub fn finish(self) -> impl Iterator<Item = (OffsetCommitKey, OffsetCommitValue)> {
        self.committed
            .into_iter()
            .filter_map(|(key, (_, value))| Some((key, value?)))
    }
}

/// In one partition of a coordinator's topic.
pub enum GroupProgress {
    Offsets(GroupOffsets),
    Shares(ShareShard),
}

impl GroupProgress {
    pub fn of(topic: &str) -> Option<Self> {
        match topic {
            CONSUMER_OFFSETS => Some(Self::Offsets(GroupOffsets::default())),
            SHARE_GROUP_STATE => Some(Self::Shares(ShareShard::default())),
            _ => None,
        }
    }

    /// The next batches of the log.
    pub fn add(&mut self, bytes: &[u8]) {
        let shard = match self {
            Self::Offsets(offsets) => return offsets.add(bytes),
            Self::Shares(shard) => shard,
        };
        for batch in batches(bytes).map_while(Result::ok) {
            for record in records(&batch.header, batch.body()).map_while(Result::ok) {
                if let Ok(decoded) =
                    ShareShard::decode(record.key.unwrap_or_default(), record.value)
                {
                    shard.replay(
                        Position {
                            offset: record.offset,
                            timestamp: batch.header.max_timestamp,
                            transaction: None,
                        },
                        decoded,
                    );
                }
            }
        }
    }

    /// In the topics of `image`, which is from the same restore point.
    pub fn positions(self, image: &MetadataImage) -> Vec<(TopicId, GroupPosition)> {
        let offsets = match self {
            Self::Offsets(offsets) => offsets,
            Self::Shares(shard) => {
                let starts = shard.start_offsets();
                return starts
                    .map(|(key, offset)| (key.topic_id, key.position(offset)))
                    .collect();
            }
        };
        let positions = offsets.finish().filter_map(|(key, value)| {
            let topic = image.topics().by_any_name(&key.topic)?;
            // The name may have belonged to an earlier topic.
            let is_own = same_topic(value.topic_id, topic.id)
                || image
                    .links()
                    .replaced_by(topic.id)
                    .contains(&value.topic_id);
            let position = GroupPosition {
                group: key.group.to_string(),
                is_share: false,
                partition: key.partition,
                offset: value.offset,
                metadata: value.metadata.to_string(),
            };
            is_own.then_some((topic.id, position))
        });
        positions.collect()
    }

    /// One batch for each change.
    pub fn lowered(self, ends: &Ends, now: TimestampMs) -> Vec<Bytes> {
        let encoded: Vec<(Bytes, Option<Bytes>)> = match self {
            Self::Offsets(offsets) => {
                let lowered = offsets.finish().filter_map(|(key, value)| {
                    let value = Some(ends.lowered(&key, &value)?);
                    Some(Record::OffsetCommit { key, value }.encode())
                });
                lowered.collect()
            }
            Self::Shares(shard) => {
                let lowered = shard.lowered(|key| {
                    let folder = Folder {
                        topic_id: key.topic_id,
                        partition: key.partition,
                    };
                    ends.by_id.get(&folder).copied()
                });
                lowered.iter().map(ShareShard::encode).collect()
            }
        };
        let batches = encoded.into_iter().map(|(key, value)| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.push_plain(now, Some(&key), value.as_deref());
            builder.build()
        });
        batches.collect()
    }
}
