//! Describes a group of any type.

use std::collections::BTreeSet;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::{
    ConsumerGroupDescribeRequest, ConsumerGroupDescribeResponse, DescribeGroupsRequest,
    DescribeGroupsResponse, ShareGroupDescribeRequest, ShareGroupDescribeResponse,
    StreamsGroupDescribeRequest, StreamsGroupDescribeResponse, consumer_group_describe_response,
    describe_groups_response,
};

use super::admin::refused;
use super::{group_id, protocol};
use crate::cluster::Client;
use crate::coordinator::Coordinated;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_network::connection::ClientError;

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
    /// Each type of group has its own API.
    pub fn describe_group<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<GroupDescription, ClientError>> {
        Box::pin(async move {
            let found = |result: Result<GroupDescription, ClientError>| match &result {
                // The group has another type, or the broker does not know this one.
                Err(ClientError::Version { .. }) => None,
                Err(error)
                    if matches!(
                        error.code(),
                        Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion)
                    ) =>
                {
                    None
                }
                _ => Some(result),
            };
            if let Some(result) = found(self.describe_consumer_group(group).await) {
                return result;
            }
            if let Some(result) = found(self.describe_classic_group(group).await) {
                return result;
            }
            if let Some(result) = found(self.describe_share_group(group).await) {
                return result;
            }
            found(self.describe_streams_group(group).await).unwrap_or_else(|| {
                Err(ClientError::refused(
                    format!("group {group}"),
                    ErrorCode::GroupIdNotFound,
                ))
            })
        })
    }

    async fn describe_consumer_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let request =
            |_| ConsumerGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let check = |response: &ConsumerGroupDescribeResponse| {
            response
                .groups
                .iter()
                .try_for_each(|row| refused(group, row.error_code, row.error_message.as_deref()))
        };
        let response = self
            .ask_coordinator(Coordinated::Group(group), i16::MAX, request, check)
            .await?;
        let row = response
            .groups
            .into_iter()
            .next()
            .ok_or_else(|| missing("ConsumerGroupDescribe", group))?;
        Ok(GroupDescription {
            group: group.to_owned(),
            state: row.group_state.to_string(),
            group_type: "consumer",
            assignor: row.assignor_name.to_string(),
            is_simple: false,
            is_mixed: row.members.iter().any(|member| member.member_type == 0),
            members: row.members.into_iter().map(consumer_member).collect(),
        })
    }

    async fn describe_classic_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let request = |_| DescribeGroupsRequest::default().with_groups(vec![group_id(group)]);
        let check = |response: &DescribeGroupsResponse| {
            response
                .groups
                .iter()
                .try_for_each(|row| refused(group, row.error_code, row.error_message.as_deref()))
        };
        let response = self
            .ask_coordinator(Coordinated::Group(group), i16::MAX, request, check)
            .await?;
        let row = response
            .groups
            .into_iter()
            .next()
            .ok_or_else(|| missing("DescribeGroups", group))?;
        // Before version 6, a missing group is returned with the state Dead (KIP-1043).
        if &*row.group_state == "Dead" {
            return Err(ClientError::refused(
                format!("group {group}"),
                ErrorCode::GroupIdNotFound,
            ));
        }
        let reads_partitions = &*row.protocol_type == CONSUMERS;
        Ok(GroupDescription {
            group: group.to_owned(),
            state: row.group_state.to_string(),
            group_type: "classic",
            assignor: row.protocol_data.to_string(),
            is_simple: row.protocol_type.is_empty(),
            is_mixed: false,
            members: row
                .members
                .into_iter()
                .map(|member| classic_member(member, reads_partitions))
                .collect(),
        })
    }

    async fn describe_share_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let request =
            |_| ShareGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let check = |response: &ShareGroupDescribeResponse| {
            response
                .groups
                .iter()
                .try_for_each(|row| refused(group, row.error_code, row.error_message.as_deref()))
        };
        let mut response = self
            .ask_coordinator(Coordinated::Group(group), i16::MAX, request, check)
            .await?;
        let row = response
            .groups
            .pop()
            .ok_or_else(|| missing("ShareGroupDescribe", group))?;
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
        Ok(GroupDescription {
            group: group.to_owned(),
            state: row.group_state.to_string(),
            group_type: "share",
            assignor: row.assignor_name.to_string(),
            is_simple: false,
            is_mixed: false,
            members: members.collect(),
        })
    }

    /// The assignment of a member is the input of its active tasks.
    async fn describe_streams_group(&self, group: &str) -> Result<GroupDescription, ClientError> {
        let request =
            |_| StreamsGroupDescribeRequest::default().with_group_ids(vec![group_id(group)]);
        let check = |response: &StreamsGroupDescribeResponse| {
            response
                .groups
                .iter()
                .try_for_each(|row| refused(group, row.error_code, row.error_message.as_deref()))
        };
        let mut response = self
            .ask_coordinator(Coordinated::Group(group), i16::MAX, request, check)
            .await?;
        let row = response
            .groups
            .pop()
            .ok_or_else(|| missing("StreamsGroupDescribe", group))?;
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
        Ok(GroupDescription {
            group: group.to_owned(),
            state: row.group_state.to_string(),
            group_type: "streams",
            assignor: String::new(),
            is_simple: false,
            is_mixed: false,
            members: members.collect(),
        })
    }
}

fn named(topic: &str, partitions: &[i32]) -> impl Iterator<Item = TopicPartition> {
    partitions
        .iter()
        .map(move |n| TopicPartition::new(topic, *n))
}

fn missing(api: &'static str, group: &str) -> ClientError {
    ClientError::Incomplete {
        api,
        missing: format!("group {group}"),
    }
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
