//! Which addresses may use a node without authentication (decision 0080).

use std::net::IpAddr;
use std::time::Duration;

use ipnet::IpNet;
use parking_lot::Mutex;

use crate::config::def::network::networks_in;
use crate::system::system;
use crate::time::Mono;

pub const ALLOWED_NETWORKS: &str = "anonymous.allowed.networks";

/// A flood of connections must not list the interfaces for each one.
const SUBNETS_LIFETIME: Duration = Duration::from_secs(1);

pub struct Nearby {
    /// Those of [`ALLOWED_NETWORKS`].
    allowed: Vec<IpNet>,
    /// The subnets of this machine, and when they were read.
    subnets: Mutex<Option<(Mono, Vec<IpNet>)>>,
}

impl Nearby {
    /// `allowed` is the value of [`ALLOWED_NETWORKS`].
    pub fn new(allowed: &[String]) -> Self {
        let allowed = allowed.iter().filter_map(|it| networks_in(it)).flatten();
        Self {
            allowed: allowed.collect(),
            subnets: Mutex::default(),
        }
    }

    /// The error is for the client, and for the log.
    pub fn check(&self, address: IpAddr, now: Mono) -> Result<(), String> {
        let address = address.to_canonical();
        let is_in = |networks: &[IpNet]| networks.iter().any(|it| it.contains(&address));
        if is_private(address) || is_in(&self.allowed) {
            return Ok(());
        }
        let mut subnets = self.subnets.lock();
        subnets.take_if(|(read, _)| now.since(*read) >= SUBNETS_LIFETIME);
        if is_in(&subnets.get_or_insert_with(|| (now, system().subnets())).1) {
            return Ok(());
        }
        Err(format!(
            "{address} is a public address, and this listener has no authentication; to allow it anyway, add it to {ALLOWED_NETWORKS}"
        ))
    }
}

/// Whether the internet does not route this address.
fn is_private(address: IpAddr) -> bool {
    match address {
        IpAddr::V4(ip) => {
            // The shared range of RFC 6598, and two reserved ranges that container networks use.
            let is_reserved = matches!(
                ip.octets(),
                [100, 64..128, ..] | [198, 18 | 19, ..] | [240..=255, ..]
            );
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || is_reserved
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_served(allowed: &[&str], address: &str) -> bool {
        let nearby = Nearby::new(&Vec::from_iter(allowed.iter().map(|it| it.to_string())));
        *nearby.subnets.lock() = Some((Mono::ZERO, vec!["192.0.2.7/24".parse().unwrap()]));
        nearby.check(address.parse().unwrap(), Mono::ZERO).is_ok()
    }

    #[test]
    fn private_addresses_and_own_subnets_are_served() {
        let all = "127.0.0.2 10.1.2.3 172.31.0.1 192.168.1.1 100.127.0.1 169.254.1.1 198.19.0.1 240.0.0.1 \
                   ::1 fd00::1 fe80::1 ::ffff:10.0.0.1 192.0.2.99";
        for address in all.split_whitespace() {
            assert!(is_served(&[], address), "{address}");
        }
    }

    #[test]
    fn public_addresses_need_the_config() {
        for address in [
            "172.32.0.1",
            "100.128.0.1",
            "203.0.113.9",
            "::ffff:203.0.113.9",
            "2001:db8::1",
        ] {
            assert!(!is_served(&["198.51.100.0/24"], address), "{address}");
            assert!(
                is_served(&["*"], address) && is_served(&[address], address),
                "{address}"
            );
        }
        assert!(is_served(&["203.0.113.0/24"], "::ffff:203.0.113.9"));
        assert_eq!(networks_in("example.org"), None);
    }
}
