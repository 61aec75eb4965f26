//! The listeners of a node. They are bound before the data directories are touched, so that an
//! address conflict changes nothing on disk. They accept connections after the logs are open, and
//! serve them after the broker is registered. A member of a cluster serves the other nodes before
//! that, because the metadata quorum needs them.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use super::error::StartError;
use klamm_base::config::BrokerConfig;
use klamm_base::config::http_addresses::REGISTRY_LISTENER;
use klamm_base::config::listeners::Listener as ListenerAddress;
use klamm_base::metrics::http::Part;
use klamm_base::tasks::spawn_vital;
use klamm_broker::Broker;
use klamm_link::Links;
use klamm_network::security::tls::ServerTls;
use klamm_server::limits::{Bounds, ConnectionLimits, sockets_of_process};
use klamm_server::listener::{self, Bound, Listener};
use klamm_server::overflow_queue::OverflowQueue;
use klamm_server::shared::Shared;
use klamm_storage::FileCache;

/// Returns the listeners, and the addresses that serve only HTTP.
pub(super) fn bind(config: &BrokerConfig) -> Result<(Sockets, Sockets), StartError> {
    let network = &config.network;
    let bind = |listener: &ListenerAddress| {
        let tls = tls(config, &listener.name)?;
        Bound::bind(listener, network, tls).map_err(|error| StartError::bind(&listener.name, error))
    };
    let bound: Result<Vec<_>, _> = network.listeners().iter().map(bind).collect();
    let bound = bound?;
    let for_http = bind_http(config, &bound[config.http_security_listener().unwrap_or(0)])?;
    Ok((Sockets::Bound(bound), Sockets::Bound(for_http)))
}

/// The addresses get the name and the TLS of the listener `like`.
fn bind_http(config: &BrokerConfig, like: &Bound) -> Result<Vec<Bound>, StartError> {
    let bind = |(key, address): (&str, ListenerAddress)| {
        let part = match key {
            REGISTRY_LISTENER => Part::Registry,
            _ => Part::Rest,
        };
        let sockets = Bound::bind(&address, &config.network, like.tls().cloned());
        let sockets = sockets.map_err(|error| StartError::bind(key, error))?;
        Ok(sockets.only(part))
    };
    config.http_addresses().into_iter().map(bind).collect()
}

/// The certificates of a listener; `None` if its clients do not use TLS.
fn tls(config: &BrokerConfig, listener: &str) -> Result<Option<Arc<ServerTls>>, StartError> {
    let security = config.listener(listener);
    let Some(security) = security.filter(|security| security.protocol.has_tls()) else {
        return Ok(None);
    };
    let opened = ServerTls::open(&security.tls).map_err(|reason| StartError::Tls {
        listener: listener.to_owned(),
        reason,
    });
    opened.map(|tls| Some(Arc::new(tls)))
}

/// The sockets of a node that starts.
pub(super) enum Sockets {
    Bound(Vec<Bound>),
    Listening(Vec<Listener>),
}

impl Sockets {
    /// Before this, connections are refused, so that clients try another broker or retry. Opening
    /// logs can take long.
    pub(super) fn listen(self) -> Result<Vec<Listener>, StartError> {
        let listen = |bound: Bound| {
            let name = bound.name().to_owned();
            bound
                .listen()
                .map_err(|error| StartError::bind(&name, error))
        };
        match self {
            Sockets::Bound(bound) => bound.into_iter().map(listen).collect(),
            Sockets::Listening(listening) => Ok(listening),
        }
    }
}

/// The bound addresses, and the links, which need connections to other nodes.
pub(super) struct Listening {
    pub links: Arc<Links>,
    /// With the names of their listeners.
    pub listeners: Vec<(String, SocketAddr)>,
    /// Those that serve only one part of HTTP.
    pub parts: Vec<(Part, SocketAddr)>,
}

pub(super) fn serve(
    bound: Vec<Listener>,
    broker: &Arc<Broker>,
    config: &BrokerConfig,
    tasks: &TaskTracker,
    stop: &CancellationToken,
) -> Listening {
    let network = &config.network;
    let limits = ConnectionLimits::new(
        Bounds::of(network),
        sockets_of_process(FileCache::capacity_of_process()),
    );
    spawn_vital(
        "connection-limits",
        tasks.track_future(listener::follow(
            limits.clone(),
            broker.clone(),
            stop.clone(),
        )),
    );
    let shared = Shared {
        broker: broker.clone(),
        node_listener: bound[config.node_listener()].name().into(),
        overflow_queue: OverflowQueue::new(limits.for_nodes() / 2),
        limits,
        frame_limit: network.largest_request(),
        idle_after: match network.connections_max_idle_ms {
            // Stands for "never", and is still a valid timer.
            ..0 => Duration::from_secs(365 * 24 * 3600),
            ms => Duration::from_millis(ms as u64),
        },
        connections: tasks.clone(),
        fences: Arc::default(),
        stop: stop.clone(),
    };
    let http = klamm_http::front::start(shared.clone());
    let mut listening = Listening {
        links: Links::start(&shared),
        listeners: Vec::new(),
        parts: Vec::new(),
    };
    for listener in bound {
        for address in listener.local_addrs().unwrap_or_default() {
            match listener.only() {
                None => listening.listeners.push((listener.name().into(), address)),
                Some(part) => listening.parts.push((part, address)),
            }
        }
        spawn_vital(
            "listener",
            tasks.track_future(listener.serve(shared.clone(), http.clone())),
        );
    }
    listening
}
