//! The configuration values of one broker, in layers.
//!
//! Precedence, highest first: the broker's own dynamic value, the dynamic default of all brokers,
//! the startup configuration (command line, environment, file), the declared default. Topic and
//! group values override all of them. If a topic key has several broker keys (`log.retention.ms`,
//! `.minutes`, `.hours`), the first one with a value in any layer applies. A value for one listener
//! (`listener.name.internal.ssl.keystore.location`) overrides all layers of its key.
//! In a cluster, the value that the nodes agree on replaces a different own one (`agreed.rs`).
//!
//! Invariant: every text in a layer has passed [`Key::check`] of its key, so it is in plain form
//! and can be parsed as the key's type.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use super::def::BROKER;
use super::key::{Key, Synonym};
use super::listener_keys::{listener_in, name_of};
use super::problem::Place;
use crate::ids::BrokerId;

const NODE_ID: &str = "node.id";

/// Values that are set on a resource, by name, as in the metadata log: the text from the client,
/// not yet in plain form.
pub type Overrides = BTreeMap<String, String>;

/// The source of a value, with its number in DescribeConfigs
/// (`DescribeConfigsResponse.ConfigSource`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Source {
    Topic = 1,
    DynamicBroker = 2,
    DynamicDefaultBroker = 3,
    StaticBroker = 4,
    Default = 5,
    ClientMetrics = 7,
    Group = 8,
}

/// A value from the startup configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fixed {
    pub value: String,
    pub place: Place,
}

/// A value that applies in the whole cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Agreed {
    pub value: String,
    /// Its source on the node that has it.
    pub source: Source,
}

/// Checked values by key, in plain form.
pub(super) type Layer = BTreeMap<&'static str, String>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    fixed: BTreeMap<&'static str, Fixed>,
    pub(super) dynamic_default: Layer,
    pub(super) dynamic_own: Layer,
    /// Only values that differ from this node's own.
    pub(super) agreed: BTreeMap<&'static str, Agreed>,
    /// Replace the declared defaults (`replicas.rs`).
    pub(super) derived: Layer,
    /// Keys that the startup configuration of some node does not set.
    pub(super) not_set_by_all: BTreeSet<&'static str>,
    /// Whether the cluster has claimed a bucket. Until then, no topic is uploaded.
    pub(super) has_bucket: bool,
    /// Whether klamm has composed `listeners` from an address.
    has_implied_listeners: bool,
}

impl Settings {
    /// Settings at the start of a node. `fixed` contains validated values.
    pub(super) fn started_with(fixed: BTreeMap<&'static str, Fixed>) -> Self {
        Settings {
            fixed,
            ..Settings::default()
        }
    }

    /// The node id in the startup configuration. `None` if the user has not chosen one.
    pub fn chosen_node_id(&self) -> Option<BrokerId> {
        self.fixed.get(NODE_ID)?.value.parse().ok()
    }

    /// These settings with the node id that the cluster has chosen. A configured one stays.
    pub fn with_node_id(mut self, id: BrokerId) -> Settings {
        self.fixed.entry(NODE_ID).or_insert_with(|| Fixed {
            value: id.to_string(),
            place: Place::Cluster,
        });
        self
    }

    /// These settings, whose `listeners` the user has not named with their protocols.
    pub fn with_implied_listeners(mut self) -> Settings {
        self.has_implied_listeners = true;
        self
    }

    pub(super) fn has_chosen_listeners(&self) -> bool {
        self.fixed.contains_key("listeners") && !self.has_implied_listeners
    }

    /// These settings with the listener that other nodes have used so far. A configured one stays.
    pub fn with_node_listener(mut self, name: &str) -> Settings {
        if !self.fixed.contains_key("security.inter.broker.protocol") {
            let used = Fixed {
                value: name.to_owned(),
                place: Place::Cluster,
            };
            self.fixed
                .entry("inter.broker.listener.name")
                .or_insert(used);
        }
        self
    }

    /// The value of the startup configuration by its full name, which may be that for one listener.
    pub(super) fn startup_value(&self, name: &str) -> Option<&Fixed> {
        self.fixed.get(name)
    }

    /// The effective value of a broker key, in plain form; `None` is null.
    pub fn text(&self, key: &Key) -> Option<&str> {
        let agreed = self.agreed.get(key.name);
        agreed.map_or_else(|| self.own_text(key), |it| Some(it.value.as_str()))
    }

    /// The same without the values of other nodes.
    pub(super) fn own_text(&self, key: &Key) -> Option<&str> {
        self.dynamic(key)
            .or_else(|| self.fixed.get(key.name).map(|fixed| fixed.value.as_str()))
            .or_else(|| self.default_text(key))
    }

    fn default_text(&self, key: &Key) -> Option<&str> {
        let derived = self.derived.get(key.name);
        derived.map(String::as_str).or(key.default)
    }

    fn dynamic(&self, key: &Key) -> Option<&str> {
        self.dynamic_own
            .get(key.name)
            .or_else(|| self.dynamic_default.get(key.name))
            .map(String::as_str)
    }

    /// The value from the startup configuration, if there is one.
    pub fn fixed(&self, key: &Key) -> Option<&Fixed> {
        self.fixed.get(key.name)
    }

    /// The effective value of a key for one listener, or for one of its SASL mechanisms.
    pub(super) fn listener_text(
        &self,
        listener: &str,
        mechanism: Option<&str>,
        key: &Key,
    ) -> Option<&str> {
        let own = |mechanism| self.fixed.get(&*name_of(listener, mechanism, key));
        mechanism
            .and_then(|mechanism| own(Some(mechanism)))
            .or_else(|| own(None))
            .map(|fixed| fixed.value.as_str())
            .or_else(|| self.text(key))
    }

    /// The values that apply to one listener, with their full names.
    pub(super) fn of_listeners(&self) -> impl Iterator<Item = (&'static str, &Fixed)> {
        let all = self.fixed.iter().map(|(name, fixed)| (*name, fixed));
        all.filter(|(name, _)| listener_in(name).is_some())
    }

    /// Keys of the startup configuration without an effect: the value and the reason.
    pub fn without_effect(&self) -> impl Iterator<Item = (&'static str, &str, &'static str)> {
        BROKER.keys().filter_map(|key| {
            let (effective, why) = key.effective_only?;
            let value = self.fixed(key)?.value.as_str();
            (value != effective).then_some((key.name, value, why))
        })
    }

    /// The values of a broker key in all layers, highest first.
    pub(super) fn layers(&self, name: &str) -> impl Iterator<Item = (Source, &str)> {
        let own = self
            .dynamic_own
            .get(name)
            .map(|text| (Source::DynamicBroker, text.as_str()));
        let default = self
            .dynamic_default
            .get(name)
            .map(|text| (Source::DynamicDefaultBroker, text.as_str()));
        let fixed = self
            .fixed
            .get(name)
            .map(|fixed| (Source::StaticBroker, fixed.value.as_str()));
        let declared = BROKER
            .find(name)
            .and_then(|key| self.default_text(key))
            .map(|text| (Source::Default, text));
        [own, default, fixed, declared].into_iter().flatten()
    }

    /// The effective value of a topic or group key, with the overrides of the resource. An invalid
    /// override, from a node of another version, is ignored.
    pub(super) fn resource_text(&self, key: &Key, overrides: &Overrides) -> Option<Cow<'_, str>> {
        if let Some(checked) = overrides
            .get(key.name)
            .and_then(|text| key.check(text).ok())
        {
            return Some(checked.into());
        }
        self.inherited(key)
    }

    /// The value of a topic or group key without an override.
    pub(super) fn inherited(&self, key: &Key) -> Option<Cow<'_, str>> {
        key.synonyms
            .iter()
            .find_map(|synonym| {
                let broker = BROKER
                    .find(synonym.name)
                    .expect("a synonym is a broker key");
                self.text(broker).map(|text| scaled(text, synonym))
            })
            .or(key.default.map(Cow::Borrowed))
    }
}

/// A broker value in the unit of its topic key; −1 stays −1.
pub(super) fn scaled<'a>(text: &'a str, synonym: &Synonym) -> Cow<'a, str> {
    match text.parse::<i64>() {
        Ok(number) if synonym.factor != 1 && number >= 0 => {
            number.saturating_mul(synonym.factor).to_string().into()
        }
        _ => text.into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::broker::BrokerConfig;
    use crate::config::def::TOPIC;
    use crate::config::testing::{overrides, started};

    fn retention(settings: &Settings, topic: &[(&str, &str)]) -> String {
        settings
            .resource_text(TOPIC.find("retention.ms").unwrap(), &overrides(topic))
            .unwrap()
            .into_owned()
    }

    #[test]
    fn finer_unit_and_higher_layer_take_precedence() {
        let hours = started(&[("log.retention.hours", "2")]);
        assert_eq!(retention(&Settings::default(), &[]), "604800000");
        assert_eq!(retention(&hours, &[]), "7200000");
        assert_eq!(
            retention(
                &started(&[("log.retention.hours", "2"), ("log.retention.minutes", "3")]),
                &[]
            ),
            "180000"
        );
        assert_eq!(
            retention(
                &started(&[("log.retention.ms", "5"), ("log.retention.minutes", "3")]),
                &[]
            ),
            "5"
        );
        assert_eq!(
            retention(&started(&[("log.retention.hours", "-1")]), &[]),
            "-1"
        );
        let (dynamic, problems) =
            hours.with_dynamic(&overrides(&[("log.retention.ms", "7")]), &Overrides::new());
        assert_eq!((retention(&dynamic, &[]), problems), ("7".into(), vec![]));
        let (own, _) = hours.with_dynamic(
            &overrides(&[("log.retention.ms", "7")]),
            &overrides(&[("log.retention.ms", "8")]),
        );
        assert_eq!(retention(&own, &[]), "8");
        assert_eq!(retention(&own, &[("retention.ms", " 9 ")]), "9");
        let (back, _) = own.with_dynamic(&Overrides::new(), &Overrides::new());
        assert_eq!(back, hours);
    }

    #[test]
    fn configured_node_id_takes_precedence() {
        assert_eq!(Settings::default().chosen_node_id(), None);
        let given = |settings: Settings| BrokerConfig::of(&settings.with_node_id(3)).node.node_id;
        assert_eq!(given(Settings::default()), 3);
        assert_eq!(given(started(&[("node.id", "5")])), 5);
    }

    #[test]
    fn invalid_overrides_are_ignored() {
        assert_eq!(
            retention(&Settings::default(), &[("retention.ms", "-7")]),
            "604800000"
        );
    }
}
