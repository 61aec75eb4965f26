//! Describes a group of any type.

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, DescribeGroupsRequest, ShareGroupDescribeRequest,
    StreamsGroupDescribeRequest, consumer_group_describe_response, describe_groups_response,
};

use super::admin::refused;
use super::many::{Ask, Groups, PerGroup, Rows, only};
use super::{group_ids, protocol};
use crate::cluster::Client;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_network::connection::{ClientError, Connection};

/// A group with its members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupDescription {
    pub group: String,
    /// Kafka's name of the state: `Stable`, `Empty`, `PreparingRebalance`, …
    pub state: String,
    pub group_type: &'static str,
    pub assignor: String,
    /// A classic group that only stores offsets: it has never had a member.
    pub is_simple: bool,
    /// A group of KIP-848 in which some members still use the classic protocol.
    pub is_mixed: bool,
    pub members: Vec<GroupMember>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    pub member_id: String,
    pub instance_id: Option<String>,
    pub client_id: String,
    pub host: String,
    /// In name order.
    pub assignment: Vec<TopicPartition>,
}

/// The protocol type of groups whose members are assigned partitions.
const CONSUMERS: &str = protocol::PROTOCOL_TYPE;

impl GroupDescription {
    pub fn is_share(&self) -> bool {
        self.group_type == "share"
    }

    /// Active members would keep their positions, and overwrite new offsets.
    pub fn is_active(&self) -> bool {
        !["Empty", "Dead"].contains(&self.state.as_str())
    }
}

impl Client {
    pub fn describe_group<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<GroupDescription, ClientError>> {
        Box::pin(async move { only(self.groups().describe(&[group]).await) })
    }
}

impl Groups<'_> {
    /// Each type of group has its own API.
    pub fn describe<'a>(
        &'a self,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, PerGroup<GroupDescription>> {
        Box::pin(async move {
            let not_found = |group: &&str| {
                Err(ClientError::refused(
                    format!("group {group}"),
                    ErrorCode::GroupIdNotFound,
                ))
            };
            let mut results = Vec::from_iter(groups.iter().map(not_found));
            let mut open = Vec::from_iter(0..groups.len());
            let apis: [&Ask<'a, GroupDescription>; 4] = [
                &consumer_groups,
                &classic_groups,
                &share_groups,
                &streams_groups,
            ];
            for api in apis {
                let names = Vec::from_iter(open.iter().map(|at| groups[*at]));
                for (at, result) in std::mem::take(&mut open)
                    .into_iter()
                    .zip(self.ask(&names, api).await)
                {
                    match result {
                        Err(error) if is_of_other_type(&error) => open.push(at),
                        result => results[at] = result,
                    }
                }
            }
            results
        })
    }
}

/// Whether the group has another type, or the broker does not know this one.
fn is_of_other_type(error: &ClientError) -> bool {
    matches!(error, ClientError::Version { .. })
        || matches!(
            error.code(),
            Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
        )
}

type Described<'a> = BoxFuture<'a, Result<Rows<GroupDescription>, ClientError>>;

fn consumer_groups<'a>(connection: Arc<Connection>, groups: Vec<&'a str>) -> Described<'a> {
    Box::pin(async move {
        let request = ConsumerGroupDescribeRequest::default().with_group_ids(group_ids(&groups));
        let rows =
            connection
                .send(&request)
                .await?
                .groups
                .into_iter()
                .map(|row| {
                    let group = row.group_id.to_string();
                    let described = refused(&group, row.error_code, row.error_message.as_deref())
                        .map(|()| GroupDescription {
                            group: group.clone(),
                            state: row.group_state.to_string(),
                            group_type: "consumer",
                            assignor: row.assignor_name.to_string(),
                            is_simple: false,
                            is_mixed: row.members.iter().any(|member| member.member_type == 0),
                            members: row.members.into_iter().map(consumer_member).collect(),
                        });
                    (group, described)
                });
        Ok(rows.collect())
    })
}

fn classic_groups<'a>(connection: Arc<Connection>, groups: Vec<&'a str>) -> Described<'a> {
    Box::pin(async move {
        let request = DescribeGroupsRequest::default().with_groups(group_ids(&groups));
        let rows = connection
            .send(&request)
            .await?
            .groups
            .into_iter()
            .map(|row| {
                let group = row.group_id.to_string();
                // Before version 6, a missing group is returned with the state Dead (KIP-1043).
                let code = match (row.error_code, &*row.group_state) {
                    (0, "Dead") => ErrorCode::GroupIdNotFound.code(),
                    (code, _) => code,
                };
                let reads_partitions = &*row.protocol_type == CONSUMERS;
                let members = row.members.into_iter();
                let described = refused(&group, code, row.error_message.as_deref()).map(|()| {
                    GroupDescription {
                        group: group.clone(),
                        state: row.group_state.to_string(),
                        group_type: "classic",
                        assignor: row.protocol_data.to_string(),
                        is_simple: row.protocol_type.is_empty(),
                        is_mixed: false,
                        members: members
                            .map(|it| classic_member(it, reads_partitions))
                            .collect(),
                    }
                });
                (group, described)
            });
        Ok(rows.collect())
    })
}

fn share_groups<'a>(connection: Arc<Connection>, groups: Vec<&'a str>) -> Described<'a> {
    Box::pin(async move {
        let request = ShareGroupDescribeRequest::default().with_group_ids(group_ids(&groups));
        let rows =
            connection
                .send(&request)
                .await?
                .groups
                .into_iter()
                .map(|row| {
                    let members = row.members.iter().map(|member| {
                        let mut assignment = BTreeSet::new();
                        for topic in &member.assignment.topic_partitions {
                            assignment.extend(named(&topic.topic_name, &topic.partitions));
                        }
                        GroupMember {
                            member_id: member.member_id.to_string(),
                            instance_id: None,
                            client_id: member.client_id.to_string(),
                            host: member.client_host.to_string(),
                            assignment: assignment.into_iter().collect(),
                        }
                    });
                    let group = row.group_id.to_string();
                    let described = refused(&group, row.error_code, row.error_message.as_deref())
                        .map(|()| GroupDescription {
                            group: group.clone(),
                            state: row.group_state.to_string(),
                            group_type: "share",
                            assignor: row.assignor_name.to_string(),
                            is_simple: false,
                            is_mixed: false,
                            members: members.collect(),
                        });
                    (group, described)
                });
        Ok(rows.collect())
    })
}

/// The assignment of a member is the input of its active tasks.
fn streams_groups<'a>(connection: Arc<Connection>, groups: Vec<&'a str>) -> Described<'a> {
    Box::pin(async move {
        let request = StreamsGroupDescribeRequest::default().with_group_ids(group_ids(&groups));
        let rows = connection
            .send(&request)
            .await?
            .groups
            .into_iter()
            .map(|row| {
                let parts = row
                    .topology
                    .and_then(|it| it.subtopologies)
                    .unwrap_or_default();
                let members = row.members.iter().map(|member| {
                    let mut assignment = BTreeSet::new();
                    for tasks in &member.assignment.active_tasks {
                        for part in parts
                            .iter()
                            .filter(|it| it.subtopology_id == tasks.subtopology_id)
                        {
                            let internal = part.repartition_source_topics.iter().map(|it| &it.name);
                            assignment.extend(
                                internal
                                    .chain(&part.source_topics)
                                    .flat_map(|topic| named(topic, &tasks.partitions)),
                            );
                        }
                    }
                    GroupMember {
                        member_id: member.member_id.to_string(),
                        instance_id: None,
                        client_id: member.client_id.to_string(),
                        host: member.client_host.to_string(),
                        assignment: assignment.into_iter().collect(),
                    }
                });
                let group = row.group_id.to_string();
                let described =
                    refused(&group, row.error_code, row.error_message.as_deref()).map(|()| {
                        GroupDescription {
                            group: group.clone(),
                            state: row.group_state.to_string(),
                            group_type: "streams",
                            assignor: String::new(),
                            is_simple: false,
                            is_mixed: false,
                            members: members.collect(),
                        }
                    });
                (group, described)
            });
        Ok(rows.collect())
    })
}

fn named(topic: &str, partitions: &[i32]) -> impl Iterator<Item = TopicPartition> {
    partitions
        .iter()
        .map(move |n| TopicPartition::new(topic, *n))
}

fn consumer_member(member: consumer_group_describe_response::Member) -> GroupMember {
    let mut assignment: Vec<_> = member
        .assignment
        .topic_partitions
        .iter()
        .flat_map(|topic| {
            topic
                .partitions
                .iter()
                .map(|partition| TopicPartition::new(&**topic.topic_name, *partition))
        })
        .collect();
    assignment.sort();
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment,
    }
}

/// Members of other protocol types, such as Connect workers, have no partitions. An unreadable
/// assignment is treated like an empty one.
fn classic_member(
    member: describe_groups_response::DescribedGroupMember,
    reads_partitions: bool,
) -> GroupMember {
    let decoded = if reads_partitions {
        protocol::decode_assignment(member.member_assignment)
    } else {
        Ok(Vec::new())
    };
    let mut assignment = decoded.unwrap_or_default();
    assignment.sort();
    GroupMember {
        member_id: member.member_id.to_string(),
        instance_id: member.group_instance_id.map(|id| id.to_string()),
        client_id: member.client_id.to_string(),
        host: member.client_host.to_string(),
        assignment,
    }
}
