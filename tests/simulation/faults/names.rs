//! The host names of a run, and the addresses that they have for nodes.
//!
//! Commands use the system's resolver. Each name is therefore the
//! first IP address as one hexadecimal number, which the system resolves without a name server. Names
//! differ in their leading zeros. klamm treats them like any other name, so nodes ask [`Names`].

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr};

use parking_lot::Mutex;

use super::plan::Side;
use klamm_base::ids::BrokerId;

/// Clients always use the first one.
pub const IPS: [Ipv4Addr; 3] = [
    Ipv4Addr::new(127, 0, 1, 1),
    Ipv4Addr::new(127, 0, 2, 1),
    Ipv4Addr::new(127, 0, 3, 1),
];

pub fn name_of(side: Side, id: BrokerId) -> String {
    let zeros = "0".repeat(2 * id as usize + side as usize);
    format!("0x{zeros}{:x}", IPS[0].to_bits())
}

/// Resolves a name or an IP address as the system does.
pub fn ip_for_clients(host: &str) -> Option<IpAddr> {
    match host.strip_prefix("0x") {
        Some(digits) => Some(Ipv4Addr::from(u32::from_str_radix(digits, 16).ok()?).into()),
        None => host.parse().ok(),
    }
}

/// All clusters of a run share it.
#[derive(Default)]
pub struct Names {
    /// How often each name has got another address.
    changes: Mutex<BTreeMap<String, usize>>,
}

impl Names {
    pub fn change_address(&self, name: String) {
        *self.changes.lock().entry(name).or_default() += 1;
    }

    pub fn ip_for_nodes(&self, name: &str) -> io::Result<IpAddr> {
        ip_for_clients(name).ok_or(io::ErrorKind::NotFound)?;
        let changes = self.changes.lock().get(name).copied().unwrap_or(0);
        Ok(IPS[changes % IPS.len()].into())
    }
}

#[cfg(test)]
mod tests {
    use std::net::ToSocketAddrs;

    use super::*;

    #[test]
    fn name_changes_its_address_for_nodes_but_not_for_the_system() {
        let names = Names::default();
        let [first, second, _] = IPS;
        let [moved, other] = [1, 2].map(|id| name_of(Side::Source, id));
        assert!(moved.parse::<IpAddr>().is_err(), "nodes must look it up");
        names.change_address(moved.clone());
        assert_eq!(names.ip_for_nodes(&moved).unwrap(), second);
        assert_eq!(names.ip_for_nodes(&other).unwrap(), first);
        assert_eq!(ip_for_clients(&moved).unwrap(), first);
        let mut resolved = (moved, 1).to_socket_addrs().unwrap();
        assert_eq!(resolved.next().unwrap().ip(), first);
    }
}
