//! Where a group begins in a partition without a state. Pure.
//!
//! `share.auto.offset.reset` applies only to topics that existed before the group subscribed to them.
//! All records of an added partition, or of a topic that was created later, are newer than the group.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use crate::group::record::share::{NamedPartitions, TopicsWithState};
use crate::share_state::shard::NO_START;
use klamm_base::ids::Offset;
use klamm_base::metadata::{MetadataImage, TopicImage};

/// Most missing topics that a group remembers, and the longest name of a topic. They keep the group's
/// record small.
const AWAITED_MAX: usize = 1000;
const NAME_MAX: usize = 249;

/// An existing topic of which the group must get all new records.
pub struct BegunTopic<'a> {
    pub topic: &'a TopicImage,
    /// Sorted.
    with_state: Vec<i32>,
}

impl BegunTopic<'_> {
    pub fn has_state(&self, partition: i32) -> bool {
        self.with_state.binary_search(&partition).is_ok()
    }
}

/// The offset with which a partition is initialized.
pub(super) fn start_offset(begun: Option<&BegunTopic<'_>>, partition: i32) -> Offset {
    match begun {
        Some(begun) if !begun.has_state(partition) => 0,
        _ => NO_START,
    }
}

impl TopicsWithState {
    /// By name. Includes topics that were created again, and awaited topics that exist now.
    pub fn begun_topics<'a>(
        &self,
        metadata: &'a MetadataImage,
    ) -> BTreeMap<&'a str, BegunTopic<'a>> {
        let read = self.initialized_topics.iter().map(|it| &it.topic_name);
        let mut begun = BTreeMap::new();
        for name in read.chain(&self.awaited_topics) {
            if let Some(topic) = metadata.topic(name) {
                let with_state = Vec::new();
                begun.insert(&*topic.name, BegunTopic { topic, with_state });
            }
        }
        for known in &self.initialized_topics {
            if let Some(begun) = begun.get_mut(known.topic_name.as_str())
                && begun.topic.id == known.topic_id
            {
                begun.with_state.clone_from(&known.partitions);
            }
        }
        begun
    }

    /// Remembers the subscribed topics that do not exist. Their workers may only be stopped, so topics
    /// without subscribers are forgotten only to make room.
    pub(super) fn await_topics(
        &mut self,
        subscribed: &BTreeSet<&StrBytes>,
        metadata: &MetadataImage,
    ) {
        let missing = || {
            subscribed
                .iter()
                .copied()
                .filter(|name| metadata.topic(name).is_none())
        };
        let new = missing().filter(|name| self.awaited_topics.binary_search(name).is_err());
        if self.awaited_topics.len() + new.count() > AWAITED_MAX {
            self.awaited_topics.retain(|name| subscribed.contains(name));
        }
        self.add_awaited(missing().cloned());
    }

    /// Keeps only the names of deleted topics. The share coordinator deletes their state by itself.
    pub(super) fn forget_deleted(&mut self, metadata: &MetadataImage) {
        let is_deleted = |it: &mut NamedPartitions| metadata.topic_by_id(it.topic_id).is_none();
        let deleted: Vec<_> = (self.initializing_topics.extract_if(.., is_deleted))
            .chain(self.initialized_topics.extract_if(.., is_deleted))
            .collect();
        self.add_awaited(deleted.into_iter().map(|it| it.topic_name));
    }

    fn add_awaited(&mut self, names: impl Iterator<Item = StrBytes>) {
        let mut all = self.awaited_topics.drain(..).collect::<BTreeSet<_>>();
        for name in names.filter(|name| name.len() <= NAME_MAX) {
            if all.len() >= AWAITED_MAX {
                break;
            }
            all.insert(name);
        }
        self.awaited_topics.extend(all);
    }
}
