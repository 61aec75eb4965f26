//! What the bucket can bring back: its restore points, and the topics that only they have.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;

use super::RestoreError;
use super::snapshots::{first_intact, read_catalog};
use crate::catalog::Catalog;
use crate::fetch::if_intact;
use crate::format::names::{SnapshotKind, SnapshotName};
use crate::store::Objects;
use klamm_base::coordinator_topics;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::{MetadataImage, TopicImage};
use klamm_protocol::backup::{DeletedTopic, ListBackupsResponse, ListedPoint};

/// The most snapshots that are read for one list. The topics that were deleted last come first.
const MAX_READS: usize = 200;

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
    Ok(ListBackupsResponse {
        points: points.collect(),
        deleted_topics: deleted_topics(objects, &catalog, present.as_deref()).await?,
        ..ListBackupsResponse::default()
    })
}

/// The last time for which a restore takes this snapshot.
pub(super) fn last_time(catalog: &Catalog, name: SnapshotName) -> TimestampMs {
    let names = catalog.up_to(None);
    let next = names.iter().take_while(|it| **it != name).last();
    next.map_or(name.time, |it| (it.time - 1).max(name.time))
}

/// In the order of their names. Reads only the snapshots around each deletion.
pub(super) async fn deleted_topics(
    objects: &Objects,
    catalog: &Catalog,
    present: Option<&MetadataImage>,
) -> Result<Vec<DeletedTopic>, RestoreError> {
    let names = catalog.up_to(None);
    let (_, newest) = first_intact(objects, &names, &mut Vec::new()).await?;
    let present = present.unwrap_or(&newest.image);
    // The topics that are looked for, by the index of the next snapshot that may have them.
    let mut wanted: BTreeMap<usize, Vec<TopicId>> = BTreeMap::new();
    for (id, time) in present.bucket().deleted_topics() {
        let first = names.iter().position(|it| time == 0 || it.time <= time);
        first
            .into_iter()
            .for_each(|at| wanted.entry(at).or_default().push(id));
    }
    let is_last_of_history = |at: &usize| {
        *at == 0 || names[at - 1].token != names[*at].token || catalog.is_held(names[*at])
    };
    for at in (0..names.len()).filter(is_last_of_history) {
        wanted.entry(at).or_default();
    }
    let mut found: HashMap<TopicId, DeletedTopic> = HashMap::new();
    for _ in 0..MAX_READS {
        let Some((at, ids)) = wanted.pop_first().filter(|(at, _)| *at < names.len()) else {
            break;
        };
        let image = if_intact(objects.snapshot(names[at]).await)?.map(|it| it.image);
        // A restore that was given up must not hide its original.
        let gone = image.iter().flat_map(|image| {
            let topics = image.topics().iter();
            topics.filter(|it| !image.is_being_restored(it.id))
        });
        let gone = gone.filter(|it| {
            present.topic_by_id(it.id).is_none() && coordinator_topics::content(&it.name).is_none()
        });
        let is_wanted: HashSet<&TopicId> = ids.iter().collect();
        for topic in gone.filter(|it| is_wanted.contains(&it.id) || is_last_of_history(&at)) {
            found
                .entry(topic.id)
                .or_insert_with(|| described(topic, last_time(catalog, names[at])));
        }
        // Otherwise, the topic is found, or did not exist yet.
        let was_deleted = |id: &&TopicId| {
            image
                .as_ref()
                .is_none_or(|it| it.bucket().deleted_at(**id).is_some())
        };
        let earlier: Vec<TopicId> = ids.iter().filter(was_deleted).copied().collect();
        if !earlier.is_empty() {
            wanted.entry(at + 1).or_default().extend(earlier);
        }
    }
    let mut found: Vec<DeletedTopic> = found.into_values().collect();
    found.sort_unstable_by(|a, b| (&a.name, a.last_seen_ms).cmp(&(&b.name, b.last_seen_ms)));
    Ok(found)
}

fn described(topic: &TopicImage, last_seen_ms: TimestampMs) -> DeletedTopic {
    let manifests = topic
        .iter()
        .filter_map(|(_, it)| it.uploads()?.manifest.as_ref());
    DeletedTopic {
        name: topic.name.to_string(),
        partitions: topic.iter().count() as i32,
        bytes: manifests.map(|it| it.bytes).sum(),
        last_seen_ms,
    }
}
