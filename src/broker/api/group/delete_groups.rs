//! DeleteGroups v0–3: deletes groups without members, with their committed offsets.
//!
//! - v2: flexible
//! - v3: error messages. As in Kafka, only a share group whose state cannot be deleted gets one.

use kafka_protocol::messages::delete_groups_response::DeletableGroupResult;
use kafka_protocol::messages::{DeleteGroupsRequest, DeleteGroupsResponse};

use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Delete;
use klamm_base::metadata::access::AclResourceType::Group;
use klamm_coordinator::group::share::state_change::OffsetChange;

pub fn handle(cx: &Context, request: DeleteGroupsRequest) -> Reply<DeleteGroupsResponse> {
    let groups = deduplicate(request.groups_names, Clone::clone);
    let (groups, denied, code) = match cx.session.check_recorded() {
        Err(code) => (Vec::new(), groups, code),
        Ok(()) => {
            let (groups, denied) = cx.session.split(Delete, Group, groups, |group| group);
            (groups, denied, ErrorCode::GroupAuthorizationFailed)
        }
    };
    let groups = groups.into_iter().map(|group| group.0).collect();
    let by = cx.session.actor();
    let answer = cx.broker().groups.delete_groups(groups, &by);
    let denied = denied.into_iter().map(move |group| {
        DeletableGroupResult::default()
            .with_group_id(group)
            .with_error_code(code.code())
    });
    let broker = cx.broker().clone();
    Reply::later(async move {
        let mut results = answer.await;
        // A share group must lose its state at the share coordinator first.
        for result in results
            .iter_mut()
            .filter(|it| it.error_code == ErrorCode::NonEmptyGroup.code())
        {
            let id = result.group_id.0.clone();
            match broker
                .change_share_offsets(&id, OffsetChange::Delete(None))
                .await
            {
                Ok(()) => *result = broker.groups.delete_groups(vec![id], &by).await.remove(0),
                Err(error) if error.code == ErrorCode::GroupIdNotFound => {}
                Err(error) => {
                    (result.error_code, result.error_message) = (error.code.code(), error.text())
                }
            }
        }
        results.extend(denied);
        DeleteGroupsResponse::default().with_results(results)
    })
}
