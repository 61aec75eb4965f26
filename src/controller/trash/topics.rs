//! Moves topics into the trash and out of it.
//!
//! Invariant: the trash has at most [`MAX_PARTITIONS`], besides the topics of the latest deletion and those that a
//! restore reads.

use std::sync::Arc;

use crate::Controller;
use klamm_base::coordinator_topics;
use klamm_base::ids::{TimestampMs, TopicId};
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::restores::RestoreOrigin;
use klamm_base::metadata::trash::{FormerName, Renaming, TrashRecord};
use klamm_base::metadata::{MetadataImage, MetadataRecord, TopicImage};
use klamm_base::topic_name::trash_name;

/// Each one has a log, and is replicated.
pub(super) const MAX_PARTITIONS: usize = 5000;
/// A topic keeps this many former names. Only open transactions need the earlier ones.
const MAX_FORMER_NAMES: usize = 8;

impl Controller {
    pub(crate) fn has_trash(&self, draft: &MetadataImage) -> bool {
        draft.klamm_version() >= KLAMM_VERSION_0_7 && self.config.log_upkeep.trash_retention_ms > 0
    }

    /// The records that delete these topics.
    pub(crate) fn discard(
        &mut self,
        draft: &MetadataImage,
        topics: &[&TopicImage],
        now: TimestampMs,
    ) -> Vec<MetadataRecord> {
        let (mut records, mut added) = (Vec::new(), 0);
        for topic in topics {
            if self.has_trash(draft) && is_worth_keeping(draft, topic) {
                records.extend(into_trash(draft, topic, now, false));
                added += topic.partitions.len();
            } else {
                records.push(MetadataRecord::RemoveTopic { topic_id: topic.id });
            }
        }
        let evicted = over_limit(draft, added);
        if !evicted.is_empty() {
            self.because(format!(
                "the trash is limited to {MAX_PARTITIONS} partitions"
            ));
        }
        let evicted = evicted.into_iter();
        records.extend(evicted.map(|topic_id| MetadataRecord::RemoveTopic { topic_id }));
        records
    }
}

/// A coordinator cannot go back to a former log, and an incomplete copy must not hide its original.
fn is_worth_keeping(draft: &MetadataImage, topic: &TopicImage) -> bool {
    let running = draft.restore_of(topic.id).filter(|it| !it.is_complete());
    coordinator_topics::content(&topic.name).is_none()
        && running.is_none_or(|it| matches!(it.origin, RestoreOrigin::Trash { .. }))
}

/// The oldest topics, which make room for `added` partitions.
fn over_limit(draft: &MetadataImage, added: usize) -> Vec<TopicId> {
    let sizes = draft
        .trashed_topics()
        .map(|(topic, _)| topic.partitions.len());
    let mut total = added + sizes.sum::<usize>();
    if added == 0 || total <= MAX_PARTITIONS {
        return Vec::new();
    }
    let mut all = Vec::from_iter(draft.trashed_topics());
    all.sort_by_key(|(_, renaming)| renaming.since_ms);
    let mut evicted = Vec::new();
    for (topic, _) in all
        .into_iter()
        .filter(|(it, _)| !draft.is_source_of_restore(it.id))
    {
        if total <= MAX_PARTITIONS {
            break;
        }
        total -= topic.partitions.len();
        evicted.push(topic.id);
    }
    evicted
}

pub(crate) fn into_trash(
    draft: &MetadataImage,
    topic: &TopicImage,
    now: TimestampMs,
    is_replaced: bool,
) -> [MetadataRecord; 2] {
    // The time tells the deleted topics of a name apart.
    let namesakes = draft.trash().formerly_named(&topic.name);
    let now = namesakes.fold(now, |now, (_, until_ms)| now.max(until_ms + 1));
    let earlier = draft.trash().renaming(topic.id);
    let mut former_names = earlier.map_or_else(Vec::new, |it| it.former_names.clone());
    former_names.retain(|it| it.name != topic.name);
    former_names.drain(..former_names.len().saturating_sub(MAX_FORMER_NAMES - 1));
    former_names.push(FormerName {
        name: topic.name.clone(),
        until_ms: now,
    });
    let renaming = Renaming {
        former_names,
        since_ms: now,
        is_replaced,
        was_name_reused: false,
    };
    renamed(topic.id, &trash_name(&topic.name, topic.id), renaming)
}

pub(crate) fn out_of_trash(
    topic_id: TopicId,
    deleted: &Renaming,
    name: &str,
    now: TimestampMs,
) -> [MetadataRecord; 2] {
    let renaming = Renaming {
        former_names: deleted.former_names.clone(),
        since_ms: now.max(deleted.since_ms + 1),
        ..Renaming::default()
    };
    renamed(topic_id, name, renaming)
}

fn renamed(topic_id: TopicId, name: &str, renaming: Renaming) -> [MetadataRecord; 2] {
    let (name, renaming) = (name.into(), Some(Arc::new(renaming)));
    [
        TrashRecord::Rename { topic_id, name },
        TrashRecord::Renaming { topic_id, renaming },
    ]
    .map(MetadataRecord::Trash)
}
