//! The effective configuration of a single group, within the limits of the broker.

use std::borrow::Cow;

pub use super::def::group::ConsumerGroupConfig;
pub use super::def::share::ShareGroupConfig;
pub use super::def::streams::StreamsGroupConfig;
use super::def::{BROKER, GROUP};
use super::key::Key;
use super::settings::{Overrides, Settings};

impl ConsumerGroupConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| limited(key, settings, overrides))
    }
}

impl ShareGroupConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| limited(key, settings, overrides))
    }
}

impl StreamsGroupConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| limited(key, settings, overrides))
    }
}

/// The limits may have changed since the group was configured.
fn limited<'a>(key: &Key, settings: &'a Settings, overrides: &Overrides) -> Option<Cow<'a, str>> {
    match exceeded(key, settings, overrides) {
        Some((_, limit)) => settings.text(limit).map(Cow::from),
        None => settings.resource_text(key, overrides),
    }
}

/// What a group's own value must be instead, and the broker key whose limit it exceeds. The limits
/// of `share.x` are `group.share.min.x` and `group.share.max.x`.
fn exceeded(
    key: &Key,
    settings: &Settings,
    overrides: &Overrides,
) -> Option<(&'static str, &'static Key)> {
    let value: i64 = overrides.get(key.name)?.trim().parse().ok()?;
    let (kind, name) = key.name.split_once('.')?;
    let name = name.trim_start_matches("num.");
    let limit = |side: &str| {
        let key = BROKER.find(&format!("group.{kind}.{side}.{name}"))?;
        Some((key, settings.text(key)?.parse::<i64>().ok()?))
    };
    match (limit("min"), limit("max")) {
        (Some((key, min)), _) if value < min => Some(("greater", key)),
        (_, Some((key, max))) if value > max => Some(("less", key)),
        _ => None,
    }
}

/// Why a group cannot have these values on this broker (`GroupConfig.validate`).
pub(super) fn conflict(settings: &Settings, overrides: &Overrides) -> Option<String> {
    for key in GROUP.keys() {
        if let Some((relation, limit)) = exceeded(key, settings, overrides) {
            return Some(format!(
                "{} must be {relation} than or equal to {}",
                key.name, limit.name
            ));
        }
    }
    for kind in ["consumer", "share", "streams"] {
        let number = |name: &str| {
            let key = GROUP.find(name).expect("a group key is declared");
            limited(key, settings, overrides)?.parse::<i32>().ok()
        };
        let session = format!("{kind}.session.timeout.ms");
        let heartbeat = format!("{kind}.heartbeat.interval.ms");
        if number(&session) <= number(&heartbeat) {
            return Some(format!("{session} must be greater than {heartbeat}"));
        }
    }
    let topic = ShareGroupConfig::resolve(settings, overrides).dead_letter_topic;
    let key = "errors.deadletterqueue.topic.name";
    let prefix = settings.text(BROKER.find(&format!("{key}.prefix"))?)?;
    let is_valid = topic.is_empty() || topic.starts_with(prefix) && !topic.starts_with("__");
    (!is_valid).then(|| format!("{key} must begin with `{prefix}` ({key}.prefix), not with `__`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::overrides;

    #[test]
    fn groups_stay_within_the_limits_of_the_broker() {
        let settings = Settings::default();
        assert_eq!(conflict(&settings, &Overrides::new()), None);
        for (key, value, limit) in [
            ("consumer.session.timeout.ms", "10", "group.consumer.min"),
            ("share.delivery.count.limit", "11", "group.share.max"),
            (
                "share.partition.max.record.locks",
                "5000",
                "group.share.max",
            ),
            ("streams.num.standby.replicas", "3", "group.streams.max"),
            ("errors.deadletterqueue.topic.name", "orders", "`dlq.`"),
        ] {
            let message = conflict(&settings, &overrides(&[(key, value)])).unwrap();
            assert!(message.contains(limit), "{message}");
        }
        let short = overrides(&[("consumer.session.timeout.ms", "10")]);
        assert_eq!(
            ConsumerGroupConfig::resolve(&settings, &short).session_timeout_ms,
            45_000
        );
    }
}
