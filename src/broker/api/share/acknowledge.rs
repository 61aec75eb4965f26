//! ShareAcknowledge v1–2: acknowledges records without fetching more.
//!
//! - v2: renewal of locks (KIP-1222)

use super::limits::check_partitions;
use super::response_builder::ResponseBuilder;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::delivery::sessions::OPEN;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::share::{
    AcknowledgedPartition, ShareAcknowledgeRequest, ShareAcknowledgeResponse,
};

pub fn handle(cx: &Context, request: ShareAcknowledgeRequest) -> Reply<ShareAcknowledgeResponse> {
    let answer = match begin(cx, &request) {
        Ok(answer) => answer,
        Err(error) => {
            return Reply::Now(ShareAcknowledgeResponse {
                error_code: error.code.code(),
                error_message: error.text(),
                ..Default::default()
            });
        }
    };
    Reply::later(async move {
        let finished = answer.finish().await;
        let parts = ByTopic::each(&finished.responses).map(|(topic, part)| {
            (
                topic,
                AcknowledgedPartition {
                    partition_index: part.partition_index,
                    error_code: part.acknowledge_error_code,
                    error_message: part.acknowledge_error_message.clone(),
                    current_leader: part.current_leader.clone(),
                },
            )
        });
        ShareAcknowledgeResponse {
            acquisition_lock_timeout_ms: finished.acquisition_lock_timeout_ms,
            responses: ByTopic::group(parts),
            node_endpoints: finished.node_endpoints,
            ..Default::default()
        }
    })
}

fn begin(cx: &Context, request: &ShareAcknowledgeRequest) -> Result<ResponseBuilder, ApiError> {
    let mut answer = ResponseBuilder::new(cx, &request.group_id, &request.member_id)?;
    let epoch = request.share_session_epoch;
    if epoch == OPEN {
        return Err(ErrorCode::InvalidShareSessionEpoch.into());
    }
    check_partitions(&cx.broker().metadata.image(), &request.topics, &[])?;
    answer.next_request(epoch, |_| {})?;
    for (topic, sent) in ByTopic::each(&request.topics) {
        answer.part((topic, sent.partition_index));
    }
    answer.acknowledge(&request.topics, request.is_renew_ack, epoch);
    Ok(answer)
}
