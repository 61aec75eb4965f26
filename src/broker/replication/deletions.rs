//! Records in the metadata that leaders have deleted records.

use std::collections::HashMap;

use kafka_protocol::messages::AlterPartitionRequest;
use kafka_protocol::messages::alter_partition_request::{PartitionData, TopicData};
use tokio::time::{Instant, timeout_at};

use crate::Broker;

use klamm_protocol::repair::{DELETED_BEFORE, TRIMMED_BEFORE, tag_offset};
use klamm_replica::fetcher::PartitionId;
use klamm_replica::partition::NewStart;

pub type Deletions = HashMap<PartitionId, NewStart>;

/// Sends one request. Returns the error codes of the partitions that got an answer in time.
pub async fn record(
    broker: &Broker,
    deletions: Deletions,
    deadline: Instant,
) -> HashMap<PartitionId, i16> {
    let topics = deletions.into_iter().map(|((topic, number), start)| {
        let tag = if start.is_for_trash {
            TRIMMED_BEFORE
        } else {
            DELETED_BEFORE
        };
        let partition = PartitionData::default()
            .with_partition_index(number)
            .with_leader_epoch(start.leader_epoch)
            .with_unknown_tagged_fields(tag_offset(tag, start.offset));
        let topic = TopicData::default().with_topic_id(topic);
        topic.with_partitions(vec![partition])
    });
    let request = AlterPartitionRequest::default()
        .with_broker_id(broker.id.into())
        .with_broker_epoch(broker.registered_epoch())
        .with_topics(topics.collect());
    let response = timeout_at(deadline, broker.controller.alter_partition(request)).await;
    let response = response.ok().and_then(Result::ok).unwrap_or_default();
    let mut codes = HashMap::new();
    for topic in response.topics {
        for result in topic.partitions {
            codes.insert((topic.topic_id, result.partition_index), result.error_code);
        }
    }
    codes
}
