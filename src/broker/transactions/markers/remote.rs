//! Markers for partitions that other nodes lead (WriteTxnMarkers). One request has the markers of
//! all transactions that wait for the node. Pure, except for the exchange itself.

use kafka_protocol::messages::write_txn_markers_request::{
    WritableTxnMarker, WritableTxnMarkerTopic,
};
use kafka_protocol::messages::{WriteTxnMarkersRequest, WriteTxnMarkersResponse};
use kafka_protocol::protocol::StrBytes;

use crate::transactions::node_requests::NodeRequests;
use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, LeaderEpoch, TopicId, TopicPartition};
use klamm_base::metadata::MetadataImage;
use klamm_coordinator::shard::{EndOfTransaction, TransactionResult};
use klamm_protocol::fields::Field;
use klamm_protocol::peer::{MARKER_EPOCHS_TAG, MarkerEpochs, Purpose};

/// The end marker of a transaction for one partition.
#[derive(Clone, Debug, PartialEq)]
pub struct Marker {
    pub partition: TopicPartition,
    pub leadership: Leadership,
    pub end: EndOfTransaction,
}

/// One leader epoch of a partition. A topic that is created again counts its epochs from 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    pub topic_id: TopicId,
    pub leader_epoch: LeaderEpoch,
    /// The topic has had the name earlier. It gets the marker only if the transaction is open in it.
    pub is_former: bool,
}

impl Leadership {
    /// The current one, with its leader: of the topic that has the name, or of this `former` holder.
    pub(super) fn of(
        image: &MetadataImage,
        partition: &TopicPartition,
        former: Option<TopicId>,
    ) -> Option<(BrokerId, Self)> {
        let topic =
            former.map_or_else(|| image.topic(&partition.topic), |id| image.topic_by_id(id))?;
        let registration = topic.partition(partition.partition)?;
        let leadership = Self {
            topic_id: topic.id,
            leader_epoch: registration.leader_epoch,
            is_former: former.is_some(),
        };
        Some((registration.leader, leadership))
    }

    /// One for each partition of a topic in a request. Administrators send none.
    pub(crate) fn sent_with(topic: &WritableTxnMarkerTopic) -> Vec<Self> {
        let field = topic.unknown_tagged_fields.get(&MARKER_EPOCHS_TAG);
        let epochs = field.and_then(|field| MarkerEpochs::get(&mut field.clone(), 0).ok());
        let MarkerEpochs {
            topic_id,
            leader_epochs,
            is_former,
        } = epochs.unwrap_or_default();
        leader_epochs
            .into_iter()
            .map(|leader_epoch| Self {
                topic_id,
                leader_epoch,
                is_former,
            })
            .collect()
    }
}

/// Markers on their way to other nodes.
pub type RemoteMarkers = NodeRequests<Marker, Result<(), ErrorCode>>;

pub fn remote_markers() -> RemoteMarkers {
    NodeRequests::new(Purpose::Markers, |connection, markers| {
        Box::pin(async move {
            let response = connection.send(&combine(&markers)).await?;
            Ok(results(&markers, &response))
        })
    })
}

/// Builds one request from markers. It has their partitions in the same order.
fn combine(markers: &[Marker]) -> WriteTxnMarkersRequest {
    let mut request = WriteTxnMarkersRequest::default();
    // The partitions of a transaction follow each other, and so do those of a topic.
    for transaction in markers.chunk_by(|a, b| a.end == b.end) {
        let end = transaction[0].end;
        let topics = transaction.chunk_by(|a, b| {
            a.leadership.topic_id == b.leadership.topic_id
                && a.leadership.is_former == b.leadership.is_former
                && a.partition.topic == b.partition.topic
                && a.partition.partition < b.partition.partition
        });
        request.markers.push(
            WritableTxnMarker::default()
                .with_producer_id(end.producer.id.into())
                .with_producer_epoch(end.producer.epoch)
                .with_coordinator_epoch(end.coordinator_epoch)
                .with_transaction_version(end.transaction_version as i8)
                .with_transaction_result(end.result == TransactionResult::Commit)
                .with_topics(topics.map(topic).collect()),
        );
    }
    request
}

fn topic(markers: &[Marker]) -> WritableTxnMarkerTopic {
    let name = StrBytes::from_string(markers[0].partition.topic.to_string());
    let epochs = MarkerEpochs {
        topic_id: markers[0].leadership.topic_id,
        is_former: markers[0].leadership.is_former,
        leader_epochs: markers
            .iter()
            .map(|it| it.leadership.leader_epoch)
            .collect(),
    };
    WritableTxnMarkerTopic::default()
        .with_name(name.into())
        .with_partition_indexes(markers.iter().map(|it| it.partition.partition).collect())
        .with_unknown_tagged_field(MARKER_EPOCHS_TAG, epochs.encoded())
}

/// The result of each marker. A node responds in the order of the request.
fn results(markers: &[Marker], response: &WriteTxnMarkersResponse) -> Vec<Result<(), ErrorCode>> {
    let topics = response.markers.iter().flat_map(|it| &it.topics);
    let mut rows =
        topics.flat_map(|topic| topic.partitions.iter().map(move |row| (&topic.name, row)));
    let result = |Marker { partition, .. }: &Marker| match rows.next() {
        Some((name, row))
            if *name.0 == *partition.topic && row.partition_index == partition.partition =>
        {
            ErrorCode::try_from_code(row.error_code).map_or(Ok(()), Err)
        }
        _ => Err(ErrorCode::UnknownServerError),
    };
    markers.iter().map(result).collect()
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
            leadership: Leadership {
                topic_id: TopicId::from_u128(topic.as_bytes()[0].into()),
                leader_epoch: 10 + partition,
                is_former: false,
            },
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
        let markers = request.markers.iter().map(|marker| {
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
            marker(1, "a", 3),
            marker(1, "b", 6),
            marker(2, "a", 0),
        ];
        let request = combine(&markers);
        let versions = request.markers.iter().map(|it| it.transaction_version);
        assert_eq!(Vec::from_iter(versions), [2, 2]);
        let sent = &request.markers;
        assert_eq!(sent.len(), 2);
        assert_eq!(sent[0].topics.len(), 2);
        assert_eq!(sent[0].topics[0].partition_indexes, [0, 3]);
        assert_eq!(
            Leadership::sent_with(&sent[0].topics[0]),
            [markers[0].leadership, markers[1].leadership]
        );
        assert_eq!((sent[1].producer_id.0, sent[1].producer_epoch), (2, 3));
        assert!(sent[1].transaction_result && sent[1].coordinator_epoch == 7);

        let mut response = answer(&request);
        assert_eq!(
            results(&markers, &response),
            [
                Ok(()),
                Err(ErrorCode::UnknownTopicOrPartition),
                Err(ErrorCode::NotLeaderOrFollower),
                Ok(())
            ]
        );
        response.markers.pop();
        assert_eq!(
            results(&markers, &response)[3],
            Err(ErrorCode::UnknownServerError)
        );
    }
}
