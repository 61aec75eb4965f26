//! What changed between two images.
//!
//! A delta has only ids and names; the images have the states. A topic in `topics` is new if the
//! old image lacks it, and deleted if the new image lacks it. A delta may list unchanged things,
//! but never omits a changed one.

use std::collections::{BTreeMap, BTreeSet};

use super::configs::ConfigResource;
use super::image::MetadataImage;
use super::trash::ALL_TOPICS;
use crate::ids::{BrokerId, TopicId};

/// The partitions of one topic that were created or changed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TopicDelta {
    pub partitions: BTreeSet<i32>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MetadataDelta {
    /// Topics that were created or deleted, or have changed partitions.
    pub topics: BTreeMap<TopicId, TopicDelta>,
    /// Topics that a record has deleted. A snapshot may lack a topic for other reasons, too: after a
    /// recovery from older metadata.
    pub deleted_topics: BTreeSet<TopicId>,
    /// The state of a mirror counts as a part of its topic's configuration.
    pub configs: BTreeSet<ConfigResource>,
    /// Brokers whose registration has changed, or that begin or cease to leave.
    pub brokers: BTreeSet<BrokerId>,
    pub features: bool,
    pub defaults: bool,
    /// The former retention of all topics.
    pub former_defaults: bool,
    pub producer_ids: bool,
    /// The name of a topic, or a restore: the offsets of groups may belong elsewhere.
    pub names: bool,
    /// ACLs, credentials, quotas or delegation tokens.
    pub access: bool,
    /// Another controller became active.
    pub controller: bool,
}

impl MetadataDelta {
    /// Compares two images. Used for the first image, and when a snapshot replaced the records.
    pub fn between(old: &MetadataImage, new: &MetadataImage) -> Self {
        let mut delta = Self {
            features: old.features != new.features,
            defaults: old.defaults != new.defaults || old.bucket.claim() != new.bucket.claim(),
            access: old.access != new.access,
            names: !old.trash.has_same_renamings(&new.trash) || old.restores != new.restores,
            former_defaults: old.trash.former_retention(ALL_TOPICS)
                != new.trash.former_retention(ALL_TOPICS),
            producer_ids: old.next_producer_id() != new.next_producer_id(),
            controller: old.claim_epoch() != new.claim_epoch(),
            ..Self::default()
        };
        for topic in old
            .topics()
            .iter_by_id()
            .filter(|t| new.topics().by_id(t.id).is_none())
        {
            delta.topics.insert(topic.id, TopicDelta::default());
        }
        for topic in new.topics().iter_by_id() {
            let before = old.topics().by_id(topic.id);
            let changed: BTreeSet<i32> = topic
                .iter()
                .filter(|(index, partition)| {
                    before.and_then(|b| b.partition(*index)) != Some(*partition)
                })
                .map(|(index, _)| index)
                .collect();
            if old.links().mirror(topic.id) != new.links().mirror(topic.id)
                || old.restore_of(topic.id) != new.restore_of(topic.id)
                || old.trash.former_retention(topic.id) != new.trash.former_retention(topic.id)
            {
                delta
                    .configs
                    .insert(ConfigResource::topic(topic.name.clone()));
            }
            delta.names |= before.is_some_and(|it| it.name != topic.name);
            if !changed.is_empty() || before.is_none() {
                delta.topics.insert(
                    topic.id,
                    TopicDelta {
                        partitions: changed,
                    },
                );
            }
        }
        for (a, b) in [(old, new), (new, old)] {
            let differing = a
                .configs()
                .iter()
                .filter(|(resource, map)| b.configs().get(resource.kind, &resource.name) != *map);
            delta
                .configs
                .extend(differing.map(|(resource, _)| resource));
            delta.brokers.extend(
                a.brokers()
                    .iter()
                    .filter(|(id, broker)| b.broker(**id) != Some(broker))
                    .map(|(id, _)| *id),
            );
            let leaving = &a.balance().state().leaving;
            delta
                .brokers
                .extend(leaving.difference(&b.balance().state().leaving));
        }
        delta
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}
