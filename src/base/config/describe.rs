//! DescribeConfigs: every key of a resource with its value, its source, and the values it overrides
//! (`ConfigHelper`).
//!
//! One deliberate difference from Kafka: a topic key that follows a broker key in another unit
//! names that key as its source. Kafka reports `DEFAULT_CONFIG` for a `retention.ms` that
//! `log.retention.hours` sets.
//!
//! A topic shows the values that apply in the cluster. A broker shows its own values, so that the node
//! with a different one can be found.

use super::def::{BROKER, TOPIC};
use super::key::{Key, Type, Update};
use super::listener_keys;
use super::replicas::{MIN_INSYNC_REPLICAS, MinIsr};
use super::resource::Resource;
use super::settings::{Overrides, Settings, Source};

/// Whether a broker lists this key only while it is set. Kafka has no default for its throttles, and
/// tools such as Cruise Control wait until a deleted one has no value.
pub fn is_listed_only_if_set(name: &str) -> bool {
    matches!(
        name,
        "leader.replication.throttled.rate"
            | "follower.replication.throttled.rate"
            | "replica.alter.log.dirs.io.max.bytes.per.second"
    )
}

/// The description of one key.
#[derive(Clone, Debug, PartialEq)]
pub struct Described {
    pub name: &'static str,
    /// In plain form; `None` is null, or the value of a password.
    pub value: Option<String>,
    pub source: Source,
    /// Whether AlterConfigs rejects the key for this resource.
    pub read_only: bool,
    /// Every place that sets a value, the effective one first.
    pub synonyms: Vec<SynonymValue>,
    pub value_type: Type,
    pub documentation: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SynonymValue {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
}

/// The keys of a resource that `wanted` selects, in the order of their declarations.
///
/// `overrides` are the values of a topic or group; values of brokers are in the settings. The
/// defaults of all brokers include only keys that are set.
pub fn describe(
    resource: Resource,
    settings: &Settings,
    overrides: &Overrides,
    wanted: impl Fn(&str) -> bool,
) -> Vec<Described> {
    let keys = resource.scope().keys().filter(|key| wanted(key.name));
    match resource {
        Resource::Topic => keys
            .map(|key| of_resource(key, settings, overrides, Source::Topic))
            .collect(),
        Resource::Group => keys
            .map(|key| of_resource(key, settings, overrides, Source::Group))
            .collect(),
        Resource::ClientMetrics => keys
            .map(|key| of_resource(key, settings, overrides, Source::ClientMetrics))
            .collect(),
        Resource::Broker => {
            let of_listeners = settings.of_listeners().filter(|(name, _)| wanted(name));
            keys.filter_map(|key| of_broker(key, settings))
                .chain(
                    of_listeners
                        .filter_map(|(name, fixed)| of_listener(name, &fixed.value, settings)),
                )
                .collect()
        }
        Resource::BrokerDefault => keys
            .filter_map(|key| of_broker_default(key, settings))
            .collect(),
    }
}

/// The keys of a topic whose partitions have up to this number of replicas.
pub fn describe_topic(
    settings: &Settings,
    overrides: &Overrides,
    replicas: usize,
    wanted: impl Fn(&str) -> bool,
) -> Vec<Described> {
    let mut keys = describe(Resource::Topic, settings, overrides, wanted);
    let min_isr = keys.iter_mut().find(|key| key.name == MIN_INSYNC_REPLICAS);
    if let Some(key) = min_isr.filter(|_| settings.derives_min_isr()) {
        key.synonyms.retain(|it| it.source == Source::Topic);
        key.synonyms.push(SynonymValue {
            name: key.name,
            value: MinIsr::Derived.value(replicas).to_string(),
            source: Source::Default,
        });
        key.value = Some(key.synonyms[0].value.clone());
        key.source = key.synonyms[0].source;
    }
    keys
}

fn of_resource(
    key: &'static Key,
    settings: &Settings,
    overrides: &Overrides,
    own: Source,
) -> Described {
    let set = overrides
        .get(key.name)
        .and_then(|text| key.check(text).ok());
    let set = set.map(|value| SynonymValue {
        name: key.name,
        value,
        source: own,
    });
    let names: Vec<&'static str> = key.synonyms.iter().map(|synonym| synonym.name).collect();
    let agreed = names.first().and_then(|name| {
        let agreed = settings.agreed.get(name)?;
        Some(SynonymValue {
            name,
            value: agreed.value.clone(),
            source: agreed.source,
        })
    });
    let first = set.into_iter().chain(agreed);
    let mut synonyms: Vec<SynonymValue> = first.chain(in_layers(settings, &names)).collect();
    // A group key without a broker key has its own default, as in Kafka.
    if synonyms.is_empty()
        && own == Source::Group
        && let Some(default) = key.default
    {
        synonyms.push(SynonymValue {
            name: key.name,
            value: default.to_owned(),
            source: Source::Default,
        });
    }
    described(
        key,
        settings.resource_text(key, overrides).map(Into::into),
        synonyms,
        false,
    )
}

fn of_broker(key: &'static Key, settings: &Settings) -> Option<Described> {
    let family = family_of(key);
    // Sources above the key itself come from keys with finer units.
    let mut synonyms: Vec<SynonymValue> = in_layers(settings, &family)
        .skip_while(|synonym| synonym.name != key.name)
        .collect();
    if is_listed_only_if_set(key.name) {
        synonyms.retain(|synonym| synonym.source != Source::Default);
        if synonyms.is_empty() {
            return None;
        }
    }
    Some(described(
        key,
        settings.own_text(key).map(str::to_owned),
        synonyms,
        key.update == Update::ReadOnly,
    ))
}

/// A value for one listener. It overrides the values of the key without the prefix.
fn of_listener(name: &'static str, value: &str, settings: &Settings) -> Option<Described> {
    let key = listener_keys::find(name)?;
    let own = SynonymValue {
        name,
        value: value.to_owned(),
        source: Source::StaticBroker,
    };
    let names = [key.name];
    let synonyms = [own].into_iter().chain(in_layers(settings, &names));
    let value = Some(value.to_owned());
    Some(Described {
        name,
        ..described(key, value, synonyms.collect(), true)
    })
}

fn of_broker_default(key: &'static Key, settings: &Settings) -> Option<Described> {
    let (source, value) = settings
        .layers(key.name)
        .find(|(source, _)| *source == Source::DynamicDefaultBroker)?;
    let synonym = SynonymValue {
        name: key.name,
        value: value.to_owned(),
        source,
    };
    Some(described(
        key,
        Some(value.to_owned()),
        vec![synonym],
        key.update == Update::ReadOnly,
    ))
}

fn described(
    key: &'static Key,
    value: Option<String>,
    synonyms: Vec<SynonymValue>,
    read_only: bool,
) -> Described {
    let source = synonyms
        .first()
        .map_or(Source::Default, |synonym| synonym.source);
    let (value, synonyms) = match key.value_type {
        Type::Password => (None, Vec::new()),
        _ => (value, synonyms),
    };
    Described {
        name: key.name,
        value,
        source,
        read_only,
        synonyms,
        value_type: key.value_type,
        documentation: key.doc(),
    }
}

/// The values of `names` by layer, and within a layer in the order of the names.
fn in_layers(settings: &Settings, names: &[&'static str]) -> impl Iterator<Item = SynonymValue> {
    let mut values: Vec<SynonymValue> = names
        .iter()
        .flat_map(|name| {
            settings.layers(name).map(|(source, value)| SynonymValue {
                name,
                value: value.to_owned(),
                source,
            })
        })
        .collect();
    values.sort_by_key(|value| value.source as i8);
    values.into_iter()
}

/// A broker key with the keys for the same setting in other units, most important first.
fn family_of(key: &'static Key) -> Vec<&'static str> {
    let topic = TOPIC.keys().find(|topic| {
        topic
            .synonyms
            .iter()
            .any(|synonym| synonym.name == key.name)
    });
    let names = topic
        .into_iter()
        .flat_map(|topic| topic.synonyms)
        .map(|synonym| synonym.name);
    if topic.is_some() {
        names.collect()
    } else {
        vec![key.name]
    }
}

/// The effective configuration of a node for people: name, key, value and source.
pub fn effective(
    settings: &Settings,
) -> impl Iterator<Item = (&'static str, &'static Key, Option<&str>, String)> {
    let of_listeners = settings.of_listeners().filter_map(|(name, fixed)| {
        let key = listener_keys::find(name)?;
        Some((name, key, Some(&*fixed.value), fixed.place.to_string()))
    });
    let of_node = BROKER.keys().map(|key| {
        let source = match settings.layers(key.name).next() {
            Some((Source::StaticBroker, _)) => settings
                .fixed(key)
                .map_or_else(String::new, |fixed| fixed.place.to_string()),
            Some((Source::DynamicBroker, _)) => "set on this broker".to_owned(),
            Some((Source::DynamicDefaultBroker, _)) => "set on all brokers".to_owned(),
            _ => "default".to_owned(),
        };
        (key.name, key, settings.text(key), source)
    });
    of_node.chain(of_listeners)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::load::{Inputs, load};
    use crate::config::testing::overrides;

    fn settings(file: &str, default: &[(&str, &str)], own: &[(&str, &str)]) -> Settings {
        let file = Some(("klamm.toml".to_owned(), file.to_owned()));
        let (settings, problems) = load(Inputs {
            file,
            ..Inputs::default()
        })
        .unwrap()
        .with_dynamic(&overrides(default), &overrides(own));
        assert_eq!(problems, []);
        settings
    }

    /// One key of a resource as `value source: synonym=value@source, …`.
    fn told(resource: Resource, settings: &Settings, set: &[(&str, &str)], name: &str) -> String {
        let all = describe(resource, settings, &overrides(set), |n| n == name);
        let [one] = &all[..] else {
            return "absent".into();
        };
        let synonyms: Vec<String> = one
            .synonyms
            .iter()
            .map(|s| format!("{}={}@{}", s.name, s.value, s.source as i8))
            .collect();
        let value = one.value.as_deref().unwrap_or("null");
        format!(
            "{value} {}{}: {}",
            one.source as i8,
            if one.read_only { " ro" } else { "" },
            synonyms.join(", ")
        )
    }

    #[test]
    fn keys_have_their_type_and_documentation() {
        for resource in [Resource::Topic, Resource::Broker, Resource::Group] {
            let all = describe(resource, &Settings::default(), &Overrides::new(), |_| true);
            let keys = resource.scope().keys();
            let listed = keys.filter(|key| !is_listed_only_if_set(key.name));
            assert_eq!(all.len(), listed.count());
            assert!(
                all.iter()
                    .all(|one| one.source == Source::Default && !one.documentation.is_empty())
            );
        }
        assert_eq!(
            describe(
                Resource::BrokerDefault,
                &Settings::default(),
                &Overrides::new(),
                |_| true
            ),
            []
        );
    }

    #[test]
    fn synonyms_are_in_order_of_precedence() {
        let s = settings(
            "log.retention.hours = 2",
            &[("log.retention.ms", " 99")],
            &[("log.retention.ms", "88")],
        );
        for (resource, set, name, expected) in [
            (
                Resource::Topic,
                &[("retention.ms", " 77 ")] as &[(&str, &str)],
                "retention.ms",
                "77 1: retention.ms=77@1, log.retention.ms=88@2, log.retention.ms=99@3, log.retention.hours=2@4, log.retention.hours=168@5",
            ),
            (
                Resource::Topic,
                &[],
                "retention.ms",
                "88 2: log.retention.ms=88@2, log.retention.ms=99@3, log.retention.hours=2@4, log.retention.hours=168@5",
            ),
            (
                Resource::Broker,
                &[],
                "log.retention.ms",
                "88 2: log.retention.ms=88@2, log.retention.ms=99@3, log.retention.hours=2@4, log.retention.hours=168@5",
            ),
            (
                Resource::Broker,
                &[],
                "log.retention.hours",
                "2 4 ro: log.retention.hours=2@4, log.retention.hours=168@5",
            ),
            (
                Resource::Broker,
                &[],
                "log.retention.minutes",
                "null 5 ro: ",
            ),
            (
                Resource::BrokerDefault,
                &[],
                "log.retention.ms",
                "99 3: log.retention.ms=99@3",
            ),
            (
                Resource::BrokerDefault,
                &[],
                "log.retention.hours",
                "absent",
            ),
            (
                Resource::Topic,
                &[],
                "max.message.bytes",
                "1048588 5: message.max.bytes=1048588@5",
            ),
            (Resource::Topic, &[], "remote.log.copy.disable", "false 5: "),
        ] {
            assert_eq!(
                told(resource, &s, set, name),
                expected,
                "{resource:?} {name}"
            );
        }
    }

    #[test]
    fn throttles_are_described_only_while_they_are_set() {
        for key in [
            "leader.replication.throttled.rate",
            "follower.replication.throttled.rate",
            "replica.alter.log.dirs.io.max.bytes.per.second",
        ] {
            let of = |default, own| told(Resource::Broker, &settings("", default, own), &[], key);
            let set = [(key, "7")];
            assert_eq!(of(&[], &[]), "absent");
            assert_eq!(of(&[], &set), format!("7 2: {key}=7@2"));
            assert_eq!(of(&set, &[]), format!("7 3: {key}=7@3"));
        }
    }

    #[test]
    fn a_value_in_other_units_is_the_source_of_the_topic_key() {
        let s = settings("log.retention.hours = 2", &[], &[]);
        let expected = "7200000 4: log.retention.hours=2@4, log.retention.hours=168@5";
        assert_eq!(told(Resource::Topic, &s, &[], "retention.ms"), expected);
    }

    #[test]
    fn values_for_one_listener_are_described_and_passwords_hidden() {
        let own =
            "[listener.name.plaintext.ssl]\nclient.auth = 'required'\nkey.password = 'hidden-text'";
        let s = settings(own, &[], &[]);
        let name = "listener.name.plaintext.ssl.client.auth";
        let expected = "required 4 ro: listener.name.plaintext.ssl.client.auth=required@4, ssl.client.auth=none@5";
        assert_eq!(told(Resource::Broker, &s, &[], name), expected);
        assert_eq!(
            told(Resource::Broker, &s, &[], "ssl.client.auth"),
            "none 5: ssl.client.auth=none@5"
        );
        let all = format!(
            "{:?}",
            describe(Resource::Broker, &s, &Overrides::new(), |_| true)
        );
        let printed = crate::config::render::effective_toml(&s);
        assert!(all.contains("listener.name.plaintext.ssl.key.password"));
        assert!(printed.contains("listener.name.plaintext.ssl.client.auth = \"required\""));
        assert!(!all.contains("hidden-text") && !printed.contains("hidden-text"));
    }

    #[test]
    fn the_effective_configuration_says_where_values_come_from() {
        let s = settings(
            "log.retention.hours = 2",
            &[("log.segment.bytes", "2097152")],
            &[("log.roll.ms", "88")],
        );
        let of = |name| {
            effective(&s)
                .find(|(found, ..)| *found == name)
                .map(|(_, _, value, source)| (value.map(str::to_owned), source))
        };
        let row = |value: &str, source: &str| Some((Some(value.to_owned()), source.to_owned()));
        assert_eq!(of("log.retention.hours"), row("2", "klamm.toml:1"));
        assert_eq!(
            of("log.segment.bytes"),
            row("2097152", "set on all brokers")
        );
        assert_eq!(of("log.roll.ms"), row("88", "set on this broker"));
        assert_eq!(of("num.partitions"), row("1", "default"));
        assert_eq!(of("broker.rack"), Some((None, "default".to_owned())));
    }
}
