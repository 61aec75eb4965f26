//! Reads, sets and deletes the start offsets of a share group.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use kafka_protocol::messages::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequestTopic;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::messages::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponseGroup;
use kafka_protocol::messages::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsResponse, DeleteShareGroupOffsetsRequest,
    DeleteShareGroupOffsetsResponse, DescribeShareGroupOffsetsRequest,
};

use super::admin::refused;
use super::group_id;
use super::many::{Groups, PerGroup, Rows, only};
use super::offsets::CommittedOffset;
use crate::cluster::{Client, topic_name};
use crate::coordinator::Coordinated;
use crate::leaders::PerPartition;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::lag::HeldRecords;
use klamm_base::unaccepted::Totals;
use klamm_network::connection::{ClientError, Connection};
use klamm_protocol::share::{QueueDetails, RestoredFrom};
use klamm_protocol::share_state::Unaccepted;

/// The progress of a share group in the partitions that it has begun to read.
#[derive(Default)]
pub struct ShareOffsets {
    /// The first record that is not complete.
    pub starts: BTreeMap<TopicPartition, CommittedOffset>,
    /// The number of records that are not complete, if it is known.
    pub lags: BTreeMap<TopicPartition, i64>,
    /// Of the partitions with order by key or delivery times.
    pub held: BTreeMap<TopicPartition, HeldRecords>,
    /// Of the partitions in which records have ended without being accepted.
    pub unaccepted: BTreeMap<TopicPartition, Totals>,
    /// Of the partitions of restored topics.
    pub restored_from: BTreeMap<TopicPartition, RestoredFrom>,
}

impl Client {
    /// The names of the share groups that this user may describe.
    pub async fn share_groups(&self) -> Result<Vec<String>, ClientError> {
        let all = self.list_groups().await?.into_iter();
        let shares = all.filter(|it| it.protocol_type == "share");
        Ok(shares.map(|it| it.group).collect())
    }

    pub fn share_offsets<'a>(
        &'a self,
        group: &'a str,
    ) -> BoxFuture<'a, Result<ShareOffsets, ClientError>> {
        Box::pin(async move { only(self.groups().share_offsets(&[group]).await) })
    }

    pub fn set_share_offsets<'a>(
        &'a self,
        group: &'a str,
        offsets: &'a BTreeMap<TopicPartition, Offset>,
    ) -> BoxFuture<'a, Result<PerPartition<()>, ClientError>> {
        Box::pin(async move {
            let mut topics = BTreeMap::<&str, Vec<_>>::new();
            for (partition, offset) in offsets {
                topics.entry(&partition.topic).or_default().push(
                    AlterShareGroupOffsetsRequestPartition::default()
                        .with_partition_index(partition.partition)
                        .with_start_offset(*offset),
                );
            }
            let topics = topics.into_iter().map(|(name, rows)| {
                AlterShareGroupOffsetsRequestTopic::default()
                    .with_topic_name(topic_name(name))
                    .with_partitions(rows)
            });
            let request = AlterShareGroupOffsetsRequest::default()
                .with_group_id(group_id(group))
                .with_topics(topics.collect());
            let check = |it: &AlterShareGroupOffsetsResponse| {
                refused(group, it.error_code, it.error_message.as_deref())
            };
            let response = self
                .ask_coordinator(
                    Coordinated::Group(group),
                    i16::MAX,
                    |_| request.clone(),
                    check,
                )
                .await?;
            let rows = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|row| {
                    (
                        TopicPartition::new(&**topic.topic_name, row.partition_index),
                        result(row.error_code),
                    )
                })
            });
            Ok(rows.collect())
        })
    }

    /// Deletes the offsets in all partitions of these partitions' topics.
    pub async fn delete_share_offsets(
        &self,
        group: &str,
        partitions: &[TopicPartition],
    ) -> Result<PerPartition<()>, ClientError> {
        let names: BTreeSet<&str> = partitions.iter().map(|it| &*it.topic).collect();
        let topics = names.into_iter().map(|name| {
            DeleteShareGroupOffsetsRequestTopic::default().with_topic_name(topic_name(name))
        });
        let request = DeleteShareGroupOffsetsRequest::default()
            .with_group_id(group_id(group))
            .with_topics(topics.collect());
        let check = |it: &DeleteShareGroupOffsetsResponse| {
            refused(group, it.error_code, it.error_message.as_deref())
        };
        let response = self
            .ask_coordinator(
                Coordinated::Group(group),
                i16::MAX,
                |_| request.clone(),
                check,
            )
            .await?;
        let rows = response.responses.iter().flat_map(|topic| {
            let own = partitions
                .iter()
                .filter(|it| *it.topic == **topic.topic_name);
            own.map(|it| (it.clone(), result(topic.error_code)))
        });
        Ok(rows.collect())
    }
}

impl Groups<'_> {
    pub fn share_offsets<'a>(
        &'a self,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, PerGroup<ShareOffsets>> {
        Box::pin(self.ask(groups, &describe_offsets))
    }
}

fn describe_offsets<'a>(
    connection: Arc<Connection>,
    groups: Vec<&'a str>,
) -> BoxFuture<'a, Result<Rows<ShareOffsets>, ClientError>> {
    Box::pin(async move {
        let wanted = groups.iter().map(|group| {
            DescribeShareGroupOffsetsRequestGroup::default()
                .with_group_id(group_id(group))
                .with_topics(None)
        });
        let request = DescribeShareGroupOffsetsRequest::default().with_groups(wanted.collect());
        let rows = connection.send(&request).await?.groups;
        Ok(rows
            .iter()
            .map(|row| (row.group_id.to_string(), offsets_in(row)))
            .collect())
    })
}

fn offsets_in(group: &DescribeShareGroupOffsetsResponseGroup) -> Result<ShareOffsets, ClientError> {
    refused(
        &group.group_id,
        group.error_code,
        group.error_message.as_deref(),
    )?;
    let mut partitions = group.topics.iter().flat_map(|it| &it.partitions);
    partitions.try_for_each(|it| refused(&group.group_id, it.error_code, None))?;
    let mut offsets = ShareOffsets::default();
    for topic in &group.topics {
        for row in topic.partitions.iter().filter(|it| it.start_offset >= 0) {
            let partition = TopicPartition::new(&**topic.topic_name, row.partition_index);
            let details = QueueDetails::of(row).map_err(|_| ClientError::Incomplete {
                api: "DescribeShareGroupOffsets",
                missing: format!("valid details of partition {partition}"),
            })?;
            offsets
                .lags
                .extend((row.lag >= 0).then(|| (partition.clone(), row.lag)));
            if let Some(queue) = &details.queue {
                offsets.held.insert(partition.clone(), queue.held());
            }
            if !details.unaccepted.is_empty() {
                let totals = Unaccepted::totals(&details.unaccepted);
                offsets.unaccepted.insert(partition.clone(), totals);
            }
            if let Some(source) = details.restored_from {
                offsets.restored_from.insert(partition.clone(), *source);
            }
            offsets.starts.insert(
                partition,
                CommittedOffset {
                    offset: row.start_offset,
                    leader_epoch: row.leader_epoch,
                    metadata: String::new(),
                },
            );
        }
    }
    Ok(offsets)
}

fn result(code: i16) -> Result<(), ErrorCode> {
    ErrorCode::try_from_code(code).map_or(Ok(()), Err)
}
