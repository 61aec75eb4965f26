//! What the bucket can bring back: its restore points, and the topics that the cluster no longer has.

use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::RestoreError;
use super::snapshots::{first_intact, read_catalog};
use crate::catalog::Catalog;
use crate::changes::config_of;
use crate::fetch::if_intact;
use crate::format::ending::EndedPartition;
use crate::format::names::{CHECKS, Check, SnapshotKind, SnapshotName, topic_folder};
use crate::store::{Objects, StoreError};
use klamm_base::config::Settings;
use klamm_base::coordinator_topics;
use klamm_base::ids::{NO_LEADER, TimestampMs, TopicId};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_base::tasks::try_join_all;
use klamm_controller::ClusterSettings;
use klamm_protocol::backup::{DeletedTopic, ListBackupsResponse, ListedPoint};

const MAX_READ_ENDINGS: usize = 64;

/// A topic that was deleted, left out of a restore, or lost with the metadata.
#[derive(Clone, Debug)]
pub struct AbsentTopic {
    pub id: TopicId,
    pub name: String,
    pub partitions: usize,
    pub bytes: i64,
    /// The time for `--at` that names it.
    pub last_seen_ms: TimestampMs,
    pub is_whole: bool,
    /// The last snapshot that has it; `None` if the metadata describes it.
    pub snapshot: Option<SnapshotName>,
}

/// `present` is the metadata of the running cluster.
pub(super) async fn list(
    objects: &Objects,
    present: Option<Arc<MetadataImage>>,
) -> Result<ListBackupsResponse, RestoreError> {
    let catalog = read_catalog(objects).await?;
    let token = catalog.names().last().map(|it| it.token);
    let points = catalog.points().map(|name| ListedPoint {
        time_ms: name.time,
        // The present owner deletes the objects of the topics that it has taken over.
        is_complete: name.kind == SnapshotKind::Point && Some(name.token) == token,
        is_of_former_owner: Some(name.token) != token,
    });
    let present = match present {
        Some(image) => image,
        None => Arc::new(
            first_intact(objects, &catalog.up_to(None), &mut Vec::new())
                .await?
                .1
                .image,
        ),
    };
    let mut absent = absent_topics(objects, &catalog, &present).await?;
    read_endings(objects, &mut absent).await?;
    if let Some(newest) = catalog.up_to(None).first() {
        let trashed = present.trashed_topics();
        absent.extend(trashed.map(|(topic, _)| in_snapshot(&present, topic, &catalog, *newest)));
        absent.sort_by(|a, b| (&a.name, a.last_seen_ms).cmp(&(&b.name, b.last_seen_ms)));
    }
    let deleted = absent.into_iter().map(|topic| DeletedTopic {
        name: topic.name,
        partitions: topic.partitions as i32,
        bytes: topic.bytes,
        last_seen_ms: topic.last_seen_ms,
        is_whole: topic.is_whole,
    });
    Ok(ListBackupsResponse {
        points: points.collect(),
        deleted_topics: deleted.collect(),
        ..ListBackupsResponse::default()
    })
}

/// Corrects the newest deleted topics that the metadata does not call whole. It knows no outcomes of transactions.
async fn read_endings(objects: &Objects, absent: &mut [AbsentTopic]) -> Result<(), StoreError> {
    let doubtful = absent
        .iter_mut()
        .filter(|it| !it.is_whole && it.snapshot.is_none());
    let mut doubtful = Vec::from_iter(doubtful);
    doubtful.sort_by_key(|topic| Reverse(topic.last_seen_ms));
    doubtful.truncate(MAX_READ_ENDINGS);
    let reads = doubtful
        .iter()
        .map(|it| objects.ending(it.id, it.last_seen_ms));
    let endings = try_join_all(Vec::from_iter(reads)).await?;
    for (topic, ending) in doubtful.into_iter().zip(endings) {
        if let Some(ending) = ending.filter(|it| it.is_whole(topic.partitions)) {
            topic.is_whole = true;
            topic.bytes = ending.partitions.values().map(EndedPartition::bytes).sum();
        }
    }
    Ok(())
}

/// When the owner has last found its backup complete. `None` if it does not note that, like release 0.5.
pub(super) async fn last_check(objects: &Objects) -> Result<Option<Check>, StoreError> {
    let listed = objects.list(CHECKS.into()).await?;
    Ok(listed.iter().filter_map(|it| Check::parse(&it.name)).max())
}

/// The last time for which a restore takes this snapshot.
pub(super) fn last_time(catalog: &Catalog, name: SnapshotName) -> TimestampMs {
    let names = catalog.up_to(None);
    let next = names.iter().take_while(|it| **it != name).last();
    next.map_or(name.time, |it| (it.time - 1).max(name.time))
}

/// In the order of their names and times.
pub(super) async fn absent_topics(
    objects: &Objects,
    catalog: &Catalog,
    present: &MetadataImage,
) -> Result<Vec<AbsentTopic>, StoreError> {
    let described = present
        .bucket()
        .restorable_topics()
        .map(|(id, topic)| AbsentTopic {
            id,
            name: topic.name.to_string(),
            partitions: topic.partitions.len(),
            bytes: topic.bytes(),
            last_seen_ms: topic.deleted_ms,
            is_whole: topic.is_whole(),
            snapshot: None,
        });
    let mut all: Vec<AbsentTopic> = described.collect();
    for topic in in_snapshots(objects, catalog, present).await? {
        // The last snapshots of a former owner outlast the objects of a topic that has come back since.
        let is_erased = topic.bytes > 0
            && objects
                .list_some(topic_folder(topic.id), 1)
                .await?
                .is_empty();
        if !is_erased {
            all.push(topic);
        }
    }
    all.sort_by(|a, b| (&a.name, a.last_seen_ms).cmp(&(&b.name, b.last_seen_ms)));
    Ok(all)
}

/// The absent topics that the metadata does not describe. Reads only the snapshots around each deletion, and the last
/// one of each owner.
async fn in_snapshots(
    objects: &Objects,
    catalog: &Catalog,
    present: &MetadataImage,
) -> Result<Vec<AbsentTopic>, StoreError> {
    let names = catalog.up_to(None);
    let is_described = |id: TopicId| present.bucket().restorable_topic(id).is_some();
    // The topics that are looked for, by the index of the next snapshot that may have them.
    let mut wanted: BTreeMap<usize, Vec<TopicId>> = BTreeMap::new();
    for (id, time) in present
        .bucket()
        .deleted_topics()
        .filter(|(id, _)| !is_described(*id))
    {
        if let Some(index) = names.iter().position(|it| time == 0 || it.time <= time) {
            wanted.entry(index).or_default().push(id);
        }
    }
    let is_last_of_history = |index: &usize| {
        *index == 0
            || names[index - 1].token != names[*index].token
            || catalog.is_held(names[*index])
    };
    for index in (0..names.len()).filter(is_last_of_history) {
        wanted.entry(index).or_default();
    }
    let mut found: HashMap<TopicId, AbsentTopic> = HashMap::new();
    while let Some((index, ids)) = wanted.pop_first().filter(|(index, _)| *index < names.len()) {
        let image = if_intact(objects.snapshot(names[index]).await)?.map(|it| it.image);
        // A restore that was given up must not hide its original.
        let gone = image.iter().flat_map(|image| {
            let topics = image.topics().iter_by_id();
            let settings = ClusterSettings::of(NO_LEADER, &Settings::default(), image).settings;
            let topics = topics.map(move |it| (image, it));
            topics.filter(move |(_, it)| {
                let has_uploads = it.iter().any(|(_, it)| it.uploads().is_some());
                !image.is_being_restored(it.id)
                    && (has_uploads || config_of(&settings, image, &it.name).is_uploaded())
            })
        });
        let gone = gone.filter(|(_, topic)| {
            present.topic_by_id(topic.id).is_none()
                && !is_described(topic.id)
                && coordinator_topics::content(&topic.name).is_none()
        });
        let is_wanted: HashSet<&TopicId> = ids.iter().collect();
        for (image, topic) in
            gone.filter(|(_, it)| is_wanted.contains(&it.id) || is_last_of_history(&index))
        {
            found
                .entry(topic.id)
                .or_insert_with(|| in_snapshot(image, topic, catalog, names[index]));
        }
        // Otherwise, the topic is found, or did not exist yet.
        let was_deleted = |id: &&TopicId| {
            image
                .as_ref()
                .is_none_or(|it| it.bucket().deleted_at(**id).is_some())
        };
        let earlier: Vec<TopicId> = ids.iter().filter(was_deleted).copied().collect();
        if !earlier.is_empty() {
            wanted.entry(index + 1).or_default().extend(earlier);
        }
    }
    Ok(found.into_values().collect())
}

fn in_snapshot(
    image: &MetadataImage,
    topic: &TopicImage,
    catalog: &Catalog,
    snapshot: SnapshotName,
) -> AbsentTopic {
    let manifests = topic
        .iter()
        .filter_map(|(_, it)| it.uploads()?.manifest.as_ref());
    let deleted = image
        .trash()
        .renaming(topic.id)
        .filter(|_| topic.is_in_trash());
    let deleted_ms = deleted.map(|it| it.since_ms);
    let has_all = |point: SnapshotName| {
        point.kind == SnapshotKind::Point && deleted_ms.is_some_and(|it| it < point.time)
    };
    AbsentTopic {
        id: topic.id,
        name: image.shown_name(topic).to_string(),
        partitions: topic.partitions.len(),
        bytes: manifests.map(|it| it.bytes).sum(),
        last_seen_ms: deleted_ms.unwrap_or_else(|| last_time(catalog, snapshot)),
        is_whole: catalog.back_from(snapshot).any(has_all),
        snapshot: Some(snapshot),
    }
}
