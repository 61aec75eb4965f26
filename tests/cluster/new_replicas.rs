//! A replica is safe before another one is given up for it.

use std::fs;

use klamm_base::ErrorCode;
use klamm_protocol::record::batches::batches;

use super::load::Load;
use crate::support::cluster::Cluster;
use crate::support::everyday::batch;
use crate::support::process::BrokerProcess;
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_settled};

const TOPIC: &str = "orders";
const SETTINGS: &[&str] = &[
    "transaction.state.log.num.partitions=1",
    "log.scrub.bytes.per.second=0",
    "auto.balance.enable=false",
];

/// Damages one batch of a stopped node, and removes the snapshots, so that the next start replays it.
fn damage(node: &BrokerProcess, topic: &str, offset: usize) {
    let dir = node.log_of(topic, 0);
    let path = dir.join("00000000000000000000.log");
    let mut bytes = fs::read(&path).unwrap();
    let before = batches(&bytes).take(offset);
    let start: usize = before.map(|batch| batch.unwrap().bytes().len()).sum();
    bytes[start..start + 40].fill(0);
    fs::write(path, bytes).unwrap();
    for path in fs::read_dir(dir).unwrap().map(|it| it.unwrap().path()) {
        if path.extension().is_some_and(|it| it == "snapshot") {
            fs::remove_file(path).unwrap();
        }
    }
}

fn wait_until_it_serves(cluster: &Cluster, node: usize, topic: &str, offset: i64) {
    cluster.wait_for("a leader", || {
        cluster.connect(node).try_fetch(topic, 0, offset, 1).ok()
    });
}

fn elect_second_node(cluster: &Cluster, topic: &str) {
    cluster.wait_until_in_sync(topic, 2);
    cluster.wait_for("node 2 to lead", || {
        cluster.klamm(&["cluster", "elect", topic], "");
        (cluster.leader(topic, 0) == 1).then_some(())
    });
}

#[test]
fn moves_and_fewer_replicas_complete_under_load() {
    let cluster = Cluster::start(2, SETTINGS);
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 1"));
    let load = Load::start(&cluster, TOPIC, 1);
    for (target, expected) in [("2", &[2][..]), ("2,1", &[2, 1]), ("1", &[1])] {
        load.wait_for(50);
        cluster.runs(&format!("topic reassign {TOPIC} --replicas {target}"));
        cluster.wait_for("the new replicas", || {
            let partition = cluster.partitions(TOPIC)?.remove(0);
            let replicas = partition.replica_nodes.iter().map(|id| &id.0);
            replicas.eq(expected).then_some(())
        });
    }
    load.wait_for(50);
    load.finish(&cluster);
}

#[test]
fn replica_with_a_damaged_log_leads_again_with_all_its_transactions() {
    const DELETED: &str = "deleted";
    let mut cluster = Cluster::start(1, SETTINGS);
    let mut coordinator = cluster.connect(0);
    let [mut committed, mut aborted] =
        ["committed", "aborted"].map(|id| Txn::init(&mut coordinator, id, Speaks::V2));
    cluster.add();
    cluster.wait_for_members();
    for topic in [TOPIC, DELETED] {
        cluster.runs(&format!("topic create {topic} --replica-assignment 2:1"));
        wait_until_it_serves(&cluster, 1, topic, 0);
    }
    let mut leader = cluster.connect(1);
    patiently(|| committed.send(&mut leader, TOPIC, 0, "committed")).unwrap();
    committed.end(&mut coordinator, true);
    assert_eq!(read_settled(&mut leader, TOPIC, 0), ["committed"]);
    patiently(|| aborted.send(&mut leader, TOPIC, 0, "aborted")).unwrap();
    for _ in 0..4 {
        leader.produce(DELETED, &[b"value"]);
    }
    cluster.nodes[1].stop();
    damage(&cluster.nodes[1], TOPIC, 1);
    // No replica can repair this one: the leader deletes the damaged record.
    damage(&cluster.nodes[1], DELETED, 1);
    cluster.wait_for("the deletion", || {
        coordinator.delete_records(DELETED, 3).ok()
    });
    cluster.nodes[1].start_again();
    elect_second_node(&cluster, TOPIC);
    aborted.end(&mut coordinator, false);
    wait_until_it_serves(&cluster, 1, TOPIC, 0);
    assert_eq!(
        read_settled(&mut cluster.connect(1), TOPIC, 0),
        ["committed"]
    );
    elect_second_node(&cluster, DELETED);
    wait_until_it_serves(&cluster, 1, DELETED, 3);
    assert_eq!(cluster.connect(1).read_from(DELETED, 0, 3).len(), 1);
}

#[test]
fn only_replica_stops_if_damage_may_hide_a_marker_until_the_operator_accepts_that() {
    const PLAIN: &str = "plain";
    let mut cluster = Cluster::start(1, SETTINGS);
    let mut client = cluster.connect(0);
    for topic in [TOPIC, PLAIN] {
        client.create_topic(topic, &[]);
    }
    let mut txn = Txn::init(&mut client, "committed", Speaks::V2);
    patiently(|| txn.send(&mut client, TOPIC, 0, "committed")).unwrap();
    txn.end(&mut client, true);
    read_settled(&mut client, TOPIC, 0);
    for topic in [TOPIC, PLAIN, PLAIN, PLAIN] {
        client.produce(topic, &[b"value"]);
    }
    cluster.nodes[0].stop();
    for topic in [TOPIC, PLAIN] {
        damage(&cluster.nodes[0], topic, 1);
    }
    cluster.nodes[0].start_again();
    let produce = |topic| {
        let mut client = cluster.connect(0);
        client.try_produce(topic, 0, -1, batch(&[b"value"]))
    };
    assert_eq!(cluster.wait_for("a leader", || produce(PLAIN).ok()), 3);
    let accept = format!("topic alter {TOPIC} --config unclean.leader.election.enable=true");
    cluster.wait_for_status(&accept);
    cluster.wait_for_status("some partitions are offline");
    assert_eq!(produce(TOPIC), Err(ErrorCode::KafkaStorageError));
    let fetched = cluster.connect(0).try_fetch(TOPIC, 0, 0, 1000);
    assert_eq!(fetched.err(), Some(ErrorCode::KafkaStorageError));
    cluster.runs(&accept);
    assert_eq!(cluster.wait_for("a leader", || produce(TOPIC).ok()), 3);
}
