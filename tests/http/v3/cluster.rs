//! The cluster, its brokers, and what only several nodes have.

use kafka_protocol::messages::AlterPartitionReassignmentsRequest;
use kafka_protocol::messages::alter_partition_reassignments_request::{
    ReassignablePartition, ReassignableTopic,
};

use super::*;
use crate::support::cluster::Cluster;
use crate::support::everyday::topic_name;

#[test]
fn cluster_and_brokers_are_shown_under_both_prefixes() {
    let node = TestNode::start(&["node.id=1", "broker.rack=a"]);
    let mut api = Api::of(&node);
    for _ in 0..2 {
        let cluster = json!({
            "controller": link("/brokers/1"), "acls": link("/acls"), "brokers": link("/brokers"),
            "broker_configs": link("/broker-configs"), "consumer_groups": link("/consumer-groups"),
            "topics": link("/topics"),
            "partition_reassignments": link("/topics/-/partitions/-/reassignment"),
        });
        api.assert_shows("", "KafkaCluster", "", cluster);
        let broker = json!({
            "broker_id": 1, "host": "127.0.0.1", "port": node.address().port(), "rack": "a",
            "configs": link("/brokers/1/configs"),
            "partition_replicas": link("/brokers/1/partition-replicas"),
        });
        api.assert_shows("/brokers/1", "KafkaBroker", "/broker=1", broker);
        assert_eq!(api.listed("/brokers", "broker_id"), json!([1]));
        for unknown in [
            "/brokers/2",
            "/brokers/x",
            "/brokers/2/configs",
            "other/topics",
        ] {
            api.get(unknown).error(404);
        }
        api.path.insert_str(0, "/kafka");
    }
}

#[test]
fn configs_of_other_nodes_and_reassignments_are_shown() {
    let mut cluster = Cluster::start(3, &[]);
    let api = Api::new(Http::to(cluster.nodes[0].address()));
    let ids: Vec<i32> = serde_json::from_value(api.listed("/brokers", "broker_id")).unwrap();
    let [own, other] = [0, 2].map(|at| {
        *ids.iter()
            .find(|id| cluster.node_of(**id) == Some(at))
            .unwrap()
    });
    let all = api.get("/brokers/-/configs").ok();
    let own_ids = all["data"]
        .as_array()
        .unwrap()
        .iter()
        .filter(|it| it["name"] == "node.id");
    let own_ids: Vec<i32> = own_ids
        .map(|it| it["value"].as_str().unwrap().parse().unwrap())
        .collect();
    assert_eq!(own_ids, ids);

    let topic = json!({"topic_name": "t", "replicas_assignments": {"0": [own]}});
    assert_eq!(api.post("/topics", topic).ok()["replication_factor"], 1);
    // The move to a stopped node does not end.
    cluster.nodes[2].kill();
    let partition = ReassignablePartition::default().with_replicas(Some(vec![other.into()]));
    let topic = ReassignableTopic::default().with_name(topic_name("t"));
    let request = AlterPartitionReassignmentsRequest::default()
        .with_timeout_ms(30_000)
        .with_topics(vec![topic.with_partitions(vec![partition])]);
    let path = "/topics/t/partitions/0/reassignment";
    cluster.wait_for("a reassignment", || {
        cluster.ask(0, 0, &request)?;
        (api.get(path).status == 200).then_some(())
    });
    let fields = json!({
        "topic_name": "t", "partition_id": 0, "adding_replicas": [other], "removing_replicas": [own],
        "replicas": link("/topics/t/partitions/0/replicas"),
    });
    api.assert_shows(
        path,
        "KafkaReassignment",
        "/topic=t/partition=0/reassignment",
        fields,
    );
    for (topic, count) in [("-", 1), ("t", 1), ("other", 0)] {
        let list = api
            .get(&format!("/topics/{topic}/partitions/-/reassignment"))
            .ok();
        assert_eq!(list["data"].as_array().unwrap().len(), count);
    }
    let replica = api
        .get(&format!("/topics/t/partitions/0/replicas/{other}"))
        .ok();
    assert_eq!(
        [&replica["is_leader"], &replica["is_in_sync"]],
        [false, false]
    );
}
