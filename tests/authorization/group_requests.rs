//! Requests for groups and their offsets.

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::offset_fetch_request::{
    OffsetFetchRequestGroup, OffsetFetchRequestTopics,
};
use kafka_protocol::messages::*;
use klamm_protocol::streams::{StreamsGroupHeartbeatRequest, Subtopology, Topology};

use crate::authorization::row::{Row, new, row, shown};
use crate::support::everyday::{text, topic_name};

/// A group without members or offsets.
fn idle() -> GroupId {
    text("idle").into()
}

fn fetch(topics: Option<Vec<OffsetFetchRequestTopics>>) -> OffsetFetchRequest {
    let group = new!(OffsetFetchRequestGroup group_id: text("g").into(), topics: topics);
    new!(OffsetFetchRequest groups: vec![group])
}

fn find(key_type: i8) -> FindCoordinatorRequest {
    new!(FindCoordinatorRequest key_type: key_type, coordinator_keys: vec![text("x")])
}

fn listed(response: &ListGroupsResponse) -> String {
    let mut groups: Vec<_> = response
        .groups
        .iter()
        .map(|group| group.group_id.as_str())
        .collect();
    groups.retain(|group| *group == "g");
    format!("groups: {}", groups.concat())
}

pub fn rows() -> Vec<Row> {
    const READ: &str = "READ group idle";
    vec![
        row("FindCoordinator 4 of a group", "DESCRIBE group x", |_| {
            find(0)
        }),
        row(
            "FindCoordinator 4 of a transaction",
            "DESCRIBE transactional_id x",
            |_| find(1),
        ),
        row(
            "FindCoordinator 3 of a group",
            "DESCRIBE group x",
            |_| new!(FindCoordinatorRequest key: text("x")),
        ),
        row("OffsetCommit 8", "READ group g, READ topic t", |_| {
            let partition = new!(OffsetCommitRequestPartition committed_metadata: Some(text("")));
            let topic =
                new!(OffsetCommitRequestTopic name: topic_name("t"), partitions: vec![partition]);
            new!(OffsetCommitRequest group_id: text("g").into(),
                generation_id_or_member_epoch: -1, topics: vec![topic])
        }),
        row(
            "OffsetFetch 8",
            "DESCRIBE group g, DESCRIBE topic t",
            |_| {
                let topic = new!(OffsetFetchRequestTopics name: topic_name("t"), partition_indexes: vec![0]);
                fetch(Some(vec![topic]))
            },
        ),
        shown(
            "OffsetFetch 8 of all topics",
            "DESCRIBE group g, DESCRIBE topic t",
            |_| fetch(None),
            |response| {
                let group = &response.groups[0];
                format!("{}, {} topics", group.error_code, group.topics.len())
            },
        ),
        row("JoinGroup 7", READ, |_| {
            let protocol = new!(JoinGroupRequestProtocol name: text("range"));
            new!(JoinGroupRequest group_id: idle(), protocol_type: text("consumer"),
                session_timeout_ms: 10_000, rebalance_timeout_ms: 10_000, protocols: vec![protocol])
        }),
        row("SyncGroup 5", READ, |_| {
            new!(SyncGroupRequest group_id: idle(), member_id: text("m"),
                protocol_type: Some(text("consumer")), protocol_name: Some(text("range")))
        }),
        row(
            "Heartbeat 4",
            READ,
            |_| new!(HeartbeatRequest group_id: idle(), member_id: text("m")),
        ),
        row(
            "LeaveGroup 4",
            READ,
            |_| new!(LeaveGroupRequest group_id: idle()),
        ),
        shown(
            "DescribeGroups 5",
            "DESCRIBE group g, DELETE group g",
            |_| {
                new!(DescribeGroupsRequest groups: vec![text("g").into()],
                    include_authorized_operations: true)
            },
            |response| {
                let group = &response.groups[0];
                format!("{} {:#b}", group.error_code, group.authorized_operations)
            },
        ),
        shown(
            "ListGroups 4",
            "DESCRIBE group g",
            |_| new!(ListGroupsRequest),
            listed,
        ),
        shown(
            "ListGroups 4 of the cluster",
            "DESCRIBE cluster kafka-cluster",
            |_| new!(ListGroupsRequest),
            listed,
        ),
        row(
            "DeleteGroups 3",
            "DELETE group idle",
            |_| new!(DeleteGroupsRequest groups_names: vec![idle()]),
        ),
        row("OffsetDelete 0", "DELETE group g, READ topic t", |_| {
            let partition = new!(OffsetDeleteRequestPartition partition_index: 9);
            let topic =
                new!(OffsetDeleteRequestTopic name: topic_name("t"), partitions: vec![partition]);
            new!(OffsetDeleteRequest group_id: text("g").into(), topics: vec![topic])
        }),
        row(
            "ConsumerGroupHeartbeat 1",
            "READ group new, DESCRIBE topic t",
            |_| {
                new!(ConsumerGroupHeartbeatRequest group_id: text("new").into(), member_id: text("m"),
                rebalance_timeout_ms: 10_000, subscribed_topic_names: Some(vec![topic_name("t")]),
                topic_partitions: Some(vec![]))
            },
        ),
        row(
            "ConsumerGroupDescribe 1",
            "DESCRIBE group idle",
            |_| new!(ConsumerGroupDescribeRequest group_ids: vec![idle()]),
        ),
        row(
            "StreamsGroupHeartbeat 0",
            "READ group app, DESCRIBE topic t",
            |_| {
                let part = Subtopology {
                    subtopology_id: text("0"),
                    source_topics: vec![text("t")],
                    ..Default::default()
                };
                StreamsGroupHeartbeatRequest {
                    group_id: text("app"),
                    member_id: text("m"),
                    rebalance_timeout_ms: 10_000,
                    process_id: Some(text("p")),
                    topology: Some(Topology {
                        epoch: 0,
                        subtopologies: vec![part],
                    }),
                    active_tasks: Some(vec![]),
                    standby_tasks: Some(vec![]),
                    warmup_tasks: Some(vec![]),
                    ..Default::default()
                }
            },
        ),
        row(
            "StreamsGroupDescribe 0",
            "DESCRIBE group app, DESCRIBE topic t",
            |_| new!(StreamsGroupDescribeRequest group_ids: vec![text("app").into()]),
        ),
        shown(
            "StreamsGroupDescribe 1",
            "DESCRIBE group app, DESCRIBE topic t",
            |_| new!(StreamsGroupDescribeRequest group_ids: vec![text("app").into()], include_topology_description: true),
            |response| {
                let group = &response.groups[0];
                let (status, assignor) = (group.topology_description_status, &group.assignor_name);
                format!("{} status {status} assignor {assignor:?}", group.error_code)
            },
        ),
    ]
}
