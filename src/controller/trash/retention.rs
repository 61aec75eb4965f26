//! Notes the retention before each change that removes more records.

use std::collections::BTreeSet;

use crate::{Controller, overrides};
use klamm_base::config::TopicConfig;
use klamm_base::config::retention::{CLEANUP_POLICY, RETENTION_BYTES, RETENTION_MS, Retention};
use klamm_base::coordinator_topics;
use klamm_base::ids::TopicId;
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::trash::{ALL_TOPICS, FormerRetention, TrashRecord};
use klamm_base::metadata::{MetadataImage, MetadataRecord, ResourceType, TopicImage};

impl Controller {
    pub(crate) fn retention_of(&self, image: &MetadataImage, topic: &TopicImage) -> Retention {
        let own = overrides(image.configs().get(ResourceType::Topic, &topic.name));
        Retention::of(&TopicConfig::resolve(&self.settings, &own))
    }

    /// The records that must be in one batch with a decision, whose `records` have turned `before` into `after`.
    pub(crate) fn note_retention(
        &self,
        before: &MetadataImage,
        after: &MetadataImage,
        records: &[MetadataRecord],
    ) -> Vec<MetadataRecord> {
        let mut notes = Vec::new();
        if records.is_empty() || after.klamm_version() < KLAMM_VERSION_0_7 {
            return notes;
        }
        let (noted, default) = (after.trash().default_retention(), self.default_retention);
        if noted != Some(default) {
            notes.push(MetadataRecord::Trash(TrashRecord::DefaultRetention(
                default,
            )));
            notes.extend(
                noted.and_then(|noted| self.note_change(after, ALL_TOPICS, noted, default)),
            );
        }
        let names = records.iter().filter_map(|record| match record {
            MetadataRecord::Config { resource, key, .. }
                if resource.kind == ResourceType::Topic
                    && [RETENTION_MS, RETENTION_BYTES, CLEANUP_POLICY].contains(&&**key) =>
            {
                Some(&resource.name)
            }
            _ => None,
        });
        for topic in BTreeSet::from_iter(names)
            .into_iter()
            .filter_map(|name| after.topic(name))
        {
            // A mirror deletes what its source deletes.
            let is_exempt = coordinator_topics::content(&topic.name).is_some()
                || after.active_mirror(&topic.name).is_some();
            if let Some(earlier) = before.topic_by_id(topic.id).filter(|_| !is_exempt) {
                let (old, new) = (
                    self.retention_of(before, earlier),
                    self.retention_of(after, topic),
                );
                notes.extend(self.note_change(after, topic.id, old, new));
            }
        }
        notes
    }

    fn note_change(
        &self,
        image: &MetadataImage,
        topic_id: TopicId,
        old: Retention,
        new: Retention,
    ) -> Option<MetadataRecord> {
        if !self.has_trash(image) || !new.removes_more_than(old) {
            return None;
        }
        let first = image.trash().former_retention(topic_id);
        let first = first.map(|it| it.retention.or(old));
        let former = Some(FormerRetention {
            retention: first.filter(|it| new.removes_more_than(*it)).unwrap_or(old),
            until_ms: self.wall_ms,
        });
        Some(MetadataRecord::Trash(TrashRecord::FormerRetention {
            topic_id,
            former,
        }))
    }
}
