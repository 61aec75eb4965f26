//! StreamsGroupDescribe: a group with its topology, its members and their tasks. Pure.

use super::group::StreamsGroup;
use super::progress::Progress;
use super::tasks::assignment;
use super::topology::Configured;
use klamm_base::metadata::MetadataImage;
use klamm_protocol::streams::{
    DescribedGroup, DescribedMember, DescribedSubtopology, DescribedTopology, TopicInfo,
};

pub fn describe(group: StreamsGroup, metadata: &MetadataImage) -> DescribedGroup {
    let group_state = group.state().into();
    let counts = Configured::of(&group.topics, metadata).partitions;
    let with_partitions = |mut topics: Vec<TopicInfo>| {
        for topic in &mut topics {
            topic.partitions = *counts.get(&topic.name).unwrap_or(&topic.partitions);
        }
        topics
    };
    let parts = group
        .topics
        .subtopologies
        .into_iter()
        .map(|part| DescribedSubtopology {
            subtopology_id: part.subtopology_id,
            source_topics: part.source_topics,
            repartition_sink_topics: part.repartition_sink_topics,
            state_changelog_topics: with_partitions(part.state_changelog_topics),
            repartition_source_topics: with_partitions(part.repartition_source_topics),
        });
    let members = group.members.into_iter().map(|(member_id, member)| {
        let progress = group.live.progress.get(&member_id);
        let [task_offsets, task_end_offsets] = progress.map(Progress::describe).unwrap_or_default();
        DescribedMember {
            member_id,
            member_epoch: member.current.member_epoch,
            instance_id: member.metadata.instance_id,
            rack_id: member.metadata.rack_id,
            client_id: member.metadata.client_id,
            client_host: member.metadata.client_host,
            topology_epoch: member.metadata.topology_epoch,
            process_id: member.metadata.process_id,
            user_endpoint: member.metadata.user_endpoint,
            client_tags: member.metadata.client_tags,
            task_offsets,
            task_end_offsets,
            assignment: assignment(member.current.read().assigned.keys()),
            target_assignment: member.target,
            ..DescribedMember::default()
        }
    });
    DescribedGroup {
        group_id: group.id,
        group_state,
        group_epoch: group.metadata.epoch,
        assignment_epoch: group.target.assignment_epoch,
        topology: Some(DescribedTopology {
            epoch: group.topics.epoch,
            subtopologies: Some(parts.collect()),
        }),
        members: members.collect(),
        assignor_name: Some("sticky".into()),
        ..DescribedGroup::default()
    }
}
