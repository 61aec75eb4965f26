//! The plan for one topic: which topic a name means, and what the bucket has of it.
//!
//! Invariant: a deleted topic keeps the outcomes of its transactions, because their other halves live on.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::basis::{Basis, plan_all};
use super::contents::{AbsentTopic, absent_topics};
use super::groups::{GroupLogs, NEVER_DELETED};
use super::options::RestoreOptions;
use super::partition::{Asked, Base, PlannedPartition};
use super::snapshots::{read_catalog, refused};
use super::{OnProgress, RestoreError};
use crate::catalog::Catalog;
use crate::format::names::Folder;
use crate::store::Objects;
use klamm_base::config::Overrides;
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::deleted_topics::DeletedTopic;
use klamm_base::metadata::restores::TopicRestore;
use klamm_base::metadata::{MetadataImage, ResourceType, TopicImage};
use klamm_client::times::shown;
use klamm_coordinator::positions::GroupPosition;
use klamm_protocol::record::control::TransactionResult;
use klamm_protocol::restores::Scope;

pub struct TopicPlan {
    pub id: TopicId,
    pub configs: Overrides,
    pub scope: Scope,
    /// With both, every node finds this plan again.
    pub at: TimestampMs,
    pub last_snapshot: u64,
    pub partitions: Vec<PlannedPartition>,
    /// The partitions of a deleted topic that were not uploaded to their ends.
    pub incomplete: Vec<i32>,
    /// They were open at the deletion, and are aborted because no ending has their outcome.
    pub unknown_transactions: usize,
    groups: GroupLogs,
    /// From the endings, if there are any. They replace those of the restore point.
    last_positions: Option<Vec<GroupPosition>>,
}

/// Where the topic of a restore is.
pub enum Origin {
    /// Release 0.6 has deleted it, and the metadata describes it.
    Deleted(TopicId),
    Snapshot(TopicId, Box<Basis>, RestoreOptions),
}

/// A name in the bucket.
pub struct Found {
    pub origin: Origin,
    /// All absent topics with this name, the oldest first.
    pub absent: Vec<AbsentTopic>,
    catalog: Catalog,
}

impl Found {
    /// Without a time, a name means the present topic if the bucket has it, and otherwise the last absent one.
    /// `replaces` asks for the absent one. The last time of an absent topic always means all of it.
    pub async fn read(
        objects: &Objects,
        present: &MetadataImage,
        name: &str,
        options: RestoreOptions,
        replaces: bool,
    ) -> Result<Self, RestoreError> {
        let catalog = read_catalog(objects).await?;
        let mut absent = absent_topics(objects, &catalog, present).await?;
        absent.retain(|topic| topic.name == name);
        let named = absent
            .iter()
            .find(|topic| Some(topic.last_seen_ms) == options.at);
        let origin = match (named, options.at) {
            (Some(topic), _) => origin_of(objects, &catalog, present, topic, options).await?,
            (None, Some(_)) => {
                let basis = Basis::read(objects, &catalog, &options).await?;
                let id = basis.snapshot.image.topics().id_of(name);
                let id = id.ok_or_else(|| not_found(name, &basis, absent.last()))?;
                Origin::Snapshot(id, Box::new(basis), options)
            }
            (None, None) => {
                let basis = Basis::read(objects, &catalog, &options).await?;
                let own = present
                    .topics()
                    .id_of(name)
                    .filter(|id| !present.is_being_restored(*id));
                let backed_up = own.filter(|id| basis.snapshot.image.topic_by_id(*id).is_some());
                match absent.last() {
                    _ if let Some(id) = backed_up.filter(|_| !replaces) => {
                        Origin::Snapshot(id, Box::new(basis), options)
                    }
                    Some(topic) => origin_of(objects, &catalog, present, topic, options).await?,
                    None if replaces && own.is_some() => {
                        return Err(refused(
                            format!("the backup has no deleted topic {name}"),
                            "to roll the existing topic back, choose a time with --at",
                        ));
                    }
                    None if own.is_some() => {
                        return Err(refused(
                            format!("topic {name} is newer than the newest restore point"),
                            "run `klamm backup now` first",
                        ));
                    }
                    None => return Err(not_found(name, &basis, None)),
                }
            }
        };
        Ok(Self {
            origin,
            absent,
            catalog,
        })
    }

    pub async fn plan(
        &self,
        objects: &Objects,
        present: &MetadataImage,
        accepts_missing: bool,
    ) -> Result<TopicPlan, RestoreError> {
        match &self.origin {
            Origin::Deleted(id) => {
                let deleted = present
                    .bucket()
                    .restorable_topic(*id)
                    .expect("it was found in this image");
                TopicPlan::of_deleted(objects, &self.catalog, *id, deleted, accepts_missing).await
            }
            Origin::Snapshot(id, basis, options) => {
                let topic = basis
                    .snapshot
                    .image
                    .topic_by_id(*id)
                    .expect("it was found in this snapshot");
                TopicPlan::of_snapshot(objects, basis, topic, options).await
            }
        }
    }
}

fn not_found(name: &str, basis: &Basis, absent: Option<&AbsentTopic>) -> RestoreError {
    let advice = match absent {
        Some(topic) => format!(
            "for the deleted topic, use --at {}",
            shown(topic.last_seen_ms)
        ),
        None => "`klamm backup list` shows the restore points and the deleted topics".to_owned(),
    };
    refused(
        format!(
            "the backup of {} has no topic {name}",
            shown(basis.name.time)
        ),
        advice,
    )
}

/// The transactions of a topic that was left out of a restore have their other halves at its restore point. Those of
/// other absent topics went on until its end.
async fn origin_of(
    objects: &Objects,
    catalog: &Catalog,
    present: &MetadataImage,
    topic: &AbsentTopic,
    options: RestoreOptions,
) -> Result<Origin, RestoreError> {
    let Some(snapshot) = topic.snapshot else {
        return Ok(Origin::Deleted(topic.id));
    };
    let is_of_former_owner = present
        .own_claim()
        .is_none_or(|claim| claim.token != snapshot.token);
    let is_left_out = is_of_former_owner && present.bucket().deleted_at(topic.id).is_none();
    let mut options = RestoreOptions {
        at: None,
        // An earlier restore point has a higher number if it was still uploading.
        last_snapshot: catalog.back_from(snapshot).map(|name| name.number).max(),
        before_deletion_of: Some(topic.id),
        ..options
    };
    if is_left_out && !options.is_latest {
        let point = catalog.points().rfind(|name| name.token == snapshot.token);
        let of_point = RestoreOptions {
            last_snapshot: point.map(|name| name.number).or(options.last_snapshot),
            ..options.clone()
        };
        let basis = Basis::read(objects, catalog, &of_point).await?;
        if basis.snapshot.image.topic_by_id(topic.id).is_some() {
            return Ok(Origin::Snapshot(topic.id, Box::new(basis), of_point));
        }
    }
    options.is_latest = true;
    let basis = Basis::read(objects, catalog, &options).await?;
    if basis.snapshot.image.topic_by_id(topic.id).is_none() {
        return Err(not_found(&topic.name, &basis, None));
    }
    Ok(Origin::Snapshot(topic.id, Box::new(basis), options))
}

impl TopicPlan {
    /// The plan with which a running restore has begun.
    pub async fn again(
        objects: &Objects,
        present: &MetadataImage,
        restore: &TopicRestore,
    ) -> Result<Self, RestoreError> {
        let (catalog, id) = (read_catalog(objects).await?, restore.source_id);
        let gone = || {
            RestoreError::Failed(
                "the bucket no longer has the state with which the restore began".into(),
            )
        };
        // An upload that was under way may have added records.
        let has_all = |plan: &Self| {
            let mut ends = plan.partitions.iter().zip(&restore.ends);
            plan.partitions.len() == restore.ends.len()
                && ends.all(|(planned, end)| {
                    planned.end >= *end && (planned.missing.is_empty() || restore.accepts_missing)
                })
        };
        let deleted = present.bucket().restorable_topic(id);
        if let Some(deleted) = deleted.filter(|deleted| deleted.deleted_ms == restore.at_ms) {
            let plan =
                Self::of_deleted(objects, &catalog, id, deleted, restore.accepts_missing).await?;
            return Some(plan).filter(has_all).ok_or_else(gone);
        }
        // The ends tell which kind it is. Release 0.5 has added later uploads to a restore point.
        for is_latest in [false, true] {
            let options = RestoreOptions {
                at: Some(restore.at_ms),
                is_latest,
                last_snapshot: Some(restore.last_snapshot as u64),
                before_deletion_of: Some(id),
                accepts_missing: restore.accepts_missing,
                ..RestoreOptions::default()
            };
            let basis = match Basis::read(objects, &catalog, &options).await {
                Err(RestoreError::Refused { .. }) => continue,
                read => read?,
            };
            if let Some(topic) = basis.snapshot.image.topic_by_id(id) {
                let plan = Self::of_snapshot(objects, &basis, topic, &options).await?;
                if has_all(&plan) {
                    return Ok(plan);
                }
            }
        }
        Err(gone())
    }

    async fn of_snapshot(
        objects: &Objects,
        basis: &Basis,
        topic: &TopicImage,
        options: &RestoreOptions,
    ) -> Result<Self, RestoreError> {
        let quiet: OnProgress = Arc::new(drop);
        let mut partitions = basis
            .plan(objects, options, |it| it.id == topic.id, &quiet)
            .await?;
        let configs = basis
            .snapshot
            .image
            .configs()
            .get(ResourceType::Topic, &topic.name);
        // The snapshot was taken after these records had gone to the trash.
        for planned in &mut partitions {
            planned.start = planned.visible_start();
        }
        let groups = GroupLogs::plan(objects, basis, options).await?;
        let mut kept = None;
        if !groups.is_complete() {
            kept = objects.ending(topic.id, NEVER_DELETED).await?;
        }
        Ok(Self {
            id: topic.id,
            configs: configs
                .iter()
                .map(|(key, value)| (key.to_string(), value.to_string()))
                .collect(),
            scope: if basis.takes_all {
                Scope::Uploads
            } else {
                Scope::Point
            },
            at: basis.time_of(options, &partitions),
            last_snapshot: basis
                .name
                .max(basis.point_name().unwrap_or(basis.name))
                .number,
            partitions,
            incomplete: Vec::new(),
            unknown_transactions: 0,
            groups,
            last_positions: kept.map(|ending| ending.positions),
        })
    }

    /// A partition without an ending gets all its uploads.
    async fn of_deleted(
        objects: &Objects,
        catalog: &Catalog,
        id: TopicId,
        deleted: &DeletedTopic,
        accepts_missing: bool,
    ) -> Result<Self, RestoreError> {
        let ending = objects.ending(id, deleted.deleted_ms).await?;
        let (mut ended, outcomes, last_positions) = match ending {
            Some(ending) => (ending.partitions, ending.outcomes, Some(ending.positions)),
            None => Default::default(),
        };
        let options = RestoreOptions {
            accepts_missing,
            ..RestoreOptions::default()
        };
        let before = RestoreOptions {
            at: Some(deleted.deleted_ms),
            ..options.clone()
        };
        let basis = match Basis::read(objects, catalog, &before).await {
            Err(RestoreError::Refused { .. }) => None,
            read => Some(read?),
        };
        let committed = outcomes
            .iter()
            .filter(|(_, result)| **result == TransactionResult::Commit);
        let committed: Vec<_> = committed.map(|(producer, _)| *producer).collect();
        let (mut asked, mut incomplete, mut unknown) = (Vec::new(), Vec::new(), BTreeSet::new());
        for (partition, last) in (0..).zip(&deleted.partitions) {
            let folder = Folder {
                topic_id: id,
                partition,
            };
            let own = ended.remove(&partition).map(|ended| Base {
                saved: ended.saved,
                uploads: ended.uploads.map(Arc::new),
                complete_ms: deleted.deleted_ms,
                committed: committed.clone(),
            });
            match &own {
                Some(base) => unknown.extend(
                    base.saved
                        .open
                        .iter()
                        .map(|(id, _)| *id)
                        .filter(|id| !outcomes.contains_key(id)),
                ),
                None => incomplete.push(partition),
            }
            asked.push(Asked {
                name: TopicPartition::new(deleted.name.clone(), partition),
                folder,
                is_uploaded: true,
                is_mirror: false,
                restore_end: None,
                uploads: None,
                deleted_before: 0,
                trims: &[],
                leader_epoch: last.leader_epoch,
                takes_all: own.is_none(),
                base: own.or_else(|| basis.as_ref()?.base(folder)),
                cluster_id: None,
                snapshot_complete_ms: 0,
                time: deleted.deleted_ms,
                options: &options,
            });
        }
        let quiet: OnProgress = Arc::new(drop);
        Ok(Self {
            id,
            configs: deleted.configs.clone(),
            scope: Scope::Deletion,
            at: deleted.deleted_ms,
            last_snapshot: catalog.next_number() - 1,
            partitions: plan_all(objects, asked, &quiet).await?,
            incomplete,
            unknown_transactions: unknown.len(),
            groups: match &basis {
                Some(basis) => GroupLogs::plan(objects, basis, &before).await?,
                None => GroupLogs::default(),
            },
            last_positions,
        })
    }

    /// Whether some groups may get no offsets, because objects are missing.
    pub fn lacks_groups(&self) -> bool {
        self.last_positions.is_none() && !self.groups.is_complete()
    }

    /// None is above the end of its partition.
    pub async fn group_positions(
        &self,
        objects: &Objects,
    ) -> Result<Vec<GroupPosition>, RestoreError> {
        let earlier = self.groups.positions(objects, &[self.id].into()).await?;
        let all = earlier
            .into_iter()
            .map(|(_, position)| position)
            .chain(self.last_positions.iter().flatten().cloned());
        let mut newest = BTreeMap::new();
        for mut position in all {
            if let Some(planned) = self.partitions.get(position.partition as usize) {
                position.offset = position.offset.min(planned.end);
                newest.insert(
                    (
                        position.group.clone(),
                        position.is_share,
                        position.partition,
                    ),
                    position,
                );
            }
        }
        Ok(newest.into_values().collect())
    }
}
