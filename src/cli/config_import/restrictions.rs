//! Which keys of Kafka keep clients out, so that klamm would be more open without them. Pure.

use super::{Given, listeners};
use klamm_base::config::def::BROKER;
use klamm_base::config::def::authorizer::AuthorizerConfig;
use klamm_base::config::def::sasl::SaslConfig;
use klamm_base::config::def::tls::TlsConfig;
use klamm_base::config::unsupported;

/// Restrictions beside the keys of TLS, SASL and the authorizer.
const KEYS: [&str; 10] = [
    "listener.security.protocol.map",
    "security.inter.broker.protocol",
    "inter.broker.listener.name",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
    "max.connection.creation.rate",
    "auto.create.topics.enable",
    "delete.topic.enable",
    "ssl.cipher.suites",
];

/// Keys that name Java code which can reject clients. klamm does what Kafka's own classes do.
const PLUGINS: [&str; 9] = [
    "principal.builder.class",
    "sasl.server.callback.handler.class",
    "sasl.oauthbearer.jwt.validator.class",
    "ssl.engine.factory.class",
    "ssl.trustmanager.algorithm",
    "security.providers",
    "create.topic.policy.class.name",
    "alter.config.policy.class.name",
    "client.quota.callback.class",
];

/// Whether leaving out this key may let in more than Kafka did, or than its operator meant.
pub(super) fn is_restriction(name: &str, value: &str, given: &Given) -> bool {
    let (name, value) = (name.to_ascii_lowercase(), value.trim());
    if value.is_empty() || listeners::is_for_unused(&name, given) {
        return false;
    }
    let (mechanism, key) = split(&name);
    match key {
        "listeners" => listeners::has_secured(value, given),
        "inter.broker.listener.name" if value.eq_ignore_ascii_case("PLAINTEXT") => false,
        // Only Kafka's brokers log in with these.
        "sasl.jaas.config" if mechanism.starts_with("scram-") || mechanism == "gssapi" => false,
        _ if PLUGINS.contains(&key) => {
            !value.starts_with("org.apache.kafka.") && !["PKIX", "SunX509"].contains(&value)
        }
        _ if is_known(key) => true,
        _ if BROKER.find(key).is_some() || unsupported::why_absent(key).is_some() => false,
        // Kafka has ignored a misspelt key, but its operator relies on it.
        _ => BROKER.nearest(key).is_some_and(is_known),
    }
}

fn is_known(key: &str) -> bool {
    let areas = [TlsConfig::AREA, SaslConfig::AREA, AuthorizerConfig::AREA];
    KEYS.contains(&key) || areas.iter().flat_map(|it| it.keys).any(|it| it.name == key)
}

/// The SASL mechanism, if any, and the key without the prefix for a listener.
fn split(name: &str) -> (&str, &str) {
    let of_listener = name.strip_prefix("listener.name.");
    let Some((_, rest)) = of_listener.and_then(|rest| rest.split_once('.')) else {
        return ("", name);
    };
    let is_mechanism = |word: &str| ["plain", "oauthbearer", "gssapi"].contains(&word);
    match rest.split_once('.') {
        Some((word, key)) if is_mechanism(word) || word.starts_with("scram-") => (word, key),
        _ => ("", rest),
    }
}
