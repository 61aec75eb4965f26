//! The keys of a mirror topic that follow its source. Pure.
//!
//! Invariant: a config that is unknown or unusable never makes the mirror delete more than its source.

use super::alter;
use super::def::TOPIC;
use super::settings::{Overrides, Settings};
use super::topic::{DELIVERY_DELAY_MAX, TopicConfig};

/// Keys about the nodes and disks of a cluster. Each cluster has its own values.
const OWN_KEYS: [&str; 6] = [
    "flush",
    "follower.replication.throttled.replicas",
    "leader.replication.throttled.replicas",
    "min.insync.replicas",
    "preallocate",
    "unclean.leader.election.enable",
];
/// The beginnings of the keys of tiered storage.
const OWN_PREFIXES: [&str; 2] = ["local.retention.", "remote."];

/// The keys that decide which records a topic accepts, what it makes of them, and how long it keeps them. The defaults
/// of all other keys suit the disks and the software of the source.
const OF_RECORDS: [&str; 18] = [
    "cleanup.policy",
    "compression.type",
    "confluent.key.schema.validation",
    "confluent.key.subject.name.strategy",
    "confluent.value.schema.validation",
    "confluent.value.subject.name.strategy",
    "delete.retention.ms",
    DELIVERY_DELAY_MAX,
    "errors.deadletterqueue.group.enable",
    "max.compaction.lag.ms",
    "max.decompressed.message.bytes",
    "max.message.bytes",
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
    "message.timestamp.type",
    "min.compaction.lag.ms",
    "retention.bytes",
    "retention.ms",
];

const UNLIMITED: &str = "9223372036854775807";
/// The values that delete nothing.
const KEEPING: [(&str, &str); 4] = [
    ("cleanup.policy", ""),
    ("delete.retention.ms", UNLIMITED),
    ("retention.bytes", "-1"),
    ("retention.ms", "-1"),
];
/// Kafka 3.6 has replaced it with [`TIMESTAMP_LIMITS`] (KIP-937). Until 4.0, it is their default.
const TIMESTAMP_DIFFERENCE: &str = "message.timestamp.difference.max.ms";
const TIMESTAMP_LIMITS: [&str; 2] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
];

/// Whether a mirror topic has the source's value of this key.
pub fn is_copied(key: &str) -> bool {
    !OWN_KEYS.contains(&key) && !OWN_PREFIXES.iter().any(|start| key.starts_with(start))
}

/// A key of a topic at the source.
#[derive(Clone, Copy, Debug)]
pub struct SourceValue<'a> {
    pub key: &'a str,
    pub value: &'a str,
    /// Whether the topic sets it, and not the brokers.
    pub is_own: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct CopiedKeys {
    pub values: Overrides,
    /// Settings that klamm cannot apply, as `key=value`.
    pub unsupported: Vec<String>,
}

/// The values that make a topic behave as at the source. Of what it inherits from the brokers there,
/// they include only the keys about records. Without those, its retention could become shorter at the promotion.
pub fn copied_keys<'a>(
    settings: &Settings,
    source: impl Iterator<Item = SourceValue<'a>>,
) -> CopiedKeys {
    let mut copied = CopiedKeys::default();
    for SourceValue { key, value, is_own } in translated(source) {
        let is_default = TOPIC.find(key).is_none_or(|known| {
            let default = settings.inherited(known);
            default.as_deref() == Some(value)
                || default.as_deref() == known.check(value).ok().as_deref()
        });
        if !is_own && (is_default || !OF_RECORDS.contains(&key)) {
            continue;
        }
        let mut alone = vec![(key, Some(value))];
        if key == DELIVERY_DELAY_MAX {
            // The retention of the source counts for it, not the default of this cluster.
            alone.push(("cleanup.policy", Some("")));
        }
        if alter::new_topic(settings, &alone).is_ok() {
            copied.values.insert(key.to_owned(), value.to_owned());
        } else {
            copied.unsupported.push(format!("{key}={value}"));
            let keeping = KEEPING.iter().filter(|(kept, _)| *kept == key);
            copied
                .values
                .extend(keeping.map(|(_, value)| (key.to_owned(), (*value).to_owned())));
        }
    }
    // Compaction would begin earlier than at the source.
    if copied
        .unsupported
        .iter()
        .any(|it| it.starts_with("min.compaction.lag.ms="))
    {
        copied.values.insert("cleanup.policy".into(), String::new());
    }
    // The defaults of the source may delete scheduled records, and no topic may have such configs of its own.
    if TopicConfig::resolve(settings, &copied.values)
        .conflict_with_delays()
        .is_some()
    {
        copied.values.insert("cleanup.policy".into(), String::new());
    }
    copied
}

/// The configs of an older Kafka or of another broker, as Kafka 4 would name them.
fn translated<'a>(source: impl Iterator<Item = SourceValue<'a>>) -> Vec<SourceValue<'a>> {
    let mut all: Vec<SourceValue<'a>> = source.filter(|it| is_copied(it.key)).collect();
    for (key, value) in KEEPING {
        match all.iter_mut().find(|it| it.key == key) {
            // Kafka takes any negative limit for none, and Redpanda has the policy `none`.
            Some(told) if told.value.starts_with('-') || told.value == "none" => told.value = value,
            Some(_) => {}
            None => all.push(SourceValue {
                key,
                value,
                is_own: false,
            }),
        }
    }
    if let Some(at) = all.iter().position(|it| it.key == TIMESTAMP_DIFFERENCE) {
        let difference = all.remove(at);
        for key in TIMESTAMP_LIMITS {
            all.retain(|it| it.key != key || it.value != UNLIMITED);
            if all.iter().all(|it| it.key != key) {
                all.push(SourceValue { key, ..difference });
            }
        }
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::overrides;

    fn copied(source: &[(&str, &str)], key: &str) -> Option<String> {
        let source = source.iter().map(|(key, value)| SourceValue {
            key,
            value,
            is_own: false,
        });
        copied_keys(&Settings::default(), source).values.remove(key)
    }

    #[test]
    fn unusable_and_untold_configs_keep_all_records() {
        for (key, keeping) in KEEPING
            .into_iter()
            .filter(|(key, _)| *key != "retention.bytes")
        {
            for source in [
                &[(key, "none")][..],
                &[(key, "-5")],
                &[(key, "compact,archive")],
                &[],
            ] {
                assert_eq!(copied(source, key).as_deref(), Some(keeping), "{source:?}");
            }
        }
        let source = [
            ("cleanup.policy", "compact"),
            ("min.compaction.lag.ms", "long"),
        ];
        assert_eq!(copied(&source, "cleanup.policy").as_deref(), Some(""));
    }

    #[test]
    fn delay_above_the_default_retention_is_copied() {
        for (retention, policy) in [("9000000000", None), ("5", Some(""))] {
            let source = [
                (DELIVERY_DELAY_MAX, "3000000000"),
                ("retention.ms", retention),
                ("cleanup.policy", "delete"),
            ];
            assert_eq!(
                copied(&source, DELIVERY_DELAY_MAX).as_deref(),
                Some("3000000000")
            );
            assert_eq!(copied(&source, "cleanup.policy").as_deref(), policy);
        }
    }

    #[test]
    fn timestamps_that_an_older_kafka_accepts_are_accepted() {
        let [after, before] = TIMESTAMP_LIMITS;
        assert_eq!(
            copied(&[(TIMESTAMP_DIFFERENCE, UNLIMITED)], after).as_deref(),
            Some(UNLIMITED)
        );
        let all = [
            (TIMESTAMP_DIFFERENCE, "5"),
            (after, "7"),
            (before, UNLIMITED),
        ];
        assert_eq!(
            [after, before].map(|key| copied(&all, key).unwrap()),
            ["7", "5"]
        );
    }

    #[test]
    fn only_defaults_about_records_are_copied() {
        let source = [
            ("flush.ms", "100"),
            ("flush.messages", "1"),
            ("segment.bytes", "134217728"),
            ("segment.ms", "1209600000"),
            ("min.cleanable.dirty.ratio", "0.2"),
            ("retention.ms", "1000"),
            ("max.message.bytes", "8000000"),
            ("message.timestamp.type", "LogAppendTime"),
        ];
        for (number, (key, value)) in source.into_iter().enumerate() {
            let expected = (number >= 5).then_some(value);
            assert_eq!(copied(&source, key).as_deref(), expected, "{key}");
            let own = SourceValue {
                key,
                value,
                is_own: true,
            };
            let of_topic = copied_keys(&Settings::default(), [own].into_iter());
            assert_eq!(of_topic.values[key], value);
        }
        assert!(OF_RECORDS.iter().all(|key| TOPIC.find(key).is_some()));
    }

    #[test]
    fn own_and_inherited_values_are_copied_unless_they_concern_nodes() {
        let source = [
            ("retention.ms", "-3600000", false),
            ("segment.ms", "604800000", false),
            ("delete.retention.ms", "86400000", false),
            ("cleanup.policy", "delete", true),
            ("min.insync.replicas", "2", true),
            ("remote.storage.enable", "true", true),
            ("segment.bytes", "1000", true),
            ("message.format.version", "2.8-IV1", false),
            ("confluent.placement.constraints", "{}", true),
        ];
        let source = source.map(|(key, value, is_own)| SourceValue { key, value, is_own });
        let copied = copied_keys(&Settings::default(), source.into_iter());
        let expected = [("retention.ms", "-1"), ("cleanup.policy", "delete")];
        assert_eq!(copied.values, overrides(&expected));
        assert_eq!(
            copied.unsupported,
            ["segment.bytes=1000", "confluent.placement.constraints={}"]
        );
    }
}
