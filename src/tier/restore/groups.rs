//! Reads the positions of groups from a restore point, for the restore of a topic.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use futures_util::StreamExt;

use super::basis::Basis;
use super::offsets::GroupProgress;
use super::options::RestoreOptions;
use super::partition::PlannedPartition;
use super::{OnProgress, RestoreError};
use crate::catalog::Catalog;
use crate::fetch::if_intact;
use crate::format::ending::Ending;
use crate::format::names::SnapshotName;
use crate::store::{Objects, StoreError};
use klamm_base::coordinator_topics::{self, has_progress_of_groups};
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::blocking;
use klamm_coordinator::positions::GroupPosition;

/// The time in the name of the ending of a topic that was left out of a restore.
pub(crate) const NEVER_DELETED: TimestampMs = 0;

/// The logs of the coordinators in a restore point.
#[derive(Default)]
pub struct GroupLogs {
    image: MetadataImage,
    partitions: Vec<PlannedPartition>,
}

impl GroupLogs {
    /// Later progress could be ahead of the output of its group, so only the restore point counts if there is one.
    pub async fn plan(
        objects: &Objects,
        basis: &Basis,
        options: &RestoreOptions,
    ) -> Result<Self, RestoreError> {
        let of_point = basis
            .point
            .clone()
            .map(|(name, snapshot)| Basis::of_point(name, snapshot));
        let basis = of_point.as_ref().unwrap_or(basis);
        let (is_chosen, quiet): (_, OnProgress) = (
            |topic: &TopicImage| has_progress_of_groups(&topic.name),
            Arc::new(drop),
        );
        Ok(Self {
            partitions: basis.plan(objects, options, is_chosen, &quiet).await?,
            image: basis.snapshot.image.clone(),
        })
    }

    pub(super) fn is_complete(&self) -> bool {
        self.partitions
            .iter()
            .all(|partition| partition.missing.is_empty())
    }

    /// Leaves out the logs with missing objects.
    pub async fn positions(
        &self,
        objects: &Objects,
        topics: &HashSet<TopicId>,
    ) -> Result<Vec<(TopicId, GroupPosition)>, RestoreError> {
        let mut all = Vec::new();
        if !topics
            .iter()
            .any(|id| self.image.topic_by_id(*id).is_some())
        {
            return Ok(all);
        }
        for planned in self
            .partitions
            .iter()
            .filter(|partition| partition.missing.is_empty())
        {
            let mut progress =
                GroupProgress::of(&planned.name.topic).expect("only such topics are planned");
            let mut pieces = planned.batches(objects, 0);
            while let Some(piece) = pieces.next().await.transpose()? {
                progress = blocking(move || {
                    progress.add(&piece.records);
                    progress
                })
                .await;
            }
            let positions = progress.positions(&self.image).into_iter();
            all.extend(positions.filter(|(id, _)| topics.contains(id)));
        }
        Ok(all)
    }
}

/// For each topic that only the last restore point of a former owner has, an ending with its groups. Leaves out those
/// that have one, and those whose groups are lost.
pub(crate) async fn left_out_endings(
    objects: &Objects,
    catalog: &Catalog,
    present: &MetadataImage,
) -> Result<Vec<(TopicId, Ending)>, StoreError> {
    let own = present.own_claim().map(|claim| claim.token);
    let points: Vec<SnapshotName> = catalog.points().collect();
    let of_owners = points.chunk_by(|a, b| a.token == b.token);
    let mut all = Vec::new();
    for name in of_owners
        .filter_map(<[_]>::last)
        .filter(|name| Some(name.token) != own)
    {
        let Some(snapshot) = if_intact(objects.snapshot(*name).await)? else {
            continue;
        };
        let mut endings = HashMap::<TopicId, Ending>::new();
        for topic in snapshot.image.topics().iter() {
            let is_known = present.topic_by_id(topic.id).is_some()
                || present.bucket().deleted_at(topic.id).is_some();
            if !is_known
                && coordinator_topics::content(&topic.name).is_none()
                && objects.ending(topic.id, NEVER_DELETED).await?.is_none()
            {
                endings.insert(topic.id, Ending::default());
            }
        }
        if endings.is_empty() {
            continue;
        }
        let reading = async {
            let logs = GroupLogs::plan(
                objects,
                &Basis::of_point(*name, snapshot),
                &RestoreOptions::default(),
            )
            .await?;
            let positions = logs
                .positions(objects, &endings.keys().copied().collect())
                .await?;
            Ok(logs.is_complete().then_some(positions))
        };
        let positions = match reading.await {
            Ok(Some(positions)) => positions,
            Err(RestoreError::Store(error)) => return Err(error),
            Ok(None) | Err(_) => continue,
        };
        for (id, position) in positions {
            endings.entry(id).or_default().positions.push(position);
        }
        all.extend(endings);
    }
    Ok(all)
}
