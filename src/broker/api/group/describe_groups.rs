//! DescribeGroups v0–6: groups with their members and assignments.
//!
//! - v3: authorized operations (KIP-430)
//! - v4: static members (KIP-345)
//! - v5: flexible
//! - v6: GROUP_ID_NOT_FOUND with a message (KIP-1043)

use kafka_protocol::messages::describe_groups_response::DescribedGroup;
use kafka_protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
use kafka_protocol::protocol::StrBytes;

use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::Group;

pub fn handle(cx: &Context, request: DescribeGroupsRequest) -> Reply<DescribeGroupsResponse> {
    let version = cx.version();
    let needs_operations = version >= 3 && request.include_authorized_operations;
    let groups = deduplicate(request.groups, |group| group.clone());
    let (groups, denied) = cx.session.split(Describe, Group, groups, |group| group);
    let groups: Vec<StrBytes> = groups.into_iter().map(|group| group.0).collect();
    let denied = denied.into_iter().map(|group| {
        DescribedGroup::default()
            .with_group_id(group)
            .with_error_code(ErrorCode::GroupAuthorizationFailed.code())
    });
    let session = cx.session.clone();
    let answer = cx.broker().groups.describe_groups(version, groups);
    Reply::later(async move {
        let mut groups = answer.await;
        for group in &mut groups {
            if version < 6 {
                group.error_message = None;
            }
            if version < 4 {
                group
                    .members
                    .iter_mut()
                    .for_each(|member| member.group_instance_id = None);
            }
            if needs_operations && group.error_code == 0 {
                group.authorized_operations = session.operations_on(Group, &group.group_id);
            }
        }
        groups.extend(denied);
        DescribeGroupsResponse::default().with_groups(groups)
    })
}
