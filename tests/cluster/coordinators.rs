//! Groups and transactions whose coordinators and partition leaders are on different nodes, and
//! coordinators that move to another node.

use std::collections::BTreeSet;

use kafka_protocol::messages::join_group_request::JoinGroupRequestProtocol;
use kafka_protocol::messages::offset_commit_request::{
    OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use kafka_protocol::messages::sync_group_request::SyncGroupRequestAssignment;
use kafka_protocol::messages::{
    FindCoordinatorRequest, HeartbeatRequest, JoinGroupRequest, JoinGroupResponse,
    OffsetCommitRequest, SyncGroupRequest,
};
use klamm_base::ErrorCode;

use crate::support::Client;
use crate::support::cluster::Cluster;
use crate::support::everyday::{error, text, topic_name};
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_settled, stable_offset};

const TOPIC: &str = "orders";
const PARTITIONS: usize = 6;
const GROUP: i8 = 0;
const TRANSACTION: i8 = 1;
const SETTINGS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=4",
    "transaction.state.log.num.partitions=4",
];

/// The node that coordinates a group or a transactional id, as another node says. Waits until it is
/// not `former`.
fn coordinator_besides(cluster: &Cluster, key_type: i8, key: &str, former: Option<usize>) -> usize {
    let asked = (0..cluster.nodes.len()).find(|node| Some(*node) != former);
    cluster.wait_for(&format!("a coordinator of {key}"), || {
        let request = FindCoordinatorRequest::default()
            .with_key(text(key))
            .with_key_type(key_type);
        let found = cluster.ask(asked?, 3, &request)?;
        let port = u16::try_from(found.port).ok()?;
        let nodes = &cluster.nodes;
        let node = nodes.iter().position(|node| node.address().port() == port);
        node.filter(|node| found.error_code == 0 && Some(*node) != former)
    })
}

fn coordinator(cluster: &Cluster, key_type: i8, key: &str) -> Client {
    cluster.connect(coordinator_besides(cluster, key_type, key, None))
}

/// Writes a value to every partition at its leader, and an offset at the group's coordinator.
fn transact(cluster: &Cluster, txn: &mut Txn, value: &str, offset: i64) {
    for partition in 0..PARTITIONS {
        let mut leader = cluster.connect(cluster.leader(TOPIC, partition));
        txn.send(&mut leader, TOPIC, partition as i32, value)
            .unwrap_or_else(|code| panic!("writing to partition {partition}: {code:?}"));
    }
    let mut group = coordinator(cluster, GROUP, "readers");
    txn.commit_offset(&mut group, "readers", TOPIC, offset)
        .expect("the offset belongs to the transaction");
}

/// Protocol V1 sends some requests only to the coordinator of the transaction, so these writes add
/// the partitions there first.
fn transact_v1(cluster: &Cluster, txn: &mut Txn, value: &str, offset: i64) {
    let mut transactions = coordinator(cluster, TRANSACTION, &txn.id);
    let all: Vec<i32> = (0..PARTITIONS as i32).collect();
    patiently(|| txn.add(&mut transactions, TOPIC, &all)).expect("partitions can be added");
    patiently(|| txn.add_offsets(&mut transactions, "readers")).expect("offsets can be added");
    for partition in 0..PARTITIONS {
        let mut leader = cluster.connect(cluster.leader(TOPIC, partition));
        let batch = txn.batch(TOPIC, partition as i32, value);
        patiently(|| txn.produce_as(&mut leader, 11, TOPIC, partition as i32, batch.clone()))
            .unwrap_or_else(|code| panic!("writing to partition {partition}: {code:?}"));
    }
    let mut group = coordinator(cluster, GROUP, "readers");
    patiently(|| txn.commit_offset_as(&mut group, 3, "readers", TOPIC, offset))
        .expect("the offset belongs to the transaction");
}

fn values(cluster: &Cluster, partition: usize) -> Vec<String> {
    let mut leader = cluster.connect(cluster.leader(TOPIC, partition));
    read_settled(&mut leader, TOPIC, partition as i32)
}

fn committed_offset(cluster: &Cluster) -> i64 {
    cluster.wait_for("a stable offset", || {
        let mut group = coordinator(cluster, GROUP, "readers");
        stable_offset(&mut group, "readers", TOPIC).ok()
    })
}

#[test]
fn transactions_span_nodes() {
    let cluster = Cluster::start(3, SETTINGS);
    cluster.create_topic(0, TOPIC, PARTITIONS as i32, 3);
    let leaders: BTreeSet<usize> = (0..PARTITIONS)
        .map(|partition| cluster.leader(TOPIC, partition))
        .collect();
    assert!(leaders.len() > 1, "the markers go to several nodes");
    let mut expected = Vec::new();
    for (speaks, id) in [(Speaks::V1, "first"), (Speaks::V2, "second")] {
        let mut transactions = coordinator(&cluster, TRANSACTION, id);
        let mut txn = Txn::init(&mut transactions, id, speaks);
        for (n, commits) in [true, false, true].into_iter().enumerate() {
            let value = format!("{id} {n}");
            let offset = (expected.len() + 1) as i64 * 10;
            match speaks {
                Speaks::V1 => transact_v1(&cluster, &mut txn, &value, offset),
                Speaks::V2 => transact(&cluster, &mut txn, &value, offset),
            }
            txn.end(&mut transactions, commits);
            if commits {
                expected.push(value);
            }
            for partition in 0..PARTITIONS {
                assert_eq!(
                    values(&cluster, partition),
                    expected,
                    "partition {partition}"
                );
            }
            assert_eq!(committed_offset(&cluster), expected.len() as i64 * 10);
        }
    }
}

#[test]
fn writes_outside_of_a_transaction_are_refused_by_a_remote_coordinator() {
    let cluster = Cluster::start(3, SETTINGS);
    cluster.create_topic(0, TOPIC, PARTITIONS as i32, 3);
    let mut transactions = coordinator(&cluster, TRANSACTION, "id");
    let mut txn = Txn::init(&mut transactions, "id", Speaks::V1);
    for partition in 0..PARTITIONS {
        let mut leader = cluster.connect(cluster.leader(TOPIC, partition));
        for (version, expected) in [
            (10, ErrorCode::InvalidTxnState),
            (11, ErrorCode::TransactionAbortable),
        ] {
            let batch = txn.batch(TOPIC, partition as i32, "stray");
            let written = patiently(|| {
                txn.produce_as(&mut leader, version, TOPIC, partition as i32, batch.clone())
            });
            assert_eq!(written, Err(expected), "partition {partition}");
        }
    }
}

#[test]
fn a_decided_transaction_ends_although_its_coordinator_is_killed() {
    let mut cluster = Cluster::start(3, SETTINGS);
    cluster.create_topic(0, TOPIC, PARTITIONS as i32, 3);
    let mut expected = Vec::new();
    for n in 0..3 {
        let id = format!("id {n}");
        let node = coordinator_besides(&cluster, TRANSACTION, &id, None);
        let mut transactions = cluster.connect(node);
        let mut txn = Txn::init(&mut transactions, &id, Speaks::V2);
        transact(&cluster, &mut txn, &id, n + 1);
        txn.end(&mut transactions, true);
        cluster.nodes[node].kill();
        expected.push(id.clone());
        let other = coordinator_besides(&cluster, TRANSACTION, &id, Some(node));
        for partition in 0..PARTITIONS {
            let leader = cluster.leader_besides(TOPIC, partition, Some(node));
            let found = read_settled(&mut cluster.connect(leader), TOPIC, partition as i32);
            assert_eq!(found, expected, "partition {partition}");
        }
        // The producer continues with the new coordinator.
        let mut transactions = cluster.connect(other);
        let mut leader = cluster.connect(cluster.leader_besides(TOPIC, 0, Some(node)));
        txn.send(&mut leader, TOPIC, 0, "aborted")
            .expect("the next transaction");
        txn.end(&mut transactions, false);
        cluster.nodes[node].start_again();
        cluster.wait_until_in_sync(TOPIC, 3);
        assert_eq!(committed_offset(&cluster), n + 1);
    }
}

/// Sends JoinGroup until the coordinator accepts the member.
fn join(client: &mut Client, member_id: &str) -> JoinGroupResponse {
    let protocol = JoinGroupRequestProtocol::default().with_name(text("range"));
    let request = JoinGroupRequest::default()
        .with_group_id(text("readers").into())
        .with_session_timeout_ms(30_000)
        .with_rebalance_timeout_ms(30_000)
        .with_member_id(text(member_id))
        .with_protocol_type(text("consumer"))
        .with_protocols(vec![protocol]);
    let joined = patiently(|| {
        let response = client.call(5, &request);
        match error(response.error_code) {
            None | Some(ErrorCode::MemberIdRequired) => Ok(response),
            Some(code) => Err(code),
        }
    });
    let response = joined.expect("the group accepts members");
    match error(response.error_code) {
        None => response,
        Some(_) => join(client, &response.member_id),
    }
}

#[test]
fn members_keep_their_generation_and_offsets_when_coordinators_move() {
    let mut cluster = Cluster::start(3, SETTINGS);
    cluster.create_topic(0, TOPIC, 1, 3);
    let mut node = coordinator_besides(&cluster, GROUP, "readers", None);
    let mut client = cluster.connect(node);
    let joined = join(&mut client, "");
    let assignment = SyncGroupRequestAssignment::default().with_member_id(joined.member_id.clone());
    let sync = SyncGroupRequest::default()
        .with_group_id(text("readers").into())
        .with_generation_id(joined.generation_id)
        .with_member_id(joined.member_id.clone())
        .with_assignments(vec![assignment]);
    assert_eq!(error(client.call(3, &sync).error_code), None);
    for offset in 1..=4 {
        let partition = OffsetCommitRequestPartition::default().with_committed_offset(offset);
        let topic = OffsetCommitRequestTopic::default()
            .with_name(topic_name(TOPIC))
            .with_partitions(vec![partition]);
        let commit = OffsetCommitRequest::default()
            .with_group_id(text("readers").into())
            .with_generation_id_or_member_epoch(joined.generation_id)
            .with_member_id(joined.member_id.clone())
            .with_topics(vec![topic]);
        let committed = patiently(|| {
            let response = client.call(7, &commit);
            error(response.topics[0].partitions[0].error_code).map_or(Ok(()), Err)
        });
        assert_eq!(committed, Ok(()), "at node {node}");

        // Killed and stopped in turn.
        match offset % 2 {
            0 => drop(cluster.nodes[node].stop()),
            _ => cluster.nodes[node].kill(),
        }
        let former = node;
        node = coordinator_besides(&cluster, GROUP, "readers", Some(former));
        client = cluster.connect(node);
        let heartbeat = HeartbeatRequest::default()
            .with_group_id(text("readers").into())
            .with_generation_id(joined.generation_id)
            .with_member_id(joined.member_id.clone());
        let alive = patiently(|| error(client.call(3, &heartbeat).error_code).map_or(Ok(()), Err));
        assert_eq!(alive, Ok(()), "no rebalance");
        let found = patiently(|| stable_offset(&mut client, "readers", TOPIC));
        assert_eq!(found, Ok(offset));
        cluster.nodes[former].start_again();
        cluster.wait_until_in_sync("__consumer_offsets", 3);
    }
}

#[test]
fn topics_of_coordinators_get_three_replicas_by_themselves() {
    let mut cluster = Cluster::start(1, SETTINGS);
    let mut client = cluster.connect(0);
    client.create_topic(TOPIC, &[]);
    assert_eq!(client.commit("readers", TOPIC, 42), None);
    Txn::init(&mut client, "id", Speaks::V2);
    cluster.add();
    cluster.add();
    cluster.wait_for_members();
    for topic in ["__consumer_offsets", "__transaction_state"] {
        cluster.wait_until_in_sync(topic, 3);
    }
    cluster.nodes[0].kill();
    let node = coordinator_besides(&cluster, GROUP, "readers", Some(0));
    let found = patiently(|| stable_offset(&mut cluster.connect(node), "readers", TOPIC));
    assert_eq!(found, Ok(42));
    let node = coordinator_besides(&cluster, TRANSACTION, "id", Some(0));
    Txn::init(&mut cluster.connect(node), "id", Speaks::V2);
}
