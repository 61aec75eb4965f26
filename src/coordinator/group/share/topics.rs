//! Where a group begins in a partition without a state. Pure.
//!
//! `share.auto.offset.reset` applies only to topics that existed before the group subscribed to them.
//! All records of an added partition, or of a topic that was created later, are newer than the group.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::protocol::StrBytes;

use crate::group::record::owned;
use crate::group::record::share::{NamedPartitions, TopicsWithState};
use crate::share_state::shard::NO_START;
use klamm_base::ids::Offset;
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::topic_name::is_trash_name;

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
            // The topic may have come back from the trash under another name.
            if let Some(topic) = metadata.live_topic(known.topic_id) {
                let with_state = known.partitions.clone();
                begun.insert(&*topic.name, BegunTopic { topic, with_state });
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

    /// Whether a topic with state was deleted or has another name.
    pub(super) fn is_outdated(&self, metadata: &MetadataImage) -> bool {
        self.initialized_topics.iter().any(|known| {
            let topic = metadata.topic_by_id(known.topic_id);
            topic.is_none_or(|it| *it.name != *known.topic_name)
        })
    }

    /// Awaits the names of deleted topics. Their state stays while they are in the trash; afterwards, the share
    /// coordinator deletes it by itself.
    pub(super) fn follow_names(&mut self, metadata: &MetadataImage) {
        let mut given_up = Vec::new();
        for list in [&mut self.initializing_topics, &mut self.initialized_topics] {
            list.retain_mut(|known: &mut NamedPartitions| {
                let name = metadata.topic_by_id(known.topic_id).map(|it| &*it.name);
                if name != Some(&known.topic_name) {
                    given_up.push(std::mem::replace(
                        &mut known.topic_name,
                        owned(name.unwrap_or("")),
                    ));
                }
                name.is_some()
            });
        }
        self.add_awaited(given_up.into_iter().filter(|name| !is_trash_name(name)));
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
