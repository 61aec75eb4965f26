//! Requests for topics and configurations.

use kafka_protocol::messages::alter_configs_request::AlterConfigsResource as ReplacedResource;
use kafka_protocol::messages::create_partitions_request::CreatePartitionsTopic;
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::delete_topics_request::DeleteTopicState;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::describe_topic_partitions_request::TopicRequest;
use kafka_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::*;

use crate::authorization::row::{Row, World, new, row, shown};
use crate::support::everyday::{text, topic_name};

fn metadata(names: &[&str]) -> MetadataRequest {
    let topics = names
        .iter()
        .map(|name| new!(MetadataRequestTopic name: Some(topic_name(name))));
    new!(MetadataRequest topics: Some(topics.collect()), allow_auto_topic_creation: false)
}

fn create(name: &str) -> CreateTopicsRequest {
    let topic =
        new!(CreatableTopic name: topic_name(name), num_partitions: 1, replication_factor: 1);
    new!(CreateTopicsRequest topics: vec![topic], timeout_ms: 10_000, validate_only: true)
}

fn created(response: &CreateTopicsResponse) -> String {
    let topic = &response.topics[0];
    let codes = format!("{} {}", topic.error_code, topic.topic_config_error_code);
    let configs = topic.configs.as_ref().map(|configs| !configs.is_empty());
    format!(
        "{codes}, {} partitions, configs: {configs:?}",
        topic.num_partitions
    )
}

fn delete(names: &[&str]) -> DeleteTopicsRequest {
    let names = names.iter().map(|name| topic_name(name)).collect();
    new!(DeleteTopicsRequest topic_names: names, timeout_ms: 10_000)
}

fn delete_ids(world: &World) -> DeleteTopicsRequest {
    let topic = new!(DeleteTopicState topic_id: world.0["identified"]);
    new!(DeleteTopicsRequest topics: vec![topic], timeout_ms: 10_000)
}

fn deleted(response: &DeleteTopicsResponse) -> String {
    let topic = &response.responses[0];
    format!(
        "{} {:?}",
        topic.error_code,
        topic.name.as_ref().map(|name| name.as_str())
    )
}

fn describe(kind: i8, name: &str) -> DescribeConfigsRequest {
    let keys = Some(vec![text("none")]);
    let resource = new!(DescribeConfigsResource
        resource_type: kind, resource_name: text(name), configuration_keys: keys);
    new!(DescribeConfigsRequest resources: vec![resource])
}

fn alter(kind: i8, name: &str, key: &str, value: &str) -> IncrementalAlterConfigsRequest {
    let config = new!(AlterableConfig name: text(key), value: Some(text(value)));
    let resource = new!(AlterConfigsResource
        resource_type: kind, resource_name: text(name), configs: vec![config]);
    new!(IncrementalAlterConfigsRequest resources: vec![resource], validate_only: true)
}

pub fn rows() -> Vec<Row> {
    const CLUSTER: &str = "DESCRIBE_CONFIGS cluster kafka-cluster";
    const ALTER_CLUSTER: &str = "ALTER_CONFIGS cluster kafka-cluster";
    vec![
        row("Metadata 9", "DESCRIBE topic t", |_| metadata(&["t"])),
        row(
            "Metadata 9 of an unknown topic",
            "DESCRIBE topic no",
            |_| metadata(&["no"]),
        ),
        shown(
            "Metadata 9 of all topics",
            "DESCRIBE topic t",
            |_| new!(MetadataRequest topics: None),
            |response| {
                let names = response
                    .topics
                    .iter()
                    .filter_map(|topic| topic.name.as_ref());
                format!(
                    "topics: {}",
                    names.map(|name| name.as_str()).collect::<String>()
                )
            },
        ),
        shown(
            "Metadata 12 by id",
            "DESCRIBE topic t",
            |world| {
                let topic = new!(MetadataRequestTopic topic_id: world.0["t"]);
                new!(MetadataRequest topics: Some(vec![topic]))
            },
            |response| {
                let topic = &response.topics[0];
                let name = topic.name.as_ref().map(|name| name.as_str());
                format!("{} {name:?} {}", topic.error_code, topic.topic_id.is_nil())
            },
        ),
        row(
            "Metadata 9 that creates a topic",
            "DESCRIBE topic new, CREATE topic new",
            |_| metadata(&["new"]).with_allow_auto_topic_creation(true),
        ),
        shown(
            "Metadata 9 with operations",
            "READ topic t, ALTER_CONFIGS topic t, ALTER cluster kafka-cluster",
            |_| {
                metadata(&["t"])
                    .with_include_cluster_authorized_operations(true)
                    .with_include_topic_authorized_operations(true)
            },
            |response| {
                let topic = response.topics[0].topic_authorized_operations;
                format!(
                    "cluster {:#b}, topic {topic:#b}",
                    response.cluster_authorized_operations
                )
            },
        ),
        shown(
            "CreateTopics 7",
            "CREATE topic new2, DESCRIBE_CONFIGS topic new2",
            |_| create("new2"),
            created,
        ),
        shown(
            "CreateTopics 7 anywhere",
            "CREATE cluster kafka-cluster",
            |_| create("new3"),
            created,
        ),
        row(
            "DeleteTopics 5",
            "DESCRIBE topic named, DELETE topic named",
            |_| delete(&["named"]),
        ),
        row(
            "DeleteTopics 5 of an unknown topic",
            "DESCRIBE topic no",
            |_| delete(&["no"]),
        ),
        shown(
            "DeleteTopics 6 by id",
            "DESCRIBE topic identified, DELETE topic identified",
            delete_ids,
            deleted,
        ),
        row("CreatePartitions 3", "ALTER topic t", |_| {
            let topic =
                new!(CreatePartitionsTopic name: topic_name("t"), count: 2, assignments: None);
            new!(CreatePartitionsRequest topics: vec![topic], timeout_ms: 10_000, validate_only: true)
        }),
        shown(
            "DescribeTopicPartitions 0",
            "DESCRIBE topic t",
            |_| {
                let topics = ["t", "no"].map(|name| new!(TopicRequest name: topic_name(name)));
                new!(DescribeTopicPartitionsRequest topics: topics.into(), response_partition_limit: 10)
            },
            |response| {
                let topics = response.topics.iter().map(|topic| {
                    let name = topic.name.as_ref().map(|name| name.as_str());
                    let operations = topic.topic_authorized_operations;
                    format!("{name:?} {} {operations:#b}", topic.error_code)
                });
                let mut topics: Vec<_> = topics.collect();
                topics.sort();
                topics.join("; ")
            },
        ),
        shown(
            "DescribeTopicPartitions 0 of all topics",
            "DESCRIBE topic t",
            |_| new!(DescribeTopicPartitionsRequest response_partition_limit: 10),
            |response| format!("{} topics", response.topics.len()),
        ),
        row(
            "DescribeConfigs 4 of a topic",
            "DESCRIBE_CONFIGS topic t",
            |_| describe(2, "t"),
        ),
        row("DescribeConfigs 4 of a broker", CLUSTER, |_| {
            describe(4, "1")
        }),
        row(
            "DescribeConfigs 4 of a group",
            "DESCRIBE_CONFIGS group g",
            |_| describe(32, "g"),
        ),
        row("ListConfigResources 1", CLUSTER, |_| {
            new!(ListConfigResourcesRequest)
        }),
        row("AlterConfigs 2", "ALTER_CONFIGS topic t", |_| {
            let resource = new!(ReplacedResource resource_type: 2, resource_name: text("t"));
            new!(AlterConfigsRequest resources: vec![resource], validate_only: true)
        }),
        row(
            "IncrementalAlterConfigs 1 of a topic",
            "ALTER_CONFIGS topic t",
            |_| alter(2, "t", "retention.ms", "1000000"),
        ),
        row(
            "IncrementalAlterConfigs 1 of brokers",
            ALTER_CLUSTER,
            |_| alter(4, "", "log.retention.ms", "1000000"),
        ),
        row(
            "IncrementalAlterConfigs 1 of a group",
            "ALTER_CONFIGS group g",
            |_| alter(32, "g", "consumer.session.timeout.ms", "46000"),
        ),
        row(
            "IncrementalAlterConfigs 1 of loggers",
            ALTER_CLUSTER,
            |_| alter(8, "1", "ROOT", "INFO"),
        ),
    ]
}
