//! Heartbeat v0–4: renews the session of a member in a classic group, and tells it about
//! rebalances.
//!
//! - v3: static members (KIP-345)
//! - v4: flexible

use kafka_protocol::messages::{HeartbeatRequest, HeartbeatResponse};

use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Group;

pub fn handle(cx: &Context, request: HeartbeatRequest) -> Reply<HeartbeatResponse> {
    if let Err(code) = cx.session.check(Read, Group, &request.group_id) {
        return Reply::Now(HeartbeatResponse::default().with_error_code(code.code()));
    }
    Reply::Later(cx.broker().groups.heartbeat(request))
}
