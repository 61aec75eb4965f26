//! The names and addresses of this machine, for the certificate of a node.

use std::collections::BTreeSet;
use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use klamm_base::config::BrokerConfig;
use klamm_base::config::listeners::AdvertisedHost;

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
    let read = |path: &str| fs::read_to_string(path).unwrap_or_default();
    let mut addresses = ipv4(&read("/proc/net/fib_trie"));
    addresses.extend(ipv6(&read("/proc/net/if_inet6")));
    addresses.extend([
        IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(Ipv6Addr::LOCALHOST),
    ]);
    let system = rustix::system::uname();
    let host = system.nodename().to_string_lossy().into_owned();
    let names: BTreeSet<String> = listeners
        .chain(advertised)
        .chain(["localhost".to_owned(), host])
        .chain(addresses.iter().map(|address| address.to_string()))
        .filter(|name| !name.is_empty() && name.is_ascii())
        .collect();
    names.into_iter().collect()
}

/// The own addresses in the kernel's table of routes: each is followed by a line with its kind.
fn ipv4(tries: &str) -> Vec<IpAddr> {
    let lines: Vec<&str> = tries.lines().map(str::trim).collect();
    let own = lines.windows(2).filter(|pair| pair[1] == "/32 host LOCAL");
    own.filter_map(|pair| pair[0].strip_prefix("|-- ")?.parse().ok())
        .collect()
}

/// The own addresses, without those that are valid on one link only.
fn ipv6(interfaces: &str) -> Vec<IpAddr> {
    const LINK: &str = "20";
    let own = interfaces.lines().filter_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let bits = u128::from_str_radix(fields.first()?, 16).ok()?;
        let is_usable = *fields.get(3)? != LINK;
        is_usable.then_some(IpAddr::V6(Ipv6Addr::from_bits(bits)))
    });
    own.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_of_all_interfaces_are_found() {
        let tries = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 10.1.2.0\n        /24 link UNICAST\n     |-- 10.1.2.3\n        /32 host LOCAL\n";
        let found: Vec<String> = ipv4(tries).iter().map(|ip| ip.to_string()).collect();
        assert_eq!(found, ["10.1.2.3"]);
        let interfaces = "fe800000000000000000000000000001 02 40 20 80 eth0\n20010db8000000000000000000000007 02 40 00 80 eth0\n";
        let found: Vec<String> = ipv6(interfaces).iter().map(|ip| ip.to_string()).collect();
        assert_eq!(found, ["2001:db8::7"]);
    }

    #[test]
    fn certificate_has_configured_and_local_names() {
        let names = of_node(&BrokerConfig::default());
        for name in ["localhost", "127.0.0.1", "::1"] {
            assert!(names.iter().any(|one| one == name), "{names:?}");
        }
    }
}
