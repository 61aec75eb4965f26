//! The security that Kafka's variables ask for, and whether a configuration has it. Pure.
//!
//! This check is independent of the translation: it also holds if other sources override the variables.

use std::collections::BTreeMap;

use crate::config_import::{Given, listeners};
use klamm_base::config::BrokerConfig;
use klamm_base::config::listeners::{Listener, PROTOCOLS, Protocol};

pub(super) const AUTHORIZER: &str = "authorizer.class.name";

/// Keys that are pointless on an open node, and the value with which they ask for nothing.
const SIGNS: [(&str, &str); 8] = [
    ("allow.everyone.if.no.acl.found", "true"),
    ("sasl.enabled.mechanisms", ""),
    ("sasl.jaas.config", ""),
    ("security.inter.broker.protocol", "PLAINTEXT"),
    ("ssl.client.auth", "none"),
    ("ssl.keystore.key", ""),
    ("ssl.keystore.location", ""),
    ("super.users", ""),
];

#[derive(Debug, Default)]
pub struct Demands {
    /// The variable with the listeners, and the protocols of those for clients by their names.
    listeners: (String, BTreeMap<String, String>),
    /// The protocols of those listeners by their ports.
    ports: BTreeMap<u16, String>,
    /// The variable with the protocols of listeners, and its entries by their names.
    mapped: (String, BTreeMap<String, String>),
    /// The variable that names an authorizer.
    authorizer: Option<String>,
    /// A variable that is pointless on an open node.
    pub(super) sign: Option<String>,
}

impl Demands {
    /// `variable_of` returns the variable of a key in `given`.
    pub(super) fn of(given: &Given, variable_of: impl Fn(&str) -> String) -> Self {
        let list = given.get("listeners").map_or("", String::as_str);
        let names = listeners::elements(list).map(listeners::name_of);
        let protocol = |name: String| {
            if listeners::is_of_controllers(&name, given) {
                return None;
            }
            let protocol = listeners::protocol_of(&name, given)?;
            PROTOCOLS.contains(&&*protocol).then_some((name, protocol))
        };
        let with_port = |text: &str| {
            let port = Listener::parse(text).ok()?.port;
            Some((port, protocol(listeners::name_of(text))?.1))
        };
        let map = given.get(listeners::MAP).map_or("", String::as_str);
        let pairs = listeners::elements(map).filter_map(|pair| pair.rsplit_once(':'));
        let mapped = pairs.filter_map(|(name, _)| protocol(name.trim().to_ascii_uppercase()));
        let is_sign = |(key, value): &(&String, &String)| {
            let asks = |(name, nothing): &(&str, &str)| {
                key.ends_with(name) && !value.eq_ignore_ascii_case(nothing)
            };
            !value.is_empty()
                && SIGNS.iter().any(asks)
                && !listeners::is_for_controllers(key, given)
        };
        let authorizer = given.get(AUTHORIZER).filter(|class| !class.is_empty());
        Self {
            listeners: (
                variable_of("listeners"),
                names.filter_map(protocol).collect(),
            ),
            ports: listeners::elements(list).filter_map(with_port).collect(),
            mapped: (variable_of(listeners::MAP), mapped.collect()),
            authorizer: authorizer.map(|_| variable_of(AUTHORIZER)),
            sign: given.iter().find(is_sign).map(|(key, _)| variable_of(key)),
        }
    }

    /// What a node lacks. `is_secured`: it has an authorizer, or a listener with TLS or SASL.
    pub fn unmet(&self, config: &BrokerConfig, is_secured: bool) -> Option<String> {
        let (variable, asked) = &self.listeners;
        let bound = config.network.listeners();
        for (name, own) in &config.listener_security {
            let lacks = |protocol: &String| !covers(own.protocol, protocol);
            let port = bound.iter().find(|it| it.name == *name).map(|it| it.port);
            let is_weaker = match asked.get(name) {
                Some(protocol) => lacks(protocol),
                None => !asked.is_empty() && asked.values().all(lacks),
            };
            let unmet = if is_weaker
                || port
                    .and_then(|port| self.ports.get(&port))
                    .is_some_and(lacks)
                || (!is_secured && asked.values().any(lacks))
            {
                variable
            } else if self.mapped.1.get(name).is_some_and(lacks) {
                &self.mapped.0
            } else {
                continue;
            };
            return Some(format!(
                "{unmet} asks for TLS or authentication, but the listener {name} would use {}",
                own.protocol.name()
            ));
        }
        if let Some(variable) = &self.authorizer
            && !config.authorizer.is_enabled()
        {
            return Some(format!(
                "{variable} asks for access control, but this node would have none"
            ));
        }
        let variable = self.sign.as_ref().filter(|_| !is_secured)?;
        Some(format!(
            "{variable} asks for security, but this node would have no TLS, authentication or access control"
        ))
    }
}

fn covers(own: Protocol, asked: &str) -> bool {
    (own.has_tls() || !asked.ends_with("SSL")) && (own.has_sasl() || !asked.starts_with("SASL"))
}
