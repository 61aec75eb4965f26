//! Connections to the other nodes of the cluster, on the port that clients use.
//!
//! A connection between nodes begins with a handshake in which both sides prove that they know the
//! secret of the cluster ([`handshake`]). Only then does the other node accept requests that clients
//! may not send.
//!
//! Invariants:
//! - a node has at most one open connection to another node for each [`Purpose`]; responses arrive
//!   in order, so a slow request delays only requests of the same purpose
//! - no lock is held across an await

mod address_book;
pub mod handshake;
pub mod kept_secret;
mod machine_address;
pub mod own_address;
pub mod secret;

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;

use self::address_book::AddressBook;
use self::handshake::{Greeted, greet, prove, refused};
use self::kept_secret::KeptSecret;
use self::own_address::OwnAddress;
use crate::base::ErrorCode;
use crate::base::concerns::Concerns;
use crate::base::ids::BrokerId;
use crate::remote::{Address, ClientError, Connection};
use crate::security::tls::ServerTls;

/// Longest time to connect to a node, including the handshake.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// What a connection to another node is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[repr(i8)]
pub enum Purpose {
    /// Messages of the metadata quorum.
    Quorum = 0,
    /// A broker's registration, heartbeats and ISR changes at the active controller.
    Control = 1,
    /// Forwarded requests.
    Requests = 2,
    /// Fetches of followers.
    Fetch = 3,
    /// Fetches of followers that flush what they got before the next fetch.
    DurableFetch = 4,
    /// Transaction markers. Their responses wait for replicas.
    Markers = 5,
    /// Partitions that a transaction includes. Produce requests wait for the responses.
    Transactions = 6,
    /// Signs of life of the leader of the metadata quorum.
    Pulse = 7,
    /// The state of share groups. Responses wait for replicas.
    ShareState = 8,
    /// Dead letters of share groups. A slow topic for them must not delay acknowledgements.
    DeadLetters = 9,
    /// Copies of damaged records. Needs level 1 of `klamm.version`.
    Repair = 10,
}

impl Purpose {
    const ALL: [Self; 11] = [
        Self::Quorum,
        Self::Control,
        Self::Requests,
        Self::Fetch,
        Self::DurableFetch,
        Self::Markers,
        Self::Transactions,
        Self::Pulse,
        Self::ShareState,
        Self::DeadLetters,
        Self::Repair,
    ];

    pub fn from_code(code: i8) -> Option<Self> {
        Self::ALL.into_iter().find(|purpose| *purpose as i8 == code)
    }
}

/// The result of [`Peers::probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Probe {
    /// The node answered.
    Alive,
    /// Its machine answered, but the node does not run there.
    Gone,
    /// Nothing answered in time.
    Silent,
}

/// The other nodes, from the view of this one.
pub struct Peers {
    id: BrokerId,
    /// The cluster of this node. Another cluster may have the same secret.
    cluster_id: OnceLock<String>,
    secret: KeptSecret,
    /// The TLS of the listeners for nodes; not set if they use none.
    tls: OnceLock<Arc<ServerTls>>,
    own: OwnAddress,
    concerns: Arc<Concerns>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    addresses: AddressBook,
    open: HashMap<(BrokerId, Purpose), Arc<Connection>>,
}

impl State {
    /// Later requests to this node need new connections. Pending ones still get their answers.
    fn disconnect(&mut self, id: BrokerId) {
        self.open.retain(|(to, _), _| *to != id);
    }
}

impl Peers {
    pub fn new(id: BrokerId, secret: impl Into<KeptSecret>) -> Arc<Self> {
        Arc::new(Self {
            id,
            cluster_id: OnceLock::new(),
            secret: secret.into(),
            tls: OnceLock::new(),
            own: OwnAddress::default(),
            concerns: Arc::default(),
            state: Mutex::default(),
        })
    }

    /// The id of this node.
    pub fn id(&self) -> BrokerId {
        self.id
    }

    /// The problems that this node has found.
    pub fn concerns(&self) -> &Arc<Concerns> {
        &self.concerns
    }

    /// From now on, nodes of other clusters are not taken for nodes of this one.
    pub fn belong_to(&self, cluster_id: &str) {
        let _ = self.cluster_id.set(cluster_id.to_owned());
    }

    /// From now on, connections to other nodes use TLS, with the certificate of this listener.
    pub fn use_tls(&self, of_listener: Arc<ServerTls>) {
        let _ = self.tls.set(of_listener);
    }

    async fn open(&self, address: &Address) -> Result<Connection, ClientError> {
        let tls = self.tls.get().map(|tls| tls.client());
        handshake::open(address, self.id, tls).await
    }

    fn is_other_cluster(&self, greeted: &Greeted) -> bool {
        let own = self.cluster_id.get();
        own.is_some_and(|own| *own != greeted.cluster_id)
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

    /// The known addresses of other nodes.
    pub fn addresses(&self) -> BTreeMap<BrokerId, Address> {
        self.state.lock().addresses.all().clone()
    }

    /// A proven connection to another node: the open one, or a new one. The tasks of a new
    /// connection run on the current runtime.
    pub async fn connection(
        &self,
        to: BrokerId,
        purpose: Purpose,
    ) -> Result<Arc<Connection>, ClientError> {
        let (open, address) = {
            let state = self.state.lock();
            let open = state.open.get(&(to, purpose)).cloned();
            (open, state.addresses.get(to).cloned())
        };
        if let Some(open) = open.filter(|connection| !connection.is_broken()) {
            return Ok(open);
        }
        let address = address.ok_or(ClientError::UnknownBroker(to))?;
        let connection = Arc::new(self.connect(to, &address, purpose).await?);
        // Another task may have connected at the same time. The later connection is kept; the
        // other one is closed after its last use.
        let replaced = self
            .state
            .lock()
            .open
            .insert((to, purpose), connection.clone());
        drop(replaced);
        Ok(connection)
    }

    /// Gives up a connection that does not answer. The next request opens a new one.
    pub fn give_up(&self, to: BrokerId, purpose: Purpose, connection: &Arc<Connection>) {
        let mut state = self.state.lock();
        let is_current = |open: &Arc<Connection>| Arc::ptr_eq(open, connection);
        if state.open.get(&(to, purpose)).is_some_and(is_current) {
            state.open.remove(&(to, purpose));
        }
    }

    /// Finds out which node is at an address, and exchanges addresses with it.
    pub async fn meet(&self, address: &Address) -> Result<(), ClientError> {
        let meeting = async {
            let connection = self.open(address).await?;
            let greeted = greet(&connection, self.id).await?;
            if greeted.node_id < 0 || greeted.node_id == self.id {
                return Ok(());
            }
            if self.is_other_cluster(&greeted) {
                let message = "it belongs to another cluster";
                return Err(refused(
                    &connection,
                    ErrorCode::InconsistentClusterId,
                    message,
                ));
            }
            self.prove(&connection, &greeted, Purpose::Requests).await?;
            self.learn(greeted.node_id, address.clone());
            Ok(())
        };
        within_limit(address, meeting).await
    }

    /// Finds out whether a node still runs at its address.
    pub async fn probe(&self, id: BrokerId, patience: Duration) -> Probe {
        let Some(address) = self.address_of(id) else {
            return Probe::Silent;
        };
        match timeout(patience, self.connect(id, &address, Purpose::Requests)).await {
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

    async fn connect(
        &self,
        to: BrokerId,
        address: &Address,
        purpose: Purpose,
    ) -> Result<Connection, ClientError> {
        let connecting = async {
            let connection = self.open(address).await?;
            let greeted = greet(&connection, self.id).await?;
            if greeted.node_id != to || self.is_other_cluster(&greeted) {
                return Err(ClientError::UnknownBroker(to));
            }
            self.prove(&connection, &greeted, purpose).await?;
            Ok(connection)
        };
        within_limit(address, connecting).await
    }

    async fn prove(
        &self,
        connection: &Connection,
        greeted: &Greeted,
        purpose: Purpose,
    ) -> Result<(), ClientError> {
        let Some(secret) = self.secret.get() else {
            let message = "this node has no cluster secret (cluster.secret)";
            let code = ErrorCode::ClusterAuthorizationFailed;
            return Err(refused(connection, code, message));
        };
        prove(connection, greeted, secret, purpose, self.own.get()).await?;
        if let Some(local) = connection.local() {
            self.own.reached_at(local.ip());
        }
        Ok(())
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
