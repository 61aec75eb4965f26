//! Deletions and transaction markers while a replica is away.

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use klamm_base::ErrorCode;

use crate::support::cluster::Cluster;
use crate::support::everyday::{error, topic_name};
use crate::transactions::by_hand::{Speaks, Txn, patiently, read_settled};

const TOPIC: &str = "orders";

#[test]
fn delete_records_waits_for_followers_and_a_recreated_topic_gets_no_old_records() {
    let mut cluster = Cluster::start(
        2,
        &[
            "broker.session.timeout.ms=60000",
            "log.trash.retention.ms=0",
        ],
    );
    let create = format!("topic create {TOPIC} --replica-assignment 1:2");
    cluster.runs(&create);
    cluster.write(TOPIC, 10);
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.nodes[1].pause();
    let topic = DeleteRecordsTopic::default()
        .with_name(topic_name(TOPIC))
        .with_partitions(vec![DeleteRecordsPartition::default().with_offset(4)]);
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(200);
    let response = cluster.connect(0).call(1, &request);
    let code = error(response.topics[0].partitions[0].error_code);
    assert_eq!(code, Some(ErrorCode::RequestTimedOut));
    cluster.nodes[1].resume();
    assert_eq!(cluster.connect(0).delete_records(TOPIC, 4), Ok(4));

    cluster.runs("config alter --broker-defaults --config log.trash.retention.ms=1d");
    cluster.nodes[1].stop();
    cluster.runs(&format!("topic delete {TOPIC}"));
    cluster.runs(&create);
    cluster.write(TOPIC, 3);
    cluster.nodes[1].start_again();
    cluster.wait_until_in_sync(TOPIC, 2);
    cluster.assert_replicas_are_equal(TOPIC);
    cluster.wait_for_records(TOPIC, 3);
}

#[test]
fn marker_waits_for_a_partition_without_a_leader_and_delays_no_other() {
    let mut cluster = Cluster::start(1, &["transaction.state.log.num.partitions=1"]);
    let mut coordinator = cluster.connect(0);
    let [mut late, mut other] =
        ["late", "other"].map(|id| Txn::init(&mut coordinator, id, Speaks::V2));
    cluster.add();
    cluster.wait_for_members();
    cluster.runs(&format!("topic create {TOPIC} --replica-assignment 1,2"));
    for node in [0, 1] {
        cluster.wait_for("a leader", || {
            cluster
                .connect(node)
                .try_fetch(TOPIC, node as i32, 0, 1)
                .ok()
        });
        let sent = late.send(&mut cluster.connect(node), TOPIC, node as i32, "late");
        sent.expect("the partition has a leader");
    }
    cluster.nodes[1].stop();
    late.end(&mut coordinator, true);
    patiently(|| other.send(&mut coordinator, TOPIC, 0, "other")).unwrap();
    other.end(&mut coordinator, true);
    assert_eq!(read_settled(&mut coordinator, TOPIC, 0), ["late", "other"]);
    cluster.nodes[1].start_again();
    cluster.wait_for("a leader", || {
        cluster.connect(1).try_fetch(TOPIC, 1, 0, 1).ok()
    });
    assert_eq!(read_settled(&mut cluster.connect(1), TOPIC, 1), ["late"]);
}
