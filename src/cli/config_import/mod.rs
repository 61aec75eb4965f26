//! `klamm config import`: converts Kafka's `server.properties` to klamm's TOML.
//!
//! Invariants:
//! - every key of the input is in the TOML or in a note
//! - the TOML is not more open than the input: if a restriction is left out, klamm refuses the TOML

mod listeners;
pub(crate) mod properties;
mod providers;
mod restrictions;
mod security;
pub(crate) mod variables;

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write;

use serde::Serialize;

use klamm_base::config::check::without_url_secrets;
use klamm_base::config::def::BROKER;
use klamm_base::config::key::{Allowed, Key, Type};
use klamm_base::config::listener_keys::{find, stored_name};
use klamm_base::config::problem::{Place, Problem};
use klamm_base::config::unsupported::NOT_IMPORTED;
use klamm_base::config::{Inputs, load, placeholder, render, unsupported};

/// The result of an import.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Imported {
    /// Text of a `klamm.toml`, with the notes as comments at the end.
    pub toml: String,
    pub notes: Vec<Note>,
    /// Whether the TOML contains passwords.
    pub has_secrets: bool,
}

/// How a value changes.
#[derive(Debug, PartialEq)]
enum Change {
    Replaced { value: String, why: String },
    LeftOut(String),
}

/// The properties of the input.
type Given = BTreeMap<String, String>;

/// The converted keys by their names. A key for one listener has a prefix.
type Kept = BTreeMap<&'static str, (&'static Key, String)>;

/// Why a key was changed or left out.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Note {
    pub key: String,
    pub value: String,
    pub what: String,
    /// Whether a restriction is lost, so that klamm refuses to start with the result.
    pub blocks_start: bool,
}

const LEFT_OUT: &str = "<left out>";
/// The beginning of the note about a value that is not valid for its key.
const REJECTED: &str = "klamm rejects this value";

/// The result so far.
struct Conversion<'a> {
    given: &'a Given,
    kept: Kept,
    notes: Vec<Note>,
}

/// Converts the text of a `server.properties`.
pub fn import(text: &str) -> Imported {
    let given = properties::read(text);
    let mut conversion = Conversion {
        given: &given,
        kept: Kept::new(),
        notes: Vec::new(),
    };
    for (name, value) in &given {
        conversion.convert(name, value);
    }
    if !given.contains_key("listeners") {
        let why =
            "without this config, Kafka listens on all interfaces, and klamm only on localhost";
        conversion.note("listeners", "", why);
    }
    while let Some((key, why)) = conflict(&conversion.kept) {
        let value = conversion.kept.remove(key).map(|(_, value)| value);
        conversion.leave_out(key, &value.unwrap_or_default(), why);
    }
    let Conversion { kept, notes, .. } = conversion;
    let has_secrets = kept
        .values()
        .any(|(key, _)| key.value_type == Type::Password);
    Imported {
        toml: with_notes(to_toml(&kept), &notes),
        notes,
        has_secrets,
    }
}

impl Conversion<'_> {
    fn convert(&mut self, name: &str, value: &str) {
        if let Some(why) = without_use(name, value, self.given) {
            return self.leave_out(name, value, why);
        }
        let value = match providers::renamed(value, self.given) {
            Ok(value) => value,
            Err(why) => return self.leave_out(name, value, why),
        };
        let (name, value) = match name {
            "broker.id" => ("node.id", value),
            "kafka.rest.enable" => ("rest.proxy.enable", value),
            "listeners" | "advertised.listeners" => {
                let (usable, dropped) = listeners::usable(&value, self.given);
                for (listener, why) in dropped {
                    self.note(name, &listener, why);
                }
                if usable.is_empty() {
                    // klamm's default listener would take their place.
                    if restrictions::is_restriction(name, &value, self.given) {
                        self.leave_out(name, &value, "klamm can use none of these listeners");
                    }
                    return;
                }
                (name, usable)
            }
            _ => match security::change(name, &value, self.given) {
                None => (name, value),
                Some(Change::LeftOut(why)) => return self.leave_out(name, &value, why),
                Some(Change::Replaced { value: new, why }) => {
                    self.note(name, &value, why);
                    (name, new)
                }
            },
        };
        let Some(key) = find(name) else {
            return self.leave_out(name, &value, absence(name));
        };
        match plain(key, &value) {
            Ok(plain) => drop(self.kept.insert(stored_name(name, key), (key, plain))),
            Err(why) => self.leave_out(name, &value, format!("{REJECTED}: {why}")),
        }
    }

    fn note(&mut self, key: &str, value: &str, what: impl Into<String>) {
        self.notes.push(Note {
            key: key.to_owned(),
            value: without_url_secrets(if is_secret(key, value) {
                LEFT_OUT
            } else {
                value
            }),
            what: without_url_secrets(&what.into()),
            blocks_start: false,
        });
    }

    fn leave_out(&mut self, key: &str, value: &str, why: impl Into<String>) {
        self.note(key, value, why);
        let note = self.notes.last_mut().expect("it was just added");
        note.blocks_start = restrictions::is_restriction(key, value, self.given);
    }
}

/// Why a key that klamm has must not get Kafka's value.
fn without_use(name: &str, value: &str, given: &Given) -> Option<&'static str> {
    Some(match name {
        "broker.id" if given.contains_key("node.id") => "replaced by node.id, which is also set",
        "log.dirs" | "log.dir" => {
            "klamm cannot take over data of Kafka; choose new directories with log.dirs"
        }
        "confluent.schema.registry.url" => {
            "klamm validates records with its own schema registry; copy the topic _schemas to it"
        }
        "controller.quorum.bootstrap.servers" => {
            "these are Kafka's controllers; list the listeners of the klamm nodes instead, if there will be several"
        }
        // klamm's default.
        "inter.broker.listener.name" if value.eq_ignore_ascii_case("PLAINTEXT") => {
            "nodes use the listener PLAINTEXT or the first one; set the config again if they need another"
        }
        // Most Kafka clusters separate the roles, but a new klamm cluster could not start with one of
        // them. This needs a note, not an error.
        "process.roles" if value.split(',').count() < 2 => {
            "a node has both roles by default; set the config again for a large cluster"
        }
        _ if listeners::is_for_controllers(name, given) => listeners::SHARED,
        _ => return None,
    })
}

/// The value in plain form. Kafka reads some words in any case. The start checks a value with a
/// placeholder.
fn plain(key: &Key, value: &str) -> Result<String, String> {
    if placeholder::is_in(value) {
        return Ok(value.trim().to_owned());
    }
    let words = match key.allowed {
        Allowed::OneOf(words) => words,
        _ => &[],
    };
    let word = words
        .iter()
        .find(|it| it.eq_ignore_ascii_case(value.trim()));
    key.check(word.unwrap_or(&value)).map_err(|error| error.why)
}

/// Whether a text in the properties format sets a key that klamm shares with Kafka.
pub fn sets_known_keys(text: &str) -> bool {
    properties::read(text)
        .keys()
        .any(|name| BROKER.find(name).is_some())
}

fn absence(name: &str) -> String {
    match (unsupported::why_absent(name), BROKER.nearest(name)) {
        (Some(why), _) => why.to_owned(),
        // Other Kafka versions and plugins have keys that are not in klamm's list of unsupported
        // keys.
        (None, Some(nearest)) => {
            format!("klamm has no counterpart; the closest match is {nearest}")
        }
        (None, None) => "klamm has no counterpart".to_owned(),
    }
}

/// Whether the value of a key may be secret. Notes are printed, and must not show it.
fn is_secret(key: &str, value: &str) -> bool {
    const PARTS: [&str; 7] = [
        "passw",
        "secret",
        "sasl.jaas.config",
        "keystore.key",
        "keystore.certificate.chain",
        "master.key",
        "credential",
    ];
    let key = key.to_ascii_lowercase();
    let is_plain =
        key.contains('.') && (value.parse::<i64>().is_ok() || value.parse::<bool>().is_ok());
    // Plugins have keys of their own, with any names.
    let is_of_plugin = [
        "confluent.",
        "config.providers.",
        "listener.name.",
        "remote.log.",
        "rlmm.config.",
    ];
    let is_of_plugin = is_of_plugin.iter().any(|prefix| key.starts_with(prefix));
    let is_public = match find(&key) {
        Some(own) => own.value_type != Type::Password,
        None if unsupported::why_absent(&key).is_some() && !is_of_plugin => true,
        None => {
            let meant = BROKER.nearest(&key).and_then(|name| BROKER.find(name));
            is_plain && meant.is_none_or(|it| it.value_type != Type::Password)
        }
    };
    !is_public || PARTS.iter().any(|part| key.contains(part))
}

/// A converted key that conflicts with the others, and the reason.
fn conflict(kept: &Kept) -> Option<(&'static str, String)> {
    // The values of placeholders are not known here, so examples stand in for them. Without the real
    // listeners, their keys would look wrong.
    let mut known = Kept::new();
    for (name, (key, plain)) in kept {
        match placeholder::is_in(plain) {
            false => known.insert(name, (key, plain.clone())),
            true if name.contains("listener") && *name == key.name => return None,
            true if key.example.is_empty() => None,
            true => known.insert(name, (key, key.example.to_owned())),
        };
    }
    let file = Some((String::new(), to_toml(&known)));
    let problems = load(Inputs {
        file,
        ..Inputs::default()
    })
    .err()?;
    // The message begins with the key to change.
    let about = |message: &str| {
        let mentioned = kept
            .keys()
            .filter_map(|key| Some((message.find(key)?, Reverse(key.len()), *key)));
        mentioned.min().map(|(.., key)| key)
    };
    // Some messages name only the listener, but their place is the line of the key.
    let at = |place: &Option<Place>| {
        let Some(Place::File { file, span }) = place else {
            return None;
        };
        let line = file.text[..span.start].lines().last()?;
        let name = line.split(" = ").next()?.trim_matches('"');
        kept.get_key_value(name).map(|(key, _)| *key)
    };
    problems
        .0
        .iter()
        .find_map(|Problem { message, place, .. }| {
            Some((about(message).or_else(|| at(place))?, message.clone()))
        })
}

fn to_toml(kept: &Kept) -> String {
    let mut toml = String::from("# Converted from a server.properties of Kafka.\n");
    for area in BROKER.areas {
        let of_key = |key: &'static Key| {
            kept.iter()
                .filter(move |(_, (own, _))| own.name == key.name)
        };
        let mut keys = area.keys.iter().flat_map(of_key).peekable();
        if keys.peek().is_some() {
            let _ = writeln!(toml, "\n# {}", area.title);
        }
        for (name, (key, plain)) in keys {
            let _ = writeln!(toml, "{}", render::named_assignment(name, key, plain));
        }
    }
    toml
}

fn with_notes(mut toml: String, notes: &[Note]) -> String {
    if !notes.is_empty() {
        toml.push_str("\n# Changed or left out:\n");
    }
    for Note {
        key, value, what, ..
    } in notes
    {
        let comment = format!("{key} = {value}: {what}");
        let _ = writeln!(
            toml,
            "#   {}",
            comment.replace(|c: char| c.is_control(), " ")
        );
    }
    let lost = notes.iter().filter(|note| note.blocks_start);
    let lost: toml::Table = lost
        .map(|it| (it.key.clone(), it.what.clone().into()))
        .collect();
    if !lost.is_empty() {
        let _ = write!(
            toml,
            "\n# klamm does not start while this table has entries: it would be less secure than Kafka was.\n\
             # Set each restriction in another way, or decide to do without it. Then delete its line.\n\
             [{NOT_IMPORTED}]\n{lost}"
        );
    }
    toml
}

#[cfg(test)]
mod tests;
