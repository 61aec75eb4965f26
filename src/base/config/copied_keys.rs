//! The keys of a mirror topic that follow its source. Pure.

use super::alter;
use super::def::TOPIC;
use super::settings::{Overrides, Settings};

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

/// The values that make a topic behave as at the source. They include what it inherits from the brokers
/// there, or its retention could become shorter at the promotion.
pub fn copied_keys<'a>(
    settings: &Settings,
    source: impl Iterator<Item = SourceValue<'a>>,
) -> CopiedKeys {
    let mut copied = CopiedKeys::default();
    for SourceValue { key, value, is_own } in source.filter(|it| is_copied(it.key)) {
        // Kafka keeps records for ever with any negative time.
        let is_unlimited = key == "retention.ms" && value.starts_with('-');
        let value = if is_unlimited { "-1" } else { value };
        let is_default = TOPIC.find(key).is_none_or(|known| {
            let default = settings.inherited(known);
            default.as_deref() == Some(value)
                || default.as_deref() == known.check(value).ok().as_deref()
        });
        if is_default && !is_own {
            continue;
        }
        if alter::new_topic(settings, &[(key, Some(value))]).is_ok() {
            copied.values.insert(key.to_owned(), value.to_owned());
        } else {
            copied.unsupported.push(format!("{key}={value}"));
        }
    }
    copied
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::testing::overrides;

    #[test]
    fn own_and_inherited_values_are_copied_unless_they_concern_nodes() {
        let source = [
            ("retention.ms", "-3600000", false),
            ("segment.ms", "604800000", false),
            ("cleanup.policy", "delete", true),
            ("min.insync.replicas", "2", true),
            ("remote.storage.enable", "true", true),
            ("segment.bytes", "1000", false),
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
