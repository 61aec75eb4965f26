//! SyncGroup v0–5: the leader sends the assignments, and each member receives its own.
//!
//! - v3: static members (KIP-345)
//! - v4: flexible
//! - v5: protocol type and name, both mandatory (KIP-559)

use kafka_protocol::messages::{SyncGroupRequest, SyncGroupResponse};

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Group;

const PROTOCOL_SINCE: i16 = 5;

pub fn handle(cx: &Context, request: SyncGroupRequest) -> Reply<SyncGroupResponse> {
    let version = cx.version();
    if version >= PROTOCOL_SINCE
        && (request.protocol_type.is_none() || request.protocol_name.is_none())
    {
        return Reply::Now(
            SyncGroupResponse::default()
                .with_error_code(ErrorCode::InconsistentGroupProtocol.code()),
        );
    }
    if let Err(code) = cx.session.check(Read, Group, &request.group_id) {
        return Reply::Now(SyncGroupResponse::default().with_error_code(code.code()));
    }
    let answer = cx.broker().groups.sync(request);
    Reply::later(async move {
        let response = answer.await;
        if version < PROTOCOL_SINCE {
            response.with_protocol_type(None).with_protocol_name(None)
        } else {
            response
        }
    })
}
