//! When topics were last written, and which groups read them.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;

use crate::Client;
use crate::group::lag::partitions;
use crate::offsets::OffsetSpec;
use klamm_base::ErrorCode;
use klamm_base::ids::{TimestampMs, TopicPartition};
use klamm_base::progress_groups::is_progress_group;
use klamm_network::connection::ClientError;

/// The groups with an offset or an assignment in a topic.
#[derive(Clone, Default)]
pub struct Readers {
    pub groups: BTreeSet<String>,
    /// Whether a member of one of them has a partition of the topic.
    pub is_read_now: bool,
}

impl Client {
    /// The highest timestamp in each partition, or −1. Partitions whose leader does not tell are left out.
    pub fn newest_timestamps(
        &self,
        partitions: Vec<TopicPartition>,
    ) -> BoxFuture<'_, Result<BTreeMap<TopicPartition, TimestampMs>, ClientError>> {
        Box::pin(async move {
            let wanted = partitions
                .into_iter()
                .map(|it| (it, OffsetSpec::MaxTimestamp));
            let found = self.list_available_offsets(wanted.collect()).await?;
            Ok(found
                .into_iter()
                .filter_map(|(partition, it)| Some((partition, it.ok()?.timestamp)))
                .collect())
        })
    }

    /// By topic. It has only the groups that this user may describe.
    pub fn readers(&self) -> BoxFuture<'_, Result<BTreeMap<String, Readers>, ClientError>> {
        Box::pin(async move {
            let listed = self.list_groups().await?;
            let names = Vec::from_iter(
                listed
                    .iter()
                    .map(|it| it.group.as_str())
                    .filter(|it| !is_progress_group(it)),
            );
            let asked = self.groups();
            let described = asked
                .describe(&names)
                .await
                .into_iter()
                .filter_map(unless_hidden);
            let described: Vec<_> = described.collect::<Result<_, _>>()?;
            let groups = Vec::from_iter(&described);
            let mut all = BTreeMap::<String, Readers>::new();
            for (group, offsets) in groups.iter().zip(asked.offsets(&groups).await) {
                let offsets = unless_hidden(offsets).transpose()?.unwrap_or_default();
                let assigned = BTreeSet::from_iter(
                    group
                        .members
                        .iter()
                        .flat_map(|it| &it.assignment)
                        .map(|it| &it.topic),
                );
                for topic in BTreeSet::from_iter(
                    partitions(&group.members, &offsets.starts)
                        .into_iter()
                        .map(|it| it.topic),
                ) {
                    let readers = all.entry(topic.to_string()).or_default();
                    readers.groups.insert(group.group.clone());
                    readers.is_read_now |= assigned.contains(&topic);
                }
            }
            Ok(all)
        })
    }
}

/// `None` if the user may not describe the group, or if it was just deleted.
fn unless_hidden<T>(result: Result<T, ClientError>) -> Option<Result<T, ClientError>> {
    use ErrorCode::{GroupAuthorizationFailed, GroupIdNotFound, TopicAuthorizationFailed};
    let code = result.as_ref().err().and_then(ClientError::code);
    (!matches!(
        code,
        Some(GroupAuthorizationFailed | TopicAuthorizationFailed | GroupIdNotFound)
    ))
    .then_some(result)
}
