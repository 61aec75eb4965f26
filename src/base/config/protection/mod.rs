//! What protects a node from strangers, in a form that can be stored and compared (decision 0028).
//!
//! A node compares its protection with that of its last start, and with that of the other nodes. A key
//! that is left out then stops the start instead of opening the node.
//!
//! Invariant: a protection contains no secret. It is written to a file and sent to other nodes.

mod guards;

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use self::guards::{ALLOW_EVERYONE, CLIENT_AUTH, Guard, OF_LISTENERS, OF_NODE, PROTOCOL, Values};
use super::broker::BrokerConfig;
use super::http_addresses::SECURITY_LISTENER;
use super::listeners::Protocol;
use super::settings::Settings;

/// The name of the protection among the values that a node publishes.
pub const PUBLISHED_AS: &str = "protection";
/// The file in which a secured node keeps its protection, in the directory of its metadata.
pub const FILE_NAME: &str = "protection";
/// The key that accepts every loss.
pub const DOWNGRADE: &str = "security.downgrade.enable";

const LISTENERS: &str = "listeners";

/// The security of a startup configuration. Dynamic values are left out, because a start cannot lose them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Protection {
    node: Values,
    listeners: BTreeMap<String, OfListener>,
    /// Whether the user has named the listeners with their protocols. `--listen` names no protocol.
    has_chosen_listeners: bool,
    /// The listener that other nodes use.
    node_listener: String,
    /// `None` if the version that wrote this did not record it.
    http: Option<OfHttp>,
    /// Only for a temporary copy; it is not compared. `None` without any, and in release 0.5.
    #[serde(skip_serializing_if = "Option::is_none")]
    super_users: Option<String>,
}

/// The addresses that serve only HTTP.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct OfHttp {
    /// By their keys: whether only programs on the same machine can connect.
    is_local: BTreeMap<String, bool>,
    /// The listener whose security they have; empty without addresses.
    listener: String,
    /// Whether the user has named this listener.
    is_chosen: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
struct OfListener {
    /// Whether only programs on the same machine can connect.
    is_local: bool,
    values: Values,
}

/// The security settings against which a starting node checks its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standard {
    /// Its own last start. A key that is set may allow more.
    LastStart,
    /// Another node. One open node opens the whole cluster, so some keys may never allow more.
    OtherNode,
}

/// One respect in which a node is more open than its standard.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Loss {
    /// The key without a prefix for a listener.
    pub key: &'static str,
    text: String,
}

impl fmt::Display for Loss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// The losses as part of a sentence.
pub fn listed(losses: &[Loss]) -> String {
    let texts: Vec<&str> = losses.iter().map(|loss| &*loss.text).collect();
    texts.join("; ")
}

impl OfListener {
    fn protocol(&self) -> Protocol {
        let name = self.values.get(PROTOCOL).map_or("", |value| &value.text);
        Protocol::parse(name).unwrap_or(Protocol::Plaintext)
    }

    fn has_tls(&self) -> bool {
        self.protocol().has_tls()
    }

    fn needs_login(&self) -> bool {
        let client_auth = self.values.get(CLIENT_AUTH);
        self.protocol().has_sasl() || client_auth.is_some_and(|value| value.text == "required")
    }
}

fn compare(guards: &[Guard], now: &Values, before: &Values, standard: Standard) -> Vec<Loss> {
    let mut losses = Vec::new();
    for guard in guards {
        let is_binding = guard.is_vital && standard == Standard::OtherNode;
        let texts = guard.losses(now, before, is_binding);
        losses.extend(texts.map(|text| Loss {
            key: guard.key,
            text,
        }));
    }
    losses
}

/// From where clients reach a listener.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    Nowhere,
    ThisMachine,
    Network,
}

impl Protection {
    /// `settings` must have no dynamic values.
    pub fn of(settings: &Settings) -> Self {
        let config = BrokerConfig::of(settings);
        let listeners = config.network.listeners();
        let all = listeners.iter().filter_map(|listener| {
            let security = config.listener(&listener.name)?;
            let own = OfListener {
                is_local: listener.is_local(),
                values: guards::of_listener(settings, &listener.name, security),
            };
            Some((listener.name.clone(), own))
        });
        let mut http = OfHttp {
            is_chosen: config.http.security_listener.is_some(),
            ..OfHttp::default()
        };
        for (key, address) in config.http_addresses() {
            http.is_local.insert(key.into(), address.is_local());
            http.listener = address.name;
        }
        Self {
            http: Some(http),
            super_users: Some(config.authorizer.super_users.clone()).filter(|it| !it.is_empty()),
            node: guards::of_node(settings, &config),
            listeners: all.collect(),
            has_chosen_listeners: settings.has_chosen_listeners(),
            node_listener: listeners[config.node_listener()].name.clone(),
        }
    }

    /// `None` if the text is damaged.
    pub fn parse(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    pub fn to_text(&self) -> String {
        serde_json::to_string(self).expect("all keys of the maps are texts")
    }

    /// Whether the node has an authorizer, or a listener with TLS or SASL.
    pub fn is_secured(&self) -> bool {
        let mut listeners = self.listeners.values();
        guards::has_authorizer(&self.node)
            || listeners.any(|it| it.protocol() != Protocol::Plaintext)
    }

    /// Whether a later start, or another node, could lose something against it.
    pub fn is_worth_keeping(&self) -> bool {
        self.is_secured() || self.has_audit_log()
    }

    pub fn has_audit_log(&self) -> bool {
        guards::has_audit_log(&self.node)
    }

    /// The configs that give the users of a node with an authorizer the rights that they have on this one.
    pub fn rights(&self) -> [(&'static str, String); 2] {
        let allows_everyone = self.node.get(ALLOW_EVERYONE).map_or("true", |it| &it.text);
        [
            ("super.users", self.super_users.clone().unwrap_or_default()),
            (ALLOW_EVERYONE, allows_everyone.to_owned()),
        ]
    }

    /// Whether a listener reads the groups in tokens.
    pub fn has_groups(&self) -> bool {
        self.listeners
            .values()
            .any(|it| guards::has_groups(&it.values))
    }

    /// Whether every listener has TLS or SASL.
    pub fn covers_all_listeners(&self) -> bool {
        let mut listeners = self.listeners.values();
        listeners.all(|it| it.protocol() != Protocol::Plaintext)
    }

    pub fn node_listener(&self) -> &str {
        &self.node_listener
    }

    /// The respects in which this node is more open than `before`.
    pub fn losses(&self, before: &Self, standard: Standard) -> Vec<Loss> {
        let mut losses = compare(OF_NODE, &self.node, &before.node, standard);
        for (name, now) in &self.listeners {
            // A listener with a new name may replace any one of its protocol that is gone.
            let precedes =
                |(old, it): &(&String, &OfListener)| match before.listeners.contains_key(name) {
                    true => *old == name,
                    false => !self.listeners.contains_key(*old) && it.protocol() == now.protocol(),
                };
            let predecessors = before.listeners.iter().filter(precedes);
            let each = predecessors
                .map(|(_, it)| compare(OF_LISTENERS, &now.values, &it.values, standard));
            losses.extend(each.min_by_key(Vec::len).unwrap_or_default());
        }
        if standard == Standard::OtherNode || !self.has_chosen_listeners {
            let login = self.open_listener(before, OfListener::needs_login, "a login");
            losses.extend(login.or_else(|| self.open_listener(before, OfListener::has_tls, "TLS")));
        }
        losses.extend(self.other_http_listener(before, standard));
        losses.sort();
        losses.dedup();
        losses
    }

    /// Fails with a message for the user if a key that has protected this node is left out.
    pub fn check_against_last_start(&self, last: &Self) -> Result<(), String> {
        match &self.losses(last, Standard::LastStart)[..] {
            [] => Ok(()),
            losses => Err(format!(
                "this node would be less secure than at its last start: {}\n \
                 = help: start it with its configuration (--config FILE), or restore the directory `security` of --secure. After a restore from a bucket, add --secure --secret-file FILE\n \
                 = help: to lower its security on purpose, set the new values explicitly, or start it once with --set {DOWNGRADE}=true",
                listed(losses)
            )),
        }
    }

    /// The losses that this node has against each of the others. If one of them is as open, the
    /// cluster is being secured or opened node by node.
    pub fn losses_against_all(&self, others: &[Self]) -> Vec<Loss> {
        let mut each = others.iter().map(|it| self.losses(it, Standard::OtherNode));
        let mut common = each.next().unwrap_or_default();
        for losses in each {
            common.retain(|loss| losses.iter().any(|it| it.key == loss.key));
        }
        common
    }

    /// A listener that lacks `what`, and that more clients reach than any such listener of `before`. An
    /// additional one for the same machine is no loss: an administrator who is locked out needs it.
    fn open_listener(
        &self,
        before: &Self,
        has: fn(&OfListener) -> bool,
        what: &str,
    ) -> Option<Loss> {
        let reach = |listener: &OfListener| match listener {
            _ if has(listener) => Reach::Nowhere,
            OfListener { is_local: true, .. } => Reach::ThisMachine,
            _ => Reach::Network,
        };
        let earlier = before.http_addresses();
        let earlier = earlier.iter().map(|(_, it)| it);
        let mut accepted = before.listeners.values().chain(earlier).map(reach).max()?;
        if self.listeners.values().any(has) {
            accepted = accepted.max(Reach::ThisMachine);
        }
        // The guards judge a listener that has lost it under the same name.
        let is_judged = |name: &String| before.listeners.get(name).is_some_and(has);
        let mut listeners = self.listeners.iter();
        let listener = listeners.find(|(name, it)| reach(it) > accepted && !is_judged(name));
        let open = listener.map(|(name, _)| format!("listener {name} in {LISTENERS}"));
        let open = open.or_else(|| {
            // An older version may have had the same address.
            before.http.as_ref()?;
            let mut addresses = self.http_addresses().into_iter();
            let (key, _) = addresses.find(|(_, it)| reach(it) > accepted)?;
            Some(key.to_owned())
        })?;
        before.listeners.values().any(has).then(|| Loss {
            key: LISTENERS,
            text: format!("{open} accepts clients without {what}"),
        })
    }

    /// The addresses that serve only HTTP, by their keys, as if they were listeners.
    fn http_addresses(&self) -> Vec<(&str, OfListener)> {
        let Some(http) = &self.http else {
            return Vec::new();
        };
        let addresses = http.is_local.iter().filter_map(|(key, &is_local)| {
            let values = self.listeners.get(&http.listener)?.values.clone();
            Some((&**key, OfListener { is_local, values }))
        });
        addresses.collect()
    }

    /// Without their key, these addresses follow the first listener, which may let in more clients.
    fn other_http_listener(&self, before: &Self, standard: Standard) -> Option<Loss> {
        let (now, old) = (self.http.as_ref()?, before.http.as_ref()?);
        let was_chosen = old.is_chosen || standard == Standard::LastStart;
        if now.is_chosen || !was_chosen || now.listener == old.listener {
            return None;
        }
        // The loss of a whole listener is judged with the listeners.
        let kept = self.listeners.get(&old.listener)?;
        let first = self.listeners.get(&now.listener)?;
        let is_weaker = kept.needs_login() && !first.needs_login()
            || !compare(
                OF_LISTENERS,
                &first.values,
                &kept.values,
                Standard::OtherNode,
            )
            .is_empty();
        let keys: Vec<_> = now.is_local.keys().map(String::as_str).collect();
        is_weaker.then(|| Loss {
            key: SECURITY_LISTENER,
            text: format!(
                "{SECURITY_LISTENER} is not set, so {} would have the security of listener {} instead of {}",
                keys.join(" and "),
                now.listener,
                old.listener
            ),
        })
    }
}

#[cfg(test)]
mod tests;
