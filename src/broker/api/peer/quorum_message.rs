//! QuorumMessage: a message of another member of the metadata quorum.

use tracing::debug;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_protocol::peer::{QuorumMessageRequest, QuorumMessageResponse};

pub fn handle(cx: &Context, request: QuorumMessageRequest) -> Reply<QuorumMessageResponse> {
    let Some(node) = cx.session.node() else {
        return Reply::Close("a message of the metadata quorum from a client");
    };
    if !cx.broker().peers.is_current(node.id, node.process_id) {
        return Reply::Close("another process has registered with the id of this node");
    }
    let port = cx.broker().controller.quorum().clone();
    Reply::later(async move {
        match port.receive(node.id, request.message).await {
            Ok(message) => QuorumMessageResponse {
                error_code: 0,
                message,
            },
            Err(error) => {
                debug!(node = node.id, %error, "rejected a message of the metadata quorum");
                QuorumMessageResponse {
                    error_code: ErrorCode::InvalidRequest.code(),
                    ..Default::default()
                }
            }
        }
    })
}
