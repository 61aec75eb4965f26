//! Translates the variables of Kafka's container images to keys of klamm, with the rules of the import.
//! Pure.
//!
//! Invariant: every variable that configures a broker of Kafka is in a value, a note or a refusal, or
//! says what klamm does anyway. Notes and refusals contain no passwords.

mod cluster;
mod demands;
mod names;

use std::collections::BTreeMap;

pub use self::cluster::is_open_secret;
pub use self::demands::Demands;
use self::names::{CLUSTER_IDS, Meaning};
use super::{Conversion, Given, Kept, REJECTED, listeners};
use klamm_base::config::def::BROKER;
use klamm_base::config::listener_keys::find;
use klamm_base::config::load::Translated;
use klamm_base::config::unsupported::why_absent;
use klamm_broker::cluster_view::first_topics::FirstTopic;

const ADVERTISED: &str = "advertised.listeners";
const NODE_LISTENER: &str = "inter.broker.listener.name";
pub const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const TOPICS: &str = "KAFKA_CREATE_TOPICS";
const TOPICS_SEPARATOR: &str = "KAFKA_CREATE_TOPICS_SEPARATOR";

#[derive(Debug, Default)]
pub struct Translation {
    pub values: Vec<Translated>,
    /// The variables that klamm leaves out or changes, and why.
    pub notes: Vec<String>,
    /// The variables that klamm cannot follow and must not leave out, and what to do.
    pub refusals: Vec<String>,
    /// The variables that Kafka's images are known to read.
    pub known: Vec<String>,
    /// Whether some variable cannot be meant for a client.
    pub describes_broker: bool,
    pub demands: Demands,
    pub topics: Vec<FirstTopic>,
}

/// The translation so far.
struct Translator<'a> {
    result: Translation,
    /// The variable of each key.
    origins: BTreeMap<String, String>,
    is_set: &'a dyn Fn(&str) -> bool,
}

/// `is_set` tells whether another source sets a key of klamm. Such a value wins.
pub fn translate(environment: &[(String, String)], is_set: &dyn Fn(&str) -> bool) -> Translation {
    let mut translator = Translator {
        result: Translation::default(),
        origins: BTreeMap::new(),
        is_set,
    };
    let mut given = translator.read(environment);
    match cluster::arrange(&mut given, is_set) {
        Ok(None) => {}
        Ok(Some(seeds)) => translator.join(seeds, environment),
        Err((key, why)) => {
            let refusal = format!("{}: {why}", translator.variable_of(key));
            translator.result.refusals.push(refusal);
        }
    }
    translator.convert(&given);
    translator.read_topics(environment);
    translator.result
}

impl Translator<'_> {
    /// The properties that Kafka's images would write.
    fn read(&mut self, environment: &[(String, String)]) -> Given {
        let (mut given, mut users) = (Given::new(), None);
        let mut sorted: Vec<_> = environment.iter().collect();
        sorted.retain(|(name, _)| name != TOPICS && name != TOPICS_SEPARATOR);
        sorted.sort();
        for (variable, value) in sorted {
            let meaning = names::meaning(variable, value.trim());
            if let Some(Meaning::Users(_)) = meaning {
                users = Some(variable.clone());
            }
            match meaning {
                None => {}
                Some(Meaning::Unused(why) | Meaning::Users(why)) => {
                    self.result.known.push(variable.clone());
                    self.ignore(variable, why);
                }
                Some(Meaning::Key(key, value)) => self.add(&mut given, variable, key, value),
            }
        }
        self.complete_listeners(&mut given);
        let mut demands = Demands::of(&given, |key| self.variable_of(key));
        demands.sign = demands.sign.or(users);
        self.result.demands = demands;
        given
    }

    fn read_topics(&mut self, environment: &[(String, String)]) {
        let value_of = |wanted: &str| {
            let found = environment.iter().find(|(name, _)| name == wanted);
            found
                .map(|(_, value)| value.as_str())
                .filter(|value| !value.is_empty())
        };
        let Some(list) = value_of(TOPICS) else {
            return;
        };
        self.result.known.push(TOPICS.into());
        self.result.describes_broker = true;
        // The image's script gives the separator to a shell, so files write a line break as `$'\n'`.
        let separators = value_of(TOPICS_SEPARATOR)
            .unwrap_or(",")
            .replace(r"$'\n'", "\n");
        // This comma is part of a cleanup policy.
        let list = list
            .replace(":compact,delete", ":compact+delete")
            .replace(":delete,compact", ":compact+delete");
        for entry in list.split(|c| c == '\n' || separators.contains(c)) {
            let entry = entry.trim().trim_matches(['"', '\'']);
            if entry.is_empty() {
                continue;
            }
            match entry.replace(":compact+delete", ":compact,delete").parse() {
                Ok(topic) => self.result.topics.push(topic),
                Err(why) => self
                    .result
                    .refusals
                    .push(format!("{TOPICS}: {entry:?}: {why}")),
            }
        }
    }

    fn complete_listeners(&mut self, given: &mut Given) {
        let Some(advertised) = given.remove(ADVERTISED) else {
            return;
        };
        // As in the images, the advertised listeners imply listeners on all interfaces.
        if !given.contains_key("listeners") {
            let on_all = |text: &str| {
                let port = text.rsplit(':').next().unwrap_or_default();
                format!("{}://:{port}", listeners::name_of(text))
            };
            let all: Vec<_> = listeners::elements(&advertised).map(on_all).collect();
            let variable = self.variable_of(ADVERTISED);
            self.origins.insert("listeners".into(), variable);
            given.insert("listeners".into(), all.join(","));
        }
        // For an entry without a host, the broker chooses one. klamm does that without the entry.
        let named = listeners::elements(&advertised).filter(|it| !it.contains("://:"));
        given.insert(ADVERTISED.into(), named.collect::<Vec<_>>().join(","));
    }

    fn add(&mut self, given: &mut Given, variable: &str, key: String, value: String) {
        let describes_broker = names::describes_broker(variable, &key);
        self.result.describes_broker |= describes_broker;
        if describes_broker || find(&key).is_some() || why_absent(&key).is_some() {
            self.result.known.push(variable.to_owned());
        }
        match (given.get(&key), self.origins.get(&key)) {
            (Some(other), Some(first)) if *other != value => self.result.refusals.push(format!(
                "{variable}: {first} sets {key} to another value; remove one of them"
            )),
            _ => {
                self.origins.insert(key.clone(), variable.to_owned());
                given.insert(key, value);
            }
        }
    }

    /// Sets the other nodes, and a secret that they share.
    fn join(&mut self, seeds: cluster::Seeds, environment: &[(String, String)]) {
        let variable = self.variable_of(seeds.key);
        let note = seeds.note.map(|note| format!("{variable}: {note}"));
        self.result.notes.extend(note);
        self.set(&variable, cluster::SEEDS, seeds.addresses);
        if !(self.is_set)("cluster.secret") {
            let value_of = |name: &&str| environment.iter().find(|(own, _)| own == name);
            let id = CLUSTER_IDS.iter().find_map(value_of);
            let secret = cluster::open_secret(id.map_or("", |(_, id)| id.trim()));
            self.set(&variable, "cluster.secret", secret);
            self.result.notes.push(format!(
                "{variable}: as in Kafka, every program that reaches this node can act as a node; KLAMM_CLUSTER_SECRET prevents that"
            ));
        }
    }

    fn convert(&mut self, given: &Given) {
        let mut conversion = Conversion {
            given,
            kept: Kept::new(),
            notes: Vec::new(),
        };
        for (key, value) in given {
            let variable = self.variable_of(key);
            let own_key = if key == "broker.id" { "node.id" } else { key };
            match own_key {
                "log.dirs" | "log.dir" => self.ignore(
                    &variable,
                    "klamm keeps its data in its own log.dirs, which is /var/lib/klamm in the image; mount the volume there",
                ),
                _ if (self.is_set)(own_key) => {
                    self.ignore(&variable, &format!("{own_key} is also set for klamm"));
                }
                // The listeners are converted without those for controllers.
                "controller.listener.names" => {}
                // The import leaves out PLAINTEXT, with a note that would only confuse here.
                NODE_LISTENER => self.set(&variable, key, value.clone()),
                // The import is cautious, because it leaves ACLs behind. A new container of Kafka has none either.
                ALLOW_EVERYONE if value.eq_ignore_ascii_case("true") => self.set(&variable, key, "true".into()),
                _ => conversion.convert(key, value),
            }
        }
        for note in conversion.notes {
            let (variable, what) = (self.variable_of(&note.key), note.what);
            let is_unknown = find(&note.key).is_none() && why_absent(&note.key).is_none();
            let meant = BROKER
                .nearest(&note.key)
                .filter(|_| is_unknown && !note.key.starts_with("listener.name."));
            if let Some(meant) = meant.filter(|_| note.blocks_start) {
                self.result.refusals.push(format!(
                    "{variable}: neither Kafka nor klamm has the config {}, but it resembles {meant}, which restricts access\n = help: correct the name of the variable, or remove it",
                    note.key
                ));
            } else if note.blocks_start {
                self.result.refusals.push(format!(
                    "{variable}: {what}\n = help: without this restriction, klamm would be less secure than Kafka; remove the variable to accept that"
                ));
            } else if what.starts_with(REJECTED) && !note.value.is_empty() {
                // The default in its place may keep records for a shorter time, or in fewer copies.
                self.result.refusals.push(format!("{variable}: {what}"));
            } else if ["listeners", ADVERTISED].contains(&&*note.key) {
                let name = listeners::name_of(&note.value);
                self.ignore(&format!("{name} in {variable}"), &what);
            } else if conversion.kept.contains_key(&*note.key) {
                self.result.notes.push(format!("{variable}: {what}"));
            } else {
                self.ignore(&variable, &what);
            }
        }
        for (key, (_, value)) in conversion.kept {
            self.set(&self.variable_of(key), key, value);
        }
    }

    fn variable_of(&self, key: &str) -> String {
        let renamed = || self.origins.get("broker.id").filter(|_| key == "node.id");
        let variable = self.origins.get(key).or_else(renamed).cloned();
        variable.unwrap_or_else(|| format!("KAFKA_{}", key.replace('.', "_").to_ascii_uppercase()))
    }

    fn set(&mut self, variable: &str, key: &str, value: String) {
        self.result.values.push(Translated {
            variable: variable.to_owned(),
            key: key.to_owned(),
            value,
        });
    }

    fn ignore(&mut self, what: &str, why: &str) {
        self.result.notes.push(format!("ignoring {what}: {why}"));
    }
}

#[cfg(test)]
mod tests;
