//! StreamsGroupDescribe: a group with its topology, its members and their tasks. Pure.

use kafka_protocol::messages::TopicName;
use kafka_protocol::messages::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member, Subtopology, TaskIds, TopicInfo,
    Topology,
};

use super::group::StreamsGroup;
use super::progress::Progress;
use super::tasks::assignment;
use super::topology::Configured;
use klamm_base::metadata::MetadataImage;
use klamm_protocol::streams;

pub fn describe(group: StreamsGroup, metadata: &MetadataImage) -> DescribedGroup {
    let group_state = group.state().into();
    let counts = Configured::of(&group.topics, metadata).partitions;
    let internal = |topics: Vec<streams::TopicInfo>| {
        let topics = topics.into_iter().map(|topic| {
            TopicInfo::default()
                .with_partitions(*counts.get(&topic.name).unwrap_or(&topic.partitions))
                .with_name(topic.name.into())
                .with_replication_factor(topic.replication_factor)
                .with_topic_configs(key_values(topic.topic_configs))
        });
        topics.collect()
    };
    let names = |topics: Vec<_>| topics.into_iter().map(TopicName).collect();
    let parts = group.topics.subtopologies.into_iter().map(|part| {
        Subtopology::default()
            .with_subtopology_id(part.subtopology_id)
            .with_source_topics(names(part.source_topics))
            .with_repartition_sink_topics(names(part.repartition_sink_topics))
            .with_state_changelog_topics(internal(part.state_changelog_topics))
            .with_repartition_source_topics(internal(part.repartition_source_topics))
    });
    let members = group.members.into_iter().map(|(member_id, member)| {
        let progress = group.live.progress.get(&member_id);
        let [task_offsets, task_end_offsets] = progress.map(Progress::describe).unwrap_or_default();
        let endpoint = member
            .metadata
            .user_endpoint
            .map(|it| Endpoint::default().with_host(it.host).with_port(it.port));
        Member::default()
            .with_member_id(member_id)
            .with_member_epoch(member.current.member_epoch)
            .with_instance_id(member.metadata.instance_id)
            .with_rack_id(member.metadata.rack_id)
            .with_client_id(member.metadata.client_id)
            .with_client_host(member.metadata.client_host)
            .with_topology_epoch(member.metadata.topology_epoch)
            .with_process_id(member.metadata.process_id)
            .with_user_endpoint(endpoint)
            .with_client_tags(key_values(member.metadata.client_tags))
            .with_task_offsets(task_offsets)
            .with_task_end_offsets(task_end_offsets)
            .with_assignment(tasks(assignment(member.current.read().assigned.keys())))
            .with_target_assignment(tasks(member.target))
    });
    let topology = Topology::default()
        .with_epoch(group.topics.epoch)
        .with_subtopologies(Some(parts.collect()));
    DescribedGroup::default()
        .with_group_id(group.id.into())
        .with_group_state(group_state)
        .with_group_epoch(group.metadata.epoch)
        .with_assignment_epoch(group.target.assignment_epoch)
        .with_topology(Some(topology))
        .with_members(members.collect())
        .with_assignor_name(Some("sticky".into()))
}

fn key_values(pairs: Vec<streams::KeyValue>) -> Vec<KeyValue> {
    let pair = |it: streams::KeyValue| KeyValue::default().with_key(it.key).with_value(it.value);
    pairs.into_iter().map(pair).collect()
}

fn tasks(assignment: streams::Assignment) -> Assignment {
    let ids = |tasks: Vec<streams::TaskIds>| {
        let ids = tasks.into_iter().map(|it| {
            TaskIds::default()
                .with_subtopology_id(it.subtopology_id)
                .with_partitions(it.partitions)
        });
        ids.collect()
    };
    Assignment::default()
        .with_active_tasks(ids(assignment.active_tasks))
        .with_standby_tasks(ids(assignment.standby_tasks))
        .with_warmup_tasks(ids(assignment.warmup_tasks))
}
