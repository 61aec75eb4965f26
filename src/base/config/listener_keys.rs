//! Names of keys for one listener.
//!
//! As in Kafka, `listener.name.internal.ssl.keystore.location` applies to the listener INTERNAL only,
//! and `listener.name.internal.plain.sasl.jaas.config` to one mechanism of it. Such a name is a key
//! with a prefix.
//!
//! Invariant: in stored names, the listener and the mechanism are in lower case.

use super::def::BROKER;
use super::def::sasl::SaslConfig;
use super::def::tls::TlsConfig;
use super::key::Key;

const PREFIX: &str = "listener.name.";
/// The beginning of an environment variable for such a name, after `KLAMM_`.
const VARIABLE_PREFIX: &str = "LISTENER_NAME_";
/// SASL mechanisms as they are written in names of keys.
pub(super) const MECHANISMS: [&str; 4] = ["plain", "scram-sha-256", "scram-sha-512", "oauthbearer"];

/// The beginning of such names: of a listener, or of one of its mechanisms.
pub(super) fn prefix_of(listener: &str, mechanism: Option<&str>) -> String {
    let mechanism = mechanism.map(|name| format!("{name}.")).unwrap_or_default();
    format!("{PREFIX}{listener}.{mechanism}").to_ascii_lowercase()
}

/// The name of a key for one listener, or for one of its mechanisms.
pub(super) fn name_of(listener: &str, mechanism: Option<&str>, key: &Key) -> String {
    prefix_of(listener, mechanism) + key.name
}

/// The listener in the name of a key for one listener.
pub(super) fn listener_in(name: &str) -> Option<&str> {
    Some(name.strip_prefix(PREFIX)?.split_once('.')?.0)
}

fn key_in(keys: &'static [Key], name: &str) -> Option<&'static Key> {
    keys.iter().find(|key| key.name == name)
}

/// A key of the configuration file, with or without a prefix for one listener.
pub fn find(name: &str) -> Option<&'static Key> {
    if let Some(key) = BROKER.find(name) {
        return Some(key);
    }
    let (_, rest) = name.strip_prefix(PREFIX)?.split_once('.')?;
    let of_sasl = |name| key_in(SaslConfig::AREA.keys, name);
    match rest.split_once('.') {
        Some((mechanism, key)) if MECHANISMS.contains(&&*mechanism.to_ascii_lowercase()) => {
            of_sasl(key)
        }
        _ => key_in(TlsConfig::AREA.keys, rest).or_else(|| of_sasl(rest)),
    }
}

/// The stored name of a key that [`find`] has found.
pub fn stored_name(name: &str, key: &'static Key) -> &'static str {
    if name == key.name {
        return key.name;
    }
    let prefix = &name[..name.len() - key.name.len()];
    // A node reads its configuration once, and uses the names as long as it runs.
    String::leak(prefix.to_ascii_lowercase() + key.name)
}

/// The name that an environment variable without `KLAMM_` stands for. Names of listeners with a `-`
/// cannot be written as a variable.
pub fn name_of_variable(variable: &str) -> Option<String> {
    let as_variable = |name: &str| name.replace(['.', '-'], "_").to_ascii_uppercase();
    let rest = variable.strip_prefix(VARIABLE_PREFIX)?;
    let keys = TlsConfig::AREA.keys.iter().chain(SaslConfig::AREA.keys);
    let (listener, key) = keys
        .filter_map(|key| {
            let listener = rest.strip_suffix(&format!("_{}", as_variable(key.name)))?;
            Some((listener, key))
        })
        .max_by_key(|(_, key)| key.name.len())?;
    let of_mechanism = MECHANISMS.into_iter().find_map(|mechanism| {
        let listener = listener.strip_suffix(&format!("_{}", as_variable(mechanism)))?;
        Some((listener, mechanism))
    });
    Some(match of_mechanism {
        Some((listener, mechanism)) if key_in(SaslConfig::AREA.keys, key.name).is_some() => {
            name_of(listener, Some(mechanism), key)
        }
        _ => name_of(listener, None, key),
    })
}
