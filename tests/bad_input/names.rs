//! Requests with thousands of different names. Comparing each name with all others would block a
//! worker or a coordinator for minutes.

use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_fetch_request::OffsetFetchRequestGroup;
use kafka_protocol::messages::{
    CreatePartitionsRequest, DeleteGroupsRequest, GroupId, JoinGroupRequest, OffsetFetchRequest,
    TopicName,
};
use kafka_protocol::protocol::StrBytes;
use klamm_base::ErrorCode;
use klamm_protocol::shape::MAX_ELEMENTS;

use crate::bad_input::attack::Victim;
use crate::support::Client;
use crate::support::everyday::{error, text};

fn names() -> impl Iterator<Item = StrBytes> {
    (0..MAX_ELEMENTS).map(|n| text(&format!("{n:05x}")))
}

#[test]
fn delete_groups_takes_linear_time() {
    let victim = Victim::start(&["offsets.topic.num.partitions=1"]);
    let mut client = Client::connect(victim.address());
    assert_eq!(client.commit("a group", "ordinary", 1), None);
    let request = DeleteGroupsRequest::default().with_groups_names(names().map(GroupId).collect());
    let results = client.call(1, &request).results;
    let unknown = Some(ErrorCode::GroupIdNotFound);
    assert!(
        results.len() == MAX_ELEMENTS
            && results
                .iter()
                .all(|result| error(result.error_code) == unknown)
    );
    victim.still_works();
}

#[test]
fn join_group_protocols_take_linear_time() {
    let settings = [
        "offsets.topic.num.partitions=1",
        "group.initial.rebalance.delay.ms=0",
        "message.max.bytes=200000000",
    ];
    let victim = Victim::start(&settings);
    let mut client = Client::connect(victim.address());
    assert_eq!(client.commit("a group", "ordinary", 1), None);
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("many ways")))
        .with_session_timeout_ms(30_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(
            names()
                .map(|name| JoinGroupRequestProtocol::default().with_name(name))
                .collect(),
        );
    let response = client.call(2, &request);
    assert_eq!(
        (
            error(response.error_code),
            response.protocol_name.as_deref()
        ),
        (None, Some("00000"))
    );
    victim.serves_and_stops();
}

#[test]
fn duplicate_topic_names_take_linear_time() {
    let victim = Victim::start(&[]);
    let topic = |name| {
        CreatePartitionsTopic::default()
            .with_name(TopicName(name))
            .with_count(2)
            .with_assignments(None)
    };
    let half = || names().take(MAX_ELEMENTS / 2).map(topic);
    let request = CreatePartitionsRequest::default()
        .with_topics(half().chain(half()).collect())
        .with_timeout_ms(30_000);
    let results = Client::connect(victim.address()).call(1, &request).results;
    let refused = Some(ErrorCode::InvalidRequest);
    assert!(
        results.len() == MAX_ELEMENTS / 2
            && results
                .iter()
                .all(|result| error(result.error_code) == refused)
    );
    victim.still_works();
}

#[test]
fn offsets_of_many_groups_take_linear_time() {
    let victim = Victim::start(&[]);
    let mut client = Client::connect(victim.address());
    assert_eq!(client.commit("a group", "ordinary", 1), None);
    let groups =
        names().map(|name| OffsetFetchRequestGroup::default().with_group_id(GroupId(name)));
    let request = OffsetFetchRequest::default().with_groups(groups.collect());
    assert_eq!(client.call(8, &request).groups.len(), MAX_ELEMENTS);
    victim.serves_and_stops();
}
