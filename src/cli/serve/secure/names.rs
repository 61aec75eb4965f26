//! The names and addresses of this machine, for the certificate of a node.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use klamm_base::config::BrokerConfig;
use klamm_base::config::listeners::AdvertisedHost;
use klamm_base::system::system;

/// All names under which clients may reach this node: the configured ones, the host name, and the
/// addresses of all interfaces.
pub(super) fn of_node(config: &BrokerConfig) -> Vec<String> {
    let network = &config.network;
    let listeners = network.listeners().into_iter().filter_map(|one| one.host);
    let advertised = network.advertised_listeners().into_iter();
    let advertised = advertised.filter_map(|one| match one.host {
        AdvertisedHost::Named(name) => Some(name),
        AdvertisedHost::AsReached => None,
    });
    let mut addresses = system().addresses();
    addresses.extend([
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    ]);
    let host = rustix::system::uname()
        .nodename()
        .to_string_lossy()
        .into_owned();
    let names: BTreeSet<String> = listeners
        .chain(advertised)
        .chain(["localhost".to_owned(), host])
        .chain(addresses.iter().map(|address| address.to_string()))
        .filter(|name| !name.is_empty() && name.is_ascii())
        .collect();
    names.into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn certificate_has_configured_and_local_names() {
        let names = of_node(&BrokerConfig::default());
        for name in ["localhost", "127.0.0.1", "::1"] {
            assert!(names.iter().any(|one| one == name), "{names:?}");
        }
    }
}
