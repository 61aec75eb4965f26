//! Forward: another node sends a request that only the active controller can decide.

use super::membership::is_still_member;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::events::Actor;
use klamm_protocol::peer::{ForwardRequest, ForwardResponse};

pub fn handle(cx: &Context, request: ForwardRequest) -> Reply<ForwardResponse> {
    let Some(node) = cx.session.node() else {
        return Reply::Close("a request between nodes from a client");
    };
    if !is_still_member(cx.broker(), node) {
        return Reply::Close("a request of a node that was removed or replaced");
    }
    let mut controller = cx.broker().controller.clone();
    if !request.principal.is_empty() {
        controller = controller.on_behalf_of(Actor {
            principal: request.principal.to_string(),
            address: request.client_address.to_string(),
            credential: Default::default(),
        });
    }
    Reply::later(async move {
        let ForwardRequest {
            api_key,
            api_version,
            body,
            ..
        } = request;
        controller
            .decide_forwarded(api_key, api_version, body, node.id)
            .await
    })
}
