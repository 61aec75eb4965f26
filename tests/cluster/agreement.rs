//! Nodes with different defaults or without each other's clocks, and coordinators whose state differs
//! from the logs of partitions.

use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{DescribeConfigsRequest, WriteTxnMarkersRequest};
use klamm_base::ErrorCode;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::share_state::{DELETE, PartitionState, StateRequest};

use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{text, topic_name};
use crate::support::process::Launch;
use crate::support::share::{ACCEPT, GROUP, Session, configure, create_group};
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_settled};

const TOPIC_RESOURCE: i8 = 2;
const OFTEN: &str = "log.retention.check.interval.ms=100";
const FEW_SHARDS: &[&str] = &[
    "offsets.topic.num.partitions=1",
    "transaction.state.log.num.partitions=3",
    "share.coordinator.state.topic.num.partitions=1",
];

fn wait_for_retention(cluster: &Cluster, topic: &str, expected: &str) {
    let resource = DescribeConfigsResource::default()
        .with_resource_type(TOPIC_RESOURCE)
        .with_resource_name(text(topic))
        .with_configuration_keys(Some(vec![text("retention.ms")]));
    let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
    for node in 0..cluster.nodes.len() {
        cluster.wait_for(&format!("retention.ms={expected} on node {node}"), || {
            let response = cluster.ask(node, 4, &request)?;
            let value = response.results[0].configs.first()?.value.clone()?;
            (value.as_str() == expected).then_some(())
        });
    }
}

fn leader(cluster: &Cluster, topic: &str, partition: usize) -> Client {
    cluster.connect(cluster.leader(topic, partition))
}

/// Writes a record with a timestamp of years ago.
fn produce(cluster: &Cluster, topic: &str, value: &str) {
    cluster.wait_for("an acknowledgement", || {
        let batch = crate::support::everyday::batch(&[value.as_bytes()]);
        leader(cluster, topic, 0)
            .try_produce(topic, 0, -1, batch)
            .ok()
    });
}

fn is_deleted(client: &mut Client, topic: &str) -> bool {
    client.try_fetch(topic, 0, 0, 1024).err() == Some(ErrorCode::OffsetOutOfRange)
}

/// Waits until a node has applied retention to all its logs. It deletes a new record of a topic that may
/// have no bytes, twice, because the order of the logs is unknown.
fn wait_for_retention_check(cluster: &Cluster, node: usize, probe: &str) {
    let mut client = cluster.connect(node);
    for _ in 0..2 {
        let offset = cluster.wait_for("a record in the probe", || {
            let batch = crate::support::everyday::batch(&[b"probe"]);
            client.try_produce(probe, 0, 1, batch).ok()
        });
        cluster.wait_for("a retention check", || {
            let fetched = client.try_fetch(probe, 0, offset, 1024);
            (fetched.err() == Some(ErrorCode::OffsetOutOfRange)).then_some(())
        });
    }
}

/// Creates a topic with one replica on this node. Returns its name.
fn topic_on(cluster: &Cluster, node: usize, prefix: &str, settings: &[&str]) -> String {
    let names = (0..100).map(|n| format!("{prefix}-{n}"));
    let mut created = names.inspect(|name| cluster.create_topic(node, name, 1, 1));
    let name = created
        .find(|name| cluster.leader(name, 0) == node)
        .unwrap();
    configure(&mut cluster.connect(node), TOPIC_RESOURCE, &name, settings);
    name
}

#[test]
fn joined_node_keeps_what_the_first_node_keeps_until_all_are_reconfigured() {
    let launch = Launch::with(&[OFTEN]).in_memory().on_own_port();
    let first = launch.clone().start();
    let joining = launch.joining(first.address());
    let mut cluster = Cluster::of(first);
    cluster.nodes[0].stop();
    cluster.nodes[0].start_with(&["log.retention.hours=-1"]);
    cluster.nodes.push(joining.start());
    cluster.wait_for_members();
    let ledger = topic_on(&cluster, 1, "ledger", &[]);
    let probe = topic_on(&cluster, 1, "probe", &["retention.bytes=0"]);
    produce(&cluster, &ledger, "old");
    wait_for_retention(&cluster, &ledger, "-1");
    wait_for_retention_check(&cluster, 1, &probe);
    assert!(!is_deleted(&mut cluster.connect(1), &ledger));
    cluster.nodes[1].wait_until_it_says("all nodes apply log.retention.ms=-1");

    for node in [1, 0] {
        cluster.nodes[node].stop();
        cluster.nodes[node].start_with(&["log.retention.minutes=1"]);
    }
    wait_for_retention(&cluster, &ledger, "60000");
    cluster.wait_for("the deletion of the old record", || {
        is_deleted(&mut cluster.connect(1), &ledger).then_some(())
    });
}

#[test]
fn node_deletes_nothing_by_time_before_it_has_compared_its_clock() {
    let mut cluster = Cluster::start(2, &[OFTEN]);
    let orders = topic_on(&cluster, 0, "orders", &["retention.ms=-1"]);
    let probe = topic_on(&cluster, 0, "probe", &["retention.bytes=0"]);
    produce(&cluster, &orders, "old");
    wait_for_retention_check(&cluster, 0, &probe);
    cluster.nodes[1].stop();
    cluster.nodes[0].stop();
    cluster.nodes[0].start_again();
    let mut client = cluster.connect(0);
    configure(&mut client, TOPIC_RESOURCE, &orders, &["retention.ms=1"]);
    wait_for_retention_check(&cluster, 0, &probe);
    assert!(!is_deleted(&mut client, &orders));

    cluster.nodes[1].start_again();
    cluster.wait_for("the deletion of the old record", || {
        is_deleted(&mut client, &orders).then_some(())
    });
}

/// Initializes a transactional id. Returns it with a connection to its coordinator.
fn init(cluster: &Cluster, id: &str, speaks: Speaks) -> (Txn, Client) {
    let find = kafka_protocol::messages::FindCoordinatorRequest::default()
        .with_key(text(id))
        .with_key_type(1);
    let node = cluster.wait_for("a coordinator", || {
        let found = cluster.ask(0, 3, &find).filter(|it| it.error_code == 0)?;
        cluster.node_of(found.node_id.0)
    });
    let mut client = cluster.connect(node);
    (Txn::init(&mut client, id, speaks), client)
}

/// Gives a partition a later epoch than the coordinator has, as if the coordinator had lost records.
fn overtake(cluster: &Cluster, txn: &Txn, partition: usize) {
    let topic = WritableTxnMarkerTopic::default()
        .with_name(topic_name("t"))
        .with_partition_indexes(vec![partition as i32]);
    let marker = WritableTxnMarker::default()
        .with_producer_id(txn.producer_id.into())
        .with_producer_epoch(txn.epoch + 1000)
        .with_topics(vec![topic]);
    let request = WriteTxnMarkersRequest::default().with_markers(vec![marker]);
    let response = leader(cluster, "t", partition).call(1, &request);
    assert_eq!(response.markers[0].topics[0].partitions[0].error_code, 0);
}

#[test]
fn application_starts_again_after_its_coordinator_has_lost_epochs() {
    let mut cluster = Cluster::start(3, FEW_SHARDS);
    cluster.create_topic(0, "t", 3, 1);
    let states = [(0, "idle"), (1, "open"), (2, "committing")];
    let old_ids = states.map(|(partition, state)| {
        let (mut old, mut coordinator) = init(&cluster, state, Speaks::V2);
        if state != "idle" {
            let mut leader = leader(&cluster, "t", partition);
            old.send(&mut leader, "t", partition as i32, "old").unwrap();
        }
        overtake(&cluster, &old, partition);
        if state == "committing" {
            old.end(&mut coordinator, true);
        }
        old.producer_id
    });
    // A coordinator that has lost records has also loaded its log again.
    for node in 0..3 {
        cluster.nodes[node].stop();
        cluster.nodes[node].start_again();
        cluster.wait_until_in_sync("__transaction_state", 3);
    }
    for (partition, state) in states {
        let (number, mut leader) = (partition as i32, leader(&cluster, "t", partition));
        let (mut new, mut coordinator) = init(&cluster, state, Speaks::V2);
        assert_ne!(new.producer_id, old_ids[partition], "{state}");
        new.send(&mut leader, "t", number, "new").unwrap();
        new.end(&mut coordinator, true);
        assert_eq!(read_settled(&mut leader, "t", number), ["new"], "{state}");
    }
}

/// Opens a transaction in partition 0 that its coordinator does not know.
fn hang(cluster: &Cluster, id: &str) {
    let (mut txn, _) = init(cluster, id, Speaks::V1);
    let (mut leader, batch) = (leader(cluster, "t", 0), txn.batch("t", 0, "hangs"));
    patiently(|| txn.produce_as(&mut leader, 11, "t", 0, batch.clone())).unwrap();
}

const UNVERIFIED: &str = "transaction.partition.verification.enable=false";

#[test]
fn transaction_without_a_coordinator_is_aborted_and_others_are_not() {
    let often = "transaction.abort.timed.out.transaction.cleanup.interval.ms=50";
    let cluster = Cluster::start(3, &[FEW_SHARDS, &[UNVERIFIED, often]].concat());
    cluster.create_topic(0, "t", 2, 3);
    let mut second = leader(&cluster, "t", 1);
    let open = ["a", "b", "c"].map(|id| {
        let (mut txn, coordinator) = init(&cluster, id, Speaks::V2);
        txn.send(&mut second, "t", 1, id).unwrap();
        (txn, coordinator)
    });
    for id in ["first", "second"] {
        hang(&cluster, id);
        produce(&cluster, "t", id);
        let values = read_settled(&mut leader(&cluster, "t", 0), "t", 0);
        assert!(!values.contains(&"hangs".to_owned()), "{values:?}");
    }
    for (mut txn, mut coordinator) in open {
        txn.end(&mut coordinator, true);
    }
    assert_eq!(read_settled(&mut second, "t", 1), ["a", "b", "c"]);
}

#[test]
fn next_transaction_does_not_commit_the_records_of_a_hanging_one() {
    let cluster = Cluster::start(1, &[FEW_SHARDS, &[UNVERIFIED]].concat());
    cluster.create_topic(0, "t", 1, 1);
    hang(&cluster, "app");
    let (mut txn, mut client) = init(&cluster, "app", Speaks::V2);
    txn.send(&mut client, "t", 0, "next").unwrap();
    txn.end(&mut client, true);
    assert_eq!(read_settled(&mut client, "t", 0), ["next"]);
}

/// Accepts this many records and returns their offsets.
fn work(cluster: &Cluster, count: usize) -> Vec<i64> {
    let address = cluster.nodes[cluster.leader("jobs", 0)].address();
    let mut session =
        cluster.wait_for("a share session", || Session::open(address, "jobs", 0).ok());
    let mut offsets = Vec::new();
    while offsets.len() < count {
        let taken = session.take(100);
        let accepted: Vec<_> = taken.iter().map(|(offset, _)| (*offset, ACCEPT)).collect();
        session.acknowledge(&accepted).unwrap();
        offsets.extend(taken.iter().map(|(offset, _)| *offset));
    }
    offsets
}

#[test]
fn share_group_gets_the_records_that_take_the_offsets_of_lost_ones() {
    let mut cluster = Cluster::start(3, FEW_SHARDS);
    cluster.create_topic(0, "jobs", 1, 2);
    let risky = [
        "min.insync.replicas=1",
        "unclean.leader.election.enable=true",
    ];
    configure(&mut cluster.connect(0), TOPIC_RESOURCE, "jobs", &risky);
    cluster.wait_until_in_sync("jobs", 2);
    let first = cluster.leader("jobs", 0);
    let replicas = cluster.partitions("jobs").unwrap().remove(0).replica_nodes;
    let mut nodes = replicas.iter().filter_map(|id| cluster.node_of(id.0));
    let second = nodes.find(|node| *node != first).unwrap();
    create_group(cluster.nodes[first].address(), "jobs", &[]);
    produce(&cluster, "jobs", "kept");
    cluster.nodes[second].stop();
    (0..3).for_each(|_| produce(&cluster, "jobs", "lost"));
    assert_eq!(work(&cluster, 4), [0, 1, 2, 3]);

    cluster.nodes[first].stop();
    cluster.nodes[second].start_again();
    assert_eq!(cluster.leader_besides("jobs", 0, Some(first)), second);
    (0..5).for_each(|_| produce(&cluster, "jobs", "new"));
    assert_eq!(work(&cluster, 5), [1, 2, 3, 4, 5]);
}

#[test]
fn share_group_whose_state_is_lost_begins_again_at_the_first_record() {
    let cluster = Cluster::start(2, FEW_SHARDS);
    // One leader is the coordinator of the group, and the other one must ask it.
    cluster.create_topic(0, "jobs", 2, 1);
    let leaders = [0, 1].map(|partition| cluster.leader("jobs", partition));
    assert_ne!(leaders[0], leaders[1]);
    let address = cluster.nodes[0].address();
    create_group(address, "jobs", &[]);
    cluster.runs(&format!(
        "config alter --group {GROUP} --add-config share.auto.offset.reset=latest"
    ));
    let topic_id = cluster.metadata(Some("jobs")).unwrap().topics[0].topic_id;
    let mut share_coordinator = cluster.connect(cluster.leader("__share_group_state", 0));
    for (partition, leader) in (0..).zip(leaders) {
        let state = PartitionState {
            partition,
            ..PartitionState::default()
        };
        let loss = StateRequest::<DELETE> {
            group_id: text(GROUP),
            topics: ByTopic::group([(topic_id, state)]),
        };
        assert_eq!(
            share_coordinator.call(0, &loss).results[0].partitions[0].error_code,
            0
        );
        cluster.wait_for("a job", || {
            let batch = crate::support::everyday::batch(&[b"job"]);
            cluster
                .connect(leader)
                .try_produce("jobs", partition, -1, batch)
                .ok()
        });
        let mut session = cluster.wait_for("a share session", || {
            Session::open(address, "jobs", partition).ok()
        });
        assert_eq!(session.take(10), [(0, 1)]);
    }
}
