//! LeaveGroup v0–5: members leave, or an administrator removes them.
//!
//! - v3: several members, by member id or group instance id (KIP-345)
//! - v4: flexible
//! - v5: reason (KIP-800)

use kafka_protocol::messages::leave_group_request::MemberIdentity;
use kafka_protocol::messages::{LeaveGroupRequest, LeaveGroupResponse};

use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use crate::doctor::causes::groups::left;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Read;
use klamm_base::metadata::access::AclResourceType::Group;

pub fn handle(cx: &Context, mut request: LeaveGroupRequest) -> Reply<LeaveGroupResponse> {
    if let Err(code) = cx.session.check(Read, Group, &request.group_id) {
        return Reply::Now(LeaveGroupResponse::default().with_error_code(code.code()));
    }
    let version = cx.version();
    if version < 3 {
        let member_id = std::mem::take(&mut request.member_id);
        request.members = vec![MemberIdentity::default().with_member_id(member_id)];
    }
    request.members = deduplicate(request.members, |it| {
        (it.member_id.clone(), it.group_instance_id.clone())
    });
    if let Some(incident) = request
        .members
        .iter()
        .find_map(|it| left(it.reason.as_ref()?))
    {
        cx.session.report(incident.group(&request.group_id));
    }
    let answer = cx.broker().groups.leave(request);
    Reply::later(async move { shape(answer.await, version) })
}

/// Before version 3, the error of the only member is the top-level error (`LeaveGroupResponse`).
fn shape(response: LeaveGroupResponse, version: i16) -> LeaveGroupResponse {
    if version >= 3 {
        return response;
    }
    let code = match (response.error_code, response.members.as_slice()) {
        (0, [member]) => member.error_code,
        (0, _) => ErrorCode::UnknownServerError.code(),
        (code, _) => code,
    };
    LeaveGroupResponse::default().with_error_code(code)
}
