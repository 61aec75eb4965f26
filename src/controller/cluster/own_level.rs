//! Raises `klamm.version` when every node supports a higher level. An upgrade then needs no command.

use crate::metadata::features::{KLAMM_VERSION, supported};
use crate::metadata::{MetadataImage, MetadataRecord};

/// The record that raises the level, if all brokers support a higher one. A stopped broker counts: it
/// may return with its old binary.
pub(in crate::controller) fn raise_own_level(draft: &MetadataImage) -> Option<MetadataRecord> {
    let brokers = draft.brokers().values();
    let levels = brokers.map(|broker| broker.features.get(KLAMM_VERSION).map_or(0, |f| f.max));
    let level = levels.min()?.min(supported(KLAMM_VERSION).max);
    (level > draft.klamm_version()).then(|| MetadataRecord::FeatureLevel {
        name: KLAMM_VERSION.into(),
        level,
    })
}
