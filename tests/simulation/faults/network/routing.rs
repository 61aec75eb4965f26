//! Decides whether a packet passes, and how long it takes.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::time::Duration;

use super::foreign::ForeignSource;
use super::{Host, LinkAccess, Links, Network, Place, Scope, Selection};
use crate::faults::plan::{Connections, Plan, Workload};
use klamm_base::random::Random;
use klamm_simulator::{Connection, Direction, Packet, Segment};

const FETCH_KEY: [u8; 2] = [0, 1];
const WRITE_TXN_MARKERS_KEY: [u8; 2] = [0, 27];
/// The largest packet that passes with a wrong MTU. Handshakes and heartbeats are smaller.
const SMALL_PACKET: usize = 1400;
/// A node gets the end of a held connection this long after its bytes, so it cannot tell from the socket
/// that the sender has given up.
const LATE_END: Duration = Duration::from_millis(300);
/// A seed chooses one. A packet takes up to twice as long.
const LATENCY_MICROS: [u64; 3] = [50, 300, 1000];
/// A lost packet is sent again after this time.
const RETRANSMISSION: Duration = Duration::from_millis(200);
const LOSE_ONE_IN: u64 = 2000;
/// Stands for the wait of a fetch that finds no records.
const EMPTY_FETCH: Duration = Duration::from_millis(100);

pub(super) struct Router {
    network: Network,
    random: Random,
    latency_micros: u64,
    /// Ids of connections.
    with_markers: BTreeSet<usize>,
    once_held: BTreeSet<usize>,
    /// By the ids of the connections of links. `None` without [`Workload::ForeignSource`].
    foreign: Option<BTreeMap<usize, ForeignSource>>,
}

impl Router {
    pub fn new(network: Network, plan: &Plan) -> Self {
        let mut random = Random(!plan.seed);
        Self {
            network,
            latency_micros: random.pick(&LATENCY_MICROS),
            random,
            with_markers: BTreeSet::new(),
            once_held: BTreeSet::new(),
            foreign: plan.has(Workload::ForeignSource).then(BTreeMap::new),
        }
    }

    fn foreign_source(&mut self, connection: Connection) -> Option<&mut ForeignSource> {
        let sources = self.foreign.as_mut()?;
        let topology = self.network.topology.lock();
        let caller = &topology.hosts[topology.nodes.get(&connection.caller)?];
        let is_from_link = caller.side != topology.hosts.get(&connection.called.port())?.side;
        let new = || ForeignSource::new(connection.id as u64);
        is_from_link.then(|| sources.entry(connection.id).or_insert_with(new))
    }

    fn is_at_old_address(&self, host: &Host, connection: Connection) -> bool {
        let current = self
            .network
            .names
            .as_ref()
            .and_then(|it| it.ip_for_nodes(&host.name).ok());
        current.is_some_and(|ip| ip != *connection.called.ip())
    }
}

impl klamm_simulator::Network for Router {
    fn delay(&mut self, packet: &Packet<'_>) -> Option<Duration> {
        let topology = self.network.topology.lock();
        let connection = packet.connection;
        let called = topology.hosts.get(&connection.called.port())?;
        let caller = topology
            .nodes
            .get(&connection.caller)
            .map(|port| &topology.hosts[port]);
        if !called.has_power
            || caller.is_some_and(|it| !it.has_power || self.is_at_old_address(called, connection))
        {
            return None;
        }
        if begins_request(packet, WRITE_TXN_MARKERS_KEY) {
            self.with_markers.insert(connection.id);
        }
        let route = Route {
            connection,
            caller: caller
                .filter(|it| it.side == called.side)
                .map(|it| it.place),
            called: called.place,
            is_from_link: caller.is_some_and(|it| it.side != called.side),
            carries_markers: self.with_markers.contains(&connection.id),
        };
        let links = &topology.links[called.side as usize];
        if links.held.iter().any(|it| route.is_in(it)) {
            self.once_held.insert(connection.id);
            return None;
        }
        if route.is_cut(links) || route.filters(packet, links) {
            return None;
        }
        let mut delay =
            Duration::from_micros(self.latency_micros + self.random.below(self.latency_micros));
        if route.caller.is_some() {
            delay += links.delay;
        }
        if self.random.chance(LOSE_ONE_IN) {
            delay += RETRANSMISSION;
        }
        if matches!(packet.segment, Segment::Fin | Segment::Reset)
            && self.once_held.contains(&connection.id)
        {
            delay += LATE_END;
        }
        let source = self
            .foreign
            .as_mut()
            .and_then(|it| it.get_mut(&connection.id));
        if packet.direction == Direction::ToCaller
            && source.is_some_and(|it| take(&mut it.has_emptied))
        {
            delay += EMPTY_FETCH;
        }
        Some(delay)
    }

    fn rewrite(&mut self, connection: Connection, direction: Direction, bytes: Vec<u8>) -> Vec<u8> {
        match (self.foreign_source(connection), direction) {
            (Some(source), Direction::ToCaller) => return source.rewrite_responses(&bytes),
            (Some(source), Direction::FromCaller) => source.note_requests(&bytes),
            (None, _) => {}
        }
        bytes
    }
}

/// The requests that matter here follow a response, so they begin a write.
fn begins_request(packet: &Packet<'_>, key: [u8; 2]) -> bool {
    packet.direction == Direction::FromCaller
        && matches!(packet.segment, Segment::Data(bytes) if bytes.get(4..6) == Some(&key[..]))
}

struct Route {
    connection: Connection,
    /// `None` unless it is a node of the same cluster.
    caller: Option<Place>,
    called: Place,
    is_from_link: bool,
    carries_markers: bool,
}

impl Route {
    fn is_from(&self, place: Place) -> bool {
        self.caller == Some(place)
    }

    /// Whether it connects this node with another one.
    fn connects(&self, place: Place) -> bool {
        self.caller.is_some() && self.is_from(place) != (self.called == place)
    }

    fn is_among(&self, place: Place, connections: Connections) -> bool {
        self.connects(place)
            && match connections {
                Connections::All => true,
                Connections::Outgoing => self.is_from(place),
                Connections::Incoming => !self.is_from(place),
                Connections::Half => Random(self.connection.id as u64).chance(2),
                Connections::Markers => self.carries_markers,
            }
    }

    fn is_in(&self, selection: &Selection) -> bool {
        self.connection.opened <= selection.opened_before
            && match selection.scope {
                Scope::Machine(place) => self.is_from(place) || self.called == place,
                Scope::Peers(place, connections) => self.is_among(place, connections),
                Scope::Link => self.is_from_link,
            }
    }

    fn is_cut(&self, links: &Links) -> bool {
        let is_cut_off =
            |caller| caller != self.called && links.cuts.contains(&(caller, self.called));
        let has_markers_of = |place: &Place| self.is_among(*place, Connections::Markers);
        self.caller.is_some_and(is_cut_off)
            || links.closed_ports.contains(&self.called)
            || links.cut_markers.iter().any(has_markers_of)
            || links.silenced.iter().any(|it| self.is_in(it))
            || (self.is_from_link && links.link_access == LinkAccess::Nothing)
    }

    /// Whether this packet is stopped, although others would pass.
    fn filters(&self, packet: &Packet<'_>, links: &Links) -> bool {
        let is_large = matches!(packet.segment, Segment::Data(bytes) if bytes.len() > SMALL_PACKET);
        let is_fetch_of_link = self.is_from_link && begins_request(packet, FETCH_KEY);
        (is_large && links.wrong_mtus.iter().any(|it| self.connects(*it)))
            || (is_fetch_of_link && links.link_access == LinkAccess::NoFetches)
    }
}
