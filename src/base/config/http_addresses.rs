//! The addresses that serve only one part of HTTP, and the listener whose security they have.

use super::broker::BrokerConfig;
use super::listeners::{Listener, Protocol, host_and_port};

pub const REGISTRY_LISTENER: &str = "schema.registry.listener";
pub const REST_LISTENER: &str = "rest.proxy.listener";
pub const SECURITY_LISTENER: &str = "http.security.listener.name";

impl BrokerConfig {
    /// The index of the listener whose security applies to the addresses that serve only HTTP.
    pub fn http_security_listener(&self) -> Option<usize> {
        let Some(name) = &self.http.security_listener else {
            return Some(0);
        };
        let mut listeners = self.network.listeners().into_iter();
        listeners.position(|one| one.name.eq_ignore_ascii_case(name))
    }

    /// The addresses of the enabled parts, with their keys. They have the name of that listener.
    pub fn http_addresses(&self) -> Vec<(&'static str, Listener)> {
        let Some(lender) = self.http_lender() else {
            return Vec::new();
        };
        let http = &self.http;
        let all = [
            (
                REGISTRY_LISTENER,
                http.has_registry,
                &http.registry_listener,
            ),
            (REST_LISTENER, http.has_rest_proxy, &http.rest_listener),
        ];
        let enabled = all.into_iter().filter_map(|(key, is_enabled, address)| {
            let (host, port) = host_and_port(address.as_deref().filter(|_| is_enabled)?)?;
            let name = lender.name.clone();
            Some((key, Listener { name, host, port }))
        });
        enabled.collect()
    }

    /// The addresses on the network that have the security of a listener for this machine only.
    pub fn widened_http_addresses(&self) -> Vec<(&'static str, Listener)> {
        let is_lender_local = self.http_lender().is_some_and(|it| it.is_local());
        let mut addresses = self.http_addresses();
        addresses.retain(|(_, address)| is_lender_local && !address.is_local());
        addresses
    }

    /// A listener for this machine is often less secure than the others on purpose. Its place in
    /// `listeners` must not decide about the network. Returns the keys of such addresses, with the reason.
    pub(super) fn ambiguous_http_addresses(&self) -> Vec<(&'static str, String)> {
        let protocol = |it: &Listener| {
            let security = self.listener(&it.name);
            security.map_or(Protocol::Plaintext, |it| it.protocol)
        };
        let listeners = self.network.listeners();
        let mut others = listeners.iter().skip(1);
        let secured = others.find(|it| protocol(it) != Protocol::Plaintext);
        let Some(secured) = secured.filter(|_| self.http.security_listener.is_none()) else {
            return Vec::new();
        };
        let widened = self.widened_http_addresses().into_iter();
        let weaker = widened.filter(|(_, it)| !(protocol(it).has_tls() && protocol(it).has_sasl()));
        let described = weaker.map(|(key, Listener { name, .. })| {
            let reason = format!(
                "{key} is reachable from the network, but would have the security of listener {name}, which only this machine can reach; set {SECURITY_LISTENER}, for example to {}",
                secured.name
            );
            (key, reason)
        });
        described.collect()
    }

    fn http_lender(&self) -> Option<Listener> {
        let mut listeners = self.network.listeners().into_iter();
        listeners.nth(self.http_security_listener()?)
    }
}
