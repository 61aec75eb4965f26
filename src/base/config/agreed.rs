//! One value in a cluster for each default of topics, and for the retention of coordinators
//! (decision 0022). Every node computes it from the values of all nodes.
//!
//! Invariant: the result depends neither on the order of the nodes nor on the node that computes it.

use std::cmp::Ordering;

use super::def::audit::AUDIT_RETENTION;
use super::def::balance::{AUTO_BALANCE, CORDONED_LOG_DIRS};
use super::def::bucket::ENABLE_BY_DEFAULT;
use super::def::{BROKER, TOPIC};
use super::key::{Key, Synonym};
use super::protection;
use super::replicas::MIN_INSYNC_REPLICAS;
use super::settings::{Agreed, Layer, Overrides, Settings, Source, scaled};
use crate::deliberate_bug::{Bug, has_bug};
use crate::ids::BrokerId;

/// Broker keys that must have one value, although no topic key has them as its default.
const BROKER_KEYS: [&str; 11] = [
    AUDIT_RETENTION,
    "cluster.voters",
    "cluster.voter.timeout.ms",
    "num.partitions",
    AUTO_BALANCE,
    "default.replication.factor",
    "offsets.retention.minutes",
    "transactional.id.expiration.ms",
    "producer.id.expiration.ms",
    "remote.log.delete.delay.ms",
    "log.trash.retention.ms",
];

/// The values of one node.
pub struct NodeValues<'a> {
    pub id: BrokerId,
    /// From its startup configuration: see [`Settings::shared_values`].
    pub started_with: &'a Overrides,
    /// Its own dynamic values.
    pub dynamic: Overrides,
    /// Whether it was removed or replaced.
    pub is_gone: bool,
}

/// A key whose value on a node is not the one that applies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The broker key, in its finest unit.
    pub key: &'static str,
    pub own: String,
    pub agreed: String,
    /// The nodes that have the agreed value, or the parts of it.
    pub nodes: Vec<BrokerId>,
    /// All of them are gone. Other nodes may have their ids.
    pub are_gone: bool,
    /// The nodes that have a dynamic value of their own.
    pub dynamic_on: Vec<BrokerId>,
}

/// How different values are combined.
#[derive(Clone, Copy, PartialEq)]
enum Rule {
    /// The largest number. A negative one is unlimited.
    Largest,
    Smallest,
    /// The earliest in this list.
    FirstOf(&'static [&'static str]),
    /// The elements that all lists have.
    Common,
    /// The key loses no data: the largest value that was set.
    LargestSet,
}

/// A setting, which may have several broker keys for different units.
struct Family {
    keys: Vec<Synonym>,
    /// The default if no broker key has one.
    default: Option<&'static str>,
}

/// The value of a family on one node.
struct Candidate {
    node: BrokerId,
    value: String,
    source: Source,
    is_gone: bool,
}

fn families() -> impl Iterator<Item = Family> {
    let of_topics = TOPIC.keys().filter(|key| !key.synonyms.is_empty());
    let of_topics = of_topics.map(|key| Family {
        keys: key.synonyms.to_vec(),
        default: key.default,
    });
    of_topics.chain(BROKER_KEYS.map(|name| Family {
        keys: vec![Synonym { name, factor: 1 }],
        default: None,
    }))
}

fn declared(name: &str) -> &'static Key {
    BROKER.find(name).expect("families have broker keys")
}

impl Family {
    fn name(&self) -> &'static str {
        self.keys[0].name
    }

    /// For keys that can lose data, the built-in default of a node counts like a value that was set.
    fn rule(&self) -> Rule {
        match self.name() {
            "log.retention.ms"
            | "log.retention.bytes"
            | "log.local.retention.ms"
            | "log.local.retention.bytes"
            | "remote.log.delete.delay.ms"
            | "log.trash.retention.ms"
            | "log.cleaner.delete.retention.ms"
            | "log.cleaner.min.compaction.lag.ms"
            | "log.cleaner.max.compaction.lag.ms"
            | "min.insync.replicas"
            | "offsets.retention.minutes"
            | "transactional.id.expiration.ms"
            | "producer.id.expiration.ms"
            | AUDIT_RETENTION => Rule::Largest,
            "log.flush.interval.messages" | "log.flush.interval.ms" => Rule::Smallest,
            "log.flush.policy" => Rule::FirstOf(&["on-ack", "auto", "background"]),
            "unclean.leader.election.enable" => Rule::FirstOf(&["false", "true"]),
            ENABLE_BY_DEFAULT => Rule::FirstOf(&["true", "false"]),
            AUTO_BALANCE => Rule::FirstOf(&["false", "true", ""]),
            "log.cleanup.policy" => Rule::Common,
            _ => Rule::LargestSet,
        }
    }

    /// Whether the value decides when data is deleted.
    fn limits_data(&self) -> bool {
        // The local limits only move records to the bucket.
        matches!(self.rule(), Rule::Largest | Rule::Common)
            && self.name() != MIN_INSYNC_REPLICAS
            && !self.name().starts_with("log.local.")
    }

    /// The key that has precedence, with its value.
    fn first_set_in<'a>(&self, values: &'a Overrides) -> Option<(&'a String, &'a String)> {
        self.keys
            .iter()
            .find_map(|key| values.get_key_value(key.name))
    }

    fn is_set_in(&self, values: &Overrides) -> bool {
        self.first_set_in(values).is_some()
    }

    /// Applies the precedence of [`Settings`]. Invalid values, from another version, are ignored.
    fn candidate(&self, node: &NodeValues, dynamic_default: &Overrides) -> Candidate {
        let of_key = |synonym: &Synonym| {
            let key = declared(synonym.name);
            let layers = [
                (Source::DynamicBroker, &node.dynamic),
                (Source::DynamicDefaultBroker, dynamic_default),
                (Source::StaticBroker, node.started_with),
            ];
            let set = layers
                .into_iter()
                .find_map(|(source, layer)| Some((source, key.check(layer.get(key.name)?).ok()?)));
            let (source, text) = set.or(key.default.map(|it| (Source::Default, it.to_owned())))?;
            Some((source, scaled(&text, synonym).into_owned()))
        };
        let default = || (Source::Default, self.default.unwrap_or("").to_owned());
        let (source, value) = self.keys.iter().find_map(of_key).unwrap_or_else(default);
        Candidate {
            node: node.id,
            value,
            source,
            is_gone: node.is_gone,
        }
    }

    /// A node that is gone counts only with what it has set, and only until all others set it, too.
    fn candidates(&self, nodes: &[NodeValues], dynamic_default: &Overrides) -> Vec<Candidate> {
        let is_replaced = self.is_set_by_all(nodes);
        let counts = |node: &&NodeValues| {
            !node.is_gone || (self.is_set_in(node.started_with) && !is_replaced)
        };
        let counted = nodes.iter().filter(counts);
        counted
            .map(|node| self.candidate(node, dynamic_default))
            .collect()
    }

    fn is_set_by_all(&self, nodes: &[NodeValues]) -> bool {
        let mut present = nodes.iter().filter(|node| !node.is_gone);
        present.all(|node| self.is_set_in(node.started_with))
    }
}

impl Rule {
    /// `Greater` if `a` wins over `b`.
    fn compare(self, a: &Candidate, b: &Candidate) -> Ordering {
        let number = |it: &Candidate| it.value.parse::<i64>().ok();
        let limit = |it: &Candidate| number(it).map(|n| (n < 0, n));
        let is_set = |it: &Candidate| it.source != Source::Default;
        let place = |words: &[&str], it: &Candidate| words.iter().position(|w| *w == it.value);
        let order = match self {
            Rule::Largest => limit(a).cmp(&limit(b)),
            Rule::Smallest => number(b).cmp(&number(a)),
            Rule::FirstOf(words) => place(words, b).cmp(&place(words, a)),
            Rule::Common => b.value.len().cmp(&a.value.len()),
            Rule::LargestSet => (is_set(a), number(a)).cmp(&(is_set(b), number(b))),
        };
        order
            .then_with(|| a.value.cmp(&b.value))
            .then_with(|| (b.source as i8).cmp(&(a.source as i8)))
    }

    fn combine(self, candidates: &[Candidate]) -> Option<Agreed> {
        let winner = candidates.iter().max_by(|a, b| self.compare(a, b))?;
        let has = |it: &Candidate, word: &str| it.value.split(',').any(|own| own == word);
        let is_common = |word: &&str| candidates.iter().all(|it| has(it, word));
        let value = match self {
            Rule::Common => {
                let common: Vec<_> = winner.value.split(',').filter(is_common).collect();
                common.join(",")
            }
            _ => winner.value.clone(),
        };
        let source = winner.source;
        Some(Agreed { value, source })
    }
}

impl Settings {
    /// The values of the startup configuration that the other nodes must know.
    pub fn shared_values(&self) -> Overrides {
        let names = families().flat_map(|family| family.keys);
        let names = names.map(|key| key.name).chain([CORDONED_LOG_DIRS]);
        let set = |name: &str| {
            let fixed = self.fixed(declared(name))?;
            Some((name.to_owned(), fixed.value.clone()))
        };
        names.filter_map(set).collect()
    }

    /// These settings with the values of the cluster, and the keys for which node `id` has others.
    /// `nodes` includes this node. Call it after [`Settings::with_dynamic`].
    pub fn agree(mut self, id: BrokerId, nodes: &[NodeValues]) -> (Settings, Vec<Difference>) {
        let mut differences = Vec::new();
        if nodes.len() < 2 || has_bug(Bug::OwnTopicDefaults) {
            return (self, differences);
        }
        let dynamic_default = self.dynamic_defaults();
        for family in families() {
            let candidates = family.candidates(nodes, &dynamic_default);
            let own = candidates.iter().find(|it| it.node == id && !it.is_gone);
            let (Some(own), Some(agreed)) = (own, family.rule().combine(&candidates)) else {
                continue;
            };
            if !family.is_set_by_all(nodes) {
                self.not_set_by_all.insert(family.name());
            }
            if own.value == agreed.value {
                continue;
            }
            if own.value.is_empty() && own.source == Source::Default {
                // This node has no value that the cluster's could contradict.
                self.agreed.insert(family.name(), agreed);
                continue;
            }
            let nodes = |test: &dyn Fn(&Candidate) -> bool| -> Vec<BrokerId> {
                let chosen = candidates.iter().filter(|it| test(it));
                chosen.map(|it| it.node).collect()
            };
            let mut sources = nodes(&|it| it.value == agreed.value);
            if sources.is_empty() {
                sources = nodes(&|it| it.value != own.value);
            }
            differences.push(Difference {
                key: family.name(),
                own: own.value.clone(),
                agreed: agreed.value.clone(),
                are_gone: nodes(&|it| it.value != own.value && !it.is_gone).is_empty(),
                nodes: sources,
                dynamic_on: nodes(&|it| it.source == Source::DynamicBroker),
            });
            self.agreed.insert(family.name(), agreed);
        }
        (self, differences)
    }

    /// The cluster's value of a key, unless it is the declared default. That value counts as chosen only
    /// if it is dynamic, or if every node is configured with it.
    pub(super) fn chosen(&self, name: &str, nodes: &[NodeValues]) -> Option<Agreed> {
        let family = families().find(|family| family.name() == name)?;
        let candidates = family.candidates(nodes, &self.dynamic_defaults());
        let agreed = family.rule().combine(&candidates)?;
        let is_dynamic = !matches!(agreed.source, Source::StaticBroker | Source::Default);
        let differs = declared(name).default != Some(&agreed.value);
        (differs || is_dynamic || family.is_set_by_all(nodes)).then_some(agreed)
    }

    fn dynamic_defaults(&self) -> Overrides {
        layer_values(&self.dynamic_default)
    }

    /// Whether the default of a topic key is dynamic, or in the startup configuration of every node.
    pub(super) fn has_chosen_default(&self, topic_key: &str) -> bool {
        let keys = TOPIC.find(topic_key).expect("a topic key").synonyms;
        let is_in_all_files = !self.not_set_by_all.contains(keys[0].name);
        let mut layers = keys.iter().flat_map(|key| self.layers(key.name));
        layers.any(|(source, _)| match source {
            Source::Default => false,
            Source::StaticBroker => is_in_all_files,
            _ => true,
        })
    }

    /// Whether the startup configuration of every node sets this key.
    pub fn is_set_by_all(&self, name: &str) -> bool {
        self.fixed(declared(name)).is_some() && !self.not_set_by_all.contains(name)
    }
}

/// A config that an earlier start has set. Without it, the node would delete data sooner.
#[derive(Debug, PartialEq, Eq)]
pub struct Forgotten {
    /// As it was set: `log.retention.hours=-1`.
    pub before: String,
    /// The value that would apply instead: `log.retention.ms=604800000`.
    pub instead: String,
}

impl Settings {
    /// The configs among the `published` values of a node that these settings leave out. Call it after
    /// [`Settings::with_dynamic`]: a dynamic value may have replaced one.
    pub fn forgotten(&self, published: &Overrides) -> Vec<Forgotten> {
        let (own, dynamic_default) = (self.shared_values(), self.dynamic_defaults());
        let candidate = |family: &Family, started_with: &Overrides| {
            let node = NodeValues {
                id: 0,
                started_with,
                dynamic: layer_values(&self.dynamic_own),
                is_gone: false,
            };
            family.candidate(&node, &dynamic_default)
        };
        let forgotten = families().filter(Family::limits_data).filter_map(|family| {
            let (key, value) = family.first_set_in(published)?;
            // A key in a coarser unit may apply now. It is no new choice if the other one has hidden it before.
            let is_chosen = (family.first_set_in(&own))
                .is_some_and(|(other, value)| other == key || published.get(other) != Some(value));
            let both = [candidate(&family, published), candidate(&family, &own)];
            let keeps_most = family.rule().combine(&both)?.value;
            let now = &both[1];
            let is_static = matches!(now.source, Source::Default | Source::StaticBroker);
            (!is_chosen && is_static && keeps_most != now.value).then(|| Forgotten {
                before: format!("{key}={value}"),
                instead: format!("{}={}", family.name(), now.value),
            })
        });
        forgotten.collect()
    }

    /// Whether a later start could delete data sooner by leaving out a config of this one.
    pub fn can_be_forgotten(&self) -> bool {
        let own = self.shared_values();
        let has_two_units = |family: Family| {
            family
                .keys
                .iter()
                .filter(|it| own.contains_key(it.name))
                .count()
                > 1
        };
        !Settings::default().forgotten(&own).is_empty()
            || families().filter(Family::limits_data).any(has_two_units)
    }
}

fn layer_values(layer: &Layer) -> Overrides {
    let all = layer.iter();
    all.map(|(name, value)| ((*name).to_owned(), value.clone()))
        .collect()
}

/// The cluster's values of the keys for which a node has a dynamic value of its own.
pub fn agreed_overrides(nodes: &[NodeValues], dynamic_default: &Overrides) -> Overrides {
    let is_overridden = |family: &Family| nodes.iter().any(|it| family.is_set_in(&it.dynamic));
    let agreed = families().filter(is_overridden).filter_map(|family| {
        let candidates = family.candidates(nodes, dynamic_default);
        let value = family.rule().combine(&candidates)?.value;
        Some((family.name().to_owned(), value))
    });
    agreed.collect()
}

/// The values of a node that is gone, without those that all present nodes have set themselves.
pub fn without_replaced(gone: &Overrides, nodes: &[NodeValues]) -> Overrides {
    let mut rest = gone.clone();
    rest.remove(protection::PUBLISHED_AS);
    rest.remove(CORDONED_LOG_DIRS);
    for family in families().filter(|family| family.is_set_by_all(nodes)) {
        rest.retain(|name, _| family.keys.iter().all(|key| key.name != name));
    }
    rest
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::describe::describe;
    use crate::config::testing::{overrides, started};
    use crate::config::{BrokerConfig, Resource};

    type Values<'a> = &'a [(&'static str, &'a str)];

    /// The settings and differences of each node. The first `gone` nodes were removed.
    fn cluster(files: &[Values], dynamic: Values, gone: usize) -> Vec<(Settings, Vec<Difference>)> {
        let shared: Vec<_> = files.iter().map(|it| started(it).shared_values()).collect();
        let node = |(index, started_with)| NodeValues {
            id: index as BrokerId,
            started_with,
            dynamic: Overrides::new(),
            is_gone: index < gone,
        };
        let nodes: Vec<_> = shared.iter().enumerate().map(node).collect();
        let settings = |index: usize| {
            let own = started(files[index]).with_dynamic(&overrides(dynamic), &Overrides::new());
            own.0.agree(index as BrokerId, &nodes)
        };
        (gone..files.len()).map(settings).collect()
    }

    /// What all nodes describe for a key of a topic.
    fn topic_value(cluster: &[(Settings, Vec<Difference>)], key: &str) -> String {
        let described = cluster.iter().map(|(settings, _)| {
            let found = describe(Resource::Topic, settings, &Overrides::new(), |it| it == key);
            found[0].value.clone().unwrap()
        });
        let mut values: Vec<_> = described.collect();
        values.dedup();
        assert_eq!(values.len(), 1, "{key}: {values:?}");
        values.remove(0)
    }

    #[test]
    fn all_nodes_apply_the_value_that_keeps_the_most_data() {
        #[rustfmt::skip]
        let cases: &[(Values, Values, &str, &str)] = &[
            (&[("log.retention.hours", "-1")], &[], "retention.ms", "-1"),
            (&[("log.retention.hours", "1")], &[], "retention.ms", "604800000"),
            (&[("log.retention.hours", "1")], &[("log.retention.minutes", "61")], "retention.ms", "3660000"),
            (&[("log.retention.bytes", "5")], &[], "retention.bytes", "-1"),
            (&[("log.cleanup.policy", "compact")], &[], "cleanup.policy", ""),
            (&[("log.cleanup.policy", "compact,delete")], &[], "cleanup.policy", "delete"),
            (&[("log.flush.policy", "on-ack")], &[], "flush", "on-ack"),
            (&[("log.flush.policy", "background")], &[], "flush", "auto"),
            (&[("log.flush.interval.ms", "5")], &[], "flush.ms", "5"),
            (&[("unclean.leader.election.enable", "true")], &[], "unclean.leader.election.enable", "false"),
            (&[("message.max.bytes", "900")], &[], "max.message.bytes", "900"),
            (&[("message.max.bytes", "900")], &[("message.max.bytes", "1000")], "max.message.bytes", "1000"),
            (&[("compression.type", "gzip")], &[], "compression.type", "gzip"),
        ];
        for &(first, others, key, expected) in cases {
            for files in [[first, others, others], [others, others, first]] {
                assert_eq!(topic_value(&cluster(&files, &[], 0), key), expected);
            }
        }
    }

    #[test]
    fn offsets_are_kept_for_the_longest_time_of_any_node() {
        const KEY: &str = "offsets.retention.minutes";
        for (other, agreed) in [(&[(KEY, "5")][..], 99_999), (&[], i32::MAX)] {
            for (settings, _) in cluster(&[&[(KEY, "99999")], other], &[], 0) {
                let config = BrokerConfig::of(&settings);
                assert_eq!(config.group.offsets_retention_minutes, agreed);
            }
        }
    }

    #[test]
    fn retention_is_chosen_only_if_every_node_sets_it() {
        let week: Values = &[("log.retention.hours", "168")];
        for (other, keeps_unread) in [(week, false), (&[], true)] {
            for (settings, _) in cluster(&[week, other], &[], 0) {
                let config = crate::config::TopicConfig::resolve(&settings, &Overrides::new());
                assert_eq!(config.keeps_unread(), keeps_unread);
            }
        }
    }

    #[test]
    fn config_is_forgotten_if_its_default_deletes_sooner() {
        let for_ever: Values = &[("log.retention.hours", "-1")];
        let both: Values = &[("log.retention.ms", "-1"), ("log.retention.hours", "1")];
        #[rustfmt::skip]
        let cases: &[(Values, Values, Values, Option<&str>)] = &[
            (for_ever, &[], &[], Some("log.retention.ms=604800000")),
            (for_ever, &[("log.retention.ms", "5")], &[], None),
            (for_ever, &[], &[("log.retention.ms", "5")], None),
            (&[("log.retention.hours", "1")], &[], &[], None),
            (both, &both[1..], &[], Some("log.retention.ms=3600000")),
            (both, &[("log.retention.hours", "2")], &[], None),
            (&[("log.retention.hours", "168")], &[], &[], None),
            (&[("log.retention.bytes", "5")], &[], &[], None),
            (&[("log.cleanup.policy", "compact")], &[], &[], Some("log.cleanup.policy=delete")),
            (&[("log.cleanup.policy", "compact,delete")], &[], &[], None),
            (&[("log.cleaner.min.compaction.lag.ms", "9")], &[], &[], Some("log.cleaner.min.compaction.lag.ms=0")),
            (&[("min.insync.replicas", "2")], &[], &[], None),
        ];
        for &(before, now, dynamic, instead) in cases {
            let (now, _) = started(now).with_dynamic(&overrides(dynamic), &Overrides::new());
            let found = now.forgotten(&started(before).shared_values());
            assert_eq!(found.first().map(|it| &*it.instead), instead, "{before:?}");
        }
    }

    #[test]
    fn difference_is_reported_until_a_dynamic_default_ends_it() {
        let files: [Values; 2] = [&[("log.retention.hours", "-1")], &[]];
        let nodes = cluster(&files, &[], 0);
        let expected = Difference {
            key: "log.retention.ms",
            own: "604800000".into(),
            agreed: "-1".into(),
            nodes: vec![0],
            are_gone: false,
            dynamic_on: vec![],
        };
        assert_eq!(
            (&nodes[0].1[..], &nodes[1].1[..]),
            (&[][..], &[expected][..])
        );
        let nodes = cluster(&files, &[("log.retention.ms", "7")], 0);
        assert_eq!(topic_value(&nodes, "retention.ms"), "7");
        assert!(nodes.iter().all(|(_, differences)| differences.is_empty()));
    }

    #[test]
    fn value_of_a_removed_node_applies_until_all_others_set_the_key() {
        let (for_ever, short): (Values, Values) = (
            &[("log.retention.hours", "-1")],
            &[("log.retention.ms", "7")],
        );
        let retention = |files: &[Values]| topic_value(&cluster(files, &[], 1), "retention.ms");
        assert_eq!(retention(&[for_ever, &[], &[]]), "-1");
        assert_eq!(retention(&[for_ever, short, &[]]), "-1");
        assert_eq!(retention(&[for_ever, short, short]), "7");
    }
}
