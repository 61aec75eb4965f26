//! The links of a run. Nodes and clients reach a node only through its proxy, which holds bytes back
//! as a cut link does, and closes connections as the end of a process does.
//!
//! Invariant: proxies run on the thread that changes the links, so no byte passes after a change.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, spawn_local};
use tokio::time::{Instant, sleep_until};

use super::plan::Side;
use klamm_base::ids::BrokerId;

/// Below the ports that Linux gives to outgoing connections.
const FIRST_PORT: u16 = 26_000;
const PORTS_OF_A_CLUSTER: u16 = 1_000;
const FETCH_KEY: [u8; 2] = [0, 1];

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

#[derive(Default)]
struct Links {
    /// With the number of the process, which changes at each start.
    places: BTreeMap<Place, (u32, Presence)>,
    /// Callers, and the nodes that they cannot reach.
    cuts: BTreeSet<(Place, Place)>,
    /// Nodes that neither nodes nor clients can reach.
    closed_ports: BTreeSet<Place>,
    /// Between nodes, in each direction.
    delay: Duration,
    link_access: LinkAccess,
}

/// Each cluster has its own.
#[derive(Default)]
pub struct Network {
    pub side: Side,
    links: watch::Sender<Links>,
    proxies: RefCell<BTreeMap<Place, JoinHandle<()>>>,
    addresses: RefCell<u16>,
}

impl Network {
    pub fn of(side: Side) -> Self {
        Self {
            side,
            addresses: RefCell::new(side as u16 * PORTS_OF_A_CLUSTER),
            ..Self::default()
        }
    }

    /// Each process has a loopback address of its own. The address of a stopped node therefore stays
    /// free, however many runs there are.
    pub fn new_address(&self) -> SocketAddr {
        let ip = Ipv4Addr::from(0x7f40_0000 | (std::process::id() & 0x3f_ffff));
        (ip, FIRST_PORT + self.addresses.replace_with(|n| *n + 1)).into()
    }

    /// Connects a new process. Connections of the previous one end.
    pub async fn open(&self, place: Place, public: SocketAddr, node: SocketAddr) {
        let previous = self.proxies.borrow_mut().remove(&place);
        if let Some(previous) = previous {
            previous.abort();
            let _ = previous.await;
        }
        let listener = TcpListener::bind(public).await.expect("a free address");
        self.links.send_modify(|links| {
            let process = links.places.get(&place).map_or(0, |(last, _)| last + 1);
            links.places.insert(place, (process, Presence::Running));
        });
        let links = self.links.subscribe();
        let proxy = spawn_local(async move {
            while let Ok((caller, _)) = listener.accept().await {
                spawn_local(relay(caller, place, node, links.clone()));
            }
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

    pub fn set_link_access(&self, access: LinkAccess) {
        self.links.send_modify(|links| links.link_access = access);
    }

    pub fn mend(&self) {
        self.links.send_modify(|links| {
            links.cuts.clear();
            links.closed_ports.clear();
        });
    }
}

/// The ends of a connection, with the numbers of their processes. Clients have no place.
struct Route {
    caller: Option<(Place, u32)>,
    called: (Place, u32),
    is_from_link: bool,
}

impl Route {
    fn presence(&self, links: &Links) -> Presence {
        let is_cut = |(caller, _)| links.cuts.contains(&(caller, self.called.0));
        let is_closed = links.closed_ports.contains(&self.called.0)
            || (self.is_from_link && links.link_access == LinkAccess::Nothing);
        let mut worst = match is_closed || self.caller.is_some_and(is_cut) {
            true => Presence::Silent,
            false => Presence::Running,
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

async fn relay(
    mut caller: TcpStream,
    place: Place,
    node: SocketAddr,
    mut links: watch::Receiver<Links>,
) -> io::Result<()> {
    let length = caller.read_u32().await?;
    let mut first = length.to_be_bytes().to_vec();
    first.resize(4 + length as usize, 0);
    caller.read_exact(&mut first[4..]).await?;
    let with_process = |place| Some((place, links.borrow().places.get(&place)?.0));
    let route = Route {
        caller: calling_node(&first).and_then(with_process),
        is_from_link: client_id(&first).is_some_and(|id| id.starts_with("klamm-link-")),
        called: with_process(place).expect("it has a proxy"),
    };
    route.wait_until_open(&mut links).await?;
    let mut called = TcpStream::connect(node).await?;
    caller.set_nodelay(true)?;
    called.set_nodelay(true)?;
    called.write_all(&first).await?;
    let ((requests, to_caller), (responses, to_called)) = (caller.split(), called.split());
    let (there, back) = (links.clone(), links.clone());
    tokio::select! {
        ended = pump(requests, to_called, &route, there, route.is_from_link) => ended,
        ended = pump(responses, to_caller, &route, back, false) => ended,
        _ = links.wait_for(|links| route.presence(links) == Presence::Closed) => Ok(()),
    }
}

async fn pump(
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    route: &Route,
    mut links: watch::Receiver<Links>,
    has_link_requests: bool,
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
            // A link sends one fetch at a time on its connection, so each begins a part.
            if has_link_requests && bytes.get(4..6) == Some(&FETCH_KEY[..]) {
                let passes = |links: &Links| links.link_access == LinkAccess::All;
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
