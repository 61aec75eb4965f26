//! ShareGroupDescribe v1: share groups with their members and assignments.

use kafka_protocol::messages::share_group_describe_response::{
    Assignment, DescribedGroup, Member, TopicPartitions,
};
use kafka_protocol::messages::{ShareGroupDescribeRequest, ShareGroupDescribeResponse};
use kafka_protocol::protocol::StrBytes;

use super::find;
use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ApiError;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};
use klamm_coordinator::group::record::owned;

pub fn handle(
    cx: &Context,
    request: ShareGroupDescribeRequest,
) -> Reply<ShareGroupDescribeResponse> {
    let session = cx.session.clone();
    Reply::later(async move {
        let mut groups = Vec::new();
        for id in deduplicate(request.group_ids, Clone::clone) {
            let group = match describe(&session, &id).await {
                Ok(group) if request.include_authorized_operations => {
                    group.with_authorized_operations(session.operations_on(Group, &id))
                }
                Ok(group) => group,
                Err(error) => DescribedGroup::default()
                    .with_error_code(error.code.code())
                    .with_error_message(error.text()),
            };
            groups.push(group.with_group_id(id));
        }
        ShareGroupDescribeResponse::default().with_groups(groups)
    })
}

async fn describe(session: &Session, id: &StrBytes) -> Result<DescribedGroup, ApiError> {
    let group = find(session, Describe, id).await?;
    let image = session.broker.metadata.image();
    let mut described = DescribedGroup::default()
        .with_group_state(group.state().into())
        .with_group_epoch(group.metadata.epoch)
        .with_assignment_epoch(group.target.assignment_epoch)
        .with_assignor_name("simple".into());
    for (id, member) in group.members {
        let mut topics = Vec::new();
        for assigned in member.current.assigned_partitions {
            let Some(topic) = image.live_topic(assigned.topic_id) else {
                continue;
            };
            session.check(Describe, Topic, &topic.name)?;
            topics.push(
                TopicPartitions::default()
                    .with_topic_id(topic.id)
                    .with_topic_name(owned(&topic.name).into())
                    .with_partitions(assigned.partitions),
            );
        }
        let names = member
            .metadata
            .subscribed_topic_names
            .into_iter()
            .map(Into::into);
        described.members.push(
            Member::default()
                .with_member_id(id)
                .with_rack_id(member.metadata.rack_id)
                .with_member_epoch(member.current.member_epoch)
                .with_client_id(member.metadata.client_id)
                .with_client_host(member.metadata.client_host)
                .with_subscribed_topic_names(names.collect())
                .with_assignment(Assignment::default().with_topic_partitions(topics)),
        );
    }
    Ok(described)
}
