//! ConsumerGroupDescribe: the members of a group with what they have and what they should have.
//! Pure.

use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use kafka_protocol::protocol::StrBytes;

use super::assignor::Assignor;
use super::group::ConsumerGroup;
use crate::group::record::member::{Member, Partition, by_topic};
use crate::group::record::owned;
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;

/// The groups to describe, with the metadata that has the names of their topics.
#[derive(Clone, Debug)]
pub struct Description {
    pub groups: Vec<StrBytes>,
    pub metadata: Arc<MetadataImage>,
}

/// The response for a group that cannot be described.
pub fn describe_error(group: &StrBytes, error: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(group.clone().into())
        .with_error_code(error.code())
}

pub fn describe(group: &ConsumerGroup, metadata: &MetadataImage) -> DescribedGroup {
    let members = group.members().map(|(id, member)| {
        let target = group.target(id).into_iter().flatten();
        describe_member(id, member, metadata).with_target_assignment(assignment(target, metadata))
    });
    let mut votes: Vec<&StrBytes> = group
        .members()
        .filter_map(|(_, member)| member.subscription.assignor.as_ref())
        .collect();
    votes.sort();
    let preferred = votes.chunk_by(|a, b| a == b).max_by_key(|same| same.len());
    let assignor = preferred.map_or(StrBytes::from_static_str(Assignor::ALL[0].name()), |same| {
        same[0].clone()
    });
    DescribedGroup::default()
        .with_group_id(group.id.clone().into())
        .with_group_state(StrBytes::from_static_str(group.state().name()))
        .with_group_epoch(group.epoch())
        .with_assignment_epoch(group.assignment_epoch)
        .with_assignor_name(assignor)
        .with_members(members.collect())
}

fn describe_member(id: &StrBytes, member: &Member, metadata: &MetadataImage) -> DescribedMember {
    let subscription = &member.subscription;
    DescribedMember::default()
        .with_member_id(id.clone())
        .with_instance_id(subscription.instance_id.clone())
        .with_rack_id(subscription.rack_id.clone())
        .with_member_epoch(member.current.epoch)
        .with_client_id(subscription.client_id.clone())
        .with_client_host(subscription.client_host.clone())
        .with_subscribed_topic_names(
            subscription
                .topics
                .iter()
                .cloned()
                .map(Into::into)
                .collect(),
        )
        .with_subscribed_topic_regex(subscription.regex.clone())
        .with_assignment(assignment(member.current.assigned.keys(), metadata))
        .with_member_type(subscription.classic.is_none().into())
}

/// Deleted topics are missing, because they have no name.
fn assignment<'a>(
    partitions: impl Iterator<Item = &'a Partition>,
    metadata: &MetadataImage,
) -> Assignment {
    let topics = by_topic(partitions)
        .into_iter()
        .filter_map(|(id, partitions)| {
            let topic = metadata.live_topic(id)?;
            Some(
                TopicPartitions::default()
                    .with_topic_id(id)
                    .with_topic_name(owned(&topic.name).into())
                    .with_partitions(partitions),
            )
        });
    Assignment::default().with_topic_partitions(topics.collect())
}
