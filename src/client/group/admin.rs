//! Lists and deletes groups.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::offset_delete_request::{
    OffsetDeleteRequestPartition, OffsetDeleteRequestTopic,
};
use kafka_protocol::messages::{
    DeleteGroupsRequest, ListGroupsRequest, OffsetDeleteRequest, OffsetDeleteResponse,
};

use super::many::{Groups, PerGroup, Rows, only};
use super::{group_id, group_ids};
use crate::cluster::{Client, topic_name};
use crate::coordinator::Coordinated;
use crate::leaders::PerPartition;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::tasks::try_join_all;
use klamm_network::connection::{ClientError, Connection};

/// A group in the coordinator's list. Old brokers send no state and type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ListedGroup {
    pub group: String,
    pub protocol_type: String,
    pub state: String,
    /// `classic`, `consumer`, `share` or `streams`.
    pub group_type: String,
}

impl Client {
    /// Returns all groups of the cluster by name. Each broker lists the groups that it coordinates.
    /// Waits for coordinators that are still loading.
    pub async fn list_groups(&self) -> Result<Vec<ListedGroup>, ClientError> {
        self.retrying(async || self.groups_at(&self.survey_brokers().await?.listed).await)
            .await
    }

    /// The groups that these brokers coordinate.
    pub async fn groups_at(&self, brokers: &[BrokerId]) -> Result<Vec<ListedGroup>, ClientError> {
        let lists = brokers.iter().map(async |id| {
            let response = self
                .broker(*id)
                .await?
                .send(&ListGroupsRequest::default())
                .await?;
            match response.error_code.err() {
                None => Ok(response.groups),
                Some(code) => Err(ClientError::refused(format!("groups of broker {id}"), code)),
            }
        });
        let mut groups: Vec<_> = try_join_all(lists)
            .await?
            .into_iter()
            .flatten()
            .map(|listed| ListedGroup {
                group: listed.group_id.to_string(),
                protocol_type: listed.protocol_type.to_string(),
                state: listed.group_state.to_string(),
                group_type: listed.group_type.to_string(),
            })
            .collect();
        groups.sort_by(|a, b| a.group.cmp(&b.group));
        groups.dedup_by(|a, b| a.group == b.group);
        Ok(groups)
    }

    /// Deletes a group without members, with its offsets.
    pub async fn delete_group(&self, group: &str) -> Result<(), ClientError> {
        only(self.groups().delete(&[group]).await)
    }

    /// Deletes committed offsets of a group. The group must not be subscribed to the topics.
    pub async fn delete_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<PerPartition<()>, ClientError> {
        let mut topics = BTreeMap::<&str, Vec<OffsetDeleteRequestPartition>>::new();
        for partition in partitions {
            let row =
                OffsetDeleteRequestPartition::default().with_partition_index(partition.partition);
            topics.entry(&partition.topic).or_default().push(row);
        }
        let topic = |(name, rows)| {
            OffsetDeleteRequestTopic::default()
                .with_name(topic_name(name))
                .with_partitions(rows)
        };
        let request = OffsetDeleteRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.into_iter().map(topic).collect());
        let check = |response: &OffsetDeleteResponse| refused(group, response.error_code, None);
        let response = self
            .ask_coordinator(
                Coordinated::Group(group),
                i16::MAX,
                |_| request.clone(),
                check,
            )
            .await?;
        let mut rows = PerPartition::new();
        for topic in response.topics {
            for row in topic.partitions {
                let partition = TopicPartition::new(&**topic.name, row.partition_index);
                rows.insert(partition, row.error_code.err().map_or(Ok(()), Err));
            }
        }
        Ok(rows)
    }
}

impl Groups<'_> {
    pub fn delete<'a>(&'a self, groups: &'a [&'a str]) -> BoxFuture<'a, PerGroup<()>> {
        Box::pin(self.ask(groups, &delete))
    }
}

fn delete<'a>(
    connection: Arc<Connection>,
    groups: Vec<&'a str>,
) -> BoxFuture<'a, Result<Rows<()>, ClientError>> {
    Box::pin(async move {
        let request = DeleteGroupsRequest::default().with_groups_names(group_ids(&groups));
        let rows = connection
            .send(&request)
            .await?
            .results
            .into_iter()
            .map(|row| {
                let result = refused(&row.group_id, row.error_code, row.error_message.as_deref());
                (row.group_id.to_string(), result)
            });
        Ok(rows.collect())
    })
}

pub(super) fn refused(group: &str, code: i16, message: Option<&str>) -> Result<(), ClientError> {
    match code.err() {
        None => Ok(()),
        Some(code) => Err(ClientError::refused_with(
            format!("group {group}"),
            code,
            message,
        )),
    }
}
