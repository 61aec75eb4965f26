//! APIs that elect leaders and reassign replicas, on a single node.

use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};
use kafka_protocol::messages::elect_leaders_request::TopicPartitions;
use kafka_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsTopics;
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, BrokerId, ElectLeadersRequest,
    ListPartitionReassignmentsRequest,
};

use crate::every_api::told::{code, outcome};
use crate::every_api::topics::{TIMEOUT_MS, assert_created, topic};
use crate::support::TestNode;
use crate::support::everyday::topic_name;

/// Partitions by topic.
type Partitions<'a> = &'a [(&'a str, &'a [i32])];

pub fn elect(election_type: i8, topics: Option<Partitions>) -> ElectLeadersRequest {
    let topics = topics.map(|topics| {
        let topic = |(name, partitions): &(&str, &[i32])| {
            TopicPartitions::default()
                .with_topic(topic_name(name))
                .with_partitions(partitions.to_vec())
        };
        topics.iter().map(topic).collect()
    });
    ElectLeadersRequest::default()
        .with_election_type(election_type)
        .with_topic_partitions(topics)
        .with_timeout_ms(TIMEOUT_MS)
}

#[test]
fn elect_leaders_returns_a_result_per_partition() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    assert_created(&mut client, vec![topic("t", 1)]);
    let not_needed = "ElectionNotNeeded: Leader election not needed for topic partition.";
    let cases: [(i8, Option<Partitions>, &str, Vec<&str>); 5] = [
        (
            0,
            Some(&[("t", &[0, 9])]),
            "ok",
            vec![
                not_needed,
                "UnknownTopicOrPartition: No such partition as t-9",
            ],
        ),
        (1, Some(&[("t", &[0])]), "ok", vec![not_needed]),
        (
            0,
            Some(&[("nope", &[0])]),
            "ok",
            vec!["UnknownTopicOrPartition: No such topic as nope"],
        ),
        (0, None, "ok", vec![]),
        (
            9,
            Some(&[("t", &[0])]),
            "InvalidRequest",
            vec!["InvalidRequest: Unknown election type 9"],
        ),
    ];
    for (kind, topics, whole, expected) in cases {
        for version in 0..=2 {
            if version == 0 && kind != 0 {
                continue;
            }
            let response = client.call(version, &elect(kind, topics));
            let whole = if version == 0 { "ok" } else { whole };
            assert_eq!(
                code(response.error_code),
                whole,
                "{kind} {topics:?} version {version}"
            );
            let results = response
                .replica_election_results
                .iter()
                .flat_map(|r| &r.partition_result);
            let told: Vec<_> = results
                .map(|p| outcome(p.error_code, &p.error_message))
                .collect();
            assert_eq!(told, expected, "{kind} {topics:?} version {version}");
        }
    }
}

#[test]
fn reassignments_are_refused_as_in_kafka() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    assert_created(&mut client, vec![topic("t", 1)]);
    for (name, replicas, expected) in [
        (
            "nix",
            Some(vec![1]),
            "UnknownTopicOrPartition: Unable to find a topic named nix.",
        ),
        (
            "t",
            None,
            "NoReassignmentInProgress: No partition reassignment is in progress.",
        ),
        (
            "t",
            Some(vec![1, 9]),
            "InvalidReplicaAssignment: The manual partition assignment includes broker 9, but no such broker is registered.",
        ),
        ("t", Some(vec![1]), "ok"),
    ] {
        let replicas = replicas.map(|ids| ids.into_iter().map(BrokerId).collect());
        let partition = ReassignablePartition::default().with_replicas(replicas);
        let asked = ReassignableTopic::default()
            .with_name(topic_name(name))
            .with_partitions(vec![partition]);
        for version in 0..=1 {
            let request = AlterPartitionReassignmentsRequest::default()
                .with_timeout_ms(TIMEOUT_MS)
                .with_topics(vec![asked.clone()]);
            let response = client.call(version, &request);
            assert_eq!(code(response.error_code), "ok");
            let told = &response.responses[0].partitions[0];
            assert_eq!(outcome(told.error_code, &told.error_message), expected);
        }
    }
}

#[test]
fn list_partition_reassignments_is_empty() {
    let node = TestNode::start(&[]);
    let mut client = node.connect();
    assert_created(&mut client, vec![topic("t", 1)]);
    let asked = ListPartitionReassignmentsTopics::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![0]);
    for topics in [None, Some(vec![asked])] {
        let response = client.call(
            0,
            &ListPartitionReassignmentsRequest::default().with_topics(topics),
        );
        assert_eq!(
            (code(response.error_code).as_str(), response.topics.len()),
            ("ok", 0)
        );
    }
}
