//! The declarations of all keys, in one file per area. All of these come from them: the typed
//! structs that the code reads, DescribeConfigs, the validation of AlterConfigs,
//! `config/klamm.toml` and `docs/configuration.md`.
//!
//! Format of a declaration:
//!
//! ```text
//! /// What the key does.
//! "kafkas.name" = "default in plain text" => field: Type { bytes, at_least(1), cluster_wide }
//! ```
//!
//! The braces contain methods of [`Key`]. The default `null` is Kafka's null. Only keys that the
//! code uses are declared, and topic keys of Kafka that allow a single value.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use super::key::{Allowed, Key};
use crate::nearest::nearest;

pub mod audit;
pub mod authorizer;
pub mod balance;
pub mod bucket;
pub mod cleaner;
pub mod client_metrics;
pub mod cluster;
pub mod group;
pub mod http;
pub mod log;
pub mod network;
pub mod node;
pub mod quota;
pub mod replication;
pub mod sasl;
pub mod share;
pub mod streams;
pub mod tls;
pub mod topic;
pub mod transaction;

/// Keys of one area, under a heading.
pub struct Area {
    pub title: &'static str,
    doc: &'static str,
    pub keys: &'static [Key],
}

impl Area {
    pub fn doc(&self) -> &'static str {
        self.doc.trim_start()
    }
}

/// All keys of one resource type.
pub struct Scope {
    /// The resource type in error messages: `topic`, `broker`, `group`.
    pub name: &'static str,
    pub areas: &'static [&'static Area],
    by_name: OnceLock<BTreeMap<&'static str, &'static Key>>,
}

/// Keys of a broker, which are the keys of the configuration file. Some can be changed at run time.
pub static BROKER: Scope = Scope::new(
    "broker",
    &[
        &node::NodeConfig::AREA,
        &network::NetworkConfig::AREA,
        &http::HttpConfig::AREA,
        &tls::TlsConfig::AREA,
        &sasl::SaslConfig::AREA,
        &authorizer::AuthorizerConfig::AREA,
        &audit::AuditConfig::AREA,
        &quota::QuotaConfig::AREA,
        &cluster::ClusterConfig::AREA,
        &log::LogDefaults::AREA,
        &log::LogUpkeepConfig::AREA,
        &cleaner::CleanerConfig::AREA,
        &bucket::BucketConfig::AREA,
        &replication::ReplicationConfig::AREA,
        &balance::BalanceConfig::AREA,
        &group::GroupCoordinatorConfig::AREA,
        &share::ShareConfig::AREA,
        &streams::StreamsConfig::AREA,
        &transaction::TransactionCoordinatorConfig::AREA,
    ],
);

pub static TOPIC: Scope = Scope::new("topic", &[&topic::TopicConfig::AREA]);

pub static GROUP: Scope = Scope::new(
    "group",
    &[
        &group::ConsumerGroupConfig::AREA,
        &share::ShareGroupConfig::AREA,
        &streams::StreamsGroupConfig::AREA,
    ],
);

pub static CLIENT_METRICS: Scope = Scope::new(
    "client metrics",
    &[&client_metrics::SubscriptionConfig::AREA],
);

impl Scope {
    pub const fn new(name: &'static str, areas: &'static [&'static Area]) -> Self {
        Self {
            name,
            areas,
            by_name: OnceLock::new(),
        }
    }

    pub fn keys(&self) -> impl Iterator<Item = &'static Key> + use<> {
        self.areas.iter().flat_map(|area| area.keys)
    }

    pub fn find(&self, name: &str) -> Option<&'static Key> {
        let index = || self.keys().map(|key| (key.name, key)).collect();
        self.by_name.get_or_init(index).get(name).copied()
    }

    /// The declared name that is most similar to `name`, if it is similar enough. Never suggests
    /// keys that allow a single value.
    pub fn nearest(&self, name: &str) -> Option<&'static str> {
        let usable = || {
            self.keys()
                .filter(|key| !matches!(key.allowed, Allowed::Only(..)))
        };
        // The topic key whose default is the broker key `name`.
        let of_default =
            usable().find(|key| key.synonyms.iter().any(|synonym| synonym.name == name));
        of_default
            .map(|key| key.name)
            .or_else(|| nearest(name, usable().map(|key| key.name)))
    }
}

/// Declares the keys of an area and the struct that holds their values.
///
/// A key without `=> field` has no field of its own. `combined` declares fields that are computed
/// from the values of such keys.
macro_rules! keys {
    (
        $(#[doc = $area_doc:literal])+
        pub struct $name:ident $title:literal {
            $(
                $(#[doc = $doc:literal])+
                $key:literal = $default:tt $(=> $field:ident)? : $type:ty $({ $($attribute:ident $(($($argument:expr),*))?),* })?
            )+
        }
        $(combined |$values:ident| {
            $(
                $(#[doc = $combined_doc:literal])+
                $combined:ident: $combined_type:ty = $value:expr,
            )+
        })?
    ) => {
        $(#[doc = $area_doc])+
        #[derive(Clone, Debug, PartialEq)]
        pub struct $name {
            $($(
                #[doc = concat!("The value of `", $key, "`.")]
                pub $field: $type,
            )?)+
            $($(
                $(#[doc = $combined_doc])+
                pub $combined: $combined_type,
            )+)?
        }

        impl $name {
            pub const AREA: $crate::config::def::Area = $crate::config::def::Area {
                title: $title,
                doc: concat!($($area_doc),+),
                keys: &[$(
                    $crate::config::key::Key::new(
                        $key,
                        <$type as $crate::config::value::Value>::TYPE,
                        $crate::config::def::keys!(@default $default),
                        concat!($($doc),+),
                    )
                    $($(.$attribute($($($argument),*)?))*)?,
                )+],
            };

            /// Parses every field from the plain text of its key.
            pub(in $crate::config) fn read<'a>(text: impl Fn(&'static $crate::config::key::Key) -> Option<std::borrow::Cow<'a, str>>) -> Self {
                let values = $crate::config::value::Values::new(Self::AREA.keys, &text);
                $(let $values = &values;)?
                $name {
                    $($($field: values.get($key),)?)+
                    $($($combined: $value,)+)?
                }
            }
        }
    };
    (@default null) => { None };
    (@default $text:literal) => { Some($text) };
}
pub(in crate::config) use keys;

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    #[test]
    fn defaults_and_examples_are_valid_and_in_plain_form() {
        for key in BROKER.keys().chain(TOPIC.keys()).chain(GROUP.keys()) {
            let text = key.default.unwrap_or(key.example);
            assert_eq!(key.check(text).as_deref(), Ok(text), "{}", key.name);
        }
    }

    #[test]
    fn keys_are_declared_once_and_documented() {
        for scope in [&BROKER, &TOPIC, &GROUP] {
            let mut names = HashSet::new();
            for key in scope.keys() {
                assert!(names.insert(key.name), "{} is declared twice", key.name);
                assert!(
                    key.doc().ends_with('.') && key.doc().len() > 20,
                    "{} needs a sentence",
                    key.name
                );
                assert_eq!(scope.find(key.name).unwrap().name, key.name);
            }
        }
    }

    #[test]
    fn synonyms_are_broker_keys_of_the_same_kind() {
        for key in TOPIC.keys().chain(GROUP.keys()) {
            for synonym in key.synonyms {
                let broker = BROKER.find(synonym.name).unwrap_or_else(|| {
                    panic!("{} has the unknown synonym {}", key.name, synonym.name)
                });
                if synonym.factor == 1 {
                    assert_eq!(broker.value_type, key.value_type, "{}", key.name);
                    assert_eq!(broker.unit, key.unit, "{}", key.name);
                }
            }
        }
    }

    #[test]
    fn a_topic_default_is_the_default_of_its_broker_keys() {
        for key in TOPIC
            .keys()
            .chain(GROUP.keys())
            .filter(|key| !key.synonyms.is_empty())
        {
            let given = key.synonyms.iter().find_map(|s| {
                BROKER
                    .find(s.name)
                    .unwrap()
                    .default
                    .map(|text| (text, s.factor))
            });
            let (text, factor) =
                given.unwrap_or_else(|| panic!("no synonym of {} has a default", key.name));
            let scaled = if factor == 1 {
                text.to_owned()
            } else {
                (text.parse::<i64>().unwrap() * factor).to_string()
            };
            assert_eq!(key.default, Some(scaled.as_str()), "{}", key.name);
        }
    }

    #[test]
    fn mistyped_names_get_a_suggestion() {
        for (typed, meant) in [
            ("log.retention.hour", Some("log.retention.hours")),
            ("log.retenton.ms", Some("log.retention.ms")),
            ("num.partition", Some("num.partitions")),
            ("advertised.listener", Some("advertised.listeners")),
            ("zookeeper.connect", None),
            ("", None),
        ] {
            assert_eq!(BROKER.nearest(typed), meant, "{typed}");
        }
        for (typed, meant) in [
            ("log.retention.ms", Some("retention.ms")),
            ("log.retention.hours", Some("retention.ms")),
            ("log.segment.bytes", Some("segment.bytes")),
            ("remote.copy.lag.m", None),
        ] {
            assert_eq!(TOPIC.nearest(typed), meant, "{typed}");
        }
        assert_eq!(BROKER.nearest(&"log.retention.hours".repeat(1000)), None);
    }
}
