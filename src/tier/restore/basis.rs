//! The snapshot from which a restore takes its metadata, and what it asks of each partition.
//!
//! Invariant: unless a restore takes all uploads, that snapshot is a restore point, and nothing later counts.

use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::options::RestoreOptions;
use super::partition::{Asked, Base, PlannedPartition};
use super::snapshots::{first_intact, refused};
use super::{OnProgress, Progress, RestoreError};
use crate::catalog::Catalog;
use crate::changes::config_of;
use crate::format::names::{Folder, SnapshotName};
use crate::format::point::Saved;
use crate::format::snapshot::Snapshot;
use crate::store::Objects;
use klamm_base::config::Settings;
use klamm_base::ids::{NO_LEADER, Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::TopicImage;
use klamm_base::metadata::links::MirrorState;
use klamm_client::times::shown;
use klamm_controller::ClusterSettings;

const PARALLEL_PARTITIONS: usize = 64;

pub struct Basis {
    pub name: SnapshotName,
    pub snapshot: Snapshot,
    /// The last restore point up to the snapshot; `None` if its cluster had not taken one.
    pub point: Option<(SnapshotName, Snapshot)>,
    /// All uploads count. Release 0.4 has taken no restore points, so its buckets offer nothing else.
    pub takes_all: bool,
    /// Newer snapshots that are damaged.
    pub damaged: Vec<String>,
}

impl Basis {
    pub(super) async fn read(
        objects: &Objects,
        catalog: &Catalog,
        options: &RestoreOptions,
    ) -> Result<Self, RestoreError> {
        let mut names = catalog.up_to(options.at);
        names.retain(|name| options.last_snapshot.is_none_or(|last| name.number <= last));
        let token = names.first().map(|name| name.token);
        let of_owner = names.iter().take_while(|name| Some(name.token) == token);
        let points: Vec<SnapshotName> = of_owner.filter(|name| name.is_point()).copied().collect();
        let mut damaged = Vec::new();
        let mut point = None;
        if !points.is_empty() {
            point = Some(first_usable(objects, &points, options, &mut damaged).await?);
        } else if !options.is_latest
            && options.at.is_some()
            && let Some(oldest) = catalog.points().find(|name| Some(name.token) == token)
        {
            return Err(refused(
                format!(
                    "the oldest restore point is from {}, which is after that time",
                    shown(oldest.time)
                ),
                "choose a later time, or add --latest for what the bucket still has of the earlier uploads",
            ));
        }
        let takes_all = options.is_latest || point.is_none();
        let (name, snapshot) = match &point {
            Some((name, snapshot)) if !takes_all || *name == names[0] => (*name, snapshot.clone()),
            _ => first_usable(objects, &names, options, &mut damaged).await?,
        };
        damaged.sort();
        damaged.dedup();
        Ok(Self {
            name,
            snapshot,
            point,
            takes_all,
            damaged,
        })
    }

    pub(super) fn of_point(name: SnapshotName, snapshot: Snapshot) -> Self {
        Self {
            name,
            point: Some((name, snapshot.clone())),
            snapshot,
            takes_all: false,
            damaged: Vec::new(),
        }
    }

    pub fn point_name(&self) -> Option<SnapshotName> {
        self.point.as_ref().map(|(name, _)| *name)
    }

    /// A time for [`RestoreOptions::at`] that gives these partitions again.
    pub(super) fn time_of(
        &self,
        options: &RestoreOptions,
        partitions: &[PlannedPartition],
    ) -> TimestampMs {
        if !self.takes_all {
            return self.name.time;
        }
        let manifests = partitions
            .iter()
            .filter_map(|partition| partition.manifest.as_ref());
        let written = manifests.filter_map(|manifest| Some(manifest.origin.as_ref()?.written_ms));
        options
            .at
            .unwrap_or_else(|| written.fold(self.name.time, TimestampMs::max))
    }

    /// The partitions of the chosen topics, in the order of their names.
    pub(super) async fn plan(
        &self,
        objects: &Objects,
        options: &RestoreOptions,
        is_chosen: impl Fn(&TopicImage) -> bool,
        on_progress: &OnProgress,
    ) -> Result<Vec<PlannedPartition>, RestoreError> {
        let image = &self.snapshot.image;
        let settings = ClusterSettings::of(NO_LEADER, &Settings::default(), image).settings;
        let chosen = image
            .topics()
            .iter_with_trash()
            .filter(|topic| is_chosen(topic));
        let asked = chosen
            .flat_map(|topic| self.ask(topic, &settings, options))
            .collect();
        plan_all(objects, asked, on_progress).await
    }

    fn ask<'a>(
        &'a self,
        topic: &'a Arc<TopicImage>,
        settings: &Settings,
        options: &'a RestoreOptions,
    ) -> Vec<Asked<'a>> {
        let image = &self.snapshot.image;
        let is_uploaded = config_of(settings, image, &topic.name).is_uploaded();
        let role = image.mirror_role(&topic.name);
        // A snapshot may call a restore complete before its records are uploaded.
        let proven = self.point.as_ref().map_or(image, |(_, point)| &point.image);
        let restore = image
            .restore_of(topic.id)
            .filter(|_| !proven.is_restored(topic.id));
        let asked = topic.iter().map(|(partition, registration)| {
            let folder = Folder {
                topic_id: topic.id,
                partition,
            };
            let restore_end: Option<Offset> =
                restore.and_then(|it| it.ends.get(partition as usize).copied());
            let mut base = if is_uploaded { self.base(folder) } else { None };
            if let Some(base) = base
                .as_mut()
                .filter(|base| restore_end.is_some() && base.saved.end == 0)
            {
                (base.saved.start, base.saved.end) =
                    (registration.deleted_before, registration.deleted_before);
            }
            Asked {
                name: TopicPartition::new(topic.name.clone(), partition),
                folder,
                is_uploaded,
                is_mirror: role
                    .as_ref()
                    .is_some_and(|it| !it.is_restore && it.state != MirrorState::Promoted),
                restore_end,
                uploads: registration.uploads().cloned(),
                deleted_before: registration.deleted_before,
                trims: registration.trims(),
                leader_epoch: registration.leader_epoch,
                base,
                takes_all: self.takes_all,
                cluster_id: image.cluster().map(|cluster| &*cluster.cluster_id),
                // With restore points, a partition without one had records that waited for their first upload.
                snapshot_complete_ms: if self.point.is_some() {
                    0
                } else {
                    self.snapshot.complete_ms
                },
                time: self.name.time,
                options,
            }
        });
        asked.collect()
    }

    /// The partition in the restore point. `None` without one, and if its uploads were off then.
    pub(super) fn base(&self, folder: Folder) -> Option<Base> {
        let (_, snapshot) = self.point.as_ref()?;
        let point = snapshot.point.as_ref()?;
        let topic = snapshot.image.topic_by_id(folder.topic_id);
        let registration = topic.and_then(|topic| topic.partition(folder.partition));
        let saved = match registration {
            Some(_) => point.partitions.get(&folder)?.clone(),
            None => Saved::default(),
        };
        Some(Base {
            complete_ms: saved.behind.map_or(point.time, |behind| behind.complete_ms),
            saved,
            uploads: registration.and_then(|it| it.uploads().cloned()),
            committed: Vec::new(),
        })
    }
}

/// The first intact snapshot that [`RestoreOptions::before_deletion_of`] allows, or else the last one.
async fn first_usable(
    objects: &Objects,
    mut names: &[SnapshotName],
    options: &RestoreOptions,
    damaged: &mut Vec<String>,
) -> Result<(SnapshotName, Snapshot), RestoreError> {
    loop {
        let (name, snapshot) = first_intact(objects, names, damaged).await?;
        let image = &snapshot.image;
        let is_too_late = options.before_deletion_of.is_some_and(|id| {
            image.topic_by_id(id).is_none() && image.bucket().deleted_at(id).is_some()
        });
        names = &names[names.iter().take_while(|it| **it != name).count() + 1..];
        if !is_too_late || names.is_empty() {
            return Ok((name, snapshot));
        }
    }
}

pub(super) async fn plan_all(
    objects: &Objects,
    asked: Vec<Asked<'_>>,
    on_progress: &OnProgress,
) -> Result<Vec<PlannedPartition>, RestoreError> {
    on_progress(Progress::Planning(asked.len()));
    let planning: Vec<_> = asked.into_iter().map(|asked| asked.plan(objects)).collect();
    let planned = stream::iter(planning).buffered(PARALLEL_PARTITIONS);
    Ok(planned
        .inspect_ok(|_| on_progress(Progress::Planned))
        .try_collect()
        .await?)
}
