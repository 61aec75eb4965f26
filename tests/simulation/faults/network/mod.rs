//! The network of a run, and the ways in which a plan can break it. [`routing`] applies them to each packet.

pub mod foreign;
mod routing;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use self::routing::Router;
use super::names::{IPS, Names, name_of};
use super::plan::{Connections, Plan, Side};
use klamm_base::ids::BrokerId;
use klamm_simulator::Process;

/// Below the ports of outgoing connections.
const FIRST_PORT: u16 = 26_000;

/// A machine in its cluster: the id of its node, or the negated id for a copy of that node.
pub type Place = BrokerId;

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
    opened_before: Duration,
}

impl Selection {
    fn existing(scope: Scope) -> Self {
        Self {
            scope,
            opened_before: klamm_simulator::elapsed(),
        }
    }
}

/// The faults of one cluster.
#[derive(Default)]
struct Links {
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

struct Host {
    side: Side,
    place: Place,
    name: String,
    /// Without power, not even the ends of its connections arrive.
    has_power: bool,
}

/// All clusters of a run share it.
#[derive(Default)]
struct Topology {
    /// By [`Side`].
    links: [Links; 2],
    /// By their ports.
    hosts: BTreeMap<u16, Host>,
    /// The processes of nodes, with the ports of their machines. All others are clients.
    nodes: BTreeMap<Process, u16>,
}

/// The network as one cluster sees it.
#[derive(Clone)]
pub struct Network {
    pub side: Side,
    /// `None` if nodes know each other by their IP addresses.
    pub names: Option<Arc<Names>>,
    topology: Arc<Mutex<Topology>>,
}

impl Network {
    /// Connects the processes of the simulation, and returns the network of the first cluster.
    pub fn install(plan: &Plan) -> Self {
        let network = Self {
            side: Side::Source,
            names: plan.has_names().then(Arc::default),
            topology: Arc::default(),
        };
        klamm_simulator::set_network(Router::new(network.clone(), plan));
        network
    }

    pub fn of_target(&self) -> Self {
        Self {
            side: Side::Target,
            ..self.clone()
        }
    }

    pub fn add_machine(&self, place: Place) -> SocketAddr {
        let hosts = &mut self.topology.lock().hosts;
        let port = FIRST_PORT + hosts.len() as u16;
        hosts.insert(
            port,
            Host {
                side: self.side,
                place,
                name: self.name(place),
                has_power: true,
            },
        );
        (IPS[0], port).into()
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

    pub fn add_node(&self, process: Process, machine: SocketAddr) {
        self.topology.lock().nodes.insert(process, machine.port());
    }

    pub fn set_power(&self, machine: SocketAddr, has_power: bool) {
        let mut topology = self.topology.lock();
        topology
            .hosts
            .get_mut(&machine.port())
            .expect("it was added")
            .has_power = has_power;
        drop(topology);
        klamm_simulator::network_has_changed();
    }

    fn change(&self, change: impl FnOnce(&mut Links)) {
        change(&mut self.topology.lock().links[self.side as usize]);
        klamm_simulator::network_has_changed();
    }

    pub fn slow_down(&self, delay: Duration) {
        self.change(|links| links.delay = delay);
    }

    pub fn cut(&self, caller: Place, called: Place) {
        self.change(|links| {
            links.cuts.insert((caller, called));
        });
    }

    pub fn close_port(&self, called: Place) {
        self.change(|links| {
            links.closed_ports.insert(called);
        });
    }

    pub fn cut_markers(&self, place: Place) {
        self.change(|links| {
            links.cut_markers.insert(place);
        });
    }

    pub fn lose_large_packets(&self, place: Place) {
        self.change(|links| {
            links.wrong_mtus.insert(place);
        });
    }

    pub fn silence(&self, scope: Scope) {
        let existing = Selection::existing(scope);
        self.change(|links| links.silenced.push(existing));
    }

    pub fn hold(&self, scope: Scope) {
        let existing = Selection::existing(scope);
        self.change(|links| links.held.push(existing));
    }

    pub fn release(&self) {
        self.change(|links| links.held.clear());
    }

    pub fn set_link_access(&self, access: LinkAccess) {
        self.change(|links| links.link_access = access);
    }

    /// Silent and held connections stay so, because nodes must replace them.
    pub fn mend(&self) {
        self.change(|links| {
            links.cuts.clear();
            links.closed_ports.clear();
            links.cut_markers.clear();
            links.wrong_mtus.clear();
        });
    }
}
