//! Raises `klamm.version` when every node supports a higher level. An upgrade then needs no command.

use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use klamm_base::config::{Overrides, TopicConfig};
use klamm_base::metadata::features::{KLAMM_VERSION, supported};
use klamm_base::metadata::{
    ConfigResource, MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, Replicas,
    ResourceType,
};

use crate::{ClusterSettings, Controller};

/// The level that all brokers support, if it is above the current one. A stopped broker counts: it may
/// return with its old binary.
pub(crate) fn higher_level(draft: &MetadataImage) -> Option<i16> {
    let brokers = draft.brokers().values();
    let levels = brokers.map(|broker| broker.features.get(KLAMM_VERSION).map_or(0, |f| f.max));
    let level = levels.min()?.min(supported(KLAMM_VERSION).max);
    (level > draft.klamm_version()).then_some(level)
}

impl Controller {
    /// Converts the metadata, and sets the level. If only a part of the records is committed, the next
    /// controller writes the rest.
    pub(crate) fn level_records(
        &mut self,
        draft: &MetadataImage,
        level: i16,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if draft.klamm_version() < 1 {
            records.extend(forget_last_leaders(draft));
        }
        let name = KLAMM_VERSION.into();
        let mut switch = vec![MetadataRecord::FeatureLevel { name, level }];
        if draft.klamm_version() < 2 && level >= 2 {
            // Before the level, or it would count as the choice of a user.
            switch.splice(..0, forget_first_min_isr(draft));
            records.extend(self.keep_min_isrs(draft, &switch));
            records.extend(self.separate_producer_ids(draft));
        }
        records.extend(switch);
        records
    }

    /// Stores `min.insync.replicas` for the topics that would need more replicas in sync after the
    /// `switch` to level 2. An upgrade must not stop their producers.
    fn keep_min_isrs(
        &self,
        draft: &MetadataImage,
        switch: &[MetadataRecord],
    ) -> Vec<MetadataRecord> {
        let mut switched = draft.clone();
        for record in switch {
            let replayed = switched.replay(record, &mut MetadataDelta::default());
            replayed.expect("levels and configurations always apply");
        }
        let settings = ClusterSettings::of(self.node_id, &self.started_with, &switched).settings;
        let after: MinIsr = TopicConfig::resolve(&settings, &Overrides::new()).min_insync_replicas;
        let before: MinIsr = self.topic_defaults.min_insync_replicas;
        let kept = draft.topics().iter_by_id().filter_map(|topic| {
            let own = draft.configs().get(ResourceType::Topic, &topic.name);
            // The fewest, so that a topic gets the new default if its replicas are being raised.
            let replicas = topic
                .partitions
                .iter()
                .map(|p| p.settled_replicas())
                .min()?;
            let changes = before.required(replicas) != after.required(replicas);
            (changes && !own.contains_key(MIN_INSYNC_REPLICAS)).then(|| MetadataRecord::Config {
                resource: ConfigResource::topic(topic.name.clone()),
                key: MIN_INSYNC_REPLICAS.into(),
                value: Some(before.value(replicas).to_string().into()),
            })
        });
        kept.collect()
    }
}

/// A last known leader of level 0 has proven nothing, so level 1 starts without it.
fn forget_last_leaders(draft: &MetadataImage) -> impl Iterator<Item = MetadataRecord> {
    draft.topics().iter_by_id().flat_map(|topic| {
        let named = topic.iter().filter(|(_, p)| !p.last_known_elr().is_empty());
        named.map(|(partition, _)| {
            MetadataRecord::PartitionChange(Box::new(PartitionChange {
                topic_id: topic.id,
                partition,
                last_known_elr: Some(Replicas::new()),
                ..Default::default()
            }))
        })
    })
}

/// Before level 2, the first start stored `min.insync.replicas=1` for all brokers, and that value
/// counted as not chosen.
fn forget_first_min_isr(draft: &MetadataImage) -> Option<MetadataRecord> {
    let stored = draft.configs().get(ResourceType::Broker, "");
    let value = stored.get(MIN_INSYNC_REPLICAS)?;
    (value.trim() == "1").then(|| MetadataRecord::Config {
        resource: ConfigResource::new(ResourceType::Broker, ""),
        key: MIN_INSYNC_REPLICAS.into(),
        value: None,
    })
}
