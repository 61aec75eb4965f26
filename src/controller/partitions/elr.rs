//! Clears eligible leader replicas (ELRs), which depend on `min.insync.replicas` (KIP-966).

use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use klamm_base::metadata::{
    MetadataDelta, MetadataImage, MetadataRecord, PartitionChange, PartitionRegistration,
    ResourceType, TopicImage,
};

use crate::Controller;

impl Controller {
    /// Clears the ELRs in `draft` if a decision has lowered the default of `min.insync.replicas` from
    /// `before`. The records must be committed with that decision. Besides a change of the key, the
    /// restart or the removal of a node can lower the default.
    pub(crate) fn clear_outdated_elrs(
        &self,
        draft: &mut MetadataImage,
        before: MinIsr,
    ) -> Vec<MetadataRecord> {
        let mut records = Vec::new();
        if !self
            .topic_defaults
            .min_insync_replicas
            .is_weaker_than(before)
        {
            return records;
        }
        let inherits = |topic: &&TopicImage| {
            let own = draft.configs().get(ResourceType::Topic, &topic.name);
            !own.contains_key(MIN_INSYNC_REPLICAS)
        };
        let topics = draft.topics().iter_by_id().map(|topic| &**topic);
        clear_elrs(topics.filter(inherits), has_isr, &mut records);
        for record in &records {
            let replayed = draft.replay(record, &mut MetadataDelta::default());
            replayed.expect("a partition with an ISR needs no ELR");
        }
        records
    }
}

/// Whether the ELR depends on `min.insync.replicas`.
pub(crate) fn has_isr(partition: &PartitionRegistration) -> bool {
    !partition.isr.is_empty()
}

/// Clears the ELRs of the partitions of these topics for which `concerns` returns true.
pub(crate) fn clear_elrs<'a>(
    topics: impl Iterator<Item = &'a TopicImage>,
    concerns: impl Fn(&PartitionRegistration) -> bool,
    records: &mut Vec<MetadataRecord>,
) {
    for topic in topics {
        for (index, partition) in topic
            .iter()
            .filter(|(_, p)| !p.elr().is_empty() || !p.last_known_elr().is_empty())
            .filter(|(_, p)| concerns(p))
        {
            records.push(MetadataRecord::PartitionChange(Box::new(PartitionChange {
                topic_id: topic.id,
                partition: index,
                elr: (!partition.elr().is_empty()).then(Default::default),
                last_known_elr: (!partition.last_known_elr().is_empty()).then(Default::default),
                ..Default::default()
            })));
        }
    }
}
