//! The address at which other nodes reach this one.
//!
//! A node that listens on all interfaces does not know which of its addresses others can use. It
//! starts with the loopback address, and replaces it after the first connection with a node on
//! another machine.

use std::net::IpAddr;

use tokio::sync::watch;

use crate::connection::Address;

use klamm_base::system::system;

/// What is known about this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Own {
    pub address: Option<Address>,
    /// The address of this machine that other nodes have used, if it is not a loopback address.
    pub ip: Option<IpAddr>,
    /// Whether `ip` is the host of `address`, because the node listens on all interfaces and no
    /// other host is configured.
    adapts: bool,
}

#[derive(Default)]
pub struct OwnAddress(watch::Sender<Own>);

/// Whether this host means the machine itself.
pub fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .parse()
            .is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

impl OwnAddress {
    pub fn get(&self) -> Option<Address> {
        self.0.borrow().address.clone()
    }

    /// The address for a node that will join. Before any other node has used an address, this is the
    /// one on the main network of the machine.
    pub fn for_new_nodes(&self) -> Option<Address> {
        let own = self.0.borrow().clone();
        let address = own.address?;
        if !own.adapts || !is_loopback(&address.host) {
            return Some(address);
        }
        let host = system().main_ip().map(|ip| ip.to_string());
        Some(Address::new(host.unwrap_or(address.host), address.port))
    }

    /// Notifies of changes.
    pub fn changes(&self) -> watch::Receiver<Own> {
        self.0.subscribe()
    }

    /// Sets the address. If `adapts`, its host changes with the first connection from another
    /// machine.
    pub fn set(&self, address: Address, adapts: bool) {
        self.0.send_modify(|own| {
            own.address = Some(address);
            own.adapts = adapts;
        });
    }

    /// Records the address of this machine at which a connection with another node ends.
    pub fn reached_at(&self, ip: IpAddr) {
        let ip = ip.to_canonical();
        self.0.send_if_modified(|own| {
            if ip.is_loopback() || own.ip.is_some() {
                return false;
            }
            own.ip = Some(ip);
            if own.adapts
                && let Some(address) = &mut own.address
            {
                address.host = ip.to_string();
            }
            true
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_address_is_replaced_once() {
        let own = OwnAddress::default();
        own.set(Address::new("127.0.0.1", 9092), true);
        own.reached_at("::ffff:127.0.0.1".parse().unwrap());
        assert_eq!(own.get(), Some(Address::new("127.0.0.1", 9092)));
        own.reached_at("::ffff:10.0.0.1".parse().unwrap());
        own.reached_at("10.0.0.2".parse().unwrap());
        assert_eq!(own.get(), Some(Address::new("10.0.0.1", 9092)));
    }

    #[test]
    fn configured_address_stays() {
        let own = OwnAddress::default();
        own.set(Address::new("n1", 9092), false);
        own.reached_at("10.0.0.1".parse().unwrap());
        assert_eq!(own.get(), Some(Address::new("n1", 9092)));
        assert_eq!(own.changes().borrow().ip, Some("10.0.0.1".parse().unwrap()));
    }

    #[test]
    fn loopback_hosts_are_recognized() {
        for host in [
            "localhost",
            "LocalHost",
            "127.0.0.1",
            "127.1.2.3",
            "::1",
            "::ffff:127.0.0.1",
        ] {
            assert!(is_loopback(host), "{host}");
        }
        for host in ["10.0.0.1", "n1", "localhost.example.org", "::"] {
            assert!(!is_loopback(host), "{host}");
        }
    }
}
