//! Which topics are uploaded or tiered, and the rules between their keys (KIP-405, KIP-950). Pure.

use super::agreed::NodeValues;
use super::def::BROKER;
use super::def::bucket::{ENABLE_BY_DEFAULT, URL};
use super::settings::{Agreed, Overrides, Settings, Source};
use super::topic::{ENABLE, TopicConfig};

const LOCAL_MS: &str = "local.retention.ms";
const LOCAL_BYTES: &str = "local.retention.bytes";
/// The value of a local retention that equals the total one.
const SAME: i64 = -2;

impl Settings {
    /// These settings in a cluster that has claimed a bucket. Call it after [`Settings::agree`].
    pub fn with_bucket(mut self, nodes: &[NodeValues]) -> Settings {
        self.has_bucket = true;
        let chosen = self.chosen(ENABLE_BY_DEFAULT, nodes);
        let by_default = Agreed {
            value: true.to_string(),
            source: Source::Default,
        };
        self.agreed
            .insert(ENABLE_BY_DEFAULT, chosen.unwrap_or(by_default));
        self
    }

    /// The first claim takes a moment after the start.
    fn expects_bucket(&self) -> bool {
        self.has_bucket || BROKER.find(URL).is_some_and(|key| self.text(key).is_some())
    }
}

impl TopicConfig {
    /// Whether new records are uploaded.
    pub fn is_uploaded(&self) -> bool {
        self.has_remote_storage && !self.is_copy_disabled
    }

    /// Whether uploaded records leave the disks before they expire.
    pub fn is_tiered(&self) -> bool {
        self.is_uploaded() && !self.cleanup_compact && self.has_shorter_local_retention()
    }

    /// Whether replicas download the records that are only in the bucket (decision 0064).
    pub fn is_refilled(&self) -> bool {
        !self.has_shorter_local_retention() && !self.cleanup_compact && !self.drops_uploads
    }

    fn has_shorter_local_retention(&self) -> bool {
        let keeps_all = !self.cleanup_delete;
        let is_shorter =
            |local: i64, total: i64| local >= 0 && (keeps_all || !(0..=local).contains(&total));
        is_shorter(self.local_retention_ms, self.retention_ms)
            || is_shorter(self.local_retention_bytes, self.retention_bytes)
    }
}

/// Why a topic must not get the values `after` in place of `before`. Local retention that a topic only
/// inherits is never a reason, because uploads are on by default.
pub(super) fn conflict(
    settings: &Settings,
    before: &Overrides,
    after: &Overrides,
) -> Option<String> {
    let is_enabled = |own: &Overrides| {
        own.get(ENABLE)
            .is_some_and(|it| it.trim().eq_ignore_ascii_case("true"))
    };
    if is_enabled(after) && !is_enabled(before) && !settings.expects_bucket() {
        return Some(format!(
            "Tiered Storage functionality is disabled in the broker. Start the nodes with {URL}."
        ));
    }
    let earlier = retention_conflict(settings, before);
    retention_conflict(settings, after).filter(|conflict| Some(conflict) != earlier.as_ref())
}

fn retention_conflict(settings: &Settings, own: &Overrides) -> Option<String> {
    let config = TopicConfig::resolve(settings, own);
    let limits = [
        (LOCAL_MS, config.local_retention_ms, config.retention_ms),
        (
            LOCAL_BYTES,
            config.local_retention_bytes,
            config.retention_bytes,
        ),
    ];
    let mut limits = limits.into_iter().filter(|(key, local, _)| {
        config.has_remote_storage && own.contains_key(*key) && *local != SAME
    });
    limits.find_map(|(key, local, total)| {
        let total_key = key.trim_start_matches("local.");
        if total >= 0 && !(0..=total).contains(&local) {
            return Some(format!(
                "Invalid value {local} for configuration {key}: Value must not be more than {total_key} property value: {total}"
            ));
        }
        if local.max(-1) == total.max(-1) {
            return None;
        }
        if config.cleanup_compact {
            return Some(format!(
                "A compacted topic keeps all its records on the disks, so it cannot have {key}."
            ));
        }
        config.is_copy_disabled.then(|| format!(
            "When remote.log.copy.disable is set to true, {key} and {total_key} must be identical, or {key} must be -2."
        ))
    })
}

/// Why an existing topic must not change from `before` to `after`. With `has_released`, some of its records
/// are only in the bucket.
pub fn refusal(
    before: &TopicConfig,
    after: &TopicConfig,
    has_released: bool,
) -> Option<&'static str> {
    if before.has_remote_storage && !after.has_remote_storage && !after.deletes_on_disable {
        return Some(
            "It is invalid to disable remote storage without deleting remote data. To keep it and stop the uploads, set remote.log.copy.disable=true. To delete it, also set remote.log.delete.on.disable=true.",
        );
    }
    // The owner of a tiered or paused topic has chosen to keep records only in the bucket.
    let is_chosen =
        before.has_shorter_local_retention() || before.is_copy_disabled || after.is_copy_disabled;
    if has_released && after.drops_uploads && !before.drops_uploads && !is_chosen {
        return Some(
            "Some records of this topic are only in the bucket, and this change would delete them. The nodes are downloading them: check `klamm cluster status`, and try again later. A restored cluster must first run `klamm backup take-over`. To discard these records, also set remote.log.copy.disable=true.",
        );
    }
    (has_released && after.cleanup_compact && !before.cleanup_compact).then_some(
        "This topic cannot be compacted, because some of its records are only in the bucket. Without a local retention, the nodes download them: check `klamm cluster status`, and try again later.",
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::{overrides, started};

    fn claimed(started_with: &[(&'static str, &str)]) -> Settings {
        let settings = started(started_with);
        let shared = settings.shared_values();
        let node = NodeValues {
            id: 1,
            started_with: &shared,
            dynamic: Overrides::new(),
            is_gone: false,
        };
        settings.with_bucket(&[node])
    }

    #[test]
    fn topics_are_uploaded_only_with_a_bucket_and_unless_the_user_objects() {
        let is_uploaded = |settings: &Settings, own| {
            TopicConfig::resolve(settings, &overrides(own)).is_uploaded()
        };
        assert!(!is_uploaded(&Settings::default(), &[(ENABLE, "true")]));
        assert!(is_uploaded(&claimed(&[]), &[]));
        assert!(!is_uploaded(&claimed(&[]), &[(ENABLE, "false")]));
        assert!(!is_uploaded(&claimed(&[(ENABLE_BY_DEFAULT, "false")]), &[]));
    }

    #[test]
    fn a_default_deletes_no_uploads() {
        let (settings, deletes) = (
            claimed(&[(ENABLE_BY_DEFAULT, "false")]),
            ("remote.log.delete.on.disable", "true"),
        );
        let drops = |own: &[_]| TopicConfig::resolve(&settings, &overrides(own)).drops_uploads;
        assert!(!drops(&[deletes]) && drops(&[deletes, (ENABLE, "false")]));
    }

    #[test]
    fn tiering_needs_a_shorter_local_retention_and_no_compaction() {
        let settings = claimed(&[("log.local.retention.ms", "1000")]);
        let is_tiered = |own| TopicConfig::resolve(&settings, &overrides(own)).is_tiered();
        assert!(is_tiered(&[]) && is_tiered(&[("retention.ms", "-1")]));
        assert!(!is_tiered(&[("retention.ms", "1000")]));
        assert!(!is_tiered(&[("cleanup.policy", "compact,delete")]));
        assert!(!is_tiered(&[(LOCAL_MS, "-2")]));
    }

    #[test]
    fn only_own_local_retention_can_conflict() {
        let settings = claimed(&[("log.local.retention.ms", "1000")]);
        let none = Overrides::new();
        let conflicts = |own| conflict(&settings, &none, &overrides(own)).is_some();
        assert!(!conflicts(&[
            ("retention.ms", "5"),
            ("cleanup.policy", "compact")
        ]));
        assert!(conflicts(&[("retention.ms", "5"), (LOCAL_MS, "6")]));
        assert!(conflicts(&[(LOCAL_MS, "-1")]));
        assert!(conflicts(&[(LOCAL_MS, "6"), ("cleanup.policy", "compact")]));
        assert!(conflicts(&[
            (LOCAL_BYTES, "6"),
            ("remote.log.copy.disable", "true")
        ]));
        assert!(!conflicts(&[(LOCAL_MS, "-1"), (ENABLE, "false")]));
    }
}
