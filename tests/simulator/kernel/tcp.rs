//! Non-blocking TCP sockets. A listener is found by its port alone.
//!
//! Invariant: the packets of a socket arrive in order, and none is lost. A connection never times out, as if a
//! proxy acknowledged its bytes, so the code under test must notice silence itself.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io::Read;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

use libc::{EPOLLERR, EPOLLHUP, EPOLLIN, EPOLLOUT, EPOLLRDHUP, c_int};
use rustix::io::{Errno, Result};

use super::threads::Process;

/// The bytes that a socket can send before its peer reads.
pub(crate) const WINDOW: usize = 256 << 10;
const EPHEMERAL_PORTS: u16 = 1 << 15;

pub(crate) type SocketId = usize;

/// Decides when packets arrive.
pub trait Network: Send {
    /// The time that the packet takes. `None` holds it and all behind it, until [`crate::network_has_changed`].
    /// This runs inside the kernel, so it must not wait, or read a clock.
    fn delay(&mut self, packet: &Packet<'_>) -> Option<Duration>;

    /// The bytes that are sent instead of those of one write, as by a proxy. This runs inside the kernel, too.
    fn rewrite(&mut self, _: Connection, _: Direction, bytes: Vec<u8>) -> Vec<u8> {
        bytes
    }
}

pub struct Packet<'a> {
    pub connection: Connection,
    pub direction: Direction,
    pub segment: &'a Segment,
}

#[derive(Clone, Copy, Debug)]
pub struct Connection {
    pub id: usize,
    pub caller: Process,
    pub called: SocketAddrV4,
    /// In the time of [`crate::elapsed`].
    pub opened: Duration,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    FromCaller,
    ToCaller,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Segment {
    Syn,
    SynAck,
    /// The bytes of one write.
    Data(Vec<u8>),
    Fin,
    Reset,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    New,
    Listening,
    Established,
    Failed(Errno),
    Closed,
}

#[derive(Clone, Copy)]
struct Route {
    connection: Connection,
    direction: Direction,
    peer: SocketId,
}

#[derive(Default)]
struct Socket {
    state: State,
    bound: Option<SocketAddrV4>,
    route: Option<Route>,
    backlog: VecDeque<SocketId>,
    received: VecDeque<u8>,
    has_received_fin: bool,
    has_sent_fin: bool,
    held: VecDeque<Segment>,
    last_arrival: Duration,
    /// Sent, and not read by the peer.
    unread: usize,
}

#[derive(Default)]
pub(crate) struct Tcp {
    network: Option<Box<dyn Network>>,
    sockets: Vec<Socket>,
    listeners: BTreeMap<u16, SocketId>,
    /// By their arrival and number, with their receivers.
    in_flight: BTreeMap<(Duration, u64), (SocketId, Segment)>,
    sent: u64,
    holding: BTreeSet<SocketId>,
    changed: VecDeque<SocketId>,
}

impl Tcp {
    pub fn set_network(&mut self, network: Box<dyn Network>) {
        self.network = Some(network);
    }

    pub fn open(&mut self) -> SocketId {
        self.sockets.push(Socket::default());
        self.sockets.len() - 1
    }

    pub fn bind(&mut self, id: SocketId, address: SocketAddrV4) {
        self.sockets[id].bound = Some(address).filter(|it| it.port() != 0);
    }

    pub fn local_address(&self, id: SocketId) -> SocketAddrV4 {
        let ephemeral = SocketAddrV4::new(Ipv4Addr::LOCALHOST, id as u16 | EPHEMERAL_PORTS);
        self.sockets[id].bound.unwrap_or(ephemeral)
    }

    pub fn peer_address(&self, id: SocketId) -> Result<SocketAddrV4> {
        Ok(self.local_address(self.route(id)?.peer))
    }

    fn route(&self, id: SocketId) -> Result<Route> {
        self.sockets[id].route.ok_or(Errno::NOTCONN)
    }

    pub fn error(&self, id: SocketId) -> Option<Errno> {
        match self.sockets[id].state {
            State::Failed(error) => Some(error),
            _ => None,
        }
    }

    pub fn listen(&mut self, id: SocketId) -> Result<()> {
        let port = self.local_address(id).port();
        if *self.listeners.entry(port).or_insert(id) != id {
            return Err(Errno::ADDRINUSE);
        }
        self.sockets[id].state = State::Listening;
        Ok(())
    }

    pub fn accept(&mut self, id: SocketId) -> Result<SocketId> {
        self.sockets[id].backlog.pop_front().ok_or(Errno::AGAIN)
    }

    pub fn connect(&mut self, id: SocketId, caller: Process, called: SocketAddrV4, now: Duration) {
        let connection = Connection {
            id,
            caller,
            called,
            opened: now,
        };
        let route = |direction, peer| {
            Some(Route {
                connection,
                direction,
                peer,
            })
        };
        let peer = self.open();
        self.bind(peer, called);
        self.sockets[peer].route = route(Direction::ToCaller, id);
        self.sockets[id].route = route(Direction::FromCaller, peer);
        self.transmit(id, Segment::Syn, now);
    }

    pub fn send(&mut self, id: SocketId, mut bytes: Vec<u8>, now: Duration) -> Result<usize> {
        let socket = &mut self.sockets[id];
        if socket.state != State::Established || socket.has_sent_fin {
            return Err(Errno::PIPE);
        }
        if socket.unread >= WINDOW {
            return Err(Errno::AGAIN);
        }
        bytes.truncate(WINDOW - socket.unread);
        let count = bytes.len();
        if let Some((network, route)) = self.network.as_mut().zip(socket.route) {
            bytes = network.rewrite(route.connection, route.direction, bytes);
            if bytes.is_empty() {
                return Ok(count);
            }
        }
        socket.unread += bytes.len();
        self.transmit(id, Segment::Data(bytes), now);
        Ok(count)
    }

    pub fn peek(&mut self, id: SocketId, into: &mut [u8]) -> Result<usize> {
        let socket = &mut self.sockets[id];
        if socket.received.is_empty() && !socket.has_received_fin {
            return Err(self.error(id).unwrap_or(Errno::AGAIN));
        }
        let mut received: &[u8] = socket.received.make_contiguous();
        Ok(received.read(into).expect("it reads from memory"))
    }

    pub fn receive(&mut self, id: SocketId, into: &mut [u8]) -> Result<usize> {
        let count = self.peek(id, into)?;
        self.sockets[id].received.drain(..count);
        let peer = self.route(id)?.peer;
        if self.sockets[peer].unread >= WINDOW {
            self.changed.push_back(peer);
        }
        self.sockets[peer].unread -= count;
        Ok(count)
    }

    pub fn shut_down_writes(&mut self, id: SocketId, now: Duration) {
        if !std::mem::replace(&mut self.sockets[id].has_sent_fin, true) {
            self.transmit(id, Segment::Fin, now);
        }
    }

    pub fn close(&mut self, id: SocketId, now: Duration) {
        let socket = &mut self.sockets[id];
        let unread = std::mem::take(&mut socket.received);
        match std::mem::replace(&mut socket.state, State::Closed) {
            State::Listening => {
                self.listeners.remove(&self.local_address(id).port());
                while let Ok(waiting) = self.accept(id) {
                    self.close(waiting, now);
                }
            }
            State::Established if unread.is_empty() => self.shut_down_writes(id, now),
            State::Established => self.transmit(id, Segment::Reset, now),
            // A caller that has given up does not repeat its first packet.
            State::New => socket.held.clear(),
            State::Failed(_) | State::Closed => {}
        }
    }

    /// The flags of epoll.
    pub fn readiness(&self, id: SocketId) -> c_int {
        let socket = &self.sockets[id];
        let flags_if = |holds: bool, flags: c_int| if holds { flags } else { 0 };
        match socket.state {
            State::New | State::Closed => 0,
            State::Listening => flags_if(!socket.backlog.is_empty(), EPOLLIN),
            State::Failed(_) => EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP | EPOLLERR,
            State::Established => {
                flags_if(!socket.received.is_empty(), EPOLLIN)
                    | flags_if(socket.has_received_fin, EPOLLIN | EPOLLRDHUP)
                    | flags_if(socket.unread < WINDOW, EPOLLOUT)
            }
        }
    }

    /// A socket whose readiness may have changed.
    pub fn take_changed(&mut self) -> Option<SocketId> {
        self.changed.pop_front()
    }

    fn transmit(&mut self, id: SocketId, segment: Segment, now: Duration) {
        self.sockets[id].held.push_back(segment);
        self.offer(id, now);
    }

    pub fn offer_held(&mut self, now: Duration) {
        for id in std::mem::take(&mut self.holding) {
            self.offer(id, now);
        }
    }

    fn offer(&mut self, id: SocketId, now: Duration) {
        let socket = &mut self.sockets[id];
        let Route {
            connection,
            direction,
            peer,
        } = socket.route.expect("only connections send");
        while let Some(segment) = socket.held.pop_front() {
            let packet = Packet {
                connection,
                direction,
                segment: &segment,
            };
            let Some(delay) = self
                .network
                .as_mut()
                .map_or(Some(Duration::ZERO), |it| it.delay(&packet))
            else {
                socket.held.push_front(segment);
                self.holding.insert(id);
                return;
            };
            socket.last_arrival = socket.last_arrival.max(now + delay);
            self.sent += 1;
            self.in_flight
                .insert((socket.last_arrival, self.sent), (peer, segment));
        }
    }

    pub fn next_arrival(&self) -> Option<Duration> {
        self.in_flight.keys().next().map(|(arrival, _)| *arrival)
    }

    pub fn deliver(&mut self, now: Duration) {
        while let Some(first) = self.in_flight.first_entry()
            && first.key().0 <= now
        {
            let (receiver, segment) = first.remove();
            self.arrive(receiver, segment, now);
        }
    }

    fn arrive(&mut self, id: SocketId, segment: Segment, now: Duration) {
        let socket = &mut self.sockets[id];
        match (socket.state, segment) {
            (_, Segment::Syn) => return self.answer_call(id, now),
            (State::Closed, Segment::SynAck | Segment::Data(_)) => {
                return self.transmit(id, Segment::Reset, now);
            }
            (State::Closed | State::Failed(_), _) => return,
            (State::New, Segment::Reset) => socket.state = State::Failed(Errno::CONNREFUSED),
            (_, Segment::Reset) => socket.state = State::Failed(Errno::CONNRESET),
            (_, Segment::SynAck) => socket.state = State::Established,
            (_, Segment::Data(bytes)) => socket.received.extend(bytes),
            (_, Segment::Fin) => socket.has_received_fin = true,
        }
        self.changed.push_back(id);
    }

    fn answer_call(&mut self, id: SocketId, now: Duration) {
        let Some(&listener) = self.listeners.get(&self.local_address(id).port()) else {
            return self.transmit(id, Segment::Reset, now);
        };
        self.sockets[id].state = State::Established;
        self.sockets[listener].backlog.push_back(id);
        self.changed.push_back(listener);
        self.transmit(id, Segment::SynAck, now);
    }
}
