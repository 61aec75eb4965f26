//! Nodes that send heartbeats, but make no progress.

use std::fs;

use rdkafka::ClientConfig;
use rdkafka::producer::{BaseProducer, BaseRecord};

use crate::cluster::status::metric;
use crate::support::cluster::Cluster;
use crate::support::process::network::Network;

const TOPIC: &str = "orders";
const HTTP_PORT: u16 = 9999;

/// A producer that keeps trying to write these records, one to a batch, until it is dropped.
fn send(cluster: &Cluster, topic: &str, count: usize, bytes: usize) -> BaseProducer {
    let producer: BaseProducer = ClientConfig::new()
        .set("bootstrap.servers", cluster.bootstrap())
        .set("enable.idempotence", "true")
        .set("batch.num.messages", "1")
        .create()
        .unwrap();
    let value = vec![b'x'; bytes];
    for _ in 0..count {
        producer
            .send(BaseRecord::<(), _>::to(topic).payload(&value))
            .unwrap();
    }
    producer
}

#[test]
fn leader_that_cannot_roll_transfers_leadership_and_the_status_names_its_single_replica() {
    let cluster = Cluster::start(3, &[]);
    let next_segment = |topic| {
        cluster.nodes[0]
            .log_of(topic, 0)
            .join(format!("{:020}.log", 1))
    };
    let _producers = [(TOPIC, "1:2:3"), ("single", "1")].map(|(topic, replicas)| {
        cluster.runs(&format!(
            "topic create {topic} --replica-assignment {replicas} -c segment.bytes=1MiB"
        ));
        cluster.wait_for("the log", || fs::create_dir(next_segment(topic)).ok());
        send(&cluster, topic, 2, 600_000)
    });
    let status = cluster.wait_for_status("Node 1 leads but cannot commit to single-0");
    let summary = status["summary"].as_str().unwrap();
    assert!(summary.contains("cannot be written"), "{summary}");
    cluster.wait_for_records(TOPIC, 2);
    for topic in [TOPIC, "single"] {
        fs::remove_dir(next_segment(topic)).unwrap();
    }
    cluster.wait_for_records("single", 2);
    cluster.wait_for_status("everything works");
}

#[test]
fn leader_whose_large_packets_are_lost_transfers_leadership_until_they_pass_again() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let cluster = Cluster::start_on(&network.hosts, &[]);
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 2:3:1"));
    cluster.write(TOPIC, 1);
    let leader_after_election = || {
        cluster.klamm(&["cluster", "elect"], "");
        cluster.leader(TOPIC, 0)
    };
    network.lose_large_packets(1, || {
        let _producer = send(&cluster, TOPIC, 1, 3000);
        cluster.leader_besides(TOPIC, 0, Some(1));
        cluster.wait_for_records(TOPIC, 2);
        cluster.wait_until_in_sync(TOPIC, 3);
        cluster.wait_for_status("does not answer large messages of node 2");
        assert_ne!(leader_after_election(), 1);
    });
    cluster.wait_for("the preferred leader", || {
        (leader_after_election() == 1).then_some(())
    });
    cluster.assert_replicas_are_equal(TOPIC);
}

#[test]
fn status_and_metrics_name_a_follower_with_too_little_bandwidth() {
    let Some(network) = Network::enter(3) else {
        return;
    };
    let http = format!("http.listener=0.0.0.0:{HTTP_PORT}");
    let cluster = Cluster::start_on(&network.hosts, &[&http]);
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 1:2:3"));
    cluster.write(TOPIC, 1);
    network.narrow(2, "4mbit", || {
        let _producer = send(&cluster, TOPIC, 200, 200_000);
        cluster.wait_for_status("Node 3 is a slow follower");
        let leader = (network.hosts[0].address, HTTP_PORT);
        let is_slow = |id| metric(leader, &format!("klamm_follower_slow{{follower=\"{id}\"}}"));
        assert_eq!([2, 3].map(is_slow), [Some(0), Some(1)]);
    });
}
