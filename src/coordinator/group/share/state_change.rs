//! Creates, resets and deletes the state of a group's partitions at the share coordinator. Pure.
//!
//! Each change has three steps: the group stores its intent, the handler of the request asks the share
//! coordinator, and the group stores the result. So the group knows all state that may exist, and a
//! later request completes what was interrupted. A group has one change at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::group::{Live, ShareGroup};
use super::topics::start_offset;
use crate::group::record::member::{Partition, by_topic};
use crate::group::record::share::{NamedPartitions, NamedTopic, TopicsWithState};
use crate::group::record::stored::Fact;
use crate::group::record::{Record, owned};
use crate::group::refusal::{refuse, too_large};
use crate::group::stored::fits;
use crate::shard::At;
use crate::share_state::shard::NO_START;
use klamm_base::ids::{Offset, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;
use klamm_base::{ApiError, ErrorCode};
use klamm_protocol::fields::Field;

/// Longest time for a change. The group waits twice as long for its result.
pub const TIMEOUT: Duration = Duration::from_secs(10);

/// Work for the share coordinator. Deletions come first.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct StateChange {
    pub group: StrBytes,
    pub state_epoch: i32,
    pub delete: Vec<Partition>,
    /// Start offsets. −1 leaves an existing state as it is.
    pub initialize: BTreeMap<Partition, Offset>,
    /// Identifies the change.
    deadline: Mono,
}

/// What an operator does with a group without members.
#[derive(Clone, Debug)]
pub enum OffsetChange {
    Set(BTreeMap<Partition, Offset>),
    /// `None`: all topics.
    Delete(Option<BTreeSet<TopicId>>),
}

fn add(topics: &mut Vec<NamedPartitions>, all: impl Iterator<Item = NamedPartitions>) {
    let places = topics.iter().enumerate().map(|(n, it)| (it.topic_id, n));
    let places: BTreeMap<_, _> = places.collect();
    for more in all {
        match places.get(&more.topic_id) {
            Some(place) => {
                let partitions = &mut topics[*place].partitions;
                partitions.extend(more.partitions);
                partitions.sort();
                partitions.dedup();
            }
            None => topics.push(more),
        }
    }
}

impl ShareGroup {
    /// Begins a change if subscribed partitions have no state yet, or topics were deleted.
    pub(super) fn follow_topics(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        metadata: &MetadataImage,
    ) -> Result<Option<StateChange>, ApiError> {
        if self.live.complete_at == Some(metadata.offset()) || at.now < self.live.busy_until {
            return Ok(None);
        }
        let names: BTreeSet<_> = self
            .members
            .values()
            .flat_map(|it| &it.metadata.subscribed_topic_names)
            .collect();
        let begun = self.topics.begun_topics(metadata);
        let mut missing = BTreeMap::new();
        for topic in names.iter().filter_map(|name| metadata.topic(name)) {
            let begun = begun.get(&*topic.name);
            let numbers = topic.iter().map(|(n, _)| n);
            let new = numbers.filter(|n| !begun.is_some_and(|it| it.has_state(*n)));
            missing.extend(new.map(|n| ((topic.id, n), start_offset(begun, n))));
        }
        let is_outdated = self.topics.is_outdated(metadata);
        let mut topics = self.topics.clone();
        topics.await_topics(&names, metadata);
        if missing.is_empty() && !is_outdated {
            if topics != self.topics && fits(at, &topics) {
                self.write(records, Fact::Topics(Some(topics)));
            }
            self.live.complete_at = Some(metadata.offset());
            return Ok(None);
        }
        if is_outdated {
            // Members lose deleted topics even if the change fails.
            self.raise_epoch(records, |_| {});
        }
        self.begin(at, records, metadata, topics, missing).map(Some)
    }

    fn begin(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        metadata: &MetadataImage,
        mut topics: TopicsWithState,
        mut initialize: BTreeMap<Partition, Offset>,
    ) -> Result<StateChange, ApiError> {
        topics.follow_names(metadata);
        let begun = topics.begun_topics(metadata);
        // A topic joins the group with all its partitions, so that later ones are known to be added.
        let ids: BTreeSet<_> = initialize.keys().map(|(id, _)| *id).collect();
        let named = ids.into_iter().filter_map(|id| metadata.topic_by_id(id));
        let new = named.filter(|topic| !begun.contains_key(&*topic.name));
        for partition in new.flat_map(|topic| topic.iter().map(|(n, _)| (topic.id, n))) {
            initialize.entry(partition).or_insert(NO_START);
        }
        for topic in &topics.initializing_topics {
            let begun = begun.get(&*topic.topic_name);
            for n in &topic.partitions {
                let start = start_offset(begun, *n);
                initialize.entry((topic.topic_id, *n)).or_insert(start);
            }
        }
        let initializing = by_topic(initialize.keys()).into_iter();
        let initializing = initializing.filter_map(|(topic_id, partitions)| {
            Some(NamedPartitions {
                topic_id,
                topic_name: owned(&metadata.topic_by_id(topic_id)?.name),
                partitions,
            })
        });
        add(&mut topics.initializing_topics, initializing);
        if !fits(at, &topics) {
            return too_large();
        }
        let deleted = topics
            .deleting_topics
            .iter()
            .filter_map(|it| metadata.topic_by_id(it.topic_id));
        let delete = deleted
            .flat_map(|topic| topic.iter().map(|(n, _)| (topic.id, n)))
            .collect();
        if topics != self.topics {
            self.write(records, Fact::Topics(Some(topics)));
        }
        self.live = Live {
            complete_at: None,
            busy_until: at.now + 2 * TIMEOUT,
            ..self.live
        };
        Ok(StateChange {
            group: self.id.clone(),
            state_epoch: self.metadata.epoch,
            delete,
            initialize,
            deadline: self.live.busy_until,
        })
    }

    /// Begins a change that an operator or the restore of a topic has requested.
    pub fn change_offsets(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        change: OffsetChange,
        metadata: &MetadataImage,
    ) -> Result<StateChange, ApiError> {
        // No member gets records of such a topic.
        let is_restore = matches!(&change, OffsetChange::Set(offsets) if offsets.keys().all(|(id, _)| metadata.is_being_restored(*id)) && !offsets.is_empty());
        if !self.members.is_empty() && !is_restore {
            return refuse(
                ErrorCode::NonEmptyGroup,
                format!("Group {} has members. Stop them first.", self.id),
            );
        }
        if at.now < self.live.busy_until {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        // The new epoch fences the leaders that still have the old state.
        self.raise_epoch(records, |_| {});
        let mut topics = self.topics.clone();
        let offsets = match change {
            OffsetChange::Set(offsets) => offsets,
            OffsetChange::Delete(ids) => {
                // By name, so that a deleted predecessor of a topic is forgotten too.
                let is_named = |name: &str| {
                    let id = metadata.topics().id_of(name);
                    (ids.as_ref()).is_none_or(|ids| id.is_some_and(|id| ids.contains(&id)))
                };
                let is_meant = |topic: &mut NamedPartitions| {
                    let present = metadata.topic_by_id(topic.topic_id);
                    is_named(present.map_or(&topic.topic_name, |it| &it.name))
                };
                topics.awaited_topics.retain(|name| !is_named(name));
                for list in [
                    &mut topics.initializing_topics,
                    &mut topics.initialized_topics,
                ] {
                    let deleted = list.extract_if(.., is_meant);
                    topics.deleting_topics.extend(deleted.map(|it| NamedTopic {
                        topic_id: it.topic_id,
                        topic_name: it.topic_name,
                    }));
                }
                BTreeMap::new()
            }
        };
        self.begin(at, records, metadata, topics, offsets)
    }

    /// Stores the result of a change.
    pub fn end_change(
        &mut self,
        records: &mut Vec<Record>,
        change: &StateChange,
        is_done: bool,
    ) -> Result<(), ApiError> {
        if self.live.busy_until != change.deadline {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        self.live = Live::default();
        if is_done {
            let mut initialized_topics = self.topics.initialized_topics.clone();
            let new = &self.topics.initializing_topics;
            add(&mut initialized_topics, new.iter().cloned());
            let arrived: BTreeSet<_> = new.iter().map(|it| &it.topic_name).collect();
            let mut awaited_topics = self.topics.awaited_topics.clone();
            awaited_topics.retain(|name| !arrived.contains(name));
            let metadata_hash = crc32c::crc32c(&initialized_topics.encoded()).into();
            self.write(
                records,
                Fact::Topics(Some(TopicsWithState {
                    initialized_topics,
                    awaited_topics,
                    ..TopicsWithState::default()
                })),
            );
            self.raise_epoch(records, |group| group.metadata_hash = metadata_hash);
        }
        Ok(())
    }
}
