//! The broker addresses that clients get, always for the listener they are connected to.
//!
//! A listener on all interfaces without an advertised address uses `advertised.listeners = auto`:
//! each client gets the address that its own connection arrived at, which works for it whatever
//! names and networks are in between. [`reached_at`] makes the exception for containers on macOS and
//! Windows.

mod advertised;
mod container;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use kafka_protocol::protocol::StrBytes;

pub use advertised::Advertised;
pub use container::reached_at;

use crate::Broker;
use klamm_base::config::listeners::{AdvertisedHost, AdvertisedListener};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{BrokerRegistration, Endpoint, MetadataImage};
use klamm_network::connection::Address;

/// A broker with an address that the client can reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reachable {
    pub id: BrokerId,
    pub host: StrBytes,
    pub port: i32,
    pub rack: Option<StrBytes>,
}

/// This broker's own listeners.
pub struct Endpoints {
    id: BrokerId,
    /// The listener that nodes use among each other.
    for_nodes: String,
    pub advertised: Advertised,
}

impl Endpoints {
    /// `for_nodes` is the position of the listener that nodes use among each other.
    pub fn new(id: BrokerId, advertised: &[AdvertisedListener], for_nodes: usize) -> Self {
        let name = advertised.get(for_nodes).map(|a| a.name.clone());
        Self {
            id,
            for_nodes: name.unwrap_or_default(),
            advertised: Advertised::new(advertised, for_nodes),
        }
    }

    /// All nodes for a client on `listener` whose connection arrived at the address `local`, with
    /// their registrations.
    pub fn registered<'a>(
        &'a self,
        image: &'a MetadataImage,
        listener: &'a str,
        local: SocketAddr,
    ) -> impl Iterator<Item = (Reachable, &'a BrokerRegistration)> + 'a {
        let brokers = image
            .brokers()
            .values()
            .filter_map(move |broker| Some((broker, broker.endpoint(listener)?)));
        brokers.map(move |(broker, endpoint)| {
            (
                self.reachable(broker.id, broker.rack.as_deref(), endpoint, local),
                &**broker,
            )
        })
    }

    /// One broker, if it is registered with that listener and not fenced
    /// (`MetadataCache.getAliveBrokerNode`).
    pub fn of(
        &self,
        image: &MetadataImage,
        id: BrokerId,
        listener: &str,
        local: SocketAddr,
    ) -> Option<Reachable> {
        let broker = image.broker(id).filter(|b| !b.fenced)?;
        Some(self.reachable(
            id,
            broker.rack.as_deref(),
            broker.endpoint(listener)?,
            local,
        ))
    }

    fn reachable(
        &self,
        id: BrokerId,
        rack: Option<&str>,
        endpoint: &Endpoint,
        local: SocketAddr,
    ) -> Reachable {
        let text = |t: &str| StrBytes::from_string(t.to_owned());
        // The registration follows a change of this broker's addresses a moment later.
        let own = (id == self.id).then(|| self.advertised.address(endpoint, local));
        let registered = || (endpoint.host.to_string(), endpoint.port);
        let (host, port) = own.flatten().unwrap_or_else(registered);
        Reachable {
            id,
            host: StrBytes::from_string(host),
            port: i32::from(port),
            rack: rack.map(text),
        }
    }
}

impl Broker {
    /// Learns the addresses of the other nodes from new metadata.
    pub fn learn_addresses(&self, image: &MetadataImage) {
        let addresses = addresses_of_nodes(image, self.id, &self.endpoints.for_nodes);
        self.peers.follow(addresses);
    }

    /// Applies a dynamic value of `advertised.listeners`, after the configuration has followed `image`.
    pub fn follow_advertised(&self, image: &MetadataImage) {
        let is_alone = image.brokers().len() <= 1;
        let advertised = &self.endpoints.advertised;
        advertised.follow(&self.config().network, is_alone);
    }
}

/// The registered addresses of all nodes but this one: those of the listener `name`, or of the first
/// one if a node has no such listener.
fn addresses_of_nodes(
    image: &MetadataImage,
    this: BrokerId,
    name: &str,
) -> BTreeMap<BrokerId, Address> {
    let others = image.brokers().values().filter(|broker| broker.id != this);
    others
        .filter_map(|broker| {
            let endpoint = broker.endpoint(name).or(broker.endpoints.first())?;
            Some((broker.id, Address::new(&*endpoint.host, endpoint.port)))
        })
        .collect()
}

/// The host that a listener is registered with: the advertised one, else the bound address. For all
/// interfaces, it is the address that other nodes have used, or else the loopback address, which
/// only brokers on the same machine can use.
pub fn registered_host(
    advertised: &AdvertisedListener,
    bound: SocketAddr,
    used: Option<IpAddr>,
) -> String {
    match (&advertised.host, used) {
        (AdvertisedHost::Named(host), _) => host.clone(),
        (AdvertisedHost::AsReached, _) if !bound.ip().is_unspecified() => bound.ip().to_string(),
        (AdvertisedHost::AsReached, Some(ip)) => ip.to_string(),
        (AdvertisedHost::AsReached, None) => match bound.ip() {
            IpAddr::V4(_) => "127.0.0.1".into(),
            IpAddr::V6(_) => "::1".into(),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_listener_is_advertised_with_the_clients_address() {
        let as_reached = AdvertisedListener {
            name: "OUT".into(),
            host: AdvertisedHost::AsReached,
            port: None,
        };
        let named = AdvertisedListener {
            name: "IN".into(),
            host: AdvertisedHost::Named("k1".into()),
            port: Some(9),
        };
        let endpoints = Endpoints::new(1, &[as_reached.clone(), named.clone()], 0);
        let endpoint = |name: &str| Endpoint {
            name: name.into(),
            host: "registered".into(),
            port: 5,
            security_protocol: 0,
        };
        let local: SocketAddr = "10.1.2.3:9092".parse().unwrap();
        let told = |id, name| {
            let r = endpoints.reachable(id, None, &endpoint(name), local);
            format!("{}:{}", r.host, r.port)
        };
        assert_eq!(told(1, "OUT"), "10.1.2.3:9092");
        assert_eq!(told(1, "IN"), "k1:9");
        assert_eq!(
            told(2, "OUT"),
            "registered:5",
            "another broker was not reached there"
        );
        let registered = |advertised, bound: &str, used: Option<&str>| {
            let used = used.map(|ip| ip.parse().unwrap());
            registered_host(advertised, bound.parse().unwrap(), used)
        };
        assert_eq!(registered(&as_reached, "0.0.0.0:1", None), "127.0.0.1");
        assert_eq!(
            registered(&as_reached, "0.0.0.0:1", Some("10.0.0.2")),
            "10.0.0.2"
        );
        assert_eq!(
            registered(&as_reached, "10.0.0.1:1", Some("10.0.0.2")),
            "10.0.0.1"
        );
        assert_eq!(registered(&named, "0.0.0.0:1", Some("10.0.0.2")), "k1");
    }
}
