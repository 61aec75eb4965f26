//! Creates, resets and deletes the state of a group's partitions at the share coordinator. Pure.
//!
//! Each change has three steps: the group stores its intent, the handler of the request asks the share
//! coordinator, and the group stores the result. So the group knows all state that may exist, and a
//! later request completes what was interrupted. A group has one change at a time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::group::{Live, NamedPartitions, NamedTopic, Share, ShareGroup, TopicsWithState};
use crate::base::ErrorCode;
use crate::base::ids::{Offset, TopicId};
use crate::base::time::Mono;
use crate::controller::ApiError;
use crate::coordinator::group::consumer::member::{Partition, by_topic};
use crate::coordinator::group::record::{Record, owned};
use crate::coordinator::group::refusal::{refuse, too_large};
use crate::coordinator::group::shard::GroupShard;
use crate::coordinator::group::stored::{Fact, fits};
use crate::coordinator::shard::At;
use crate::metadata::MetadataImage;
use crate::protocol::fields::Field;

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

fn add(topics: &mut Vec<NamedPartitions>, more: NamedPartitions) {
    match topics.iter_mut().find(|it| it.topic_id == more.topic_id) {
        Some(topic) => {
            topic.partitions.extend(more.partitions);
            topic.partitions.sort_unstable();
            topic.partitions.dedup();
        }
        None => topics.push(more),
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
        let subscribed = names.into_iter().filter_map(|name| metadata.topic(name));
        let mut missing: BTreeMap<Partition, Offset> = subscribed
            .flat_map(|topic| topic.iter().map(|(n, _)| ((topic.id, n), -1)))
            .collect();
        let mut is_outdated = false;
        for topic in &self.topics.initialized_topics {
            is_outdated |= metadata.topic_by_id(topic.topic_id).is_none();
            for partition in &topic.partitions {
                missing.remove(&(topic.topic_id, *partition));
            }
        }
        if missing.is_empty() && !is_outdated {
            self.live.complete_at = Some(metadata.offset());
            return Ok(None);
        }
        if is_outdated {
            // Members lose deleted topics even if the change fails.
            self.raise_epoch(records, |_| {});
        }
        self.begin(at, records, metadata, self.topics.clone(), missing)
            .map(Some)
    }

    fn begin(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        metadata: &MetadataImage,
        mut topics: TopicsWithState,
        mut initialize: BTreeMap<Partition, Offset>,
    ) -> Result<StateChange, ApiError> {
        // The share coordinator deletes the state of deleted topics by itself.
        let exists = |topic: &NamedPartitions| metadata.topic_by_id(topic.topic_id).is_some();
        topics.initializing_topics.retain(exists);
        topics.initialized_topics.retain(exists);
        for (topic_id, partitions) in by_topic(initialize.keys()) {
            if let Some(topic) = metadata.topic_by_id(topic_id) {
                add(
                    &mut topics.initializing_topics,
                    NamedPartitions {
                        topic_id,
                        topic_name: owned(&topic.name),
                        partitions,
                    },
                );
            }
        }
        if !fits(at, &topics) {
            return too_large();
        }
        for topic in &topics.initializing_topics {
            for partition in &topic.partitions {
                initialize.entry((topic.topic_id, *partition)).or_insert(-1);
            }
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
        };
        Ok(StateChange {
            group: self.id.clone(),
            state_epoch: self.metadata.epoch,
            delete,
            initialize,
            deadline: self.live.busy_until,
        })
    }
}

impl GroupShard {
    pub(in crate::coordinator::group) fn change_share_offsets(
        &mut self,
        at: &At,
        records: &mut Vec<Record>,
        id: &StrBytes,
        change: OffsetChange,
        metadata: &MetadataImage,
    ) -> Result<StateChange, ApiError> {
        let group = match change {
            OffsetChange::Set(_) => self.find_or_create::<Share>(at, records, id)?,
            OffsetChange::Delete(_) => self.find::<Share>(id)?,
        };
        if !group.members.is_empty() {
            return refuse(
                ErrorCode::NonEmptyGroup,
                format!("Group {id} has members. Stop them first."),
            );
        }
        if at.now < group.live.busy_until {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        // The new epoch fences the leaders that still have the old state.
        group.raise_epoch(records, |_| {});
        let mut topics = group.topics.clone();
        let offsets = match change {
            OffsetChange::Set(offsets) => offsets,
            OffsetChange::Delete(ids) => {
                let is_meant = |topic: &mut NamedPartitions| {
                    ids.as_ref().is_none_or(|ids| ids.contains(&topic.topic_id))
                };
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
        group.begin(at, records, metadata, topics, offsets)
    }

    pub(in crate::coordinator::group) fn end_state_change(
        &mut self,
        records: &mut Vec<Record>,
        change: &StateChange,
        is_done: bool,
    ) -> Result<(), ApiError> {
        let group = self.find::<Share>(&change.group)?;
        if group.live.busy_until != change.deadline {
            return Err(ErrorCode::CoordinatorLoadInProgress.into());
        }
        group.live = Live::default();
        if is_done {
            let mut initialized_topics = group.topics.initialized_topics.clone();
            for topic in &group.topics.initializing_topics {
                add(&mut initialized_topics, topic.clone());
            }
            let metadata_hash = crc32c::crc32c(&initialized_topics.encoded()).into();
            group.write(
                records,
                Fact::Topics(Some(TopicsWithState {
                    initialized_topics,
                    ..TopicsWithState::default()
                })),
            );
            group.raise_epoch(records, |group| group.metadata_hash = metadata_hash);
        }
        Ok(())
    }
}
