//! Requests for share groups.

use kafka_protocol::messages::alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequestGroup, DescribeShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::share_acknowledge_request::{
    AcknowledgePartition, AcknowledgeTopic, AcknowledgementBatch,
};
use kafka_protocol::messages::share_fetch_request::FetchTopic;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequest,
    DescribeShareGroupOffsetsRequest, FindCoordinatorRequest, ShareAcknowledgeRequest,
    ShareFetchRequest, ShareGroupDescribeRequest, ShareGroupHeartbeatRequest,
};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::share::ShareTopic;
use klamm_protocol::share_state::*;

use crate::authorization::row::{Row, World, codes, new, row};
use crate::support::everyday::{text, topic_name};

const READ_BOTH: &str = "READ group s, READ topic t";
const BROKER: &str = "CLUSTER_ACTION cluster kafka-cluster";

fn state<const KEY: i16>(world: &World) -> StateRequest<KEY> {
    StateRequest {
        group_id: text("other"),
        topics: ByTopic::group([(world.0["t"], PartitionState::default())]),
    }
}

fn fetch(world: &World) -> ShareFetchRequest {
    ShareFetchRequest::default()
        .with_group_id(Some(text("s").into()))
        .with_member_id(Some(text("AAAAAAAAAAAAAAAAAAAABw")))
        .with_max_records(1)
        .with_batch_size(1)
        .with_topics(FetchTopic::group([(world.0["t"], Default::default())]))
}

/// Needs the session of a fetch.
fn acknowledge() -> Row {
    Row {
        name: "ShareAcknowledge 2",
        rights: READ_BOTH.split(", ").collect(),
        ask: Box::new(|client, world| {
            let fetch = fetch(world);
            client.call(2, &fetch);
            let batch = new!(AcknowledgementBatch acknowledge_types: vec![1]);
            let partition = new!(AcknowledgePartition acknowledgement_batches: vec![batch]);
            let request = ShareAcknowledgeRequest::default()
                .with_group_id(fetch.group_id)
                .with_member_id(fetch.member_id)
                .with_share_session_epoch(1)
                .with_topics(AcknowledgeTopic::group([(world.0["t"], partition)]));
            codes(&client.call(2, &request))
        }),
    }
}

pub fn rows() -> Vec<Row> {
    vec![
        row("FindCoordinator 6 of a share partition", BROKER, |_| {
            FindCoordinatorRequest::default()
                .with_key_type(2)
                .with_coordinator_keys(vec![text("s:AAAAAAAAAAAAAAAAAAAABw:0")])
        }),
        row("AlterShareGroupOffsets 0", READ_BOTH, |_| {
            let topic = AlterShareGroupOffsetsRequestTopic::default()
                .with_topic_name(topic_name("t"))
                .with_partitions(vec![Default::default()]);
            new!(AlterShareGroupOffsetsRequest group_id: text("s").into(), topics: vec![topic])
        }),
        row(
            "DescribeShareGroupOffsets 1",
            "DESCRIBE group s, DESCRIBE topic t",
            |_| {
                let topic = DescribeShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic_name("t"))
                    .with_partitions(vec![0]);
                let group = DescribeShareGroupOffsetsRequestGroup::default()
                    .with_group_id(text("s").into())
                    .with_topics(Some(vec![topic]));
                new!(DescribeShareGroupOffsetsRequest groups: vec![group])
            },
        ),
        row(
            "DeleteShareGroupOffsets 0",
            "DELETE group s, READ topic t",
            |_| {
                let topic = new!(DeleteShareGroupOffsetsRequestTopic topic_name: topic_name("t"));
                new!(DeleteShareGroupOffsetsRequest group_id: text("s").into(), topics: vec![topic])
            },
        ),
        row(
            "ShareGroupHeartbeat 1",
            "READ group s, DESCRIBE topic t",
            |_| {
                ShareGroupHeartbeatRequest::default()
                    .with_group_id(text("s").into())
                    .with_member_id(text("m"))
                    .with_subscribed_topic_names(Some(vec![topic_name("t")]))
            },
        ),
        row(
            "ShareGroupDescribe 1",
            "DESCRIBE group idle",
            |_| new!(ShareGroupDescribeRequest group_ids: vec![text("idle").into()]),
        ),
        row("ShareFetch 2", READ_BOTH, fetch),
        acknowledge(),
        row("InitializeShareGroupState 0", BROKER, state::<INITIALIZE>),
        row("ReadShareGroupState 0", BROKER, state::<READ>),
        row("WriteShareGroupState 1", BROKER, state::<WRITE>),
        row("ReadShareGroupStateSummary 1", BROKER, state::<SUMMARIZE>),
        row("DeleteShareGroupState 0", BROKER, state::<DELETE>),
    ]
}
