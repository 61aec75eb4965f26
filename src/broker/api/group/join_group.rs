//! JoinGroup v0–9: joins or rejoins a group. The response is sent when all members have joined.
//!
//! - v1: rebalance timeout
//! - v4: MEMBER_ID_REQUIRED (KIP-394)
//! - v5: static members (KIP-345)
//! - v6: flexible
//! - v7: protocol type, nullable protocol name (KIP-559)
//! - v8: reason (KIP-800)
//! - v9: skip assignment (KIP-814)

use kafka_protocol::messages::{JoinGroupRequest, JoinGroupResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Group;
use klamm_coordinator::group::client::Client;

pub fn handle(cx: &Context, mut request: JoinGroupRequest) -> Reply<JoinGroupResponse> {
    let version = cx.version();
    let allowed = cx.session.check(Read, Group, &request.group_id);
    if let Err(code) = allowed.and_then(|()| copy_subscriptions(cx, &mut request)) {
        let response = JoinGroupResponse::default().with_error_code(code.code());
        return Reply::Now(shape(response, version));
    }
    let client = Client {
        id: StrBytes::from_string(cx.client_id().to_owned()),
        host: StrBytes::from_string(format!("/{}", cx.session.peer.ip().to_canonical())),
    };
    let image = cx.broker().metadata.image().clone();
    let answer = cx.broker().groups.join(client, version, request, image);
    Reply::Detached(Box::pin(async move { shape(answer.await, version) }))
}

/// The group keeps these copies instead of the request. Clients repeat the join after the error.
fn copy_subscriptions(cx: &Context, request: &mut JoinGroupRequest) -> Result<(), ErrorCode> {
    for protocol in &mut request.protocols {
        let copy = (cx.broker().member_memory).copy(&request.group_id, &protocol.metadata);
        protocol.metadata = copy.ok_or(ErrorCode::CoordinatorNotAvailable)?;
    }
    Ok(())
}

/// Removes the fields that the version does not have. A missing protocol name is empty in versions
/// where it is not nullable.
fn shape(mut response: JoinGroupResponse, version: i16) -> JoinGroupResponse {
    if version < 9 {
        response.skip_assignment = false;
    }
    if version < 7 {
        response.protocol_type = None;
        response.protocol_name = Some(response.protocol_name.unwrap_or_default());
    }
    if version < 5 {
        response
            .members
            .iter_mut()
            .for_each(|member| member.group_instance_id = None);
    }
    response
}
