//! AlterPartitionReassignments v0–1: moves replicas to other brokers, changes the number of
//! replicas, or cancels both (KIP-455).
//!
//! - v1: an option forbids a new replication factor (KIP-860)

use kafka_protocol::messages::alter_partition_reassignments_request::ReassignableTopic;
use kafka_protocol::messages::alter_partition_reassignments_response::{
    ReassignablePartitionResponse, ReassignableTopicResponse,
};
use kafka_protocol::messages::{
    AlterPartitionReassignmentsRequest, AlterPartitionReassignmentsResponse,
};

use crate::api::forward::mutate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;

pub fn handle(
    cx: &Context,
    request: AlterPartitionReassignmentsRequest,
) -> Reply<AlterPartitionReassignmentsResponse> {
    let asked = request.topics.clone();
    mutate(
        cx,
        request.timeout_ms,
        |controller| async move { controller.alter_partition_reassignments(request).await },
        |decided| decided.unwrap_or_else(|error| refused(asked, &error)),
    )
}

/// `AlterPartitionReassignmentsRequest.getErrorResponse`.
fn refused(asked: Vec<ReassignableTopic>, error: &ApiError) -> AlterPartitionReassignmentsResponse {
    let code = error.code.code();
    let topics = asked.into_iter().map(|topic| {
        let partitions = topic.partitions.into_iter().map(|partition| {
            ReassignablePartitionResponse::default()
                .with_partition_index(partition.partition_index)
                .with_error_code(code)
                .with_error_message(error.text())
        });
        ReassignableTopicResponse::default()
            .with_name(topic.name)
            .with_partitions(partitions.collect())
    });
    AlterPartitionReassignmentsResponse::default()
        .with_error_code(code)
        .with_error_message(error.text())
        .with_responses(topics.collect())
}
