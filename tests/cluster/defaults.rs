//! The default number of replicas and of in-sync replicas, while a cluster forms and changes.

use kafka_protocol::messages::alter_configs_request::{AlterConfigsResource, AlterableConfig};
use kafka_protocol::messages::create_topics_request::CreatableTopic;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::{AlterConfigsRequest, CreateTopicsRequest, DescribeConfigsRequest};
use klamm_base::ErrorCode;

use crate::support::cluster::Cluster;
use crate::support::everyday::{batch, text, topic_name};
use crate::support::process::{Launch, own_port};

const TOPIC_RESOURCE: i8 = 2;
const STATIC_SOURCE: i8 = 4;
const DEFAULT_SOURCE: i8 = 5;

/// Waits until the first node describes this value and source of `min.insync.replicas`.
fn wait_for_min_isr(cluster: &Cluster, topic: &str, expected: (&str, i8)) {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configuration_keys(Some(vec![text("min.insync.replicas")]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    cluster.wait_for(&format!("{expected:?} for {topic}"), || {
        let response = cluster.ask(0, 4, &request)?;
        let key = response.results[0].configs.first()?;
        ((key.value.as_deref()?, key.config_source) == expected).then_some(())
    });
}

#[test]
fn topic_that_is_created_while_listed_nodes_form_their_cluster_gets_three_replicas() {
    let ports = [own_port(), own_port(), own_port()];
    let list = ports.map(|port| format!("127.0.0.1:{port}")).join(",");
    let list = format!("controller.quorum.bootstrap.servers={list}");
    let launch = Launch::with(&[&list, "cluster.secret=the-secret-of-this-test"]).in_memory();
    let [mut first, second, third] = ports.map(|port| launch.clone().on_port(port).begin());
    first.wait_until_it_serves();
    let mut cluster = Cluster::of(first);
    let topic = CreatableTopic::default()
        .with_name(topic_name("orders"))
        .with_num_partitions(1)
        .with_replication_factor(-1);
    let request = CreateTopicsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(30_000);
    let created = cluster.ask(0, 7, &request).unwrap().topics.remove(0);
    assert_eq!((created.error_code, created.replication_factor), (0, 3));
    cluster.nodes.extend([second, third]);
    wait_for_min_isr(&cluster, "orders", ("2", DEFAULT_SOURCE));
}

#[test]
fn default_protection_survives_a_tool_that_replaces_all_keys_and_a_later_setting() {
    let mut cluster = Cluster::start(4, &[]);
    cluster.runs("topic create orders --replica-assignment 1:2:3");
    cluster.runs("topic create pair --replica-assignment 1:2");
    let declared = AlterableConfig::default()
        .with_name(text("retention.ms"))
        .with_value(Some(text("-1")));
    let resource = AlterConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text("orders"))
        .with_configs(vec![declared]);
    let request = AlterConfigsRequest::default().with_resources(vec![resource]);
    let replaced = cluster.ask(0, 2, &request).unwrap();
    assert_eq!(replaced.responses[0].error_code, 0);
    wait_for_min_isr(&cluster, "orders", ("2", DEFAULT_SOURCE));
    wait_for_min_isr(&cluster, "pair", ("1", DEFAULT_SOURCE));

    // Two followers must be missing while a majority of the voters runs.
    cluster.runs("cluster voters remove 3");
    cluster.wait_until_it_votes(3);
    cluster.nodes[2].stop();
    cluster.nodes[1].stop();
    let produce = |topic: &str| cluster.connect(0).try_produce(topic, 0, -1, batch(&[b"x"]));
    cluster.wait_for("a refusal by the last replica", || {
        let result = produce("orders");
        assert!(result.is_err(), "one of three replicas has acknowledged");
        (result == Err(ErrorCode::NotEnoughReplicas)).then_some(())
    });
    cluster.wait_for("a write to one of two replicas", || produce("pair").ok());

    cluster.nodes[1].start_with(&["min.insync.replicas=2"]);
    wait_for_min_isr(&cluster, "pair", ("2", STATIC_SOURCE));
}
