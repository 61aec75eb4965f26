//! Raises `klamm.version` when every node supports a higher level. An upgrade then needs no command.

use klamm_base::metadata::features::{KLAMM_VERSION, supported};
use klamm_base::metadata::{MetadataImage, MetadataRecord};

/// The level that all brokers support, if it is above the current one. A stopped broker counts: it may
/// return with its old binary.
pub(crate) fn higher_level(draft: &MetadataImage) -> Option<i16> {
    let brokers = draft.brokers().values();
    let levels = brokers.map(|broker| broker.features.get(KLAMM_VERSION).map_or(0, |f| f.max));
    let level = levels.min()?.min(supported(KLAMM_VERSION).max);
    (level > draft.klamm_version()).then_some(level)
}

pub(crate) fn level_record(level: i16) -> MetadataRecord {
    let name = KLAMM_VERSION.into();
    MetadataRecord::FeatureLevel { name, level }
}
