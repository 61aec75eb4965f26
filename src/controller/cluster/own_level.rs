//! Raises `klamm.version` when every node supports a higher level. An upgrade then needs no command.

use klamm_base::metadata::features::{KLAMM_VERSION, supported};
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionChange, Replicas};

/// The records that raise the level, if all brokers support a higher one. A stopped broker counts: it
/// may return with its old binary.
pub(crate) fn raise_own_level(draft: &MetadataImage) -> Option<Vec<MetadataRecord>> {
    let brokers = draft.brokers().values();
    let levels = brokers.map(|broker| broker.features.get(KLAMM_VERSION).map_or(0, |f| f.max));
    let level = levels.min()?.min(supported(KLAMM_VERSION).max);
    (level > draft.klamm_version()).then(|| level_records(draft, level))
}

/// Sets the level. A last known leader of level 0 has proven nothing, so level 1 starts without it.
pub(super) fn level_records(draft: &MetadataImage, level: i16) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    let is_first = draft.klamm_version() == 0;
    for topic in draft.topics().iter_by_id().filter(|_| is_first) {
        let named = topic.iter().filter(|(_, p)| !p.last_known_elr().is_empty());
        records.extend(named.map(|(partition, _)| {
            MetadataRecord::PartitionChange(Box::new(PartitionChange {
                topic_id: topic.id,
                partition,
                last_known_elr: Some(Replicas::new()),
                ..Default::default()
            }))
        }));
    }
    let name = KLAMM_VERSION.into();
    records.push(MetadataRecord::FeatureLevel { name, level });
    records
}
