//! Chooses the snapshot, and the manifest of each partition.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use futures_util::{StreamExt, TryStreamExt, stream};

use super::{OnProgress, Progress, RestoreError};
use crate::fetch::{FetchError, if_intact};
use crate::format::manifest::Manifest;
use crate::format::names::{Folder, Kind, Object, SNAPSHOTS, SnapshotName};
use crate::format::snapshot::Snapshot;
use crate::listing::Listing;
use crate::store::{Objects, StoreError};
use crate::upload::HOLD_MS;
use klamm_base::config::{Settings, TopicConfig};
use klamm_base::coordinator_topics::is_never_uploaded;
use klamm_base::ids::{LeaderEpoch, NO_LEADER, Offset, TimestampMs, TopicPartition};
use klamm_base::metadata::uploads::{Hold, UploadName, Uploads};
use klamm_base::metadata::{
    MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, PartitionRegistration,
    ResourceType, TopicImage,
};
use klamm_base::own_topics::{self, SCHEMAS};
use klamm_controller::ClusterSettings;

const PARALLEL_PARTITIONS: usize = 64;
/// The most manifests of a partition, and the most snapshots, that are tried.
const MAX_ATTEMPTS: usize = 16;

#[derive(Clone, Debug, Default)]
pub struct Wish {
    /// The metadata as it was at this time.
    pub at: Option<TimestampMs>,
    /// Without any, all topics. Those with the state of the cluster are always restored.
    pub topics: Vec<String>,
    /// `schema.registry.topic`.
    pub registry_topic: Option<String>,
    /// Restore partitions although objects of them are missing.
    pub accepts_missing: bool,
}

pub struct Plan {
    pub wish: Wish,
    pub snapshot_name: SnapshotName,
    pub snapshot: Snapshot,
    /// Newer snapshots that are damaged.
    pub damaged_snapshots: Vec<String>,
    /// In the order of their names.
    pub partitions: Vec<PlannedPartition>,
}

pub struct PlannedPartition {
    pub name: TopicPartition,
    pub folder: Folder,
    /// Whether its topic had uploads switched on.
    pub is_uploaded: bool,
    /// `None` if it has no backup.
    pub manifest: Option<(UploadName, Manifest)>,
    /// The offsets that it will have.
    pub start: Offset,
    pub end: Offset,
    /// All records that were acknowledged before this time are restored; 0 if that is unknown.
    pub complete_ms: TimestampMs,
    /// Objects that should be there. Without [`Wish::accepts_missing`], they prevent the restore.
    pub missing: Vec<String>,
    /// At least that of every uploaded batch.
    pub(super) leader_epoch: LeaderEpoch,
    highest_sequence: i64,
}

impl PlannedPartition {
    /// The bytes that the restore downloads.
    pub fn download_bytes(&self) -> u64 {
        let compacted = self.manifest.as_ref().filter(|(_, it)| it.is_compacted);
        compacted.map_or(0, |(_, manifest)| manifest.bytes())
    }
}

fn refused(problem: impl Into<String>, advice: impl Into<String>) -> RestoreError {
    RestoreError::Refused {
        problem: problem.into(),
        advice: advice.into(),
    }
}

impl Plan {
    pub(super) async fn read(
        objects: &Objects,
        wish: Wish,
        on_progress: &OnProgress,
    ) -> Result<Self, RestoreError> {
        let mut damaged_snapshots = Vec::new();
        let names = list_snapshots(objects).await?;
        let (snapshot_name, snapshot) =
            choose_snapshot(objects, &names, wish.at, &mut damaged_snapshots).await?;
        let image = &snapshot.image;
        if let Some(unknown) = wish.topics.iter().find(|name| image.topic(name).is_none()) {
            let mut advice = "--dry-run without --topics lists the topics. For a deleted topic, add --at with a time at which it existed".to_owned();
            let is_former =
                |it: &&SnapshotName| **it < snapshot_name && it.token != snapshot_name.token;
            if let Some(former) = names.iter().rfind(is_former) {
                advice += &format!(
                    ". For a topic of the bucket's former owner, add --at {}",
                    former.time
                );
            }
            let problem = format!("the cluster had no topic {unknown} at the time of the snapshot");
            return Err(refused(problem, advice));
        }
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
            let own = image.configs().get(ResourceType::Topic, &topic.name).iter();
            let own = own.map(|(key, value)| (key.to_string(), value.to_string()));
            let is_uploaded = TopicConfig::resolve(&settings, &own.collect()).is_uploaded()
                && !is_never_uploaded(&topic.name);
            for (number, registration) in topic.iter() {
                planning.push(plan_partition(
                    objects,
                    &wish,
                    &snapshot,
                    topic,
                    number,
                    registration,
                    is_uploaded,
                ));
            }
        }
        on_progress(Progress::Planning(planning.len()));
        let planned = stream::iter(planning).buffered(PARALLEL_PARTITIONS);
        let partitions = planned
            .inspect_ok(|_| on_progress(Progress::Planned))
            .try_collect()
            .await?;
        Ok(Self {
            wish,
            snapshot_name,
            snapshot,
            damaged_snapshots,
            partitions,
        })
    }

    /// The time up to which the metadata and all partitions with a backup are complete; 0 if that is unknown.
    pub fn complete_ms(&self) -> TimestampMs {
        let uploaded = self.partitions.iter().filter(|it| it.is_uploaded);
        let known = uploaded.map(|partition| {
            // It may have had records that were waiting for their first upload.
            let has_none = partition.manifest.is_none() && partition.missing.is_empty();
            if has_none {
                self.snapshot.complete_ms
            } else {
                partition.complete_ms
            }
        });
        known.fold(self.snapshot_name.time, TimestampMs::min)
    }

    /// The metadata of the snapshot, with the chosen topics and manifests.
    pub(super) fn image(&self, now: TimestampMs) -> MetadataImage {
        let mut image = self.snapshot.image.clone();
        let planned: HashMap<Folder, &PlannedPartition> =
            self.partitions.iter().map(|it| (it.folder, it)).collect();
        let mut records = Vec::new();
        for topic in self.snapshot.image.topics().iter() {
            let topic_id = topic.id;
            if !planned.contains_key(&Folder {
                topic_id,
                partition: 0,
            }) {
                records.push(MetadataRecord::RemoveTopic { topic_id });
                // It was left out, not deleted, so its objects stay.
                records.push(MetadataRecord::DeletedUploads {
                    topic_id,
                    deleted_ms: None,
                });
            }
        }
        records.extend(
            self.partitions
                .iter()
                .map(|it| MetadataRecord::PartitionChange(Box::new(it.change(now)))),
        );
        for record in records {
            let replayed = image.replay(&record, &mut MetadataDelta::default());
            replayed.expect("the records are about topics of the image");
        }
        image
    }
}

impl PlannedPartition {
    fn change(&self, now: TimestampMs) -> PartitionChange {
        let manifest = self
            .manifest
            .as_ref()
            .map(|(name, manifest)| manifest.summary(*name));
        let served = manifest.as_ref().filter(|it| !it.is_compacted);
        let uploads = Uploads {
            sequence: self.highest_sequence,
            released_to: served.map_or(0, |it| it.end),
            // Other manifests may have records that this one lacks.
            hold: Hold {
                below_sequence: self.highest_sequence + 1,
                until_ms: now + HOLD_MS,
            },
            manifest,
        };
        PartitionChange {
            topic_id: self.folder.topic_id,
            partition: self.folder.partition,
            uploads: (self.highest_sequence > 0).then(|| Arc::new(uploads)),
            ..PartitionChange::default()
        }
    }
}

/// The oldest first.
async fn list_snapshots(objects: &Objects) -> Result<Vec<SnapshotName>, RestoreError> {
    let listed = objects.list(SNAPSHOTS.into()).await?;
    let mut names: Vec<SnapshotName> = listed
        .iter()
        .filter_map(|it| SnapshotName::parse(&it.name))
        .collect();
    if names.is_empty() {
        return Err(refused(
            "there is no backup at this URL",
            "give the value of remote.log.storage.url that the cluster had, with its prefix",
        ));
    }
    names.sort_unstable();
    Ok(names)
}

async fn choose_snapshot(
    objects: &Objects,
    names: &[SnapshotName],
    at: Option<TimestampMs>,
    damaged: &mut Vec<String>,
) -> Result<(SnapshotName, Snapshot), RestoreError> {
    let earlier = names
        .iter()
        .rev()
        .filter(|name| at.is_none_or(|at| name.time <= at));
    for name in earlier.copied().take(MAX_ATTEMPTS).collect::<Vec<_>>() {
        let fetched = async {
            Ok::<_, FetchError>(Snapshot::decode(&objects.get(name.path(), None).await?)?)
        };
        match if_intact(fetched.await)? {
            Some(snapshot) => return Ok((name, snapshot)),
            None => damaged.push(name.path()),
        }
    }
    Err(match damaged.first() {
        Some(path) => refused(
            format!("{path} and the snapshots before it are damaged"),
            "bring one of them back, for example from an earlier version",
        ),
        None => refused(
            "the bucket has no snapshot from that time or before",
            "choose a later time; snapshots stay for remote.log.delete.delay.ms",
        ),
    })
}

async fn plan_partition(
    objects: &Objects,
    wish: &Wish,
    snapshot: &Snapshot,
    topic: &TopicImage,
    number: i32,
    registration: &PartitionRegistration,
    is_uploaded: bool,
) -> Result<PlannedPartition, StoreError> {
    let folder = Folder {
        topic_id: topic.id,
        partition: number,
    };
    let known = registration
        .uploads()
        .map(|it| Uploads::clone(it))
        .unwrap_or_default();
    let mut listing = Listing::default();
    let mut chosen = Chosen::default();
    // A running cluster may replace a manifest between the listing and the read.
    for _ in 0..2 {
        listing = Listing::of(&objects.list(folder.to_string()).await?);
        chosen = choose_manifest(
            objects,
            wish,
            folder,
            &known,
            &listing,
            registration.deleted_before,
        )
        .await?;
        if chosen.missing.is_empty() {
            break;
        }
    }
    let Chosen { manifest, missing } = chosen;
    let is_current = |name: UploadName| {
        known
            .manifest
            .as_ref()
            .is_none_or(|it| it.name.sequence <= name.sequence)
    };
    let complete_ms = manifest.as_ref().map_or(0, |(name, manifest)| {
        manifest.complete_ms.max(if is_current(*name) {
            snapshot.complete_ms
        } else {
            0
        })
    });
    let offsets = manifest
        .as_ref()
        .map_or(0..0, |(_, manifest)| manifest.start..manifest.end);
    // Offsets that consumers have seen are not given again, as far as they are known.
    let lost_to = known
        .manifest
        .as_ref()
        .filter(|_| manifest.is_none())
        .map_or(0, |it| it.end);
    let start = offsets.start.max(registration.deleted_before).max(lost_to);
    Ok(PlannedPartition {
        name: TopicPartition::new(topic.name.clone(), number),
        folder,
        is_uploaded,
        start,
        end: offsets.end.max(start),
        complete_ms,
        missing: missing
            .into_iter()
            .map(|object| folder.path(object))
            .collect(),
        leader_epoch: listing
            .objects()
            .map(|it| it.upload.leader_epoch)
            .fold(registration.leader_epoch, LeaderEpoch::max),
        highest_sequence: listing.highest_sequence().max(known.sequence),
        manifest,
    })
}

#[derive(Default)]
struct Chosen {
    manifest: Option<(UploadName, Manifest)>,
    missing: Vec<Object>,
}

/// The newest manifest that can be read. If a later one cannot, that counts as missing.
async fn choose_manifest(
    objects: &Objects,
    wish: &Wish,
    folder: Folder,
    known: &Uploads,
    listing: &Listing,
    deleted_before: Offset,
) -> Result<Chosen, StoreError> {
    let committed = known.manifest.as_ref().map(|it| it.name);
    // Up to the sequence of the snapshot, only one manifest counts. Older ones are a last resort.
    let (later, older): (Vec<UploadName>, Vec<UploadName>) = listing
        .names(Kind::Manifest)
        .partition(|name| name.sequence > known.sequence);
    let older = older
        .into_iter()
        .filter(|name| committed.is_some_and(|it| name.sequence < it.sequence));
    let mut chosen = Chosen::default();
    for name in later
        .into_iter()
        .chain(committed)
        .chain(older)
        .take(MAX_ATTEMPTS)
        .collect::<Vec<_>>()
    {
        // A request that has failed for its leader may have left a second manifest with the same sequence.
        let is_rival = |(first, _): &(UploadName, Manifest)| {
            first.sequence > known.sequence
                && (first.sequence, first.leader_epoch) == (name.sequence, name.leader_epoch)
        };
        if !chosen.manifest.as_ref().is_none_or(is_rival) {
            break;
        }
        let worth = |it: &Manifest| (it.entries.iter().all(|entry| listing.has(entry)), it.end);
        match (
            if_intact(objects.manifest(folder, name).await)?,
            &chosen.manifest,
        ) {
            (Some(manifest), Some((_, first))) if worth(first) >= worth(&manifest) => {}
            (Some(manifest), _) => chosen.manifest = Some((name, manifest)),
            (None, _) => chosen.missing.push(Object::new(name, Kind::Manifest)),
        }
    }
    if let Some(at) = wish.at {
        let lowest = committed.map_or(known.sequence + 1, |it| it.sequence);
        for _ in 0..MAX_ATTEMPTS {
            let found = chosen.manifest.as_ref();
            let earlier = found.and_then(|found| replaced_after(at, found, listing));
            let Some(name) = earlier.filter(|it| it.sequence >= lowest) else {
                break;
            };
            let manifest = if_intact(objects.manifest(folder, name).await)?;
            match manifest.filter(|it| it.entries.iter().all(|entry| listing.has(entry))) {
                Some(manifest) => chosen.manifest = Some((name, manifest)),
                None => break,
            }
        }
    }
    let entries = chosen
        .manifest
        .iter()
        .flat_map(|(_, manifest)| &manifest.entries);
    for entry in entries.filter(|entry| entry.end > deleted_before && !listing.has(entry)) {
        let before = chosen.missing.len();
        chosen.missing.extend(listing.missing(entry));
        if chosen.missing.len() == before {
            // One of its parts has the wrong size.
            chosen.missing.push(Object::new(entry.name, Kind::Part(0)));
        }
    }
    Ok(chosen)
}

/// The last manifest before a compacted log was uploaded again, if that was after `at`. It is held if the log
/// had lost records.
fn replaced_after(
    at: TimestampMs,
    (name, manifest): &(UploadName, Manifest),
    listing: &Listing,
) -> Option<UploadName> {
    let first = manifest.entries.first();
    let is_later = manifest.is_compacted && first.is_none_or(|it| it.uploaded_ms > at);
    let sequence = first.map_or(name.sequence, |it| it.name.sequence);
    let mut names = listing.names(Kind::Manifest);
    names.find(|it| it.sequence < sequence).filter(|_| is_later)
}
