//! The effective configuration of a topic for the log and the partition. −1 means unlimited for the
//! same keys as in Kafka.

pub use super::def::topic::{
    CompressionName, CompressionType, Flush, SubjectStrategy, TimestampType, TopicConfig,
};
use super::mirror::{Mirror, MirrorState};
use super::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use super::retention::RETENTION_MS;
use super::settings::{Overrides, Settings};

pub(super) const ENABLE: &str = "remote.storage.enable";
pub const DEFAULT_RETENTION_MS: i64 = 604_800_000;
pub const DELIVERY_DELAY_MAX: &str = "delivery.delay.max.ms";

impl TopicConfig {
    /// The configuration of a topic with `overrides`, on a broker with these settings.
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        let mut config = TopicConfig::read(|key| settings.resource_text(key, overrides));
        if settings.derives_min_isr() && !overrides.contains_key(MIN_INSYNC_REPLICAS) {
            config.min_insync_replicas = MinIsr::Derived;
        }
        config.has_chosen_retention =
            overrides.contains_key(RETENTION_MS) || settings.has_chosen_default(RETENTION_MS);
        // A default must not delete the uploads of all topics that inherit it.
        config.drops_uploads = config.deletes_on_disable
            && !config.has_remote_storage
            && overrides.contains_key(ENABLE);
        config.has_remote_storage &= settings.has_bucket;
        config
    }

    /// Whether retention by time keeps the records that a group still has to read (decision 0079).
    pub fn keeps_unread(&self) -> bool {
        // One node of a cluster can set a longer retention for all.
        self.cleanup_delete
            && !self.has_chosen_retention
            && self.retention_ms == DEFAULT_RETENTION_MS
    }

    /// Whether the cleaner may compact the log now.
    pub fn allows_compaction(&self) -> bool {
        self.cleanup_compact && !self.trash.is_deleted && !self.trash.delays_compaction
    }

    /// `None` unless a link still copies this topic. Only the link writes to it then.
    pub fn active_mirror(&self) -> Option<&Mirror> {
        (self.mirror.as_ref()).filter(|it| it.state != MirrorState::Promoted)
    }

    /// Whether `klamm topic restore` is still copying the topic.
    pub fn is_being_restored(&self) -> bool {
        self.mirror.as_ref().is_some_and(|it| it.is_restore)
    }

    /// Maximum age of the active segment (`LogConfig.maxSegmentMs`). The active segment is not
    /// compacted, so klamm must close it before its records exceed `max.compaction.lag.ms`.
    pub fn max_segment_ms(&self) -> i64 {
        if self.cleanup_compact && self.max_compaction_lag_ms > 0 {
            self.segment_ms.min(self.max_compaction_lag_ms)
        } else {
            self.segment_ms
        }
    }

    /// Checks keys that are valid by themselves but not together (`LogConfig.validateValues`).
    /// Returns Kafka's message, if it has one.
    pub fn conflict(&self) -> Option<String> {
        let (min, max) = (self.min_compaction_lag_ms, self.max_compaction_lag_ms);
        (min > max)
            .then(|| format!("conflict topic config setting min.compaction.lag.ms ({min}) > max.compaction.lag.ms ({max})"))
            .or_else(|| self.conflict_with_delays())
    }

    pub(super) fn conflict_with_delays(&self) -> Option<String> {
        let delay = self.delivery_delay_max_ms;
        let needed = if delay == 0 {
            return None;
        } else if self.cleanup_compact {
            "cleanup.policy=delete".to_owned()
        } else if self.cleanup_delete && self.retention_bytes >= 0 {
            "retention.bytes=-1".to_owned()
        } else if self.cleanup_delete && (0..=delay).contains(&self.retention_ms) {
            format!("a longer retention.ms than that, not {}", self.retention_ms)
        } else {
            return None;
        };
        Some(format!(
            "A topic with {DELIVERY_DELAY_MAX}={delay} needs {needed}. Otherwise records could be deleted before they are due."
        ))
    }
}

impl Default for TopicConfig {
    fn default() -> Self {
        TopicConfig::resolve(&Settings::default(), &Overrides::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::{overrides, started};

    fn resolve(pairs: &[(&str, &str)]) -> TopicConfig {
        TopicConfig::resolve(&Settings::default(), &overrides(pairs))
    }

    #[test]
    fn defaults_match_kafka() {
        let config = TopicConfig::default();
        assert!(config.cleanup_delete && !config.cleanup_compact);
        assert_eq!(config.compression, CompressionType::Producer);
        assert_eq!(config.retention_ms, 604_800_000);
        assert_eq!(config.segment_bytes, 1_073_741_824);
        assert_eq!(config.segment_ms, 604_800_000);
        assert_eq!(config.flush_ms, i64::MAX);
        assert_eq!(config.max_message_bytes, 1_048_588);
        assert_eq!(config.flush, Flush::Auto);
        assert_eq!(config.conflict(), None);
    }

    #[test]
    fn only_a_retention_that_nobody_has_set_keeps_unread_records() {
        assert!(TopicConfig::default().keeps_unread());
        assert!(resolve(&[("retention.bytes", "5")]).keeps_unread());
        assert!(!resolve(&[("retention.ms", "604800000")]).keeps_unread());
        let fixed = started(&[("log.retention.hours", "168")]);
        let dynamic = overrides(&[("log.retention.ms", "604800000")]);
        let (dynamic, _) = Settings::default().with_dynamic(&dynamic, &Overrides::new());
        for settings in [fixed, dynamic] {
            assert!(!TopicConfig::resolve(&settings, &Overrides::new()).keeps_unread());
        }
    }

    #[test]
    fn overrides_set_their_fields() {
        let config = resolve(&[
            ("cleanup.policy", "compact, delete"),
            ("compression.type", "zstd"),
            ("compression.zstd.level", "7"),
            ("flush", "on-ack"),
            ("message.timestamp.type", "LogAppendTime"),
            ("min.cleanable.dirty.ratio", "0.25"),
        ]);
        assert!(config.cleanup_delete && config.cleanup_compact);
        assert_eq!(config.compression, CompressionType::Zstd { level: 7 });
        assert_eq!(config.flush, Flush::OnAck);
        assert_eq!(config.timestamp_type, TimestampType::LogAppendTime);
        assert_eq!(config.min_cleanable_dirty_ratio, 0.25);
        assert!(!resolve(&[("cleanup.policy", "")]).cleanup_delete);
    }

    #[test]
    fn minimum_compaction_lag_above_the_maximum_is_an_error() {
        let config = resolve(&[
            ("min.compaction.lag.ms", "50"),
            ("max.compaction.lag.ms", "5"),
        ]);
        let expected =
            "conflict topic config setting min.compaction.lag.ms (50) > max.compaction.lag.ms (5)";
        assert_eq!(config.conflict().as_deref(), Some(expected));
    }
}
