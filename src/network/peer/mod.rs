//! Connections to the other nodes of the cluster, on the port that clients use.
//!
//! A connection between nodes begins with a handshake in which both sides prove that they know the
//! secret of the cluster ([`handshake`]). Only then does the other node accept requests that clients
//! may not send.
//!
//! Invariants:
//! - a node has at most one open connection for requests to another node for each [`Purpose`];
//!   responses arrive in order, so a slow request delays only requests of the same purpose
//! - of several processes with the same node id, one at a time counts as the node ([`occupant`])
//! - no lock is held across an await

mod address_book;
pub mod handshake;
pub mod kept_secret;
mod names;
mod notices;
pub mod occupant;
pub mod old_releases;
pub mod own_address;
mod port_check;
pub mod recall;
mod recognition;
pub mod secret;
mod shared_connections;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use self::address_book::AddressBook;
use self::handshake::{Greeted, Introduction, greet, introduce, refused};
use self::kept_secret::KeptSecret;
pub use self::notices::Notices;
use self::occupant::Verdict;
use self::own_address::OwnAddress;
use self::recall::Recall;
use self::recognition::WRONG_ADDRESS;
pub use self::recognition::{COPY_ADVICE, Rejection};
use self::shared_connections::SharedConnections;
use crate::connection::{Address, ClientError, Connection, Duplex, Resolver};
use crate::security::tls::ServerTls;
use klamm_base::ErrorCode;
use klamm_base::concerns::Concerns;
use klamm_base::events::Events;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::{Restarter, ThreadHandle};
use klamm_protocol::peer::Purpose;

/// Longest time to connect to a node, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// Bounds of [`Peers::silence_limit`]. A transaction may meet several dead connections in a row.
const SHORTEST_SILENCE: Duration = Duration::from_secs(2);
const LONGEST_SILENCE: Duration = Duration::from_secs(5);
/// The number of a connection that has a single user.
const UNSHARED: i64 = 0;

/// The result of [`Peers::probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The node answered, or its process is busy or paused.
    Alive,
    /// Its machine answered, but the node does not run there.
    Gone,
    /// Nothing answered in time.
    Silent,
}

/// What other nodes must know about the data directory of this one.
#[derive(Clone, Copy, Debug, Default)]
pub struct Directory {
    /// The id of its metadata log.
    pub id: Uuid,
    /// The broker epoch with which it was last used, if that is known and was at another address.
    pub epoch_before_move: Option<i64>,
    /// The number of recoveries of the cluster that it knew at this start.
    pub generation: i64,
}

/// The other nodes, from the view of this one.
pub struct Peers {
    id: BrokerId,
    /// Tells this process from others that have a copy of its data directory.
    process_id: Uuid,
    directory: OnceLock<Directory>,
    /// The cluster of this node. Another cluster may have the same secret.
    cluster_id: OnceLock<String>,
    secret: KeptSecret,
    /// The TLS of the listeners for nodes; not set if they use none.
    tls: OnceLock<Arc<ServerTls>>,
    resolver: Resolver,
    silence_limit: Duration,
    heartbeat_thread: OnceLock<ThreadHandle>,
    next_connection_number: AtomicI64,
    own: OwnAddress,
    notices: Notices,
    events: Arc<Events>,
    recall: Recall,
    /// New connections wait while this is set.
    is_held: watch::Sender<bool>,
    rejection: watch::Sender<Option<Rejection>>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    addresses: AddressBook,
    /// The process that counts as each node.
    processes: HashMap<BrokerId, Uuid>,
    open: SharedConnections,
    /// Each [`Route`] to a node refers to its entry.
    routes: HashMap<BrokerId, Arc<()>>,
}

/// Tells the owner of a stream when it must connect again.
pub struct Route(Weak<()>);

impl Route {
    /// Whether the node has another address or process now.
    pub fn is_outdated(&self) -> bool {
        self.0.strong_count() == 0
    }
}

impl State {
    /// Later requests to this node need new connections.
    fn disconnect(&mut self, id: BrokerId) {
        self.open.forget(id);
        self.routes.remove(&id);
    }
}

impl Peers {
    /// With the system's resolver and the longest limit on silence.
    pub fn new(id: BrokerId, secret: impl Into<KeptSecret>) -> Arc<Self> {
        Self::with_network(id, secret, Resolver::default(), LONGEST_SILENCE)
    }

    /// `session_timeout` is `broker.session.timeout.ms`.
    pub fn with_network(
        id: BrokerId,
        secret: impl Into<KeptSecret>,
        resolver: Resolver,
        session_timeout: Duration,
    ) -> Arc<Self> {
        Arc::new(Self {
            id,
            resolver,
            silence_limit: session_timeout.clamp(SHORTEST_SILENCE, LONGEST_SILENCE),
            next_connection_number: AtomicI64::new(UNSHARED + 1),
            process_id: Uuid::new_v4(),
            directory: OnceLock::new(),
            cluster_id: OnceLock::new(),
            secret: secret.into(),
            tls: OnceLock::new(),
            heartbeat_thread: OnceLock::new(),
            own: OwnAddress::default(),
            notices: Notices::default(),
            events: Arc::default(),
            recall: Recall::default(),
            is_held: watch::Sender::default(),
            rejection: watch::Sender::default(),
            state: Mutex::default(),
        })
    }

    /// The id of this node.
    pub fn id(&self) -> BrokerId {
        self.id
    }

    pub fn resolver(&self) -> &Resolver {
        &self.resolver
    }

    /// How long another node may be silent while a request waits, and how old a request may be when it arrives.
    pub fn silence_limit(&self) -> Duration {
        self.silence_limit
    }

    /// The problems that this node has found.
    pub fn concerns(&self) -> &Arc<Concerns> {
        self.notices.concerns()
    }

    pub fn restarter(&self) -> Restarter {
        Restarter {
            node: self.id,
            concerns: self.concerns().clone(),
        }
    }

    /// The record of what this node has done and seen.
    pub fn events(&self) -> &Arc<Events> {
        &self.events
    }

    /// The problems that end by themselves.
    pub fn notices(&self) -> &Notices {
        &self.notices
    }

    pub fn recall(&self) -> &Recall {
        &self.recall
    }

    /// The id of this process, which is also the incarnation id of its broker.
    pub fn process_id(&self) -> Uuid {
        self.process_id
    }

    /// Lets new connections wait, until this process has checked that it is not a copy.
    pub fn hold(&self) {
        self.is_held.send_replace(true);
    }

    /// Ends [`hold`](Self::hold).
    pub fn release(&self, directory: Directory) {
        let _ = self.directory.set(directory);
        self.is_held.send_replace(false);
    }

    /// From now on, nodes of other clusters are not taken for nodes of this one.
    pub fn belong_to(&self, cluster_id: &str) {
        let _ = self.cluster_id.set(cluster_id.to_owned());
    }

    /// From now on, connections to other nodes use TLS, with the certificate of this listener.
    pub fn use_tls(&self, of_listener: Arc<ServerTls>) {
        let _ = self.tls.set(of_listener);
    }

    /// From now on, heartbeats and the quorum do not depend on the workers.
    pub fn use_heartbeat_thread(&self, thread: ThreadHandle) {
        let _ = self.heartbeat_thread.set(thread);
    }

    /// The thread for connections of this purpose, unless they use the workers.
    pub fn thread_for(&self, purpose: Purpose) -> Option<&ThreadHandle> {
        let is_vital = matches!(
            purpose,
            Purpose::Control | Purpose::Quorum | Purpose::QuorumHeartbeat
        );
        self.heartbeat_thread.get().filter(|_| is_vital)
    }

    async fn open(&self, address: &Address) -> Result<Connection, ClientError> {
        let _ = self.is_held.subscribe().wait_for(|is_held| !is_held).await;
        let tls = self.tls.get().map(|tls| tls.client());
        handshake::open(address, self.id, tls, &self.resolver).await
    }

    pub fn is_other_cluster(&self, cluster_id: &str) -> bool {
        self.cluster_id.get().is_some_and(|own| own != cluster_id)
    }

    pub fn secret(&self) -> &KeptSecret {
        &self.secret
    }

    /// The address at which other nodes reach this one.
    pub fn own(&self) -> &OwnAddress {
        &self.own
    }

    /// Records the address that a node has told.
    pub fn learn(&self, id: BrokerId, address: Address) {
        if id != self.id {
            let mut state = self.state.lock();
            if state.addresses.tell(id, address) {
                state.disconnect(id);
            }
        }
    }

    /// Records an address of a node that may be outdated. It applies only while no other one is
    /// known.
    pub fn suggest(&self, id: BrokerId, address: Address) {
        if id != self.id {
            self.state.lock().addresses.suggest(id, address);
        }
    }

    /// Takes over the registered addresses of all other nodes, and forgets nodes that are not
    /// registered any more.
    pub fn follow(&self, registered: BTreeMap<BrokerId, Address>) {
        let mut state = self.state.lock();
        for id in state.addresses.follow(registered) {
            state.disconnect(id);
        }
    }

    /// Forgets a node that is no longer a member.
    pub fn forget(&self, id: BrokerId) {
        let mut state = self.state.lock();
        state.addresses.forget(id);
        state.disconnect(id);
    }

    pub fn address_of(&self, id: BrokerId) -> Option<Address> {
        self.state.lock().addresses.get(id).cloned()
    }

    /// Whether this node knows no other one.
    pub fn is_alone(&self) -> bool {
        self.state.lock().addresses.all().is_empty()
    }

    /// The known addresses of other nodes.
    pub fn addresses(&self) -> BTreeMap<BrokerId, Address> {
        self.state.lock().addresses.all().clone()
    }

    /// A proven connection to another node: the open one, or a new one. The tasks of a new
    /// connection run on the current runtime, except those that carry a broker's heartbeats.
    pub fn connection(
        self: &Arc<Self>,
        to: BrokerId,
        purpose: Purpose,
    ) -> BoxFuture<'_, Result<Arc<Connection>, ClientError>> {
        Box::pin(async move {
            let attempt = {
                let mut state = self.state.lock();
                let process = state.processes.get(&to).copied();
                state.open.attempt(to, purpose, process)
            };
            // Few calls connect, so the others need no room for that.
            let connect = || {
                Box::pin(async {
                    let address = self.address_of(to).ok_or(ClientError::UnknownBroker(to))?;
                    let number = self.next_connection_number.fetch_add(1, Ordering::Relaxed);
                    let peers = self.clone();
                    let connecting =
                        async move { peers.connect(to, &address, purpose, number).await };
                    // The quorum connects from the thread of the controller.
                    let (connection, process) = match self
                        .thread_for(purpose)
                        .filter(|_| purpose == Purpose::Control)
                    {
                        Some(thread) => thread
                            .run(connecting)
                            .await
                            .ok_or(ClientError::UnknownBroker(to))??,
                        None => connecting.await?,
                    };
                    Ok((Arc::new(connection), process))
                })
            };
            let (connection, _) = attempt.get_or_init(connect).await.clone()?;
            Ok(connection)
        })
    }

    /// Whether a connection for this purpose is open. One to a process that has ended is not.
    pub fn is_connected(&self, to: BrokerId, purpose: Purpose) -> bool {
        self.state.lock().open.is_usable(to, purpose)
    }

    /// A new proven connection that is not shared.
    pub async fn own_connection(&self, to: BrokerId) -> Result<Connection, ClientError> {
        let address = self.address_of(to).ok_or(ClientError::UnknownBroker(to))?;
        let (connection, _) = self
            .connect(to, &address, Purpose::Requests, UNSHARED)
            .await?;
        Ok(connection)
    }

    /// A new proven connection for a replication stream.
    pub async fn stream(&self, to: BrokerId) -> Result<(Duplex, Route), ClientError> {
        let (address, route) = {
            let mut state = self.state.lock();
            let address = state.addresses.get(to).cloned();
            let address = address.ok_or(ClientError::UnknownBroker(to))?;
            let route = Arc::downgrade(state.routes.entry(to).or_default());
            (address, Route(route))
        };
        let (connection, _) = self
            .connect(to, &address, Purpose::Stream, UNSHARED)
            .await?;
        Ok((connection.into_duplex().await?, route))
    }

    /// Finds out which node is at an address, and exchanges addresses with it.
    pub fn meet<'a>(&'a self, address: &'a Address) -> BoxFuture<'a, Result<(), ClientError>> {
        Box::pin(async move {
            let meeting = async {
                let connection = self.open(address).await?;
                let greeted = greet(&connection, self.id).await?;
                if greeted.node_id < 0 || greeted.node_id == self.id {
                    return Ok(None);
                }
                if self.is_other_cluster(&greeted.cluster_id) {
                    let message = "it belongs to another cluster";
                    return Err(refused(
                        &connection,
                        ErrorCode::InconsistentClusterId,
                        message,
                    ));
                }
                let process_id = self
                    .prove(&connection, &greeted, Purpose::Requests, UNSHARED)
                    .await?;
                Ok(Some((greeted.node_id, process_id)))
            };
            let Some((id, process_id)) = within_limit(address, meeting).await? else {
                return Ok(());
            };
            let met = Some(address.clone());
            match self.recognize(id, process_id, met, false).await {
                Verdict::Accepted => Ok(()),
                Verdict::Duplicate | Verdict::Undecided => Err(ClientError::UnknownBroker(id)),
            }
        })
    }

    /// Finds out whether a node still runs at its address.
    pub async fn probe(&self, id: BrokerId, time_limit: Duration) -> Probe {
        let Some(address) = self.address_of(id) else {
            return Probe::Silent;
        };
        let connecting = timeout(
            time_limit,
            self.connect(id, &address, Purpose::Requests, UNSHARED),
        );
        // The kernel accepts connections for a process that is too busy to answer.
        let mut is_listening = false;
        let knocking = async {
            sleep(time_limit / 2).await;
            is_listening = self.is_listening(&address, time_limit).await;
            std::future::pending().await
        };
        let connected = tokio::select! {
            biased;
            never = knocking => never,
            connected = connecting => connected,
        };
        match connected {
            Err(_) if is_listening => Probe::Alive,
            Ok(Ok(_)) => Probe::Alive,
            Ok(Err(ClientError::Connect { source, .. }))
                if source.kind() == io::ErrorKind::ConnectionRefused =>
            {
                Probe::Gone
            }
            // Another node has this address now.
            Ok(Err(ClientError::UnknownBroker(_))) => Probe::Gone,
            _ => Probe::Silent,
        }
    }

    /// Also returns the id of the other process.
    fn connect<'a>(
        &'a self,
        to: BrokerId,
        address: &'a Address,
        purpose: Purpose,
        number: i64,
    ) -> BoxFuture<'a, Result<(Connection, Uuid), ClientError>> {
        Box::pin(async move {
            let connecting = async {
                let connection = self.open(address).await?;
                let greeted = greet(&connection, self.id).await?;
                if greeted.node_id != to || self.is_other_cluster(&greeted.cluster_id) {
                    self.met_other(to, &connection, &greeted).await;
                    return Err(ClientError::UnknownBroker(to));
                }
                if purpose == Purpose::Stream {
                    connection.end_after_next_response();
                }
                let process_id = self.prove(&connection, &greeted, purpose, number).await?;
                self.notices.clear(WRONG_ADDRESS, to);
                let mut state = self.state.lock();
                if state.addresses.get(to) == Some(address) {
                    state.processes.insert(to, process_id);
                }
                Ok((connection, process_id))
            };
            within_limit(address, connecting).await
        })
    }

    fn introduction(&self) -> Introduction {
        let directory = self.directory.get().copied().unwrap_or_default();
        Introduction {
            address: self.own.get(),
            process_id: self.process_id,
            directory_id: directory.id,
            epoch_before_move: directory.epoch_before_move,
            generation: directory.generation,
            cluster_id: self.cluster_id.get().cloned().unwrap_or_default(),
            ..Introduction::default()
        }
    }

    /// Completes the handshake. Returns the id of the other process.
    async fn prove(
        &self,
        connection: &Connection,
        greeted: &Greeted,
        purpose: Purpose,
        connection_number: i64,
    ) -> Result<Uuid, ClientError> {
        if !connection.versions().is_klamm() {
            self.report_old_release(greeted.node_id);
            return Err(refused(
                connection,
                ErrorCode::UnsupportedVersion,
                old_releases::OLD_RELEASE,
            ));
        }
        let Some(secret) = self.secret.get() else {
            let message = "this node has no cluster secret (cluster.secret)";
            let code = ErrorCode::ClusterAuthorizationFailed;
            return Err(refused(connection, code, message));
        };
        let own = Introduction {
            silence_limit: purpose.is_watched().then_some(self.silence_limit),
            connection_number,
            ..self.introduction()
        };
        let answer = introduce(connection, greeted, secret, purpose, own).await?;
        if let Some((code, message)) = answer.rejection {
            self.on_rejected(greeted.node_id, code, &message);
            return Err(refused(connection, code, &message));
        }
        if let Some((leader, address)) = answer.leader {
            self.learn(leader, address);
        }
        if let Some(local) = connection.local() {
            self.own.reached_at(local.ip());
        }
        Ok(answer.process_id)
    }
}

/// Connecting and the handshake together take at most [`CONNECT_TIMEOUT`].
async fn within_limit<T>(
    address: &Address,
    connecting: impl Future<Output = Result<T, ClientError>>,
) -> Result<T, ClientError> {
    timeout(CONNECT_TIMEOUT, connecting)
        .await
        .unwrap_or_else(|_| {
            Err(ClientError::ConnectTimeout {
                address: address.clone(),
                waited: CONNECT_TIMEOUT,
            })
        })
}
