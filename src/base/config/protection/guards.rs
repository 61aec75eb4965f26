//! The keys that keep strangers out, and which of their values allow more than others.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::config::broker::BrokerConfig;
use crate::config::check::{HIDDEN, elements_of, without_url_secrets};
use crate::config::def::BROKER;
use crate::config::def::audit::AUDIT_ENABLE;
use crate::config::def::sasl::{GROUPS_CLAIM, REQUIRED_CLAIMS, USER_PREFIX};
use crate::config::def::tls::ClientAuth;
use crate::config::key::Type;
use crate::config::listener_keys::{MECHANISMS, name_of};
use crate::config::listener_security::ListenerSecurity;
use crate::config::listeners::Protocol;
use crate::config::problem::Place;
use crate::config::settings::{Fixed, Settings};

pub(super) const PROTOCOL: &str = "listener.security.protocol.map";
pub(super) const CLIENT_AUTH: &str = "ssl.client.auth";
pub(super) const ALLOW_EVERYONE: &str = "allow.everyone.if.no.acl.found";
const AUTHORIZER: &str = "authorizer.class.name";
const TRUST_STORE: &str = "ssl.truststore.location";
const TRUSTED_CERTIFICATES: &str = "ssl.truststore.certificates";

/// The values of the guards that apply, by [`Guard::slots`].
pub(super) type Values = BTreeMap<String, Value>;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Value {
    /// Empty for null, and [`HIDDEN`] for a secret.
    pub text: String,
    /// The full name of the key that sets it; empty for a default.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    set_by: String,
}

impl Value {
    /// A key for a mechanism overrides one for a listener, which overrides the general one. Each
    /// prefix adds dots to the name.
    fn precedence(&self) -> usize {
        self.set_by.matches('.').count()
    }
}

/// When a key has an effect.
#[derive(Clone, Copy)]
enum When {
    Always,
    Authorizer,
    Audit,
    DelegationTokens,
    Tls,
    ClientCertificates,
    Sasl,
    /// For each of these SASL mechanisms that is enabled.
    Mechanisms(&'static [&'static str]),
}

pub(super) struct Guard {
    pub key: &'static str,
    when: When,
    /// Whether the second value may let in a client that the first one keeps out.
    allows_more: fn(&str, &str) -> bool,
    /// Whether a node must not allow more than the other nodes, even if its configuration says so.
    pub is_vital: bool,
}

const fn guard(key: &'static str, when: When, allows_more: fn(&str, &str) -> bool) -> Guard {
    Guard {
        key,
        when,
        allows_more,
        is_vital: false,
    }
}

const fn vital(key: &'static str, when: When, allows_more: fn(&str, &str) -> bool) -> Guard {
    Guard {
        is_vital: true,
        ..guard(key, when, allows_more)
    }
}

const OAUTH: When = When::Mechanisms(&["oauthbearer"]);

#[rustfmt::skip]
pub(super) const OF_NODE: &[Guard] = &[
    vital(AUTHORIZER, When::Always, |before, now| !before.is_empty() && now.is_empty()),
    vital(ALLOW_EVERYONE, When::Authorizer, |before, now| before == "false" && now == "true"),
    vital(AUDIT_ENABLE, When::Always, |before, now| before == "true" && now != "true"),
    vital("audit.required", When::Audit, |before, now| before == "true" && now != "true"),
    vital("audit.access.topics", When::Audit, |before, now| has_more_elements(now, before)),
    guard("delegation.token.max.lifetime.ms", When::DelegationTokens, is_larger),
    guard("delegation.token.expiry.time.ms", When::DelegationTokens, is_larger),
];

#[rustfmt::skip]
pub(super) const OF_LISTENERS: &[Guard] = &[
    vital(PROTOCOL, When::Always, is_weaker_protocol),
    vital(CLIENT_AUTH, When::Tls, |before, now| before == "required" && now != "required"),
    guard("ssl.enabled.protocols", When::Tls, has_more_elements),
    guard(TRUST_STORE, When::ClientCertificates, differs),
    guard("ssl.principal.mapping.rules", When::ClientCertificates, differs),
    guard("sasl.enabled.mechanisms", When::Sasl, has_more_elements),
    guard("connections.max.reauth.ms", When::Mechanisms(&MECHANISMS), is_longer_session),
    guard("sasl.jaas.config", When::Mechanisms(&["plain"]), is_replaced),
    guard("sasl.oauthbearer.jwks.endpoint.url", OAUTH, is_replaced),
    guard("sasl.oauthbearer.expected.audience", OAUTH, differs),
    guard("sasl.oauthbearer.expected.issuer", OAUTH, differs),
    guard("sasl.oauthbearer.sub.claim.name", OAUTH, differs),
    vital(REQUIRED_CLAIMS, OAUTH, |before, now| !before.is_empty() && now.is_empty()),
    vital(USER_PREFIX, OAUTH, is_changed),
    // A node that reads no groups, or the wrong claim, ignores the denials for groups.
    vital(GROUPS_CLAIM, OAUTH, is_changed),
    guard("sasl.oauthbearer.clock.skew.seconds", OAUTH, is_larger),
];

/// Two secrets cannot be compared, so they count as different.
fn differs(before: &str, now: &str) -> bool {
    before != now || now.contains(HIDDEN)
}

/// For keys that supply users or signing keys. An empty value admits no client.
fn is_replaced(before: &str, now: &str) -> bool {
    !now.is_empty() && differs(before, now)
}

/// For keys that restrict clients once they are set.
fn is_changed(before: &str, now: &str) -> bool {
    !before.is_empty() && before != now
}

fn has_more_elements(before: &str, now: &str) -> bool {
    elements_of(now).any(|element| elements_of(before).all(|known| known != element))
}

fn is_larger(before: &str, now: &str) -> bool {
    now.parse::<i64>().ok() > before.parse().ok()
}

/// A time that is not positive means no limit.
fn is_longer_session(before: &str, now: &str) -> bool {
    let limit = |text: &str| text.parse().ok().filter(|ms| *ms > 0).unwrap_or(i64::MAX);
    limit(now) > limit(before)
}

fn is_weaker_protocol(before: &str, now: &str) -> bool {
    let parse = |name| Protocol::parse(name).unwrap_or(Protocol::Plaintext);
    let (before, now) = (parse(before), parse(now));
    before.has_tls() && !now.has_tls() || before.has_sasl() && !now.has_sasl()
}

impl Guard {
    /// The names under which the values of this guard are stored, with their mechanisms.
    fn slots(&self) -> Vec<(String, Option<&'static str>)> {
        let of_mechanism = |name: &&'static str| (format!("{name}.{}", self.key), Some(*name));
        match self.when {
            When::Mechanisms(names) => names.iter().map(of_mechanism).collect(),
            _ => vec![(self.key.to_owned(), None)],
        }
    }

    /// Describes the values that allow more because a key is left out. With `is_binding`, a key that
    /// is set counts, too.
    pub(super) fn losses(
        &self,
        now: &Values,
        before: &Values,
        is_binding: bool,
    ) -> impl Iterator<Item = String> {
        self.slots().into_iter().filter_map(move |(slot, _)| {
            let (now, before) = (now.get(&slot)?, before.get(&slot)?);
            if !(self.allows_more)(&before.text, &now.text) {
                return None;
            }
            let (old, new) = (&before.text, &now.text);
            if now.precedence() < before.precedence() {
                return Some(format!("{} is not set, instead of '{old}'", before.set_by));
            }
            let name = Some(&*now.set_by).filter(|name| !name.is_empty());
            let name = name.unwrap_or(self.key);
            is_binding.then(|| format!("{name} is '{new}' instead of '{old}'"))
        })
    }
}

pub(super) fn has_authorizer(node: &Values) -> bool {
    node.get(AUTHORIZER).is_some_and(|it| !it.text.is_empty())
}

pub(super) fn has_audit_log(node: &Values) -> bool {
    node.get(AUDIT_ENABLE).is_some_and(|it| it.text == "true")
}

pub(super) fn has_groups(listener: &Values) -> bool {
    let claim = listener.get(&format!("oauthbearer.{GROUPS_CLAIM}"));
    claim.is_some_and(|it| !it.text.is_empty())
}

pub(super) fn of_node(settings: &Settings, config: &BrokerConfig) -> Values {
    let applies = |guard: &&Guard| match guard.when {
        When::Authorizer => config.authorizer.is_enabled(),
        When::Audit => config.audit.is_enabled,
        When::DelegationTokens => config.sasl.delegation_token_secret_key.is_some(),
        _ => true,
    };
    let value = |guard: &Guard| first_set(settings, guard.key, [guard.key.to_owned()]);
    let guards = OF_NODE.iter().filter(applies);
    guards.map(|it| (it.key.to_owned(), value(it))).collect()
}

pub(super) fn of_listener(settings: &Settings, name: &str, security: &ListenerSecurity) -> Values {
    let ListenerSecurity {
        protocol,
        tls,
        sasl,
        ..
    } = security;
    let applies = |guard: &Guard, mechanism: Option<&str>| match guard.when {
        When::Tls => protocol.has_tls(),
        When::ClientCertificates => protocol.has_tls() && tls.ssl_client_auth != ClientAuth::None,
        When::Sasl => protocol.has_sasl(),
        When::Mechanisms(_) => {
            let mut enabled = sasl.sasl_enabled_mechanisms.iter();
            protocol.has_sasl() && enabled.any(|it| Some(&*it.to_ascii_lowercase()) == mechanism)
        }
        When::Always | When::Authorizer | When::Audit | When::DelegationTokens => true,
    };
    let value = |key: &'static str, mechanism: Option<&str>| {
        let declared = BROKER.find(key).expect("guards have declared keys");
        let own = [mechanism, None].map(|mechanism| name_of(name, mechanism, declared));
        // As in Kafka, the general value does not apply to clients that log in with SASL.
        let is_general = !(key == CLIENT_AUTH && protocol.has_sasl());
        let general = is_general.then(|| key.to_owned());
        first_set(settings, key, own.into_iter().chain(general))
    };
    let mut values = Values::new();
    for guard in OF_LISTENERS {
        let slots = guard.slots().into_iter();
        for (slot, mechanism) in slots.filter(|(_, mechanism)| applies(guard, *mechanism)) {
            let mut found = value(guard.key, mechanism);
            if guard.key == PROTOCOL {
                protocol.name().clone_into(&mut found.text);
            } else if guard.key == TRUST_STORE {
                let inline = value(TRUSTED_CERTIFICATES, None);
                found = std::cmp::max_by_key(inline, found, Value::precedence);
            }
            values.insert(slot, found);
        }
    }
    values
}

/// The value of the first of these names that the startup configuration sets, or the key's default.
fn first_set(settings: &Settings, key: &str, names: impl IntoIterator<Item = String>) -> Value {
    let key = BROKER.find(key).expect("guards have declared keys");
    let mut names = names.into_iter();
    let (text, set_by) = match names.find_map(|name| Some((settings.startup_value(&name)?, name))) {
        // Templates leave a variable empty if its value is missing, so that counts as left out.
        Some((
            Fixed {
                value,
                place: Place::Environment { .. },
            },
            _,
        )) if value.is_empty() => ("", String::new()),
        Some((fixed, name)) => (&*fixed.value, name),
        None => (key.default.unwrap_or(""), String::new()),
    };
    let is_secret = key.value_type == Type::Password && !text.is_empty();
    Value {
        text: without_url_secrets(if is_secret { HIDDEN } else { text }),
        set_by,
    }
}
