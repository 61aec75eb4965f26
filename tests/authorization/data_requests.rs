//! Requests for records, offsets and transactions.

use kafka_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};
use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::*;
use klamm_protocol::record::builder::{BatchBuilder, Producer};
use klamm_protocol::record::compression::Codec;

use crate::authorization::row::{Row, new, row, shown};
use crate::support::everyday::{batch, fetch_request, produce_request, text, topic_name};

const ID: &str = "x";

fn transactional_id() -> TransactionalId {
    text(ID).into()
}

fn transactional_batch() -> bytes::Bytes {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.producer = Producer {
        id: 5,
        epoch: 0,
        base_sequence: 0,
    };
    batch.transactional = true;
    batch.push_plain(1_700_000_000_000, None, Some(b"v"));
    batch.build()
}

fn add_partitions(topic: &str) -> AddPartitionsToTxnRequest {
    let topics = ["t", topic]
        .map(|name| new!(AddPartitionsToTxnTopic name: topic_name(name), partitions: vec![0]));
    new!(AddPartitionsToTxnRequest
        v3_and_below_transactional_id: transactional_id(),
        v3_and_below_producer_id: 5.into(),
        v3_and_below_topics: topics.into())
}

fn markers() -> WriteTxnMarkersRequest {
    let topic = new!(WritableTxnMarkerTopic name: topic_name("t"), partition_indexes: vec![0, 9]);
    let marker = new!(WritableTxnMarker producer_id: 5.into(), topics: vec![topic]);
    new!(WriteTxnMarkersRequest markers: vec![marker])
}

fn epochs() -> OffsetForLeaderEpochRequest {
    let partition = new!(OffsetForLeaderPartition partition: 0, leader_epoch: 0);
    let topic = |name| {
        let partitions = vec![partition.clone()];
        new!(OffsetForLeaderTopic topic: topic_name(name), partitions: partitions)
    };
    new!(OffsetForLeaderEpochRequest replica_id: (-1).into(), topics: vec![topic("t"), topic("no")])
}

pub fn rows() -> Vec<Row> {
    vec![
        row("Produce 9", "WRITE topic t", |_| {
            produce_request("t", 0, 1, batch(&[b"v"]))
        }),
        row("Produce 13 by id", "WRITE topic t", |world| {
            let mut request = produce_request("", 0, 1, batch(&[b"v"]));
            request.topic_data[0].topic_id = world.0["t"];
            request
        }),
        row("Produce 9 to an unknown topic", "WRITE topic no", |_| {
            produce_request("no", 0, 1, batch(&[b"v"]))
        }),
        row(
            "Produce 9 transactional",
            "WRITE transactional_id x, WRITE topic t",
            |_| {
                produce_request("t", 0, -1, transactional_batch())
                    .with_transactional_id(Some(transactional_id()))
            },
        ),
        row("Fetch 12", "READ topic t", |_| {
            fetch_request("t", 0, 0, 1000)
        }),
        row("Fetch 13 by id", "READ topic t", |world| {
            let mut request = fetch_request("", 0, 0, 1000);
            request.topics[0].topic_id = world.0["t"];
            request
        }),
        row("ListOffsets 7", "DESCRIBE topic t", |_| {
            let partition = new!(ListOffsetsPartition timestamp: -1, current_leader_epoch: -1);
            let topic = |name| {
                let partitions = vec![partition.clone()];
                new!(ListOffsetsTopic name: topic_name(name), partitions: partitions)
            };
            new!(ListOffsetsRequest replica_id: (-1).into(), topics: vec![topic("t"), topic("no")])
        }),
        row("DeleteRecords 2", "DELETE topic t", |_| {
            let partition = new!(DeleteRecordsPartition offset: 0);
            let topic = new!(DeleteRecordsTopic name: topic_name("t"), partitions: vec![partition]);
            new!(DeleteRecordsRequest topics: vec![topic], timeout_ms: 10_000)
        }),
        row("OffsetForLeaderEpoch 4", "DESCRIBE topic t", |_| epochs()),
        row(
            "OffsetForLeaderEpoch 4 of followers",
            "CLUSTER_ACTION cluster kafka-cluster",
            |_| epochs(),
        ),
        row("DescribeProducers 0", "READ topic t", |_| {
            let topic = new!(TopicRequest name: topic_name("t"), partition_indexes: vec![0]);
            new!(DescribeProducersRequest topics: vec![topic])
        }),
        row(
            "InitProducerId 4",
            "IDEMPOTENT_WRITE cluster kafka-cluster",
            |_| new!(InitProducerIdRequest transactional_id: None, producer_id: (-1).into(), producer_epoch: -1),
        ),
        row(
            "InitProducerId 4 of a writer",
            "WRITE topic anything",
            |_| new!(InitProducerIdRequest transactional_id: None, producer_id: (-1).into(), producer_epoch: -1),
        ),
        row(
            "InitProducerId 4 transactional",
            "WRITE transactional_id x",
            |_| {
                new!(InitProducerIdRequest transactional_id: Some(transactional_id()),
                transaction_timeout_ms: 1000, producer_id: (-1).into(), producer_epoch: -1)
            },
        ),
        row(
            "AddPartitionsToTxn 3",
            "WRITE transactional_id x, WRITE topic t",
            |_| add_partitions("hidden"),
        ),
        row(
            "AddPartitionsToTxn 3 with an internal topic",
            "WRITE transactional_id x, WRITE topic t",
            |_| add_partitions("__consumer_offsets"),
        ),
        row(
            "AddPartitionsToTxn 4",
            "CLUSTER_ACTION cluster kafka-cluster",
            |_| {
                let topic =
                    new!(AddPartitionsToTxnTopic name: topic_name("t"), partitions: vec![0]);
                let transaction = new!(AddPartitionsToTxnTransaction
                transactional_id: transactional_id(), verify_only: true, topics: vec![topic]);
                new!(AddPartitionsToTxnRequest transactions: vec![transaction])
            },
        ),
        row(
            "AddOffsetsToTxn 3",
            "WRITE transactional_id x, READ group g",
            |_| new!(AddOffsetsToTxnRequest transactional_id: transactional_id(), group_id: text("g").into()),
        ),
        row(
            "EndTxn 3",
            "WRITE transactional_id x",
            |_| new!(EndTxnRequest transactional_id: transactional_id()),
        ),
        row(
            "WriteTxnMarkers 1",
            "CLUSTER_ACTION cluster kafka-cluster",
            |_| markers(),
        ),
        row(
            "WriteTxnMarkers 1 of an administrator",
            "ALTER cluster kafka-cluster",
            |_| markers(),
        ),
        row(
            "TxnOffsetCommit 3",
            "WRITE transactional_id x, READ group g, READ topic t",
            |_| {
                let partition =
                    new!(TxnOffsetCommitRequestPartition committed_metadata: Some(text("")));
                let topic = new!(TxnOffsetCommitRequestTopic name: topic_name("t"), partitions: vec![partition]);
                new!(TxnOffsetCommitRequest transactional_id: transactional_id(), group_id: text("g").into(),
                generation_id_or_member_epoch: -1, topics: vec![topic])
            },
        ),
        row(
            "TxnOffsetCommit 6",
            "WRITE transactional_id x, READ group g, READ topic t",
            |world| {
                let topics = [world.0["t"], uuid::Uuid::max()].map(|id| {
                    new!(TxnOffsetCommitRequestTopic topic_id: id, partitions: vec![Default::default()])
                });
                new!(TxnOffsetCommitRequest transactional_id: transactional_id(),
                    group_id: text("g").into(), topics: topics.into())
            },
        ),
        row(
            "DescribeTransactions 0",
            "DESCRIBE transactional_id x",
            |_| new!(DescribeTransactionsRequest transactional_ids: vec![transactional_id()]),
        ),
        shown(
            "ListTransactions 1",
            "DESCRIBE transactional_id x",
            |_| new!(ListTransactionsRequest duration_filter: -1),
            |response| format!("{} transactions", response.transaction_states.len()),
        ),
    ]
}
