//! The limits on the number of connections.
//!
//! Invariants: a new connection needs room below `max.connections`, below `max.connections.per.ip`
//! for its address, and below the limit on open files after the logs and the other nodes have their
//! share. Both settings follow the current configuration ([`follow`](crate::listener::follow)).

use std::collections::HashMap;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::Mutex;
use tokio::sync::Notify;
use tracing::warn;

use klamm_base::bind::addresses;
use klamm_base::config::def::network::NetworkConfig;

/// File descriptors for everything except sockets and logs: locks, metadata, event queues, small
/// files that are replaced.
const OTHER_FILES: usize = 48;

/// Most file descriptors that a member of a cluster keeps for connections of other nodes.
const FOR_NODES: usize = 1024;

/// Limits on the number of connections.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Bounds {
    /// `max.connections`.
    pub total: usize,
    /// `max.connections.per.ip`.
    pub per_ip: usize,
    /// `max.connections.per.ip.overrides`.
    pub overrides: HashMap<IpAddr, usize>,
}

impl Bounds {
    /// Reads the limits from the configuration. Waits for the DNS lookup of host names.
    pub fn of(network: &NetworkConfig) -> Self {
        let at_least_none = |bound: i32| usize::try_from(bound).unwrap_or(0);
        let mut overrides = HashMap::new();
        for (host, bound) in network.max_connections_per_ip_overrides() {
            match addresses(&host) {
                Ok(found) => overrides.extend(
                    found
                        .iter()
                        .map(|ip| (ip.to_canonical(), at_least_none(bound))),
                ),
                Err(error) => {
                    warn!(host, %error, "max.connections.per.ip.overrides: cannot resolve this host, so its limit is not applied");
                }
            }
        }
        Self {
            total: at_least_none(network.max_connections),
            per_ip: at_least_none(network.max_connections_per_ip),
            overrides,
        }
    }
}

/// Counts connections. Each one holds an [`Admission`].
#[derive(Debug)]
pub struct ConnectionLimits {
    sockets: usize,
    /// Whether some of the sockets are kept for other nodes.
    has_peers: AtomicBool,
    state: Mutex<State>,
    /// Notified when the total may have room again.
    room: Notify,
}

#[derive(Debug)]
struct State {
    bounds: Bounds,
    total: usize,
    per_ip: HashMap<IpAddr, usize>,
}

/// Permission for one connection; returned on drop.
#[derive(Debug)]
pub struct Admission {
    limits: Arc<ConnectionLimits>,
    /// `None` if it no longer counts for its address.
    ip: Mutex<Option<IpAddr>>,
}

impl ConnectionLimits {
    /// `sockets` is the maximum that the process can open, independent of the configuration; see
    /// [`sockets_of_process`].
    pub fn new(bounds: Bounds, sockets: usize) -> Arc<Self> {
        let state = State {
            bounds,
            total: 0,
            per_ip: HashMap::new(),
        };
        Arc::new(Self {
            sockets,
            has_peers: AtomicBool::new(false),
            state: Mutex::new(state),
            room: Notify::new(),
        })
    }

    /// The sockets that a member of a cluster keeps for other nodes.
    pub fn for_nodes(&self) -> usize {
        (self.sockets / 4).min(FOR_NODES)
    }

    /// Sets whether this node is a member of a cluster.
    pub fn set_has_peers(&self, has_peers: bool) {
        self.has_peers.store(has_peers, Ordering::Relaxed);
    }

    fn for_clients(&self) -> usize {
        match self.has_peers.load(Ordering::Relaxed) {
            true => self.sockets - self.for_nodes(),
            false => self.sockets,
        }
    }

    /// Replaces the limits. Existing connections stay open; new ones wait or are rejected.
    pub fn set_bounds(&self, bounds: Bounds) {
        self.state.lock().bounds = bounds;
        self.room.notify_waiters();
    }

    /// Admits a connection from `ip`. Waits if the total is reached, as Kafka's acceptor does
    /// (KIP-402). Returns `None` if the address has reached its own limit.
    pub async fn admit(self: &Arc<Self>, ip: IpAddr) -> Option<Admission> {
        let ip = ip.to_canonical();
        loop {
            // Registers before the check, so that a concurrent release is not missed.
            let mut room = pin!(self.room.notified());
            room.as_mut().enable();
            let sockets = self.for_clients();
            {
                let mut state = self.state.lock();
                if state.total < state.bounds.total.min(sockets) {
                    return state.enter(ip).then(|| Admission {
                        limits: self.clone(),
                        ip: Mutex::new(Some(ip)),
                    });
                }
            }
            if self.state.lock().total >= sockets {
                warn!(
                    connections = sockets,
                    "new connections wait: the limit on open files (ulimit -n) allows no more"
                );
            }
            room.await;
        }
    }
}

/// Number of connections that the limit on open files allows, after `logs` descriptors for logs and
/// a reserve for everything else.
pub fn sockets_of_process(logs: usize) -> usize {
    let Some(descriptors) = rustix::process::getrlimit(rustix::process::Resource::Nofile).current
    else {
        return usize::MAX;
    };
    let descriptors = usize::try_from(descriptors).unwrap_or(usize::MAX);
    let others = (descriptors / 20).clamp(OTHER_FILES, 512);
    descriptors
        .saturating_sub(logs)
        .saturating_sub(others)
        .max(1)
}

impl State {
    fn enter(&mut self, ip: IpAddr) -> bool {
        let bound = self
            .bounds
            .overrides
            .get(&ip)
            .copied()
            .unwrap_or(self.bounds.per_ip);
        let present = self.per_ip.get(&ip).copied().unwrap_or(0);
        if present >= bound {
            return false;
        }
        self.per_ip.insert(ip, present + 1);
        self.total += 1;
        true
    }

    fn leave(&mut self, ip: IpAddr) {
        if let Some(present) = self.per_ip.get_mut(&ip) {
            *present -= 1;
            if *present == 0 {
                self.per_ip.remove(&ip);
            }
        }
    }
}

impl Admission {
    /// From now on, the connection counts only for the total.
    pub fn leave_address(&self) {
        if let Some(ip) = self.ip.lock().take() {
            self.limits.state.lock().leave(ip);
        }
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        self.leave_address();
        self.limits.state.lock().total -= 1;
        self.limits.room.notify_waiters();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bounds(total: usize, per_ip: usize, overrides: &[(&str, usize)]) -> Bounds {
        let overrides = overrides
            .iter()
            .map(|(ip, bound)| (ip.parse().unwrap(), *bound))
            .collect();
        Bounds {
            total,
            per_ip,
            overrides,
        }
    }

    fn ip(text: &str) -> IpAddr {
        text.parse().unwrap()
    }

    #[tokio::test]
    async fn a_connection_for_another_client_does_not_count_for_its_address() {
        let (overrides, ip) = (HashMap::new(), IpAddr::from([10, 0, 0, 1]));
        let limits = ConnectionLimits::new(
            Bounds {
                total: 9,
                per_ip: 1,
                overrides,
            },
            9,
        );
        let first = limits.admit(ip).await.unwrap();
        first.leave_address();
        let _second = limits.admit(ip).await.unwrap();
        drop(first);
        assert!(limits.admit(ip).await.is_none());
        assert_eq!(limits.state.lock().total, 1);
    }

    #[tokio::test]
    async fn connections_per_address_are_limited() {
        let limits = ConnectionLimits::new(bounds(10, 2, &[("10.0.0.9", 1)]), 100);
        let first = limits.admit(ip("10.0.0.1")).await.unwrap();
        let _second = limits.admit(ip("::ffff:10.0.0.1")).await.unwrap();
        assert!(limits.admit(ip("10.0.0.1")).await.is_none());
        let _other = limits.admit(ip("10.0.0.9")).await.unwrap();
        assert!(limits.admit(ip("10.0.0.9")).await.is_none());
        drop(first);
        assert!(limits.admit(ip("10.0.0.1")).await.is_some());
    }

    #[tokio::test]
    async fn acceptor_waits_when_the_total_is_reached() {
        let limits = ConnectionLimits::new(bounds(1, 10, &[]), 100);
        let only = limits.admit(ip("10.0.0.1")).await.unwrap();
        let mut waiting = Box::pin(limits.admit(ip("10.0.0.2")));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        drop(only);
        let second = waiting.await.unwrap();
        assert!(futures_util::poll!(Box::pin(limits.admit(ip("10.0.0.3")))).is_pending());
        drop(second);
        assert!(limits.state.lock().per_ip.is_empty());
    }

    #[tokio::test]
    async fn connections_never_use_file_descriptors_of_logs() {
        let limits = ConnectionLimits::new(bounds(10, 10, &[]), 1);
        let _only = limits.admit(ip("10.0.0.1")).await.unwrap();
        limits.set_bounds(bounds(100, 100, &[]));
        assert!(futures_util::poll!(Box::pin(limits.admit(ip("10.0.0.1")))).is_pending());
    }

    #[tokio::test]
    async fn clients_of_a_member_leave_file_descriptors_to_other_nodes() {
        let limits = ConnectionLimits::new(bounds(10, 10, &[]), 4);
        limits.set_has_peers(true);
        let mut admitted = Vec::new();
        for _ in 0..3 {
            admitted.push(limits.admit(ip("10.0.0.1")).await.unwrap());
        }
        assert!(futures_util::poll!(Box::pin(limits.admit(ip("10.0.0.1")))).is_pending());
    }

    #[tokio::test]
    async fn new_limits_apply_immediately() {
        let limits = ConnectionLimits::new(bounds(1, 1, &[]), 100);
        let _first = limits.admit(ip("10.0.0.1")).await.unwrap();
        let mut waiting = Box::pin(limits.admit(ip("10.0.0.2")));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        limits.set_bounds(bounds(3, 1, &[("10.0.0.1", 2)]));
        let _second = waiting.await.unwrap();
        let _third = limits.admit(ip("10.0.0.1")).await.unwrap();
        limits.set_bounds(bounds(1, 5, &[]));
        assert!(futures_util::poll!(Box::pin(limits.admit(ip("10.0.0.3")))).is_pending());
    }

    #[test]
    fn limits_come_from_the_configuration() {
        let mut network = klamm_base::config::BrokerConfig::default().network;
        network.max_connections = 7;
        network.max_connections_per_ip_overrides = "localhost:3,10.0.0.9:0".into();
        let all = i32::MAX as usize;
        assert_eq!(
            Bounds::of(&network),
            bounds(7, all, &[("127.0.0.1", 3), ("::1", 3), ("10.0.0.9", 0)])
        );
    }
}
