//! The address of a container for clients on macOS and Windows.
//!
//! Containers run in a virtual machine there. Clients outside of it cannot reach the address of the
//! container, but the ports that `docker run -p PORT:PORT` publishes on localhost. On Linux, the
//! address of the container works for all of them.
//!
//! Docker Desktop hides the addresses of outside clients: their connections arrive from the gateway
//! of the container, or from an address outside of its networks. Pods of Kubernetes have routed
//! networks, where such an address can belong to another pod, so they are excluded.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::Path;
use std::sync::LazyLock;

/// The address at which a client can reach this node again. `local` is the address at which its
/// connection arrived.
pub fn reached_at(peer: SocketAddr, local: SocketAddr) -> SocketAddr {
    static VIRTUAL_MACHINE: LazyLock<Option<Networks>> = LazyLock::new(|| {
        let is_docker = Path::new("/.dockerenv").exists()
            && std::env::var_os("KUBERNETES_SERVICE_HOST").is_none();
        let system = rustix::system::uname();
        if !is_docker || !is_virtual_machine(&system.release().to_string_lossy()) {
            return None;
        }
        let routes = std::fs::read_to_string("/proc/net/route").ok()?;
        Some(Networks::parse(&routes))
    });
    match &*VIRTUAL_MACHINE {
        Some(networks) => networks.reached_at(peer, local),
        None => local,
    }
}

/// Whether this is the kernel in which Docker runs containers on macOS and Windows.
fn is_virtual_machine(release: &str) -> bool {
    release.contains("linuxkit") || release.to_ascii_lowercase().contains("microsoft")
}

/// The networks of this container.
struct Networks {
    gateways: Vec<Ipv4Addr>,
    /// Address and mask.
    connected: Vec<(Ipv4Addr, Ipv4Addr)>,
}

impl Networks {
    /// Parses `/proc/net/route`. Its addresses are hexadecimal, in the byte order of the machine.
    fn parse(routes: &str) -> Self {
        let mut networks = Self {
            gateways: Vec::new(),
            connected: Vec::new(),
        };
        for line in routes.lines().skip(1) {
            let fields: Vec<&str> = line.split_whitespace().collect();
            let address = |at: usize| {
                let number = u32::from_str_radix(fields.get(at)?, 16).ok()?;
                Some(Ipv4Addr::from(number.to_ne_bytes()))
            };
            match (address(1), address(2), address(7)) {
                (Some(network), Some(gateway), Some(mask)) if gateway.is_unspecified() => {
                    networks.connected.push((network, mask));
                }
                (_, Some(gateway), _) => networks.gateways.push(gateway),
                _ => {}
            }
        }
        networks
    }

    fn reached_at(&self, peer: SocketAddr, local: SocketAddr) -> SocketAddr {
        match peer.ip().to_canonical() {
            IpAddr::V4(peer) if self.is_outside(peer) => {
                SocketAddr::from((Ipv4Addr::LOCALHOST, local.port()))
            }
            _ => local,
        }
    }

    /// Whether a peer is neither in this container nor in one of the same network.
    fn is_outside(&self, peer: Ipv4Addr) -> bool {
        let is_in = |(network, mask): &(Ipv4Addr, Ipv4Addr)| peer & *mask == *network;
        !peer.is_loopback() && (self.gateways.contains(&peer) || !self.connected.iter().any(is_in))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kernels_of_docker_on_macos_and_windows_are_recognized() {
        for release in [
            "6.10.14-linuxkit",
            "5.15.167.4-microsoft-standard-WSL2",
            "4.4.0-19041-Microsoft",
        ] {
            assert!(is_virtual_machine(release), "{release}");
        }
        for release in ["6.1.0-28-amd64", "4.18.0-553.el8_10.x86_64"] {
            assert!(!is_virtual_machine(release), "{release}");
        }
    }

    #[test]
    fn clients_outside_of_the_virtual_machine_get_localhost() {
        // Those of a container at 172.17.0.2/16 on a little-endian machine.
        let routes = "Iface\tDestination\tGateway\tFlags\tRefCnt\tUse\tMetric\tMask\tMTU\tWindow\tIRTT\n\
                      eth0\t00000000\t010011AC\t0003\t0\t0\t0\t00000000\t0\t0\t0\n\
                      eth0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0\n";
        let networks = Networks::parse(routes);
        let reached = |peer: &str| {
            let peer = SocketAddr::new(peer.parse().unwrap(), 50_000);
            let local = "172.17.0.2:9092".parse().unwrap();
            networks.reached_at(peer, local).to_string()
        };
        for outside in ["172.17.0.1", "::ffff:172.17.0.1", "192.168.65.1"] {
            assert_eq!(reached(outside), "127.0.0.1:9092", "{outside}");
        }
        for inside in ["172.17.0.2", "172.17.0.3", "127.0.0.1", "::1"] {
            assert_eq!(reached(inside), "172.17.0.2:9092", "{inside}");
        }
    }
}
