//! ShareAcknowledge v1–2: acknowledges records without fetching more.
//!
//! - v2: renewal of locks (KIP-1222)

use kafka_protocol::messages::share_acknowledge_request::{AcknowledgePartition, AcknowledgeTopic};
use kafka_protocol::messages::share_acknowledge_response::{
    LeaderIdAndEpoch, NodeEndpoint, PartitionData, ShareAcknowledgeTopicResponse,
};
use kafka_protocol::messages::share_fetch_request::{
    AcknowledgementBatch, FetchPartition, FetchTopic,
};
use kafka_protocol::messages::share_fetch_response::ShareFetchableTopicResponse;
use kafka_protocol::messages::{
    ShareAcknowledgeRequest, ShareAcknowledgeResponse, ShareFetchResponse,
};

use super::limits::check_partitions;
use super::response_builder::ResponseBuilder;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::delivery::sessions::OPEN;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_protocol::share::ShareTopic;

pub fn handle(cx: &Context, request: ShareAcknowledgeRequest) -> Reply<ShareAcknowledgeResponse> {
    match begin(cx, request) {
        Ok(answer) => Reply::later(async move { response(answer.finish().await) }),
        Err(error) => Reply::Now(
            ShareAcknowledgeResponse::default()
                .with_error_code(error.code.code())
                .with_error_message(error.text()),
        ),
    }
}

fn begin(cx: &Context, request: ShareAcknowledgeRequest) -> Result<ResponseBuilder, ApiError> {
    let mut answer = ResponseBuilder::new(cx, &request.group_id, &request.member_id)?;
    let epoch = request.share_session_epoch;
    if epoch == OPEN {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    let topics = Vec::from_iter(request.topics.into_iter().map(fetch_topic));
    check_partitions(&cx.broker().metadata.image(), &topics, &[])?;
    answer.next_request(epoch, |_| {})?;
    for (topic, sent) in FetchTopic::each(&topics) {
        answer.part((topic, sent.partition_index));
    }
    answer.acknowledge(&topics, request.is_renew_ack, epoch);
    Ok(answer)
}

/// The code that both APIs share works with the types of ShareFetch.
fn fetch_topic(topic: AcknowledgeTopic) -> FetchTopic {
    let partition = |partition: AcknowledgePartition| {
        let batches = partition.acknowledgement_batches.into_iter().map(|it| {
            AcknowledgementBatch::default()
                .with_first_offset(it.first_offset)
                .with_last_offset(it.last_offset)
                .with_acknowledge_types(it.acknowledge_types)
        });
        FetchPartition::default()
            .with_partition_index(partition.partition_index)
            .with_acknowledgement_batches(batches.collect())
    };
    FetchTopic::default()
        .with_topic_id(topic.topic_id)
        .with_partitions(topic.partitions.into_iter().map(partition).collect())
}

fn response(finished: ShareFetchResponse) -> ShareAcknowledgeResponse {
    let parts = ShareFetchableTopicResponse::each(&finished.responses).map(|(topic, part)| {
        let leader = LeaderIdAndEpoch::default()
            .with_leader_id(part.current_leader.leader_id)
            .with_leader_epoch(part.current_leader.leader_epoch);
        let acknowledged = PartitionData::default()
            .with_partition_index(part.partition_index)
            .with_error_code(part.acknowledge_error_code)
            .with_error_message(part.acknowledge_error_message.clone())
            .with_current_leader(leader);
        (topic, acknowledged)
    });
    let endpoints = finished.node_endpoints.into_iter().map(|it| {
        NodeEndpoint::default()
            .with_node_id(it.node_id)
            .with_host(it.host)
            .with_port(it.port)
            .with_rack(it.rack)
    });
    ShareAcknowledgeResponse::default()
        .with_acquisition_lock_timeout_ms(finished.acquisition_lock_timeout_ms)
        .with_responses(ShareAcknowledgeTopicResponse::group(parts))
        .with_node_endpoints(endpoints.collect())
}
