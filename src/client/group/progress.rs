//! Collects the offsets from which the lag of groups is computed.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;

use super::describe::GroupDescription;
use super::lag::{Progress, partitions, progress};
use super::many::{Groups, PerGroup, only};
use super::share_offsets::ShareOffsets;
use crate::bounds::{Bounds, known_bounds};
use crate::cluster::Client;
use klamm_base::ids::TopicPartition;
use klamm_base::unaccepted::Reason;
use klamm_network::connection::ClientError;

impl Client {
    /// The offsets and the lag of a group, in each partition that is assigned or committed.
    pub fn group_progress<'a>(
        &'a self,
        group: &'a GroupDescription,
    ) -> BoxFuture<'a, Result<Vec<Progress>, ClientError>> {
        Box::pin(async move { only(self.groups().progress(&[group]).await?) })
    }
}

/// A group with its rows of [`Client::group_progress`].
pub type WithProgress = (GroupDescription, Vec<Progress>);

impl Groups<'_> {
    pub fn describe_with_progress<'a>(
        &'a self,
        groups: &'a [&'a str],
    ) -> BoxFuture<'a, Result<PerGroup<WithProgress>, ClientError>> {
        Box::pin(async move {
            let described = self.describe(groups).await;
            let found = Vec::from_iter(described.iter().flatten());
            let mut rows = self.progress(&found).await?.into_iter();
            let with_rows = |group: Result<GroupDescription, ClientError>| {
                Ok((group?, rows.next().expect("each found group has rows")?))
            };
            Ok(described.into_iter().map(with_rows).collect())
        })
    }

    /// The committed offsets of consumer groups are in `starts`, like the start offsets of share groups.
    pub fn offsets<'a>(
        &'a self,
        groups: &'a [&'a GroupDescription],
    ) -> BoxFuture<'a, PerGroup<ShareOffsets>> {
        Box::pin(async move {
            let names = |is_share: bool| {
                let of_type = groups.iter().filter(|it| it.is_share() == is_share);
                Vec::from_iter(of_type.map(|it| it.group.as_str()))
            };
            let (shares, others) = (names(true), names(false));
            let (shares, others) =
                tokio::join!(self.share_offsets(&shares), self.committed_offsets(&others));
            let of_others = |starts| ShareOffsets {
                starts,
                ..ShareOffsets::default()
            };
            let (mut shares, mut others) = (
                shares.into_iter(),
                others.into_iter().map(|it| it.map(of_others)),
            );
            let next = |group: &&GroupDescription| {
                if group.is_share() {
                    shares.next()
                } else {
                    others.next()
                }
            };
            groups.iter().filter_map(next).collect()
        })
    }

    /// [`Client::group_progress`] for each group.
    pub fn progress<'a>(
        &'a self,
        groups: &'a [&'a GroupDescription],
    ) -> BoxFuture<'a, Result<PerGroup<Vec<Progress>>, ClientError>> {
        Box::pin(async move {
            let offsets = self.offsets(groups).await;
            let mut all = BTreeSet::new();
            for (group, offsets) in groups.iter().zip(&offsets) {
                all.extend(
                    offsets
                        .iter()
                        .flat_map(|it| partitions(&group.members, &it.starts)),
                );
            }
            let bounds = known_bounds(self.client, all).await?;
            let results = groups.iter().zip(offsets);
            Ok(results
                .map(|(group, offsets)| Ok(rows_of(group, offsets?, &bounds)))
                .collect())
        })
    }
}

fn rows_of(
    group: &GroupDescription,
    mut offsets: ShareOffsets,
    bounds: &BTreeMap<TopicPartition, Bounds>,
) -> Vec<Progress> {
    let mut rows = progress(&group.members, &offsets.starts, bounds);
    if !group.is_share() {
        return rows;
    }
    // A share group may have completed records after its offset.
    for row in &mut rows {
        let partition = TopicPartition::new(&*row.topic, row.partition);
        row.held = offsets.held.remove(&partition);
        let totals = offsets.unaccepted.remove(&partition).unwrap_or_default();
        let counts = Reason::ALL.map(Reason::name).into_iter().zip(totals);
        row.unaccepted = counts.filter(|(_, total)| *total > 0).collect();
        if let Some(lag) = offsets.lags.get(&partition) {
            row.lag = row.lag.min(Some(*lag));
        }
    }
    rows
}
