//! Chooses the snapshot and the restore point, and plans all partitions.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::choice::TopicKind;
use super::partition::{Asked, PlannedPartition};
use super::snapshots::{first_intact, read_catalog, refused};
use super::wish::Wish;
use super::{OnProgress, Progress, RestoreError, contents};
use crate::changes::config_of;
use crate::fetch::if_intact;
use crate::format::names::{Folder, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::store::Objects;
use klamm_base::config::{Overrides, Settings, TopicConfig};
use klamm_base::coordinator_topics::has_progress_of_groups;
use klamm_base::ids::{NO_LEADER, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::links::MirrorState;
use klamm_base::metadata::restores::TopicRestore;
use klamm_base::metadata::{
    ConfigResource, MetadataDelta, MetadataImage, MetadataRecord, ResourceType, TopicImage,
};
use klamm_base::own_topics::{self, SCHEMAS};
use klamm_controller::ClusterSettings;

const PARALLEL_PARTITIONS: usize = 64;

pub struct Plan {
    pub wish: Wish,
    /// A time for [`Wish::at`] that gives this plan again.
    pub at: TimestampMs,
    /// Has the metadata.
    pub snapshot_name: SnapshotName,
    pub snapshot: Snapshot,
    /// `None` if the cluster had not taken one.
    pub point_name: Option<SnapshotName>,
    /// Newer snapshots that are damaged.
    pub damaged_snapshots: Vec<String>,
    /// The last time of the bucket's former owner, and its topics that this snapshot lacks.
    pub former: Option<(TimestampMs, Vec<String>)>,
    /// With [`Wish::finds_deleted`]: the last times of other deleted topics with the same names.
    pub other_deletions: Vec<TimestampMs>,
    /// In the order of their names.
    pub partitions: Vec<PlannedPartition>,
}

fn kind_of(image: &MetadataImage, topic: &str, config: &TopicConfig) -> TopicKind {
    let has_retention =
        config.cleanup_delete && (config.retention_ms >= 0 || config.retention_bytes >= 0);
    if has_progress_of_groups(topic) {
        TopicKind::Groups
    } else if image
        .mirror_role(topic)
        .is_some_and(|it| !it.is_restore && it.state != MirrorState::Promoted)
    {
        TopicKind::Mirror
    } else if has_retention {
        TopicKind::Other
    } else {
        TopicKind::WithoutRetention
    }
}

impl Plan {
    pub(super) async fn read(
        objects: &Objects,
        wish: Wish,
        on_progress: &OnProgress,
    ) -> Result<Self, RestoreError> {
        let catalog = read_catalog(objects).await?;
        let mut at = wish.at;
        let mut other_deletions = Vec::new();
        if wish.finds_deleted && at.is_none() {
            let deleted = contents::deleted_topics(objects, &catalog, None).await?;
            let (_, newest) = first_intact(objects, &catalog.up_to(None), &mut Vec::new()).await?;
            let absent = wish.topics.iter().filter(|name| {
                let topic = newest.image.topic(name);
                topic.is_none_or(|it| newest.image.is_being_restored(it.id))
            });
            let last_seen = |name: &String| {
                deleted
                    .iter()
                    .filter(|it| it.name == *name)
                    .map(|it| it.last_seen_ms)
                    .max()
            };
            at = absent.filter_map(last_seen).min();
            let named = deleted.iter().filter(|it| wish.topics.contains(&it.name));
            other_deletions.extend(
                named
                    .map(|it| it.last_seen_ms)
                    .filter(|time| Some(*time) != at),
            );
        }
        let wish = Wish { at, ..wish };
        let mut damaged_snapshots = Vec::new();
        let mut names = catalog.up_to(at);
        names.retain(|it| wish.last_snapshot.is_none_or(|last| it.number <= last));
        let (snapshot_name, snapshot) =
            first_intact(objects, &names, &mut damaged_snapshots).await?;
        let earlier = names.iter().skip_while(|it| **it != snapshot_name);
        let points: Vec<SnapshotName> = earlier
            .clone()
            .take_while(|it| it.token == snapshot_name.token)
            .filter(|it| it.is_point())
            .copied()
            .collect();
        let point = match points.first() {
            Some(name) if *name == snapshot_name => Some((*name, snapshot.clone())),
            Some(_) => Some(first_intact(objects, &points, &mut damaged_snapshots).await?),
            None => None,
        };
        let mut former = None;
        if let Some(name) = earlier.clone().find(|it| it.token != snapshot_name.token)
            && let Some(theirs) = if_intact(objects.snapshot(*name).await)?
        {
            let topics = theirs.image.topics().iter().map(|it| &it.name);
            let lacking = topics.filter(|it| {
                snapshot.image.topic(it).is_none() && !own_topics::is_own(it, SCHEMAS)
            });
            let lacking: Vec<String> = lacking.map(|it| it.to_string()).collect();
            former = (!lacking.is_empty()).then(|| (contents::last_time(&catalog, *name), lacking));
        }
        let mut plan = Self {
            wish,
            at: snapshot_name.time,
            snapshot_name,
            snapshot,
            point_name: point.as_ref().map(|(name, _)| *name),
            damaged_snapshots,
            former,
            other_deletions,
            partitions: Vec::new(),
        };
        plan.check_topics()?;
        plan.partitions = plan
            .read_partitions(objects, point.as_ref().map(|(_, it)| it), on_progress)
            .await?;
        let manifests = plan
            .partitions
            .iter()
            .flat_map(|it| it.manifest.iter().chain(&it.later));
        let written = manifests.filter_map(|(_, it)| Some(it.origin.as_ref()?.written_ms));
        plan.at = at.unwrap_or_else(|| written.fold(plan.at, TimestampMs::max));
        Ok(plan)
    }

    fn check_topics(&self) -> Result<(), RestoreError> {
        let is_unknown = |name: &&String| self.snapshot.image.topic(name).is_none();
        let Some(unknown) = self.wish.topics.iter().find(is_unknown) else {
            return Ok(());
        };
        let mut advice = "`klamm backup list` shows the deleted topics that can return, with their times for --at".to_owned();
        if let Some((time, _)) = self
            .former
            .as_ref()
            .filter(|(_, topics)| topics.contains(unknown))
        {
            advice = format!("for this topic of the bucket's former owner, add --at {time}");
        }
        Err(refused(
            format!("the cluster had no topic {unknown} at the time of the snapshot"),
            advice,
        ))
    }

    async fn read_partitions(
        &self,
        objects: &Objects,
        point: Option<&Snapshot>,
        on_progress: &OnProgress,
    ) -> Result<Vec<PlannedPartition>, RestoreError> {
        let (wish, image) = (&self.wish, &self.snapshot.image);
        let named: BTreeSet<&str> = wish.topics.iter().map(String::as_str).collect();
        let registry_topic = wish.registry_topic.as_deref().unwrap_or(SCHEMAS);
        let is_chosen = |topic: &&Arc<TopicImage>| {
            named.is_empty()
                || named.contains(&*topic.name)
                || own_topics::is_own(&topic.name, registry_topic)
        };
        let mut planning = Vec::new();
        let settings = ClusterSettings::of(NO_LEADER, &Settings::default(), image).settings;
        for topic in image.topics().iter().filter(is_chosen) {
            let config = config_of(&settings, image, &topic.name);
            let is_restored = point.unwrap_or(&self.snapshot).image.is_restored(topic.id);
            let restore = image.restore_of(topic.id).filter(|_| !is_restored);
            for (partition, registration) in topic.iter() {
                let asked = Asked {
                    restore_end: restore.and_then(|it| it.ends.get(partition as usize).copied()),
                    name: TopicPartition::new(topic.name.clone(), partition),
                    folder: Folder {
                        topic_id: topic.id,
                        partition,
                    },
                    registration,
                    kind: kind_of(image, &topic.name, &config),
                    is_uploaded: config.is_uploaded(),
                    wish,
                    snapshot: &self.snapshot,
                    snapshot_ms: self.snapshot_name.time,
                    point,
                };
                planning.push(asked.plan(objects));
            }
        }
        on_progress(Progress::Planning(planning.len()));
        let planned = stream::iter(planning).buffered(PARALLEL_PARTITIONS);
        Ok(planned
            .inspect_ok(|_| on_progress(Progress::Planned))
            .try_collect()
            .await?)
    }

    /// The time up to which the metadata and all partitions with a backup are complete; 0 if that is unknown.
    pub fn complete_ms(&self) -> TimestampMs {
        let uploaded = self.partitions.iter().filter(|it| it.is_uploaded);
        let latest = self.point_name.unwrap_or(self.snapshot_name).time;
        uploaded
            .map(|it| it.complete_ms)
            .fold(latest, TimestampMs::min)
    }

    /// Dynamic configs of single nodes that decide for the whole cluster. The restore makes them its defaults.
    pub fn kept_configs(&self) -> Overrides {
        ClusterSettings::overrides_of_nodes(&self.snapshot.image)
    }

    /// The restores of topics that had not ended at the restore point. The metadata may be ahead of their records,
    /// or behind.
    fn continued_restores(&self) -> impl Iterator<Item = MetadataRecord> {
        let topics = self
            .partitions
            .chunk_by(|a, b| a.folder.topic_id == b.folder.topic_id);
        topics.filter_map(|partitions| {
            let topic_id = partitions[0].folder.topic_id;
            let restore = partitions[0]
                .restore_end
                .and(self.snapshot.image.restore_of(topic_id))?;
            let pending = partitions.iter().filter(|it| it.is_mirror);
            let restore = Arc::new(TopicRestore {
                pending: pending.map(|it| it.folder.partition).collect(),
                ..restore.at_beginning()
            });
            Some(MetadataRecord::TopicRestore { topic_id, restore })
        })
    }

    /// The metadata of the snapshot, with the chosen topics and manifests.
    pub(super) fn image(&self, now: TimestampMs) -> MetadataImage {
        let mut image = self.snapshot.image.clone();
        let planned: HashSet<TopicId> = self
            .partitions
            .iter()
            .map(|it| it.folder.topic_id)
            .collect();
        let mut records = Vec::new();
        for topic_id in self
            .snapshot
            .image
            .topics()
            .iter()
            .map(|it| it.id)
            .filter(|id| !planned.contains(id))
        {
            records.push(MetadataRecord::RemoveTopic { topic_id });
            // It was left out, not deleted, so its objects stay.
            records.push(MetadataRecord::DeletedUploads {
                topic_id,
                deleted_ms: None,
            });
        }
        let changes = self.partitions.iter().map(|it| Box::new(it.change(now)));
        records.extend(changes.map(MetadataRecord::PartitionChange));
        records.extend(self.continued_restores());
        records.extend(self.kept_configs().into_iter().map(|(key, value)| {
            MetadataRecord::Config {
                resource: ConfigResource {
                    kind: ResourceType::Broker,
                    name: "".into(),
                },
                key: key.into(),
                value: Some(value.into()),
            }
        }));
        for record in records {
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("the records are about topics of the image");
        }
        image
    }
}
