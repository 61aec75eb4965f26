//! ConsumerGroupDescribe v0–1: groups of the consumer protocol with their members and assignments
//! (KIP-848).
//!
//! - v1: the protocol of each member

use std::collections::BTreeSet;
use std::sync::Arc;

use kafka_protocol::messages::consumer_group_describe_response::DescribedGroup;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, GroupId,
};
use kafka_protocol::protocol::StrBytes;

use crate::api::deduplicate::deduplicate;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::metadata::access::AclOperation::Describe;
use klamm_base::metadata::access::AclResourceType::{Group, Topic};

pub fn handle(
    cx: &Context,
    request: ConsumerGroupDescribeRequest,
) -> Reply<ConsumerGroupDescribeResponse> {
    let version = cx.version();
    let groups = deduplicate(request.group_ids, |group| group.clone());
    let (groups, denied) = cx.session.split(Describe, Group, groups, |group| group);
    let groups: Vec<StrBytes> = groups.into_iter().map(|group| group.0).collect();
    let needs_operations = request.include_authorized_operations;
    let session = cx.session.clone();
    let image = Arc::clone(&cx.broker().metadata.image());
    let answer = cx.broker().groups.describe_consumer_groups(groups, &image);
    Reply::later(async move {
        let mut groups = answer.await;
        for group in &mut groups {
            if !may_see_topics(&session, group) {
                *group = refused(group.group_id.clone(), ErrorCode::TopicAuthorizationFailed);
            } else if needs_operations && group.error_code == 0 {
                group.authorized_operations = session.operations_on(Group, &group.group_id);
            }
            if version < 1 {
                group
                    .members
                    .iter_mut()
                    .for_each(|member| member.member_type = -1);
            }
        }
        let refused = |group| refused(group, ErrorCode::GroupAuthorizationFailed);
        groups.extend(denied.into_iter().map(refused));
        ConsumerGroupDescribeResponse::default().with_groups(groups)
    })
}

/// A group must not reveal topics that the client may not see.
fn may_see_topics(session: &Session, group: &DescribedGroup) -> bool {
    let members = group.members.iter();
    let assigned = members.flat_map(|m| [&m.assignment, &m.target_assignment]);
    let topics: BTreeSet<&str> = assigned
        .flat_map(|assignment| &assignment.topic_partitions)
        .map(|topic| &**topic.topic_name)
        .collect();
    topics
        .into_iter()
        .all(|topic| session.may(Describe, Topic, topic))
}

fn refused(group: GroupId, error: ErrorCode) -> DescribedGroup {
    DescribedGroup::default()
        .with_group_id(group)
        .with_error_code(error.code())
}
