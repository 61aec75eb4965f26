//! DescribeProducers v0: the producers in the state of partitions (KIP-664).

use std::collections::HashSet;

use kafka_protocol::messages::describe_producers_request::TopicRequest;
use kafka_protocol::messages::describe_producers_response::{
    PartitionResponse, ProducerState, TopicResponse,
};
use kafka_protocol::messages::{DescribeProducersRequest, DescribeProducersResponse, ProducerId};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Topic;
use klamm_base::topic_name::validate_topic_name;
use klamm_storage::producer_state::ProducerStateEntry;

pub fn handle(cx: &Context, request: DescribeProducersRequest) -> Reply<DescribeProducersResponse> {
    let mut told = HashSet::new();
    let topics = request
        .topics
        .iter()
        .map(|topic| describe_topic(cx, topic, &mut told));
    Reply::Now(DescribeProducersResponse::default().with_topics(topics.collect()))
}

/// `told` has the partitions that are already in the response. Otherwise, a small request with many
/// repetitions could cause a huge response.
fn describe_topic<'a>(
    cx: &Context,
    topic: &'a TopicRequest,
    told: &mut HashSet<(&'a str, i32)>,
) -> TopicResponse {
    let valid = validate_topic_name(&topic.name).map_err(|error| error.code);
    let allowed = valid.and_then(|()| cx.session.check(Read, Topic, &topic.name));
    let find = |index| cx.broker().replicas.partition_or_error(&topic.name, index);
    let partitions = topic
        .partition_indexes
        .iter()
        .filter(|index| told.insert((&**topic.name, **index)))
        .map(|index| {
            let response = PartitionResponse::default().with_partition_index(*index);
            let producers = allowed
                .and_then(|()| find(*index))
                .and_then(|partition| partition.producers());
            match producers {
                Ok(producers) => response.with_active_producers(
                    producers
                        .iter()
                        .map(|(id, entry)| state(*id, entry))
                        .collect(),
                ),
                Err(code) => response
                    .with_error_code(code.code())
                    .with_error_message(Some(StrBytes::from_string(code.to_string()))),
            }
        });
    TopicResponse::default()
        .with_name(topic.name.clone())
        .with_partitions(partitions.collect())
}

fn state(id: i64, entry: &ProducerStateEntry) -> ProducerState {
    ProducerState::default()
        .with_producer_id(ProducerId(id))
        .with_producer_epoch(i32::from(entry.epoch))
        .with_last_sequence(entry.last_sequence())
        .with_last_timestamp(entry.last_timestamp)
        .with_coordinator_epoch(entry.coordinator_epoch)
        .with_current_txn_start_offset(entry.txn_first_offset.unwrap_or(-1))
}
