//! The addresses of this node: those that it registers for clients, and the one for other nodes.
//!
//! A node on all interfaces has no address of its own. It registers the one at which other nodes
//! reach it, as soon as it knows it.

use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tracing::{info, warn};

use super::StartError;
use klamm_base::config::BrokerConfig;
use klamm_base::config::listeners::{AdvertisedHost, AdvertisedListener};
use klamm_base::tasks::join_all;
use klamm_broker::Broker;
use klamm_broker::cluster_view::endpoints::registered_host;
use klamm_broker::membership::lifecycle::{self, Registration};
use klamm_network::connection::{Address, Resolver};
use klamm_network::peer::own_address::is_loopback;
use klamm_server::listener::Listener;

/// Longest time to find the address that leads to other nodes. It may need DNS.
const LOOKUP: Duration = Duration::from_secs(2);

/// The listeners with their bound addresses.
pub(super) struct OwnListeners {
    all: Vec<(AdvertisedListener, SocketAddr)>,
    /// Position of the listener for other nodes.
    for_nodes: usize,
}

impl OwnListeners {
    pub(super) fn of(config: &BrokerConfig, listening: &[Listener]) -> Result<Self, StartError> {
        let first = |listener: &Listener| {
            let bound = listener.local_addrs();
            let bound = bound.map_err(|source| StartError::Bind {
                listener: listener.name().into(),
                address: String::new(),
                source,
            })?;
            Ok(bound[0])
        };
        let bound: Result<_, StartError> = listening.iter().map(first).collect();
        Ok(Self::new(config, bound?))
    }

    /// `bound` has an address of each listener.
    fn new(config: &BrokerConfig, bound: Vec<SocketAddr>) -> Self {
        let advertised = config.network.advertised_listeners();
        Self {
            all: advertised.into_iter().zip(bound).collect(),
            for_nodes: config.node_listener(),
        }
    }

    /// Names, hosts and ports for the registration. `used` is the address of this machine that other
    /// nodes have used.
    fn registered(&self, used: Option<IpAddr>) -> Vec<(String, String, u16)> {
        let all = self.all.iter();
        all.map(|(advertised, bound)| entry(advertised, *bound, used))
            .collect()
    }

    /// The same with the addresses that were set while the broker ran.
    pub(super) fn to_register(&self, broker: &Broker) -> Vec<(String, String, u16)> {
        let used = broker.peers.own().changes().borrow().ip;
        let advertised = broker.endpoints.advertised.changes().borrow().clone();
        let all = advertised.iter().zip(&self.all);
        all.map(|(advertised, (_, bound))| entry(advertised, *bound, used))
            .collect()
    }

    /// The address for other nodes.
    pub(super) fn for_nodes(&self, used: Option<IpAddr>) -> Address {
        let (_, host, port) = self.registered(used).swap_remove(self.for_nodes);
        Address::new(host, port)
    }

    /// Whether the address for other nodes depends on how they reach this one.
    pub(super) fn adapts(&self) -> bool {
        let (advertised, bound) = &self.all[self.for_nodes];
        advertised.host == AdvertisedHost::AsReached && bound.ip().is_unspecified()
    }
}

fn entry(
    advertised: &AdvertisedListener,
    bound: SocketAddr,
    used: Option<IpAddr>,
) -> (String, String, u16) {
    let host = registered_host(advertised, bound, used);
    let port = advertised.port.unwrap_or(bound.port());
    (advertised.name.clone(), host, port)
}

/// Takes the addresses of all nodes from the metadata on the disk, as they were when this node
/// stopped.
pub(super) async fn learn(broker: &Broker, own: &OwnListeners) -> Result<(), StartError> {
    let image = broker.controller.image();
    broker.learn_addresses(&image);
    broker.follow_advertised(&image);
    let others = broker.peers.addresses();
    if others.is_empty() {
        return Ok(());
    }
    let address = own.for_nodes(None);
    let elsewhere = others.iter().find(|(_, other)| !is_loopback(&other.host));
    if let Some((id, other)) = elsewhere
        && is_loopback(&address.host)
        && !own.adapts()
    {
        return Err(StartError::Loopback {
            address,
            id: *id,
            other: other.clone(),
        });
    }
    let registered = image.broker(broker.id).into_iter();
    let registered = registered.flat_map(|broker| &broker.endpoints);
    let registered = registered
        .map(|endpoint| endpoint.host.to_string())
        .collect();
    if let Some(ip) = own_ip(
        broker.peers.resolver(),
        registered,
        others.into_values().collect(),
    )
    .await
    {
        broker.peers.own().reached_at(ip);
    }
    Ok(())
}

/// The address for other nodes that this node had when it stopped.
pub(super) fn previous(broker: &Broker, own: &OwnListeners) -> Option<Address> {
    let image = broker.controller.image();
    let registered = image.broker(broker.id)?;
    let endpoint = registered.endpoint(&own.all[own.for_nodes].0.name);
    let endpoint = endpoint.or(registered.endpoints.first())?;
    Some(Address::new(&*endpoint.host, endpoint.port))
}

/// Finds the address of this machine that other nodes can use: the registered one, if the machine
/// still has it, else the one from which it reaches another node. Sends nothing.
async fn own_ip(
    resolver: &Resolver,
    registered: Vec<String>,
    others: Vec<Address>,
) -> Option<IpAddr> {
    let registered = registered
        .iter()
        .filter_map(|host| host.parse::<IpAddr>().ok());
    let is_here = |ip: &IpAddr| !ip.is_loopback() && UdpSocket::bind((*ip, 0)).is_ok();
    if let Some(ip) = registered.into_iter().find(is_here) {
        return Some(ip);
    }
    let elsewhere = others.iter().filter(|address| !is_loopback(&address.host));
    let looking: Vec<_> = elsewhere
        .map(|address| source_towards(resolver, address))
        .collect();
    join_all(looking).await.into_iter().flatten().next()
}

/// The address from which this machine would send to another one.
async fn source_towards(resolver: &Resolver, address: &Address) -> Option<IpAddr> {
    let resolved = resolver.resolve(&address.host, LOOKUP).await.ok()?;
    resolved.addresses.into_iter().find_map(|ip| {
        let target = SocketAddr::new(ip, address.port);
        let any: IpAddr = match target {
            SocketAddr::V4(_) => [0; 4].into(),
            SocketAddr::V6(_) => [0; 16].into(),
        };
        let socket = UdpSocket::bind((any, 0)).ok()?;
        socket.connect(target).ok()?;
        let source = socket.local_addr().ok()?.ip();
        (!source.is_loopback()).then_some(source)
    })
}

/// Registers the broker again when its addresses have changed.
pub(super) async fn keep_registered(
    broker: Arc<Broker>,
    listeners: OwnListeners,
    mut registration: Registration,
    stop: CancellationToken,
) {
    let mut changes = broker.peers.own().changes();
    let mut advertised = broker.endpoints.advertised.changes();
    loop {
        let used = changes.borrow_and_update().ip;
        let listening = listeners.to_register(&broker);
        if listening != registration.listeners {
            registration.listeners = listening;
            let address = listeners.for_nodes(used);
            let registering = lifecycle::register(&broker, &registration);
            tokio::select! {
                () = stop.cancelled() => return,
                registered = registering => match registered {
                    Ok(_) => info!(for_nodes = %address, "registered the new addresses of this node"),
                    Err(error) => warn!(%address, %error, "cannot register the new address of this node"),
                }
            }
        }
        tokio::select! {
            () = stop.cancelled() => return,
            changed = changes.changed() => if changed.is_err() { return },
            changed = advertised.changed() => if changed.is_err() { return },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::config::{Inputs, load};

    fn listeners(set: &[&str], bound: &[&str]) -> OwnListeners {
        let set = set.iter().map(|set| (*set).to_owned()).collect();
        let settings = load(Inputs {
            set,
            ..Inputs::default()
        });
        let bound = bound.iter().map(|at| at.parse().unwrap()).collect();
        OwnListeners::new(&BrokerConfig::of(&settings.unwrap()), bound)
    }

    #[test]
    fn node_on_all_interfaces_registers_the_used_address() {
        let own = listeners(&["listeners=PLAINTEXT://:0"], &["0.0.0.0:9092"]);
        assert!(own.adapts());
        assert_eq!(own.for_nodes(None).to_string(), "127.0.0.1:9092");
        let used = Some([10, 0, 0, 1].into());
        assert_eq!(own.for_nodes(used).to_string(), "10.0.0.1:9092");
    }

    #[test]
    fn other_nodes_get_the_address_of_their_listener() {
        let set = [
            "listeners=HOST://:9092,CONTAINERS://:29092",
            "listener.security.protocol.map=HOST:PLAINTEXT,CONTAINERS:PLAINTEXT",
            "advertised.listeners=CONTAINERS://k1:29092",
            "inter.broker.listener.name=containers",
        ];
        let own = listeners(&set, &["0.0.0.0:9092", "0.0.0.0:29092"]);
        assert!(!own.adapts());
        assert_eq!(own.for_nodes(None).to_string(), "k1:29092");
        let used = Some([10, 0, 0, 1].into());
        let all = [("HOST", "10.0.0.1", 9092), ("CONTAINERS", "k1", 29092)]
            .map(|(name, host, port)| (name.to_owned(), host.to_owned(), port));
        assert_eq!(own.registered(used), all);
    }

    #[tokio::test]
    async fn address_is_found_only_for_nodes_on_other_machines() {
        let none = own_ip(
            &Resolver::default(),
            vec!["127.0.0.1".into()],
            vec![Address::new("localhost", 1)],
        )
        .await;
        assert_eq!(none, None);
        // Reserved for documentation, so this machine does not have it.
        let registered = vec!["198.51.100.1".into(), "n1".into()];
        assert_eq!(own_ip(&Resolver::default(), registered, vec![]).await, None);
    }
}
