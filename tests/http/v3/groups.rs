//! Consumer groups of both protocols, and their lags.

use std::time::Instant;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    ConsumerGroupHeartbeatRequest, GroupId, JoinGroupRequest, SyncGroupRequest,
};
use klamm_base::ids::TopicPartition;
use klamm_client::group::protocol::{encode_assignment, encode_subscription};

use super::*;
use crate::support::everyday::{text, topic_name};
use crate::support::{Client, DEADLINE};

/// Topic `t` has five records in partition 0, and the group has read two.
fn node_with_group(group: &str) -> (TestNode, Api) {
    let node = TestNode::start(&["node.id=1", "group.initial.rebalance.delay.ms=0"]);
    let mut client = node.connect();
    client.make_topic("t");
    client.produce("t", &[b"a", b"b", b"c", b"d", b"e"]);
    assert_eq!(client.commit(group, "t", 2), None);
    let api = Api::of(&node);
    (node, api)
}

/// Returns the id of the member.
pub fn join_classic(client: &mut Client) -> String {
    let protocol = JoinGroupRequestProtocol::default()
        .with_name(text("range"))
        .with_metadata(encode_subscription(&["t".into()]));
    let request = JoinGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_session_timeout_ms(60_000)
        .with_rebalance_timeout_ms(60_000)
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = client.call(3, &request);
    let assignment = SyncGroupRequestAssignment::default()
        .with_member_id(joined.member_id.clone())
        .with_assignment(encode_assignment(&[TopicPartition::new("t", 0)]));
    let request = SyncGroupRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(client.call(2, &request).error_code, 0);
    joined.member_id.to_string()
}

#[test]
fn group_without_members_is_simple_and_has_a_lag() {
    let (_node, api) = node_with_group("a/b \"c\"");
    let path = "/consumer-groups/a%2Fb%20%22c%22";
    let fields = json!({
        "consumer_group_id": "a/b \"c\"", "is_simple": true, "partition_assignor": "", "state": "EMPTY",
        "type": "CLASSIC", "is_mixed_consumer_group": false, "coordinator": link("/brokers/1"),
        "consumers": link(&format!("{path}/consumers")), "lag_summary": link(&format!("{path}/lag-summary")),
    });
    api.assert_shows(
        path,
        "KafkaConsumerGroup",
        "/consumer-group=a/b \"c\"",
        fields,
    );
    assert_eq!(api.listed("/consumer-groups", "state"), json!(["EMPTY"]));
    assert_eq!(api.listed(&format!("{path}/lags"), "lag"), json!([3]));
    assert_eq!(
        api.listed(&format!("{path}/lags"), "consumer_id"),
        json!([""])
    );
    api.get(&format!("{path}/consumers/m")).error(404);
    api.get(&format!("{path}/lags/t/partitions/1")).error(404);
    for tail in ["", "/consumers", "/lags", "/lag-summary"] {
        api.get(&format!("/consumer-groups/other{tail}")).error(404);
    }
}

#[test]
fn classic_group_shows_its_member() {
    let (node, api) = node_with_group("g");
    let member = join_classic(&mut node.connect());
    let group = api.get("/consumer-groups/g").ok();
    let facts = json!([
        group["state"],
        group["type"],
        group["is_simple"],
        group["partition_assignor"]
    ]);
    assert_eq!(facts, json!(["STABLE", "CLASSIC", false, "range"]));
    let path = format!("/consumer-groups/g/consumers/{member}/assignments");
    assert_eq!(api.listed(&path, "topic_name"), json!(["t"]));
    assert_eq!(
        api.listed("/consumer-groups/g/lags", "consumer_id"),
        json!([member])
    );
}

#[test]
fn group_of_the_new_protocol_shows_assignments_and_lags() {
    let (node, api) = node_with_group("g");
    let mut request = ConsumerGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_instance_id(Some(text("i")))
        .with_rebalance_timeout_ms(60_000)
        .with_subscribed_topic_names(Some(vec![topic_name("t")]))
        .with_topic_partitions(Some(Vec::new()));
    let (mut client, deadline) = (node.connect(), Instant::now() + DEADLINE);
    let consumer = "/consumer-groups/g/consumers/m";
    let assignment = format!("{consumer}/assignments/t/partitions/0");
    while api.get(&assignment).status == 404 {
        let response = client.call(1, &request);
        assert!(
            response.error_code == 0 && Instant::now() < deadline,
            "{response:?}"
        );
        request.member_epoch = response.member_epoch;
    }
    let group = api.get("/consumer-groups/g").ok();
    assert_eq!(
        json!([group["type"], group["is_mixed_consumer_group"]]),
        json!(["CONSUMER", false])
    );
    let client_id = &api.listed("/consumer-groups/g/consumers", "client_id")[0];

    let fields = json!({
        "consumer_group_id": "g", "consumer_id": "m", "instance_id": "i", "client_id": client_id,
        "assignments": link(&format!("{consumer}/assignments")),
    });
    api.assert_shows(
        consumer,
        "KafkaConsumer",
        "/consumer-group=g/consumer=m",
        fields,
    );
    let lag = "/consumer-groups/g/lags/t/partitions/0";
    let fields = json!({
        "consumer_group_id": "g", "consumer_id": "m", "topic_name": "t", "partition_id": 0,
        "partition": link("/topics/t/partitions/0"), "lag": link(lag),
    });
    let name = "/consumer-group=g/consumer=m/assignment=t/partition=0";
    api.assert_shows(&assignment, "KafkaConsumerAssignment", name, fields);
    let fields = json!({
        "consumer_group_id": "g", "topic_name": "t", "partition_id": 0, "consumer_id": "m",
        "instance_id": "i", "client_id": client_id, "current_offset": 2, "log_end_offset": 5, "lag": 3,
    });
    api.assert_shows(
        lag,
        "KafkaConsumerLag",
        "/consumer-group=g/lag=t/partition=0",
        fields,
    );
    let fields = json!({
        "consumer_group_id": "g", "max_lag": 3, "total_lag": 3, "max_lag_consumer_id": "m",
        "max_lag_instance_id": "i", "max_lag_client_id": client_id, "max_lag_topic_name": "t",
        "max_lag_partition_id": 0, "max_lag_consumer": link(consumer),
        "max_lag_partition": link("/topics/t/partitions/0"),
    });
    let (path, name) = (
        "/consumer-groups/g/lag-summary",
        "/consumer-group=g/lag-summary",
    );
    api.assert_shows(path, "KafkaConsumerGroupLagSummary", name, fields);
}
