//! OffsetFetch: returns committed offsets. Pure.
//!
//! An unknown group has no committed offsets; that is not an error. With `require_stable`,
//! partitions with an open transaction return an error (KIP-447): otherwise a new consumer could
//! start before offsets that the previous one has just committed.

use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::GroupShard;
use super::group::Group;
use crate::group::offsets::{Committed, same_topic};
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;

/// The result for a partition without a committed offset.
pub fn no_offset(partition: i32, error: Option<ErrorCode>) -> OffsetFetchResponsePartitions {
    OffsetFetchResponsePartitions::default()
        .with_partition_index(partition)
        .with_committed_offset(-1)
        .with_committed_leader_epoch(-1)
        .with_metadata(Some(StrBytes::new()))
        .with_error_code(error.map_or(0, |error| error.code()))
}

/// Whether the offset is the start of the group, and no committed one. Only those have null metadata.
pub fn is_start(partition: &OffsetFetchResponsePartitions) -> bool {
    partition.metadata.is_none()
}

/// The response for a group that cannot be read. Version 1 can return errors only per partition.
pub fn group_error(
    request: &OffsetFetchRequestGroup,
    error: ErrorCode,
    version: i16,
) -> OffsetFetchResponseGroup {
    let response = OffsetFetchResponseGroup::default().with_group_id(request.group_id.clone());
    if version >= 2 {
        return response.with_error_code(error.code());
    }
    let topics = request.topics.iter().flatten().map(|topic| {
        let partitions = topic
            .partition_indexes
            .iter()
            .map(|partition| no_offset(*partition, Some(error)));
        OffsetFetchResponseTopics::default()
            .with_name(topic.name.clone())
            .with_partitions(partitions.collect())
    });
    response.with_topics(topics.collect())
}

impl GroupShard {
    /// `topic_id` is that of a topic with the same name.
    pub(super) fn counts_for(&self, committed: &Committed, topic_id: Uuid) -> bool {
        let own = committed.value.topic_id;
        same_topic(own, topic_id) || self.config.replaced_topics.contains(&own)
    }

    /// A topic that was copied again has new epochs. With a higher one, Java's consumer would get no records.
    fn leader_epoch_of(&self, Committed { value, .. }: &Committed) -> i32 {
        if self.config.replaced_topics.contains(&value.topic_id) {
            -1
        } else {
            value.leader_epoch
        }
    }

    pub(super) fn fetch_offsets(
        &self,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
        metadata: &MetadataImage,
    ) -> OffsetFetchResponseGroup {
        let group = &request.group_id.0;
        if let Err(error) = validate(self.groups.get(group), request) {
            return OffsetFetchResponseGroup::default()
                .with_group_id(request.group_id.clone())
                .with_error_code(error.code());
        }
        let awaits = |name: Option<&StrBytes>| {
            self.misplaced.awaits(group, name) || name.is_some_and(|it| self.awaits_appended(it))
        };
        if request.topics.as_ref().map_or_else(
            || awaits(None),
            |all| all.iter().any(|it| awaits(Some(&it.name.0))),
        ) {
            let error = ErrorCode::CoordinatorLoadInProgress;
            return group_error(request, error, 1).with_error_code(error.code());
        }
        let committed = self
            .offsets
            .committed()
            .group(group)
            .filter(|_| self.groups.contains_key(group));
        let partition =
            |topic: &StrBytes, topic_id: Uuid, partition: i32, committed: Option<&Committed>| {
                if require_stable && self.offsets.is_pending(group, topic, partition) {
                    return no_offset(partition, Some(ErrorCode::UnstableOffsetCommit));
                }
                match committed
                    .filter(|it| self.counts_for(it, topic_id) && self.is_in_place(topic, it))
                {
                    None => {
                        let start = self.valid_start(group, topic, topic_id);
                        match start.and_then(|start| start.offset(partition)) {
                            Some(offset) => (no_offset(partition, None)
                                .with_committed_offset(offset))
                            .with_metadata(None),
                            None => no_offset(partition, None),
                        }
                    }
                    Some(committed @ Committed { value, .. }) => {
                        OffsetFetchResponsePartitions::default()
                            .with_partition_index(partition)
                            .with_committed_offset(value.offset)
                            .with_committed_leader_epoch(self.leader_epoch_of(committed))
                            .with_metadata(Some(value.metadata.clone()))
                    }
                }
            };
        let topics = match &request.topics {
            Some(topics) => topics
                .iter()
                .map(|topic| {
                    let offsets = committed.and_then(|committed| committed.get(&topic.name.0));
                    let partitions = topic.partition_indexes.iter();
                    let partitions = partitions.map(|p| {
                        partition(
                            &topic.name.0,
                            topic.topic_id,
                            *p,
                            offsets.and_then(|offsets| offsets.get(p)),
                        )
                    });
                    OffsetFetchResponseTopics::default()
                        .with_name(topic.name.clone())
                        .with_topic_id(topic.topic_id)
                        .with_partitions(partitions.collect())
                })
                .collect(),
            None => committed
                .into_iter()
                .flatten()
                .filter(|(topic, offsets)| offsets.values().any(|it| self.is_in_place(topic, it)))
                .map(|(topic, offsets)| {
                    let partitions = offsets
                        .iter()
                        .map(|(p, committed)| partition(topic, Uuid::nil(), *p, Some(committed)));
                    let image = metadata.topic(topic).filter(|_| self.lists_starts(group));
                    let starts = image
                        .into_iter()
                        .flat_map(|it| self.starts_in(group, topic, it));
                    let starts = starts.filter(|(p, _)| !offsets.contains_key(p));
                    let starts = starts.map(|(p, _)| partition(topic, Uuid::nil(), p, None));
                    OffsetFetchResponseTopics::default()
                        .with_name(topic.clone().into())
                        .with_partitions(partitions.chain(starts).collect())
                })
                .collect(),
        };
        OffsetFetchResponseGroup::default()
            .with_group_id(request.group_id.clone())
            .with_topics(topics)
    }
}

/// Checks the member, which only newer clients name.
fn validate(group: Option<&Group>, request: &OffsetFetchRequestGroup) -> Result<(), ErrorCode> {
    let member = request
        .member_id
        .as_ref()
        .filter(|_| request.member_epoch >= 0);
    let epoch = match group.zip(member) {
        Some((Group::Consumer(group), id)) => group.member(id).map(|it| it.current.epoch),
        Some((Group::Streams(group), id)) => {
            group.members.get(id).map(|it| it.current.member_epoch)
        }
        _ => return Ok(()),
    };
    let is_current = epoch.ok_or(ErrorCode::UnknownMemberId)? == request.member_epoch;
    is_current.then_some(()).ok_or(ErrorCode::StaleMemberEpoch)
}
