//! Deletes offsets and groups: on OffsetDelete, on DeleteGroups, and when topics are deleted. Pure.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::offset_delete_response::{
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use kafka_protocol::messages::{OffsetDeleteRequest, OffsetDeleteResponse};
use kafka_protocol::protocol::StrBytes;

use super::GroupShard;
use super::group::Group;
use crate::group::record::Record;
use crate::group::request::{DeletedTopic, GroupResponse};

use crate::shard::{At, Effects, RequestId, Write};
use klamm_base::ErrorCode;
use klamm_base::events::{Actor, Event, Kind};
use klamm_base::ids::TopicId;

impl GroupShard {
    pub(super) fn delete_offsets(
        &mut self,
        at: &At,
        id: RequestId,
        request: &OffsetDeleteRequest,
        by: Actor,
    ) -> Effects<Self> {
        let group_id = &request.group_id.0;
        let group = match self.groups.get(group_id) {
            None | Some(Group::Share(_)) => Err(ErrorCode::GroupIdNotFound),
            // The subscriptions of other protocol types are unknown.
            Some(Group::Classic(group))
                if group.members().len() > 0 && !group.uses_consumer_protocol() =>
            {
                Err(ErrorCode::NonEmptyGroup)
            }
            Some(group) => Ok(group),
        };
        let group = match group {
            Ok(group) => group,
            Err(error) => {
                return Effects::reply(
                    id,
                    OffsetDeleteResponse::default()
                        .with_error_code(error.code())
                        .into(),
                );
            }
        };
        let mut records = Vec::new();
        let mut event = Event::new(Kind::OffsetsDeleted, "The committed offsets were deleted.");
        // A request may repeat topics and partitions.
        let mut subscribed = HashMap::new();
        let mut deleted = BTreeMap::<&StrBytes, BTreeSet<i32>>::new();
        let topics = request.topics.iter().map(|topic| {
            let name = &topic.name.0;
            let is_subscribed = *subscribed
                .entry(name)
                .or_insert_with(|| group.is_subscribed_to(name));
            let partitions = topic.partitions.iter().map(|partition| {
                let partition = partition.partition_index;
                let exists = self
                    .offsets
                    .committed()
                    .get(group_id, name, partition)
                    .is_some()
                    || self.offsets.is_pending(group_id, name, partition);
                if !is_subscribed && deleted.entry(name).or_default().insert(partition) && exists {
                    records.push(Record::offset_tombstone(group_id, name, partition));
                    event.topics.add(name, Some(partition));
                }
                let error = if is_subscribed {
                    ErrorCode::GroupSubscribedToTopic.code()
                } else {
                    0
                };
                OffsetDeleteResponsePartition::default()
                    .with_partition_index(partition)
                    .with_error_code(error)
            });
            OffsetDeleteResponseTopic::default()
                .with_name(topic.name.clone())
                .with_partitions(partitions.collect())
        });
        let response = OffsetDeleteResponse::default().with_topics(topics.collect());
        let has_offsets = !records.is_empty();
        for (topic, partitions) in &deleted {
            records.extend(self.start_without(at, group_id, topic, partitions));
        }
        if has_offsets {
            self.events.push(event.group(group_id).by(by));
        }
        // A group that loses its last offset may be removed, too.
        self.schedule_expiry_check(at);
        Effects {
            write: Write::Records(records),
            replies: vec![(id, response.into())],
        }
    }

    pub(super) fn delete_groups(
        &mut self,
        id: RequestId,
        groups: &[StrBytes],
        by: &Actor,
    ) -> Effects<Self> {
        let mut records = Vec::new();
        let results = groups.iter().map(|group_id| {
            let error = match self.groups.get(group_id) {
                None => Some(ErrorCode::GroupIdNotFound),
                Some(group) if !group.is_empty() => Some(ErrorCode::NonEmptyGroup),
                // The handler deletes that state, and asks again.
                Some(Group::Share(group)) if group.has_state() => Some(ErrorCode::NonEmptyGroup),
                Some(group) => {
                    self.delete_group(group_id, group, &mut records);
                    tracing::info!(group = %group_id, "deleted");
                    let event = Event::new(Kind::GroupDeleted, deletion_message(group));
                    self.events.push(event.group(group_id).by(by.clone()));
                    None
                }
            };
            DeletableGroupResult::default()
                .with_group_id(group_id.clone().into())
                .with_error_code(error.map_or(0, |error| error.code()))
        });
        let results: Vec<_> = results.collect();
        Effects {
            write: Write::Records(records),
            replies: vec![(id, results.into())],
        }
    }

    pub(super) fn delete_group(&self, id: &StrBytes, group: &Group, records: &mut Vec<Record>) {
        records.extend(self.start_tombstones(id, |_, _| true));
        self.delete_all_offsets(id, records);
        records.extend(group.tombstones(id));
    }

    fn delete_all_offsets(&self, group: &StrBytes, records: &mut Vec<Record>) {
        for (topic, partitions) in self.offsets.committed().group(group).into_iter().flatten() {
            records.extend(
                partitions
                    .keys()
                    .map(|partition| Record::offset_tombstone(group, topic, *partition)),
            );
        }
        for (topic, partition) in self.offsets.pending_of(group) {
            if self
                .offsets
                .committed()
                .get(group, topic, partition)
                .is_none()
            {
                records.push(Record::offset_tombstone(group, topic, partition));
            }
        }
    }

    /// Offsets of a deleted topic are useless, and would be wrong for a new topic with the same
    /// name.
    pub(super) fn topics_deleted(
        &mut self,
        at: &At,
        id: RequestId,
        deleted: &[DeletedTopic],
    ) -> Effects<Self> {
        // A new topic may have the same name already, and offsets may not have followed a topic into the trash.
        let ids = HashSet::<TopicId>::from_iter(deleted.iter().map(|gone| gone.id));
        let names = HashSet::<&StrBytes>::from_iter(deleted.iter().map(|gone| &gone.name));
        let is_gone = |topic: &StrBytes, topic_id: TopicId| match topic_id.is_nil() {
            true => names.contains(topic),
            false => ids.contains(&topic_id),
        };
        let committed = self
            .offsets
            .committed()
            .iter()
            .chain(self.offsets.pending());
        let gone =
            committed.filter(|(_, topic, _, committed)| is_gone(topic, committed.value.topic_id));
        let tombstones = gone
            .map(|(group, topic, partition, _)| Record::offset_tombstone(group, topic, partition));
        let mut records: Vec<_> = tombstones.collect();
        for group in self.groups.keys() {
            records.extend(self.start_tombstones(group, is_gone));
        }
        if !records.is_empty() {
            self.schedule_expiry_check(at);
        }
        Effects {
            write: Write::Records(records),
            replies: vec![(id, GroupResponse::Done(()))],
        }
    }
}

fn deletion_message(group: &Group) -> &'static str {
    match group {
        Group::Classic(_) | Group::Consumer(_) => "The group was deleted with its offsets.",
        Group::Share(_) => "The share group was deleted with its offsets.",
        Group::Streams(_) => "The streams group was deleted with its offsets.",
    }
}
