//! The addresses of this machine, from `/proc`. `getifaddrs` needs a netlink socket, which the systemd unit forbids.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

fn read(name: &str) -> String {
    fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default()
}

pub(super) fn all() -> Vec<IpAddr> {
    let ipv4 = ipv4(&read("fib_trie")).into_iter().map(IpAddr::V4);
    ipv4.chain(ipv6(&read("if_inet6"))).collect()
}

/// The own addresses in the kernel's table of routes: each is followed by a line with its kind.
fn ipv4(tries: &str) -> Vec<Ipv4Addr> {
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

/// The IPv4 address on the interface of the default route. Without such a route, the one on the
/// network with the lowest metric.
pub(super) fn main_ip() -> Option<Ipv4Addr> {
    main_ip_in(&read("route"), &read("fib_trie"))
}

/// A line of `/proc/net/route`.
struct Route<'a> {
    interface: &'a str,
    destination: u32,
    has_gateway: bool,
    metric: u32,
    mask: u32,
}

impl<'a> Route<'a> {
    fn parse(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.split_whitespace().collect();
        // The kernel prints the bytes of an address as a number of this machine.
        let address = |at: usize| {
            let number = u32::from_str_radix(fields.get(at)?, 16).ok()?;
            Some(u32::from_be_bytes(number.to_ne_bytes()))
        };
        Some(Self {
            interface: fields.first()?,
            destination: address(1)?,
            has_gateway: address(2)? != 0,
            metric: fields.get(6)?.parse().ok()?,
            mask: address(7)?,
        })
    }
}

/// Whether the route leads to a bridge that other machines cannot reach.
fn is_for_containers(route: &Route<'_>) -> bool {
    let bridges = ["docker", "br-", "virbr", "podman", "cni"];
    route.mask != 0 && bridges.iter().any(|it| route.interface.starts_with(it))
}

fn main_ip_in(routes: &str, tries: &str) -> Option<Ipv4Addr> {
    let routes: Vec<Route<'_>> = routes.lines().filter_map(Route::parse).collect();
    let usable = routes.iter().filter(|route| route.interface != "lo");
    let rank = |route: &&Route<'_>| (route.mask != 0, is_for_containers(route), route.metric);
    let main = usable.min_by_key(rank)?.interface;
    let networks: Vec<&Route<'_>> = routes
        .iter()
        .filter(|route| route.interface == main && route.mask != 0 && !route.has_gateway)
        .collect();
    let is_on_main = |ip: &Ipv4Addr| {
        let ip = u32::from(*ip);
        networks
            .iter()
            .any(|route| ip & route.mask == route.destination)
    };
    ipv4(tries).into_iter().find(is_on_main)
}

#[cfg(test)]
#[cfg(target_endian = "little")]
mod tests {
    use super::*;

    const TRIES: &str = "Main:\n  +-- 0.0.0.0/0 3 0 5\n     |-- 127.0.0.1\n        /32 host LOCAL\n     |-- 172.17.0.1\n        /32 host LOCAL\n     \
                         |-- 10.1.2.0\n        /24 link UNICAST\n     |-- 10.1.2.3\n        /32 host LOCAL\n";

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
    fn address_on_the_default_route_or_the_only_network_is_found() {
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                      eth0\t00000000\t0102010A\t0003\t0\t0\t100\t00000000\t0\t0\t0\n\
                      docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n\
                      eth0\t0002010A\t00000000\t0001\t0\t0\t100\t00FFFFFF\t0\t0\t0\n";
        assert_eq!(main_ip_in(routes, TRIES), Some(Ipv4Addr::new(10, 1, 2, 3)));
        let without_default: String = routes
            .lines()
            .skip(2)
            .map(|line| format!("{line}\n"))
            .collect();
        let found = main_ip_in(&without_default, TRIES);
        assert_eq!(found, Some(Ipv4Addr::new(10, 1, 2, 3)));
        assert_eq!(main_ip_in("", ""), None);
    }
}
