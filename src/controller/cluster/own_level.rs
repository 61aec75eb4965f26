//! Raises `klamm.version` when every node supports a higher level. An upgrade then needs no command.

use crate::Controller;
use crate::balance_notes::goal_record;
use klamm_base::metadata::features::{KLAMM_VERSION, KLAMM_VERSION_0_7, supported};
use klamm_base::metadata::{MetadataImage, MetadataRecord, ReplicaGoal};

impl Controller {
    /// The records that must follow the record of a higher level, in the same batch.
    pub(crate) fn convert_to_level(
        &self,
        draft: &MetadataImage,
        level: i16,
    ) -> Vec<MetadataRecord> {
        let begins_goals = (draft.klamm_version() + 1..=level).contains(&KLAMM_VERSION_0_7);
        if !begins_goals || self.settings.has_chosen_replication_factor() {
            return Vec::new();
        }
        let topics = draft.topics().iter_by_id().filter(|topic| {
            ReplicaGoal::assumed(topic.replication_factor()) == ReplicaGoal::Default
        });
        let goal = Some(ReplicaGoal::Default);
        topics.map(|topic| goal_record(topic.id, goal)).collect()
    }
}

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
