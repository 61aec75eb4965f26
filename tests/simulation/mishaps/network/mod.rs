//! The links of a run. Nodes and clients reach a node only through its proxy, which holds bytes back
//! as a cut link does, and closes connections as the end of a process does.
//!
//! Invariant: proxies run on the thread that changes the links, so no byte passes after a change.

mod relay;

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::Instant;

use self::relay::relay;
use super::names::{Names, name_of, own_ips};
use super::plan::{Connections, Side};
use klamm_base::ids::BrokerId;

/// Below the ports that Linux gives to outgoing connections.
const FIRST_PORT: u16 = 26_000;
const PORTS_OF_A_CLUSTER: u16 = 1_000;

/// A machine in the network: the id of its node, or the negated id for a copy of that node.
pub type Place = BrokerId;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    Running,
    /// Paused or without power: its connections stay open, and nothing passes.
    Silent,
    /// The process has ended, and the machine rejects connections.
    Closed,
}

/// What reaches the nodes from the link of another cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LinkAccess {
    #[default]
    All,
    NoFetches,
    Nothing,
}

/// A kind of connections.
#[derive(Clone, Copy)]
pub enum Scope {
    /// All that begin or end at a machine, also those of clients.
    Machine(Place),
    /// Between a node and other nodes.
    Peers(Place, Connections),
    /// From the link of another cluster.
    Link,
}

/// Connections that existed at some time. Later ones are not affected.
struct Selection {
    scope: Scope,
    opened_before: Instant,
}

impl Selection {
    fn existing(scope: Scope) -> Self {
        Self {
            scope,
            opened_before: Instant::now(),
        }
    }
}

#[derive(Default)]
struct Links {
    /// With the number of the process, which changes at each start.
    places: BTreeMap<Place, (u32, Presence)>,
    /// Callers, and the nodes that they cannot reach.
    cuts: BTreeSet<(Place, Place)>,
    /// Nodes that neither nodes nor clients can reach.
    closed_ports: BTreeSet<Place>,
    /// Nodes that cannot exchange transaction markers with other nodes.
    cut_markers: BTreeSet<Place>,
    /// Nodes that cannot exchange large packets with other nodes.
    wrong_mtus: BTreeSet<Place>,
    /// Nothing passes ever again.
    silenced: Vec<Selection>,
    /// Nothing passes until they are released.
    held: Vec<Selection>,
    /// Between nodes, in each direction.
    delay: Duration,
    link_access: LinkAccess,
}

/// Each cluster has its own.
#[derive(Default)]
pub struct Network {
    pub side: Side,
    /// `None` if nodes know each other by their IP addresses.
    pub names: Option<Arc<Names>>,
    links: watch::Sender<Links>,
    proxies: RefCell<BTreeMap<Place, JoinHandle<()>>>,
    addresses: RefCell<u16>,
}

impl Network {
    pub fn of(side: Side, names: Option<Arc<Names>>) -> Self {
        Self {
            side,
            names,
            addresses: RefCell::new(side as u16 * PORTS_OF_A_CLUSTER),
            ..Self::default()
        }
    }

    pub fn new_address(&self) -> SocketAddr {
        let port = FIRST_PORT + self.addresses.replace_with(|n| *n + 1);
        (own_ips()[0], port).into()
    }

    /// The address of a machine in the configuration of nodes and links.
    pub fn advertised(&self, place: Place, public: SocketAddr) -> String {
        match self.names {
            Some(_) => format!("{}:{}", self.name(place), public.port()),
            None => public.to_string(),
        }
    }

    fn name(&self, place: Place) -> String {
        name_of(self.side, place.abs())
    }

    /// Gives the name of a machine another IP address. Nodes get no answer at the old one.
    pub fn change_address(&self, place: Place) {
        let names = self.names.as_ref().expect("the plan has names");
        names.change_address(self.name(place));
        self.silence(Scope::Machine(place));
    }

    /// Connects a new process. Connections of the previous one end.
    pub async fn open(&self, place: Place, public: SocketAddr, node: SocketAddr) {
        let previous = self.proxies.borrow_mut().remove(&place);
        if let Some(previous) = previous {
            previous.abort();
            let _ = previous.await;
        }
        let mut listeners = Vec::new();
        for ip in own_ips() {
            let listener = TcpListener::bind((ip, public.port())).await;
            listeners.push((ip, listener.expect("a free address")));
        }
        self.links.send_modify(|links| {
            let process = links.places.get(&place).map_or(0, |(last, _)| last + 1);
            links.places.insert(place, (process, Presence::Running));
        });
        let links = self.links.subscribe();
        let names = self.names.clone().unwrap_or_default();
        let name = self.name(place);
        let proxy = spawn_local(async move {
            let accepting = listeners.iter().map(async |(ip, listener)| {
                while let Ok((caller, _)) = listener.accept().await {
                    let is_old = names.ip_for_nodes(&name).is_ok_and(|it| it != *ip);
                    spawn_local(relay(caller, place, node, is_old, links.clone()));
                }
            });
            join_all(accepting).await;
        });
        self.proxies.borrow_mut().insert(place, proxy);
    }

    pub fn set(&self, place: Place, presence: Presence) {
        self.links.send_modify(|links| {
            let known = links.places.get_mut(&place).expect("it has started");
            if known.1 != Presence::Closed {
                known.1 = presence;
            }
        });
        if presence == Presence::Closed {
            self.proxies.borrow()[&place].abort();
        }
    }

    pub fn slow_down(&self, delay: Duration) {
        self.links.send_modify(|links| links.delay = delay);
    }

    pub fn cut(&self, caller: Place, called: Place) {
        self.links.send_modify(|links| {
            links.cuts.insert((caller, called));
        });
    }

    pub fn close_port(&self, called: Place) {
        self.links.send_modify(|links| {
            links.closed_ports.insert(called);
        });
    }

    pub fn cut_markers(&self, place: Place) {
        self.links.send_modify(|links| {
            links.cut_markers.insert(place);
        });
    }

    pub fn lose_large_packets(&self, place: Place) {
        self.links.send_modify(|links| {
            links.wrong_mtus.insert(place);
        });
    }

    pub fn silence(&self, scope: Scope) {
        let existing = Selection::existing(scope);
        self.links
            .send_modify(|links| links.silenced.push(existing));
    }

    pub fn hold(&self, scope: Scope) {
        let existing = Selection::existing(scope);
        self.links.send_modify(|links| links.held.push(existing));
    }

    pub fn release(&self) {
        self.links.send_modify(|links| links.held.clear());
    }

    pub fn set_link_access(&self, access: LinkAccess) {
        self.links.send_modify(|links| links.link_access = access);
    }

    /// Silent and held connections stay so, because nodes must replace them.
    pub fn mend(&self) {
        self.links.send_modify(|links| {
            links.cuts.clear();
            links.closed_ports.clear();
            links.cut_markers.clear();
            links.wrong_mtus.clear();
        });
    }
}
