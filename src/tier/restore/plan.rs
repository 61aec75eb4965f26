//! The plan for a whole cluster: its partitions, its metadata, and what it leaves out.

use std::collections::HashMap;
use std::collections::HashSet;
use std::sync::Arc;

use super::basis::Basis;
use super::later::{self, RevokedAccess};
use super::options::RestoreOptions;
use super::partition::PlannedPartition;
use super::snapshots::{first_intact, read_catalog, refused};
use super::verify::{Rate, verify};
use super::{OnProgress, RestoreError, contents};
use crate::catalog::Catalog;
use crate::fetch::if_intact;
use crate::format::names::SnapshotName;
use crate::format::snapshot::Snapshot;
use crate::store::Objects;
use klamm_base::config::Overrides;
use klamm_base::config::protection::Protection;
use klamm_base::coordinator_topics;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::access::AccessImage;
use klamm_base::metadata::restores::TopicRestore;
use klamm_base::metadata::{
    ConfigResource, MetadataDelta, MetadataImage, MetadataRecord, ResourceType, TopicImage,
};
use klamm_base::own_topics::{self, SCHEMAS};
use klamm_controller::ClusterSettings;

pub struct Plan {
    pub options: RestoreOptions,
    /// A time for [`RestoreOptions::at`] that gives this plan again.
    pub at: TimestampMs,
    pub basis: Basis,
    /// The last time of the bucket's former owner, and its topics that this snapshot lacks.
    pub former: Option<(TimestampMs, Vec<String>)>,
    /// In the order of their names.
    pub partitions: Vec<PlannedPartition>,
    /// The topics that were created or have grown after the snapshot, with the uploaded offsets of those partitions.
    pub later_topics: Vec<(String, Offset)>,
    /// Applied to the restored metadata last, such as the super user of a temporary copy.
    pub added: Vec<MetadataRecord>,
    /// Of all snapshots in the bucket.
    newest: Snapshot,
    last_number: u64,
}

impl Plan {
    pub(super) async fn read(
        objects: &Objects,
        options: RestoreOptions,
        on_progress: &OnProgress,
    ) -> Result<Self, RestoreError> {
        let catalog = read_catalog(objects).await?;
        let mut basis = Basis::read(objects, &catalog, &options).await?;
        let names = catalog.up_to(None);
        let (newest_name, newest) = if names[0] == basis.name {
            (basis.name, basis.snapshot.clone())
        } else {
            // A damaged snapshot may have had a revocation.
            first_intact(objects, &names, &mut basis.damaged).await?
        };
        basis.damaged.sort();
        basis.damaged.dedup();
        let mut plan = Self {
            at: basis.name.time,
            former: former_topics(objects, &catalog, &basis).await?,
            options,
            basis,
            partitions: Vec::new(),
            later_topics: Vec::new(),
            added: Vec::new(),
            newest,
            last_number: catalog.next_number() - 1,
        };
        plan.check_topics()?;
        let is_chosen = |topic: &TopicImage| plan.is_chosen(topic);
        plan.partitions = plan
            .basis
            .plan(objects, &plan.options, is_chosen, on_progress)
            .await?;
        if plan.options.accepts_missing {
            plan.find_damage(objects, on_progress).await?;
        }
        plan.at = plan.basis.time_of(&plan.options, &plan.partitions);
        if newest_name.token == plan.basis.name.token && !plan.options.is_temporary {
            plan.later_topics = plan.read_later_topics(objects, newest_name).await?;
        }
        Ok(plan)
    }

    /// Reads the partitions that would stay in the bucket. Consumers would wait for ever at a damaged object.
    async fn find_damage(
        &mut self,
        objects: &Objects,
        on_progress: &OnProgress,
    ) -> Result<(), RestoreError> {
        let unlimited: Rate = Arc::new(|| i64::MAX);
        let served = self
            .partitions
            .iter()
            .filter(|it| it.local_start() > it.start);
        let suspects = verify(
            objects,
            &self.basis,
            &Vec::from_iter(served),
            &unlimited,
            on_progress,
        )
        .await?
        .suspects;
        let mut planned: HashMap<(TopicId, i32), &mut PlannedPartition> =
            (self.partitions.iter_mut())
                .map(|it| ((it.folder.topic_id, it.folder.partition), it))
                .collect();
        for bad in suspects {
            let partition = planned.get_mut(&(bad.topic_id, bad.partition));
            partition
                .expect("it was verified")
                .add_damaged(&bad.name, bad.start);
        }
        Ok(())
    }

    fn is_chosen(&self, topic: &TopicImage) -> bool {
        if topic.is_in_trash() {
            // Like any deleted topic, it can be restored from the bucket afterwards.
            return self.basis.snapshot.image.is_source_of_restore(topic.id);
        }
        let registry_topic = self.options.registry_topic.as_deref().unwrap_or(SCHEMAS);
        self.options.topics.is_empty()
            || self.options.topics.iter().any(|name| **name == *topic.name)
            || own_topics::is_own(&topic.name, registry_topic)
    }

    fn check_topics(&self) -> Result<(), RestoreError> {
        let is_unknown = |name: &&String| self.basis.snapshot.image.topic(name).is_none();
        let Some(unknown) = self.options.topics.iter().find(is_unknown) else {
            return Ok(());
        };
        let advice = match &self.former {
            Some((time, topics)) if topics.contains(unknown) => {
                format!("for this topic of the bucket's former owner, add --at {time}")
            }
            _ if self.options.at.is_none() && self.newest.image.topic(unknown).is_some() => {
                "it was created later; --latest restores its uploads".to_owned()
            }
            _ => "`klamm backup list` shows the restore points for --at, and the deleted topics"
                .to_owned(),
        };
        Err(refused(
            format!("the cluster had no topic {unknown} at that time"),
            advice,
        ))
    }

    async fn read_later_topics(
        &self,
        objects: &Objects,
        name: SnapshotName,
    ) -> Result<Vec<(String, Offset)>, RestoreError> {
        let restored = |id: TopicId| {
            let topic = self.basis.snapshot.image.topic_by_id(id);
            topic.map_or(0, |topic| topic.partitions.len())
        };
        let is_later = |topic: &TopicImage| {
            self.is_chosen(topic)
                && coordinator_topics::content(&topic.name).is_none()
                && topic.partitions.len() > restored(topic.id)
        };
        let newest = Basis {
            name,
            snapshot: self.newest.clone(),
            point: None,
            takes_all: true,
            damaged: Vec::new(),
        };
        let quiet: OnProgress = Arc::new(drop);
        let planned = newest
            .plan(objects, &RestoreOptions::default(), is_later, &quiet)
            .await?;
        let topics = planned.chunk_by(|a, b| a.folder.topic_id == b.folder.topic_id);
        let counted = topics.map(|partitions| {
            let added = &partitions[restored(partitions[0].folder.topic_id)..];
            let offsets = added
                .iter()
                .map(|partition| partition.end - partition.start);
            (partitions[0].name.topic.to_string(), offsets.sum())
        });
        Ok(counted.collect())
    }

    /// It returns only with [`RestoreOptions::takes_old_access`].
    pub fn revoked_access(&self) -> RevokedAccess {
        RevokedAccess::between(&self.basis.snapshot.image, &self.newest.image)
    }

    /// The users and ACLs of the restored cluster.
    pub fn access(&self) -> &AccessImage {
        let snapshot = if self.options.takes_old_access {
            &self.basis.snapshot
        } else {
            &self.newest
        };
        snapshot.image.access()
    }

    /// Whether the restored node must be secured. A cluster that was secured later stays so.
    pub fn protection(&self) -> &Protection {
        let (own, newest) = (&self.basis.snapshot.protection, &self.newest.protection);
        let takes_own = self.options.takes_old_access || !newest.is_secured();
        if own.is_secured() && takes_own {
            own
        } else {
            newest
        }
    }

    /// The time up to which the metadata and all partitions with a backup are complete; 0 if that is unknown.
    pub fn complete_ms(&self) -> TimestampMs {
        let uploaded = self.partitions.iter().filter(|it| it.is_uploaded);
        let latest = self.basis.point_name().unwrap_or(self.basis.name).time;
        uploaded
            .map(|it| it.complete_ms)
            .fold(latest, TimestampMs::min)
    }

    /// Dynamic configs of single nodes that decide for the whole cluster. The restore makes them its defaults.
    pub fn kept_configs(&self) -> Overrides {
        ClusterSettings::overrides_of_nodes(&self.basis.snapshot.image)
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
                .and(self.basis.snapshot.image.restore_of(topic_id))?;
            let pending = partitions
                .iter()
                .filter(|it| it.is_mirror || restore.appended().is_some());
            let restore = Arc::new(TopicRestore {
                pending: pending.map(|it| it.folder.partition).collect(),
                ..restore.at_beginning()
            });
            Some(MetadataRecord::TopicRestore { topic_id, restore })
        })
    }

    /// The metadata of the snapshot, with the chosen topics and manifests.
    pub(super) fn image(&self, now: TimestampMs) -> MetadataImage {
        let mut image = self.basis.snapshot.image.clone();
        let planned: HashSet<TopicId> = self
            .partitions
            .iter()
            .map(|it| it.folder.topic_id)
            .collect();
        let mut records = Vec::new();
        for topic in image
            .topics()
            .iter_by_id()
            .filter(|it| !planned.contains(&it.id))
        {
            let topic_id = topic.id;
            records.push(MetadataRecord::RemoveTopic { topic_id });
            if !topic.is_in_trash() {
                // It was left out, not deleted, so its objects stay.
                records.push(MetadataRecord::DeletedUploads {
                    topic_id,
                    deleted_ms: None,
                });
            }
        }
        let changes = self.partitions.iter().map(|it| Box::new(it.change(now)));
        records.extend(changes.map(MetadataRecord::PartitionChange));
        records.extend(self.continued_restores());
        records.extend(later::carried_over(
            &image,
            &self.newest.image,
            self.last_number,
            now,
        ));
        if !self.options.takes_old_access {
            records.extend(later::newest_access(&image, &self.newest.image));
        }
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
        records.extend(self.added.iter().cloned());
        for record in records {
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("the records are about topics of the image");
        }
        image
    }
}

/// See [`Plan::former`].
async fn former_topics(
    objects: &Objects,
    catalog: &Catalog,
    basis: &Basis,
) -> Result<Option<(TimestampMs, Vec<String>)>, RestoreError> {
    let mut earlier = catalog.back_from(basis.name);
    let Some(name) = earlier.find(|name| name.token != basis.name.token) else {
        return Ok(None);
    };
    let Some(theirs) = if_intact(objects.snapshot(name).await)? else {
        return Ok(None);
    };
    let topics = theirs.image.topics().iter().map(|topic| &topic.name);
    let lacking = topics.filter(|name| {
        basis.snapshot.image.topic(name).is_none() && !own_topics::is_own(name, SCHEMAS)
    });
    let lacking: Vec<String> = lacking.map(|name| name.to_string()).collect();
    Ok((!lacking.is_empty()).then(|| (contents::last_time(catalog, name), lacking)))
}
