//! Markers for partitions that other nodes lead (WriteTxnMarkers). One request has the markers of
//! all transactions that wait for the node. Pure, except for the exchange itself.

use kafka_protocol::messages::WriteTxnMarkersResponse;
use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::protocol::StrBytes;

use crate::transactions::node_requests::NodeRequests;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_coordinator::shard::{EndOfTransaction, TransactionResult};
use klamm_protocol::peer::Purpose;
use klamm_protocol::supplement::WriteTxnMarkersRequest;

/// The end marker of a transaction for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Marker {
    pub partition: TopicPartition,
    pub end: EndOfTransaction,
}

/// Markers on their way to other nodes.
pub type RemoteMarkers = NodeRequests<Marker, Result<(), ErrorCode>>;

pub fn remote_markers() -> RemoteMarkers {
    NodeRequests::new(Purpose::Markers, |connection, markers| {
        Box::pin(async move {
            let (request, places) = combine(&markers);
            let response = connection.send(&request).await?;
            let results = markers
                .iter()
                .zip(places)
                .map(|(marker, place)| result(marker, place, &response));
            Ok(results.collect())
        })
    })
}

/// Builds one request from markers, and returns the index in the request for each of them.
fn combine(markers: &[Marker]) -> (WriteTxnMarkersRequest, Vec<usize>) {
    let mut combined: Vec<WritableTxnMarker> = Vec::new();
    let mut transaction_versions = Vec::new();
    let mut places = Vec::with_capacity(markers.len());
    let mut previous = None;
    for Marker { partition, end } in markers {
        // The partitions of a transaction follow each other.
        if previous != Some(end) {
            previous = Some(end);
            transaction_versions.push(end.transaction_version as i8);
            combined.push(
                WritableTxnMarker::default()
                    .with_producer_id(end.producer.id.into())
                    .with_producer_epoch(end.producer.epoch)
                    .with_coordinator_epoch(end.coordinator_epoch)
                    .with_transaction_result(end.result == TransactionResult::Commit),
            );
        }
        let place = combined.len() - 1;
        let topics = &mut combined[place].topics;
        let known = topics
            .iter()
            .position(|topic| *topic.name.0 == *partition.topic);
        let topic = known.unwrap_or_else(|| {
            let name = StrBytes::from_string(partition.topic.to_string());
            topics.push(WritableTxnMarkerTopic::default().with_name(name.into()));
            topics.len() - 1
        });
        topics[topic].partition_indexes.push(partition.partition);
        places.push(place);
    }
    let mut request = WriteTxnMarkersRequest::default();
    request.request.markers = combined;
    request.transaction_versions = transaction_versions;
    (request, places)
}

/// The result of a marker, whose transaction is at `place` in the request and the response.
fn result(
    marker: &Marker,
    place: usize,
    response: &WriteTxnMarkersResponse,
) -> Result<(), ErrorCode> {
    let code = response.markers.get(place).and_then(|written| {
        let topic = written
            .topics
            .iter()
            .find(|topic| *topic.name.0 == *marker.partition.topic)?;
        let partitions = &topic.partitions;
        partitions
            .iter()
            .find(|it| it.partition_index == marker.partition.partition)
            .map(|it| it.error_code)
    });
    let code = code.ok_or(ErrorCode::UnknownServerError)?;
    ErrorCode::try_from_code(code).map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use kafka_protocol::messages::write_txn_markers_response::{
        WritableTxnMarkerPartitionResult, WritableTxnMarkerResult, WritableTxnMarkerTopicResult,
    };

    use super::*;
    use klamm_coordinator::shard::Producer;

    fn marker(producer: i64, topic: &str, partition: i32) -> Marker {
        Marker {
            partition: TopicPartition::new(topic, partition),
            end: EndOfTransaction {
                producer: Producer {
                    id: producer,
                    epoch: 3,
                },
                coordinator_epoch: 7,
                transaction_version: 2,
                result: TransactionResult::Commit,
            },
        }
    }

    /// The response of a node that returns the partition number as the error code.
    fn answer(request: &WriteTxnMarkersRequest) -> WriteTxnMarkersResponse {
        let markers = request.request.markers.iter().map(|marker| {
            let topics = marker.topics.iter().map(|topic| {
                let partitions = topic.partition_indexes.iter().map(|index| {
                    WritableTxnMarkerPartitionResult::default()
                        .with_partition_index(*index)
                        .with_error_code(*index as i16)
                });
                WritableTxnMarkerTopicResult::default()
                    .with_name(topic.name.clone())
                    .with_partitions(partitions.collect())
            });
            WritableTxnMarkerResult::default()
                .with_producer_id(marker.producer_id)
                .with_topics(topics.collect())
        });
        WriteTxnMarkersResponse::default().with_markers(markers.collect())
    }

    #[test]
    fn transactions_share_a_request_and_get_their_own_results() {
        let markers = [
            marker(1, "a", 0),
            marker(1, "b", 6),
            marker(1, "a", 3),
            marker(2, "a", 0),
        ];
        let (request, places) = combine(&markers);
        assert_eq!(places, [0, 0, 0, 1]);
        assert_eq!(request.transaction_versions, [2, 2]);
        let sent = &request.request.markers;
        assert_eq!(sent.len(), 2);
        assert_eq!(sent[0].topics.len(), 2);
        assert_eq!(sent[0].topics[0].partition_indexes, [0, 3]);
        assert_eq!((sent[1].producer_id.0, sent[1].producer_epoch), (2, 3));
        assert!(sent[1].transaction_result && sent[1].coordinator_epoch == 7);

        let mut response = answer(&request);
        let results = |response: &WriteTxnMarkersResponse| {
            markers
                .iter()
                .zip(&places)
                .map(|(marker, place)| result(marker, *place, response))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            results(&response),
            [
                Ok(()),
                Err(ErrorCode::NotLeaderOrFollower),
                Err(ErrorCode::UnknownTopicOrPartition),
                Ok(())
            ]
        );
        response.markers.pop();
        assert_eq!(results(&response)[3], Err(ErrorCode::UnknownServerError));
    }
}
