//! Committed offsets, and those that open transactions would commit. Pure; changed only by
//! replaying records.
//!
//! Invariants:
//! - `open` names exactly the (group, topic, partition, producer) that `pending` holds;
//! - an offset committed by a transaction replaces another only if its record is later in the log,
//!   so that replaying a compacted log has the same result
//!   (`OffsetMetadataManager.replayEndTransactionMarker`).

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::record::offset::{OffsetCommitKey, OffsetCommitValue};
use super::record::start::{StartRecord, TopicStart};
use crate::shard::{Position, TransactionResult};
use klamm_base::ids::{Offset, ProducerId};

/// A committed offset and its position in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct Committed {
    pub value: OffsetCommitValue,
    pub record_offset: Offset,
}

/// A value for each partition of each topic of each group.
#[derive(Clone, Debug, PartialEq)]
pub struct ByPartition<T> {
    groups: BTreeMap<StrBytes, BTreeMap<StrBytes, BTreeMap<i32, T>>>,
}

impl<T> Default for ByPartition<T> {
    fn default() -> Self {
        Self {
            groups: BTreeMap::new(),
        }
    }
}

impl<T> ByPartition<T> {
    pub fn get(&self, group: &StrBytes, topic: &StrBytes, partition: i32) -> Option<&T> {
        self.groups.get(group)?.get(topic)?.get(&partition)
    }

    /// The topics of a group with their partitions.
    pub fn group(&self, group: &StrBytes) -> Option<&BTreeMap<StrBytes, BTreeMap<i32, T>>> {
        self.groups.get(group)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&StrBytes, &StrBytes, i32, &T)> {
        self.groups.iter().flat_map(|(group, topics)| {
            topics.iter().flat_map(move |(topic, partitions)| {
                partitions
                    .iter()
                    .map(move |(partition, it)| (group, topic, *partition, it))
            })
        })
    }

    /// Returns the value that it has replaced.
    fn put(&mut self, key: OffsetCommitKey, it: T) -> Option<T> {
        self.groups
            .entry(key.group)
            .or_default()
            .entry(key.topic)
            .or_default()
            .insert(key.partition, it)
    }

    fn get_mut(&mut self, key: &OffsetCommitKey) -> Option<&mut T> {
        self.groups
            .get_mut(&key.group)?
            .get_mut(&key.topic)?
            .get_mut(&key.partition)
    }

    fn remove(&mut self, key: &OffsetCommitKey) -> Option<T> {
        let topics = self.groups.get_mut(&key.group)?;
        let partitions = topics.get_mut(&key.topic)?;
        let removed = partitions.remove(&key.partition)?;
        if partitions.is_empty() {
            topics.remove(&key.topic);
        }
        if topics.is_empty() {
            self.groups.remove(&key.group);
        }
        Some(removed)
    }

    fn into_iter(self) -> impl Iterator<Item = (OffsetCommitKey, T)> {
        self.groups.into_iter().flat_map(|(group, topics)| {
            topics.into_iter().flat_map(move |(topic, partitions)| {
                let group = group.clone();
                partitions.into_iter().map(move |(partition, it)| {
                    (
                        OffsetCommitKey {
                            group: group.clone(),
                            topic: topic.clone(),
                            partition,
                        },
                        it,
                    )
                })
            })
        })
    }
}

/// Estimates of the memory of an offset without its metadata, and of the smallest map of them.
const OFFSET_BYTES: usize = 190;
const MAP_BYTES: usize = 1100;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Offsets {
    committed: ByPartition<Committed>,
    /// By group, and sorted by topic. Most groups have one.
    starts: BTreeMap<StrBytes, Vec<(StrBytes, TopicStart)>>,
    /// By the id of the producer with the open transaction (KIP-98).
    pending: BTreeMap<ProducerId, ByPartition<Committed>>,
    open: ByPartition<BTreeSet<ProducerId>>,
}

impl Offsets {
    pub fn committed(&self) -> &ByPartition<Committed> {
        &self.committed
    }

    /// The topics in which a group has committed since its cluster stores their starts.
    pub fn starts(&self, group: &StrBytes) -> &[(StrBytes, TopicStart)] {
        self.starts.get(group).map_or(&[], Vec::as_slice)
    }

    /// Each start with its group and topic.
    pub fn all_starts(&self) -> impl Iterator<Item = (&StrBytes, &StrBytes, &TopicStart)> {
        let groups = self.starts.iter();
        groups.flat_map(|(group, starts)| starts.iter().map(move |(topic, it)| (group, topic, it)))
    }

    /// `None` if the start is that of another topic with this name.
    pub fn start(&self, group: &StrBytes, topic: &StrBytes, id: Uuid) -> Option<&TopicStart> {
        let starts = self.starts(group);
        let at = starts.binary_search_by(|(name, _)| name.cmp(topic)).ok()?;
        Some(&starts[at].1).filter(|start| same_topic(start.topic_id, id))
    }

    /// About the memory of the committed offsets of a group.
    pub fn bytes_of(&self, group: &StrBytes) -> usize {
        let topics = self.committed.group(group).into_iter().flatten();
        let offsets = topics.map(|(topic, partitions)| {
            let metadata: usize = partitions.values().map(|it| it.value.metadata.len()).sum();
            topic.len() + metadata + MAP_BYTES.max(partitions.len() * OFFSET_BYTES)
        });
        let starts = self.starts(group).iter().map(|(_, it)| start_bytes(it));
        offsets.chain(starts).sum()
    }

    /// Returns about the bytes that the record adds.
    pub fn replay_start(&mut self, record: StartRecord) -> usize {
        let StartRecord {
            group,
            topic,
            value,
        } = record;
        let added = value.as_ref().map_or(0, start_bytes);
        let starts = self.starts.entry(group.clone()).or_default();
        match (starts.binary_search_by(|(name, _)| name.cmp(&topic)), value) {
            (Ok(at), Some(start)) => starts[at].1 = start,
            (Ok(at), None) => drop(starts.remove(at)),
            (Err(at), Some(start)) => {
                starts.reserve_exact(1);
                starts.insert(at, (topic, start));
            }
            (Err(_), None) => {}
        }
        if starts.is_empty() {
            self.starts.remove(&group);
        }
        added
    }

    /// Whether an open transaction has an offset for this partition.
    pub fn is_pending(&self, group: &StrBytes, topic: &StrBytes, partition: i32) -> bool {
        self.open.get(group, topic, partition).is_some()
    }

    /// Whether an open transaction has offsets for this group.
    pub fn is_group_pending(&self, group: &StrBytes) -> bool {
        self.open.group(group).is_some()
    }

    /// Partitions of a group with an offset in an open transaction.
    pub fn pending_of(&self, group: &StrBytes) -> impl Iterator<Item = (&StrBytes, i32)> {
        self.open
            .group(group)
            .into_iter()
            .flatten()
            .flat_map(|(topic, partitions)| partitions.keys().map(move |p| (topic, *p)))
    }

    /// Offsets in open transactions.
    pub fn pending(&self) -> impl Iterator<Item = (&StrBytes, &StrBytes, i32, &Committed)> {
        self.pending.values().flat_map(ByPartition::iter)
    }

    /// Returns about the bytes that the record adds.
    pub fn replay(
        &mut self,
        position: Position,
        key: OffsetCommitKey,
        value: Option<OffsetCommitValue>,
    ) -> usize {
        let Some(value) = value else {
            self.remove(&key);
            return 0;
        };
        let bytes = |value: &OffsetCommitValue| OFFSET_BYTES + value.metadata.len();
        let added = bytes(&value);
        let committed = Committed {
            value,
            record_offset: position.offset,
        };
        let Some(producer) = position.transaction else {
            let old = self.committed.put(key, committed);
            return added.saturating_sub(old.map_or(0, |old| bytes(&old.value)));
        };
        let old = self.committed.get(&key.group, &key.topic, key.partition);
        let added = added.saturating_sub(old.map_or(0, |old| bytes(&old.value)));
        match self.open.get_mut(&key) {
            Some(producers) => drop(producers.insert(producer)),
            None => drop(self.open.put(key.clone(), BTreeSet::from([producer]))),
        }
        self.pending
            .entry(producer)
            .or_default()
            .put(key, committed);
        added
    }

    /// A tombstone also deletes offsets in open transactions.
    fn remove(&mut self, key: &OffsetCommitKey) {
        self.committed.remove(key);
        for producer in self.open.remove(key).unwrap_or_default() {
            let pending = self
                .pending
                .get_mut(&producer)
                .expect("open names what is pending");
            pending.remove(key);
            if pending.groups.is_empty() {
                self.pending.remove(&producer);
            }
        }
    }

    pub fn replay_end_transaction(&mut self, producer: ProducerId, result: TransactionResult) {
        let Some(pending) = self.pending.remove(&producer) else {
            return;
        };
        for (key, committed) in pending.into_iter() {
            let producers = self.open.get_mut(&key).expect("open names what is pending");
            producers.remove(&producer);
            if producers.is_empty() {
                self.open.remove(&key);
            }
            if result == TransactionResult::Commit
                && self
                    .committed
                    .get_mut(&key)
                    .is_none_or(|existing| existing.record_offset < committed.record_offset)
            {
                self.committed.put(key, committed);
            }
        }
    }
}

fn start_bytes(start: &TopicStart) -> usize {
    OFFSET_BYTES + size_of_val(&*start.offsets) + size_of_val(&*start.unknown)
}

/// If both ids are known and differ, the topic was deleted and created again.
pub fn same_topic(committed: Uuid, asked: Uuid) -> bool {
    committed.is_nil() || asked.is_nil() || committed == asked
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(partition: i32) -> OffsetCommitKey {
        OffsetCommitKey {
            group: "g".into_str(),
            topic: "t".into_str(),
            partition,
        }
    }

    trait IntoStr {
        fn into_str(self) -> StrBytes;
    }

    impl IntoStr for &'static str {
        fn into_str(self) -> StrBytes {
            StrBytes::from_static_str(self)
        }
    }

    fn value(offset: Offset) -> Option<OffsetCommitValue> {
        let metadata = StrBytes::new();
        Some(OffsetCommitValue {
            offset,
            leader_epoch: -1,
            metadata,
            commit_timestamp: 0,
            expire_timestamp: -1,
            topic_id: Uuid::nil(),
            is_copied: false,
        })
    }

    fn offset(offsets: &Offsets, partition: i32) -> Option<Offset> {
        offsets
            .committed()
            .get(&"g".into_str(), &"t".into_str(), partition)
            .map(|it| it.value.offset)
    }

    fn plain(offset: Offset) -> Position {
        Position {
            timestamp: 0,
            offset,
            transaction: None,
        }
    }

    fn part_of(producer: ProducerId, offset: Offset) -> Position {
        Position {
            timestamp: 0,
            offset,
            transaction: Some(producer),
        }
    }

    #[test]
    fn transactional_offset_is_visible_after_the_commit() {
        let mut offsets = Offsets::default();
        offsets.replay(plain(0), key(0), value(5));
        offsets.replay(part_of(7, 1), key(0), value(9));
        assert_eq!(offset(&offsets, 0), Some(5));
        assert!(offsets.is_pending(&"g".into_str(), &"t".into_str(), 0));
        offsets.replay_end_transaction(7, TransactionResult::Commit);
        assert_eq!(offset(&offsets, 0), Some(9));
        assert!(!offsets.is_group_pending(&"g".into_str()));
    }

    #[test]
    fn aborted_transaction_leaves_no_offsets() {
        let mut offsets = Offsets::default();
        offsets.replay(part_of(7, 1), key(0), value(9));
        offsets.replay(part_of(8, 2), key(0), value(10));
        offsets.replay_end_transaction(7, TransactionResult::Abort);
        assert!(
            offsets.is_pending(&"g".into_str(), &"t".into_str(), 0),
            "the other one is still open"
        );
        offsets.replay_end_transaction(8, TransactionResult::Abort);
        assert_eq!(offsets, Offsets::default());
    }

    #[test]
    fn a_later_plain_commit_wins_over_an_earlier_one_of_a_transaction() {
        let mut offsets = Offsets::default();
        offsets.replay(part_of(7, 1), key(0), value(9));
        offsets.replay(plain(2), key(0), value(3));
        offsets.replay_end_transaction(7, TransactionResult::Commit);
        assert_eq!(offset(&offsets, 0), Some(3));
    }

    #[test]
    fn a_tombstone_takes_pending_offsets_too() {
        let mut offsets = Offsets::default();
        offsets.replay(plain(0), key(1), value(5));
        offsets.replay(part_of(7, 1), key(1), value(9));
        offsets.replay(plain(2), key(1), None);
        offsets.replay_end_transaction(7, TransactionResult::Commit);
        assert_eq!(offsets, Offsets::default());
    }
}
