//! The effective configuration of a single group, within the limits of the broker.

use std::borrow::Cow;

pub use super::def::group::ConsumerGroupConfig;
pub use super::def::share::ShareGroupConfig;
pub use super::def::streams::StreamsGroupConfig;
use super::def::{BROKER, GROUP};
use super::key::Key;
use super::settings::{Overrides, Settings};

/// Begins the names of the dead-letter topics that nobody has chosen. Links do not mirror them.
pub const DEAD_LETTERS_PREFIX: &str = "__dead-letters-";

impl ConsumerGroupConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| limited(key, settings, overrides))
    }
}

impl ShareGroupConfig {
    pub fn resolve(settings: &Settings, overrides: &Overrides) -> Self {
        Self::read(|key| limited(key, settings, overrides))
    }

    /// The dead-letter topic that a user has chosen.
    pub fn chosen_dead_letter_topic(&self) -> Option<&str> {
        (self.dead_letter_topic.as_deref()).filter(|name| !name.is_empty())
    }

    pub fn has_dead_letters(&self) -> bool {
        self.dead_letter_topic.as_deref() != Some("")
    }

    /// The topic that gets the dead letters of `group`, which has this configuration.
    pub fn dead_letter_topic_of(&self, group: &str) -> Option<String> {
        dead_letter_topic(group, self.dead_letter_topic.as_deref())
    }
}

/// The topic that gets the dead letters of a share group with this `errors.deadletterqueue.topic.name`.
pub fn dead_letter_topic(group: &str, configured: Option<&str>) -> Option<String> {
    /// Leaves room for the prefix and the checksum.
    const NAME_MAX: usize = 200;
    if let Some(name) = configured {
        return Some(name.to_owned()).filter(|name| !name.is_empty());
    }
    // Names of topics must differ in more than their case, or in a dot and an underscore.
    let plain = |letter: char| match letter.is_ascii_alphanumeric() {
        true => letter.to_ascii_lowercase(),
        false => '-',
    };
    let name: String = group.chars().take(NAME_MAX).map(plain).collect();
    Some(match name == group {
        true => format!("{DEAD_LETTERS_PREFIX}{name}"),
        false => {
            let checksum = crc32c::crc32c(group.as_bytes());
            format!("{DEAD_LETTERS_PREFIX}{name}_{checksum:08x}")
        }
    })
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
    let config = ShareGroupConfig::resolve(settings, overrides);
    let topic = config.chosen_dead_letter_topic()?;
    let key = "errors.deadletterqueue.topic.name";
    let prefix = settings.text(BROKER.find(&format!("{key}.prefix"))?)?;
    if !topic.starts_with(prefix) {
        return Some(format!(
            "{key} must begin with `{prefix}`, but is `{topic}`. Choose a name with this prefix, or change the broker config {key}.prefix"
        ));
    }
    (topic.starts_with("__")).then(|| format!("{key} must not begin with `__`"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::overrides;

    #[test]
    fn every_group_has_a_valid_dead_letter_topic_of_its_own() {
        let long = "x".repeat(1000);
        let groups = ["mail-senders", "a.b", "a_b", "a-b", "A-b", "ü /", &long];
        let names = groups.map(|group| dead_letter_topic(group, None).unwrap());
        assert_eq!(names[0], "__dead-letters-mail-senders");
        for name in &names {
            crate::topic_name::validate_topic_name(name).unwrap();
            assert_eq!(names.iter().filter(|it| *it == name).count(), 1);
        }
        assert_eq!(dead_letter_topic("g", Some("")), None);
    }

    #[test]
    fn a_dead_letter_topic_without_the_prefix_is_rejected_for_that_reason() {
        let chosen = overrides(&[("errors.deadletterqueue.topic.name", "jobs.dlq")]);
        let message = conflict(&Settings::default(), &chosen).unwrap();
        assert!(
            message.contains("must begin with `dlq.`, but is `jobs.dlq`")
                && !message.contains("__"),
            "{message}"
        );
    }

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
