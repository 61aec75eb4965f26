//! Clears eligible leader replicas (ELRs), which depend on `min.insync.replicas` (KIP-966).

use klamm_base::metadata::{MetadataRecord, PartitionChange, PartitionRegistration, TopicImage};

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
