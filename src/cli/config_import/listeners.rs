//! Which listeners of a Kafka node klamm can have. Pure.

use super::Given;
use klamm_base::config::listeners::{Listener, PROTOCOLS};
use klamm_base::config::placeholder;

pub(super) const SHARED: &str = "brokers and controllers share the listeners of a node";

pub(super) const MAP: &str = "listener.security.protocol.map";

/// The listeners that klamm supports, separated by commas, and the others with the reason why not.
pub(super) fn usable(value: &str, given: &Given) -> (String, Vec<(String, String)>) {
    let mut usable = Vec::new();
    let mut dropped = Vec::new();
    for text in elements(value) {
        let name = name_of(text);
        let why = match protocol_of(&name, given).as_deref() {
            _ if is_of_controllers(&name, given) => Some(SHARED.to_owned()),
            // The start checks these.
            _ if placeholder::is_in(text) => None,
            _ if given.get(MAP).is_some_and(|map| placeholder::is_in(map)) => None,
            Some(protocol) if PROTOCOLS.contains(&protocol) => Listener::parse(text).err(),
            Some(protocol) => Some(format!("{protocol} is not a protocol of Kafka")),
            None => Some(format!("{MAP} has no protocol for it")),
        };
        match why {
            Some(why) => dropped.push((text.to_owned(), why)),
            None => usable.push(text),
        }
    }
    (usable.join(","), dropped)
}

/// Whether one of these listeners may need TLS or a login.
pub(super) fn has_secured(value: &str, given: &Given) -> bool {
    elements(value).any(|text| protocol_of(&name_of(text), given).as_deref() != Some("PLAINTEXT"))
}

/// Whether a key is for a listener of Kafka's controllers.
pub(super) fn is_for_controllers(key: &str, given: &Given) -> bool {
    listener_in(key).is_some_and(|name| is_of_controllers(&name, given))
}

/// Whether a key is for a listener that no client of klamm will use. A name without a protocol may be
/// a misspelt one.
pub(super) fn is_for_unused(key: &str, given: &Given) -> bool {
    let listeners = given.get("listeners").map_or("PLAINTEXT", String::as_str);
    let may_be = |name: &str, text: &str| name_of(text) == name || text.starts_with("${");
    let is_unused = |name: String| {
        protocol_of(&name, given).is_some() && !elements(listeners).any(|it| may_be(&name, it))
    };
    is_for_controllers(key, given) || listener_in(key).is_some_and(is_unused)
}

fn listener_in(key: &str) -> Option<String> {
    let (name, _) = key.strip_prefix("listener.name.")?.split_once('.')?;
    Some(name.to_ascii_uppercase())
}

pub(super) fn name_of(listener: &str) -> String {
    let name = listener.split("://").next().unwrap_or_default();
    name.to_ascii_uppercase()
}

pub(super) fn is_of_controllers(name: &str, given: &Given) -> bool {
    let names = given.get("controller.listener.names");
    names.is_some_and(|names| elements(names).any(|it| it.eq_ignore_ascii_case(name)))
}

/// In upper case.
pub(super) fn protocol_of(name: &str, given: &Given) -> Option<String> {
    let pairs = given.get(MAP).into_iter().flat_map(|map| elements(map));
    let mut pairs = pairs.filter_map(|pair| pair.rsplit_once(':'));
    let mapped = pairs.find(|(own, _)| own.trim().eq_ignore_ascii_case(name));
    let mapped = mapped.map(|(_, protocol)| protocol.trim().to_ascii_uppercase());
    mapped.or_else(|| PROTOCOLS.contains(&name).then(|| name.to_owned()))
}

pub(super) fn elements(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|it| !it.is_empty())
}
