//! WriteTxnMarkers v1–2: writes the end markers of transactions to partitions that this broker
//! leads. Used by coordinators on other brokers, and by administrators to abort hanging transactions
//! (`kafka-transactions.sh abort`, KIP-664).
//!
//! - v2: transaction version; from level 2 on, a marker must have a newer epoch than the records
//!   before it (KIP-1228)

use std::time::Duration;

use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::write_txn_markers_response::{
    WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use tokio::time::timeout;

use crate::Broker;
use crate::api::deduplicate::deduplicate;
use crate::api::reply::{Pending, Reply};
use crate::api::session::Context;
use crate::transactions::markers::remote::Leadership;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::tasks::join_many;
use klamm_coordinator::shard::{EndOfTransaction, Producer, TransactionResult};

/// Longest time that a marker of another node waits for its commit. Responses are sent in order, so a
/// partition that commits nothing would delay all other transactions of that node.
const NODE_TIMEOUT: Duration = Duration::from_secs(1);

pub fn handle(cx: &Context, request: WriteTxnMarkersRequest) -> Reply<WriteTxnMarkersResponse> {
    if let Err(code) = cx.check_api() {
        return Reply::Now(refuse(request.markers, code));
    }
    let time_limit = cx.session.node().map_or(Duration::MAX, |_| NODE_TIMEOUT);
    let answers: Vec<_> = request
        .markers
        .into_iter()
        .map(|marker| write(cx.broker(), marker, time_limit))
        .collect();
    Reply::later(async move {
        WriteTxnMarkersResponse::default().with_markers(join_many(answers).await)
    })
}

/// `WriteTxnMarkersRequest.getErrorResponse`.
fn refuse(markers: Vec<WritableTxnMarker>, code: ErrorCode) -> WriteTxnMarkersResponse {
    let partition = |index: i32| {
        WritableTxnMarkerPartitionResult::default()
            .with_partition_index(index)
            .with_error_code(code.code())
    };
    let topic = |topic: WritableTxnMarkerTopic| {
        WritableTxnMarkerTopicResult::default()
            .with_name(topic.name)
            .with_partitions(topic.partition_indexes.into_iter().map(partition).collect())
    };
    let marker = |marker: WritableTxnMarker| {
        WritableTxnMarkerResult::default()
            .with_producer_id(marker.producer_id)
            .with_topics(marker.topics.into_iter().map(topic).collect())
    };
    WriteTxnMarkersResponse::default().with_markers(markers.into_iter().map(marker).collect())
}

fn write(
    broker: &Broker,
    marker: WritableTxnMarker,
    time_limit: Duration,
) -> Pending<WritableTxnMarkerResult> {
    let end = EndOfTransaction {
        producer: Producer {
            id: marker.producer_id.0,
            epoch: marker.producer_epoch,
        },
        coordinator_epoch: marker.coordinator_epoch,
        transaction_version: marker.transaction_version.into(),
        result: if marker.transaction_result {
            TransactionResult::Commit
        } else {
            TransactionResult::Abort
        },
    };
    let mut topics = Vec::with_capacity(marker.topics.len());
    for topic in marker.topics {
        let name: std::sync::Arc<str> = topic.name.as_str().into();
        let mut leaderships = Leadership::sent_with(&topic).into_iter();
        let write = |(index, leadership): (i32, Option<Leadership>)| {
            let written = broker.write_marker_here(
                &TopicPartition {
                    topic: name.clone(),
                    partition: index,
                },
                leadership,
                end,
            );
            async move {
                let written = timeout(time_limit, written)
                    .await
                    .unwrap_or(Err(ErrorCode::RequestTimedOut));
                let code = written.map_or_else(|code| code.code(), |()| 0);
                WritableTxnMarkerPartitionResult::default()
                    .with_partition_index(index)
                    .with_error_code(code)
            }
        };
        let indexes = topic
            .partition_indexes
            .iter()
            .map(|index| (*index, leaderships.next()));
        let indexes = deduplicate(indexes.collect::<Vec<_>>(), |(index, _)| *index);
        topics.push((
            topic.name,
            join_many(indexes.into_iter().map(write).collect::<Vec<_>>()),
        ));
    }
    Box::pin(async move {
        let mut results = Vec::with_capacity(topics.len());
        for (name, partitions) in topics {
            results.push(
                WritableTxnMarkerTopicResult::default()
                    .with_name(name)
                    .with_partitions(partitions.await),
            );
        }
        WritableTxnMarkerResult::default()
            .with_producer_id(marker.producer_id)
            .with_topics(results)
    })
}
