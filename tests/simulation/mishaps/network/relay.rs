//! One connection through a proxy.

use std::cell::Cell;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use klamm_base::ids::BrokerId;
use klamm_base::random::Random;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep, sleep_until};

use super::{LinkAccess, Links, Place, Presence, Scope, Selection};
use crate::mishaps::plan::Connections;

const FETCH_KEY: [u8; 2] = [0, 1];
const WRITE_TXN_MARKERS_KEY: [u8; 2] = [0, 27];
/// The largest packet that passes with a wrong MTU. Handshakes and heartbeats are smaller.
const SMALL_PACKET: usize = 1400;
/// A node gets the end of a held connection this long after its bytes, so it cannot tell from the socket
/// that the sender has given up.
const LATE_END: Duration = Duration::from_millis(300);

/// The ends of a connection, with the numbers of their processes. Clients have no place.
struct Route {
    caller: Option<(Place, u32)>,
    called: (Place, u32),
    is_from_link: bool,
    opened: Instant,
    caller_port: u16,
    carries_markers: Cell<bool>,
    was_held: Cell<bool>,
}

impl Route {
    fn is_from(&self, place: Place) -> bool {
        self.caller.is_some_and(|(caller, _)| caller == place)
    }

    /// Whether it connects this node with another one.
    fn connects(&self, place: Place) -> bool {
        self.caller.is_some() && self.is_from(place) != (self.called.0 == place)
    }

    fn is_among(&self, place: Place, connections: Connections) -> bool {
        self.connects(place)
            && match connections {
                Connections::All => true,
                Connections::Outgoing => self.is_from(place),
                Connections::Incoming => !self.is_from(place),
                Connections::Half => Random(self.caller_port.into()).chance(2),
                Connections::Markers => self.carries_markers.get(),
            }
    }

    fn is_in(&self, selection: &Selection) -> bool {
        self.opened <= selection.opened_before
            && match selection.scope {
                Scope::Machine(place) => self.is_from(place) || self.called.0 == place,
                Scope::Peers(place, connections) => self.is_among(place, connections),
                Scope::Link => self.is_from_link,
            }
    }

    fn is_cut(&self, links: &Links) -> bool {
        let is_cut_off = |(caller, _)| links.cuts.contains(&(caller, self.called.0));
        let has_markers_of = |place: &Place| self.is_among(*place, Connections::Markers);
        self.caller.is_some_and(is_cut_off)
            || links.closed_ports.contains(&self.called.0)
            || links.cut_markers.iter().any(has_markers_of)
            || (self.is_from_link && links.link_access == LinkAccess::Nothing)
    }

    fn presence(&self, links: &Links) -> Presence {
        // Not even the end of a process passes.
        if links.silenced.iter().any(|it| self.is_in(it)) {
            return Presence::Silent;
        }
        let is_held = links.held.iter().any(|it| self.is_in(it));
        self.was_held.set(self.was_held.get() || is_held);
        let mut worst = if is_held || self.is_cut(links) {
            Presence::Silent
        } else {
            Presence::Running
        };
        for (place, process) in self.caller.into_iter().chain([self.called]) {
            match links.places[&place] {
                (current, _) if current != process => return Presence::Closed,
                (_, Presence::Closed) => return Presence::Closed,
                (_, Presence::Silent) => worst = Presence::Silent,
                (_, Presence::Running) => {}
            }
        }
        worst
    }

    async fn wait_until_open(&self, links: &mut watch::Receiver<Links>) -> io::Result<()> {
        let is_decided = |links: &Links| self.presence(links) != Presence::Silent;
        match links.wait_for(is_decided).await {
            Ok(links) if self.presence(&links) == Presence::Running => Ok(()),
            _ => Err(io::ErrorKind::ConnectionReset.into()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Requests,
    Responses,
}

/// `is_old_address`: the caller has used an address that the name of the node no longer has.
pub(super) async fn relay(
    mut caller: TcpStream,
    place: Place,
    node: SocketAddr,
    is_old_address: bool,
    mut links: watch::Receiver<Links>,
) -> io::Result<()> {
    let opened = Instant::now();
    let length = caller.read_u32().await?;
    let mut first = length.to_be_bytes().to_vec();
    first.resize(4 + length as usize, 0);
    caller.read_exact(&mut first[4..]).await?;
    let with_process = |place| Some((place, links.borrow().places.get(&place)?.0));
    let route = Route {
        caller: calling_node(&first).and_then(with_process),
        is_from_link: client_id(&first).is_some_and(|id| id.starts_with("klamm-link-")),
        called: with_process(place).expect("it has a proxy"),
        opened,
        caller_port: caller.peer_addr()?.port(),
        carries_markers: Cell::new(false),
        was_held: Cell::new(false),
    };
    if is_old_address && (route.caller.is_some() || route.is_from_link) {
        tokio::io::copy(&mut caller, &mut tokio::io::sink()).await?;
        return Ok(());
    }
    route.wait_until_open(&mut links).await?;
    let mut called = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    called.set_nodelay(true)?;
    called.write_all(&first).await?;
    let ((requests, to_caller), (responses, to_called)) = (caller.split(), called.split());
    let (there, back) = (links.clone(), links.clone());
    let ended = tokio::select! {
        // Late requests must arrive before a response fails at the caller's closed socket.
        biased;
        ended = pump(requests, to_called, &route, there, Direction::Requests) => ended,
        ended = pump(responses, to_caller, &route, back, Direction::Responses) => ended,
        _ = links.wait_for(|links| route.presence(links) == Presence::Closed) => Ok(()),
    };
    if route.was_held.get() {
        sleep(LATE_END).await;
    }
    ended
}

async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    route: &Route,
    mut links: watch::Receiver<Links>,
    direction: Direction,
) -> io::Result<()> {
    let delay = route.caller.map(|_| links.borrow().delay);
    let (enter, mut on_the_way) = mpsc::channel(16);
    let receive = async move {
        let mut buffer = vec![0; 16 << 10];
        while let Ok(read @ 1..) = from.read(&mut buffer).await {
            let due = Instant::now() + delay.unwrap_or_default();
            let _ = enter.send((due, buffer[..read].to_vec())).await;
        }
        Ok(())
    };
    let deliver = async {
        while let Some((due, bytes)) = on_the_way.recv().await {
            if due > Instant::now() {
                sleep_until(due).await;
            }
            let begins_request = |key: [u8; 2]| {
                direction == Direction::Requests && bytes.get(4..6) == Some(&key[..])
            };
            // The first markers follow the last response of the handshake, so they begin a part.
            if begins_request(WRITE_TXN_MARKERS_KEY) && calling_node(&bytes).is_some() {
                route.carries_markers.set(true);
            }
            // A link sends one fetch at a time on its connection, so each begins a part.
            if route.is_from_link && begins_request(FETCH_KEY) {
                let passes = |links: &Links| links.link_access == LinkAccess::All;
                let _ = links.wait_for(passes).await;
            }
            // TCP repeats a lost packet, and all later bytes wait for it.
            if bytes.len() > SMALL_PACKET {
                let passes = |links: &Links| !links.wrong_mtus.iter().any(|it| route.connects(*it));
                let _ = links.wait_for(passes).await;
            }
            route.wait_until_open(&mut links).await?;
            to.write_all(&bytes).await?;
        }
        route.wait_until_open(&mut links).await
    };
    tokio::try_join!(receive, deliver).map(|_| ())
}

/// Nodes name themselves in the client id of their requests.
fn calling_node(frame: &[u8]) -> Option<BrokerId> {
    client_id(frame)?.strip_prefix("klamm-node-")?.parse().ok()
}

fn client_id(frame: &[u8]) -> Option<&str> {
    let length = u16::from_be_bytes(frame.get(12..14)?.try_into().ok()?);
    str::from_utf8(frame.get(14..14 + usize::from(length))?).ok()
}
