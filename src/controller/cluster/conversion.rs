//! Converts the metadata of releases 0.1 to 0.5 to the lowest level of `klamm.version` that this release runs
//! (decision 78).
//!
//! Invariant: the conversion is the first decision of a controller, so no other one sees a lower level. It does not
//! wait for any broker, because the nodes of those releases cannot connect to this one.

use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use klamm_base::config::{Overrides, TopicConfig};
use klamm_base::metadata::features::LOWEST_KLAMM_VERSION;
use klamm_base::metadata::{
    ConfigResource, MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, Replicas,
    ResourceType,
};

use super::own_level::level_record;
use crate::{ClusterSettings, Controller, Decision};

impl Controller {
    /// Converts metadata below the lowest level, and sets that level last. If only a part of the records is
    /// committed, the next controller writes the rest.
    pub(crate) fn convert_metadata(&mut self, draft: &MetadataImage) -> Decision<()> {
        let level = draft.klamm_version();
        debug_assert!(level < LOWEST_KLAMM_VERSION);
        tracing::info!(level, "converting the metadata of an earlier release");
        self.because("the metadata was written by an earlier release");
        let mut records = Vec::new();
        if level < 1 {
            records.extend(forget_last_leaders(draft));
        }
        let mut switch = vec![level_record(LOWEST_KLAMM_VERSION)];
        if level < 2 {
            // Before the level, or it would count as the choice of a user.
            switch.splice(..0, forget_first_min_isr(draft));
            records.extend(self.keep_min_isrs(draft, &switch));
            records.extend(self.separate_producer_ids(draft));
        }
        records.extend(switch);
        Decision::divisible(records, ())
    }

    /// Stores `min.insync.replicas` for the topics that would need more replicas in sync after the
    /// `switch`. An upgrade must not stop their producers.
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

/// A last known leader of level 0 has proven nothing, so it must not count as a member of the last known ELR.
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
