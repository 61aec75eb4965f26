//! Which changes of the metadata get a snapshot at once, and how often. Pure.

use std::sync::Arc;
use std::time::Duration;

use klamm_base::config::{Settings, TopicConfig};
use klamm_base::coordinator_topics::is_never_uploaded;
use klamm_base::metadata::{MetadataImage, PartitionRegistration, ResourceType, TopicImage};
use klamm_base::time::Mono;

/// Snapshots stay for a day, so constant changes get only one in this time.
const SPACING: Duration = Duration::from_secs(60);
const IN_A_ROW: u32 = 10;

/// Limits the snapshots that are written before their interval has passed.
#[derive(Clone, Copy, Debug, Default)]
pub struct Allowance {
    /// When all earlier snapshots would have been written, with [`SPACING`] between them.
    used_until: Option<Mono>,
}

impl Allowance {
    pub fn has_room(self, now: Mono) -> bool {
        self.used_until
            .is_none_or(|until| until <= now + SPACING * (IN_A_ROW - 1))
    }

    pub fn spend(&mut self, now: Mono) {
        self.used_until = Some(self.used_until.map_or(now, |until| until.max(now)) + SPACING);
    }
}

/// Whether a restore from `old` would differ from one from `new`. It needs neither leaders nor the latest
/// manifests, which it finds in the bucket.
pub fn matter_for_restore(old: &MetadataImage, new: &MetadataImage) -> bool {
    let has_changed = |topic: &Arc<TopicImage>| {
        old.topic_by_id(topic.id)
            .is_none_or(|before| !Arc::ptr_eq(before, topic) && has_other_records(before, topic))
    };
    old.topics().partition_count() != new.topics().partition_count()
        || new.topics().iter_by_id().any(has_changed)
        || !old.trash().has_same_renamings(new.trash())
        || old.configs() != new.configs()
        || old.access() != new.access()
        || old.links() != new.links()
        || old.schema_ids() != new.schema_ids()
        || !old.bucket().has_same_restorable_topics(new.bucket())
        || has_completed_restore(old, new)
}

pub fn has_completed_restore(old: &MetadataImage, new: &MetadataImage) -> bool {
    new.restores()
        .any(|(id, it)| it.is_complete() && !old.is_restored(id))
}

/// As far as it matters for the backup.
pub fn config_of(settings: &Settings, image: &MetadataImage, topic: &str) -> TopicConfig {
    let own = image.configs().get(ResourceType::Topic, topic).iter();
    let own = own.map(|(key, value)| (key.to_string(), value.to_string()));
    let mut config = TopicConfig::resolve(settings, &own.collect());
    config.has_remote_storage &= !is_never_uploaded(topic);
    config
}

/// Whether a partition has dropped its uploads, or its records have gone to the trash or come back.
fn has_other_records(old: &TopicImage, new: &TopicImage) -> bool {
    let has_manifest =
        |it: &PartitionRegistration| it.uploads().is_some_and(|it| it.manifest.is_some());
    old.iter().zip(new.iter()).any(|((_, old), (_, new))| {
        let has_trims = !old.trims().is_empty() || !new.trims().is_empty();
        (has_manifest(old) && !has_manifest(new))
            || (has_trims && old.hidden_before() != new.hidden_before())
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn constant_changes_get_ten_snapshots_and_then_one_in_a_minute() {
        let mut allowance = Allowance::default();
        let mut count = |seconds: std::ops::Range<u64>| {
            let times = seconds.map(|it| Mono::ZERO + Duration::from_secs(it));
            let written = times.filter(|now| {
                let has_room = allowance.has_room(*now);
                if has_room {
                    allowance.spend(*now);
                }
                has_room
            });
            written.count()
        };
        assert_eq!(count(0..60), 10);
        assert_eq!(count(60..660), 10);
        assert_eq!(count(9000..9060), 10);
    }
}
