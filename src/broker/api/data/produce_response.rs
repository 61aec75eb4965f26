//! The errors in a response to Produce.

use kafka_protocol::messages::BrokerId;
use kafka_protocol::messages::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::session::Session;
use klamm_base::ErrorCode;
use klamm_protocol::fast_path::produce::{
    PartitionProduceResponse, ProduceRequest, ProduceResponse, TopicProduceResponse,
};
use klamm_protocol::record::validate::Refusal;

pub(super) fn refuse_all(request: ProduceRequest, code: ErrorCode) -> ProduceResponse {
    let topics = request.topic_data.into_iter().map(|topic| {
        let partitions = topic.partition_data.iter().map(|data| {
            let mut response = PartitionProduceResponse {
                index: data.index,
                ..Default::default()
            };
            refuse(&mut response, code, None);
            response
        });
        TopicProduceResponse {
            name: Some(topic.name.as_str().into()),
            topic_id: topic.topic_id,
            partition_responses: partitions.collect(),
        }
    });
    ProduceResponse {
        responses: topics.collect(),
        ..Default::default()
    }
}

/// Converts the response of a partition to an error (`ProduceResponse.PartitionResponse` with an
/// error).
pub(super) fn refuse(
    response: &mut PartitionProduceResponse,
    code: ErrorCode,
    refusal: Option<Refusal>,
) {
    response.error_code = code.code();
    response.base_offset = -1;
    response.log_append_time_ms = -1;
    response.log_start_offset = -1;
    let Some(refusal) = refusal else { return };
    let text =
        |message: std::borrow::Cow<'static, str>| Some(StrBytes::from_string(message.into_owned()));
    let details = response.details.get_or_insert_default();
    details.record_errors = refusal
        .record_errors
        .into_iter()
        .map(|e| {
            BatchIndexAndErrorMessage::default()
                .with_batch_index(e.batch_index)
                .with_batch_index_error_message(text(e.message))
        })
        .collect();
    // Kafka sends no message with this code, and the clients' own text says what is wrong.
    let is_known = code == ErrorCode::MessageTooLarge;
    details.error_message = text(refusal.message).filter(|t| !is_known && !t.is_empty());
}

/// Adds the current leaders to the response for clients that used the wrong broker. This saves them
/// a metadata request (KIP-951).
pub(super) fn add_leader_hints(response: &mut ProduceResponse, session: &Session, version: i16) {
    let wrong = ErrorCode::NotLeaderOrFollower.code();
    let mut all = response
        .responses
        .iter()
        .flat_map(|t| &t.partition_responses);
    if !all.any(|p| p.error_code == wrong)
        || session.sent_away.note_wrong_leader(&session.broker)
        || version < 10
    {
        return;
    }
    let image = session.broker.metadata.image();
    let mut leaders = Vec::new();
    for topic in &mut response.responses {
        let found = if version >= 13 {
            image.live_topic(topic.topic_id)
        } else {
            image.topic(topic.name())
        };
        for response in topic
            .partition_responses
            .iter_mut()
            .filter(|p| p.error_code == wrong)
        {
            let Some(partition) = found.and_then(|t| t.partition(response.index)) else {
                continue;
            };
            response.details.get_or_insert_default().current_leader = LeaderIdAndEpoch::default()
                .with_leader_id(BrokerId(partition.leader))
                .with_leader_epoch(partition.leader_epoch);
            leaders.push(partition.leader);
        }
    }
    response.node_endpoints = super::leaders(session, &image, leaders)
        .map(|leader| {
            NodeEndpoint::default()
                .with_node_id(BrokerId(leader.id))
                .with_host(leader.host)
                .with_port(leader.port)
                .with_rack(leader.rack)
        })
        .collect();
}
