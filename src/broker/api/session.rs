//! The state of a connection, and the context of a request.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, LazyLock, OnceLock};
use std::time::{Duration, Instant};

use arc_swap::{ArcSwap, Guard};
use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use tokio::sync::mpsc;
use uuid::Uuid;

use super::isolated::SentAway;
use super::login::Login;
use super::rejected_batches::RejectedBatches;
use crate::Broker;
use crate::cluster_view::endpoints::reached_at;
use crate::doctor::fetches::Fetches;
use crate::links::Forward;
use klamm_base::audit::Tally;
use klamm_base::config::def::tls::TlsConfig;
use klamm_base::events::Actor;
use klamm_base::ids::BrokerId;
use klamm_controller::ControllerHandle;
use klamm_network::peer::secret::Greeting;
use klamm_network::security::sasl::Source;
use klamm_network::security::{Groups, Principal};
use klamm_protocol::header::RequestHeader;
use klamm_protocol::peer::Purpose;
use klamm_replica::fetch_route::Redirects;
use tokio_util::sync::CancellationToken;

/// A client's connection.
pub struct Session {
    pub broker: Arc<Broker>,
    /// The listener that the client is connected to. Responses have the brokers' endpoints for this
    /// listener.
    pub listener: Arc<str>,
    pub peer: SocketAddr,
    /// The address that the client connected to.
    pub local: SocketAddr,
    pub opened: Instant,
    client_id: OnceLock<String>,
    software: OnceLock<ClientSoftware>,
    /// The start of a handshake between nodes.
    greeting: OnceLock<Box<Greeting>>,
    node: OnceLock<ProvenNode>,
    /// Set when this connection was refused what only nodes may do.
    refused: OnceLock<()>,
    traffic: Traffic,
    pub(super) login: Login,
    /// Frames of clients that must still authenticate themselves are not longer than this.
    login_frame_limit: usize,
    principal: OnceLock<Principal>,
    /// Each login replaces them.
    groups: ArcSwap<Groups>,
    /// Identifies the TLS connection, so that a proof cannot be passed on over another one.
    tls_binding: OnceLock<[u8; 32]>,
    /// The configuration of the TLS handshake.
    tls_config: OnceLock<Arc<TlsConfig>>,
    /// Whether that is still to be compared with the one of the cluster.
    is_tls_unchecked: AtomicBool,
    /// Each login replaces it.
    pub(super) source: Mutex<Source>,
    pub(super) revocation: Revocation,
    /// Why only a node may use this connection, if it comes from a public address.
    pub(super) public_address: OnceLock<Box<str>>,
    /// Set with the first request of a share consumer.
    share_connection: OnceLock<Uuid>,
    /// Set when a batch is rejected for the first time.
    pub(super) rejected_batches: OnceLock<Box<Mutex<RejectedBatches>>>,
    pub(super) sent_away: SentAway,
    /// Set with the first batch that is forwarded to the source of a link.
    pub(super) forwarding: OnceLock<mpsc::Sender<Forward>>,
    /// Since when produce requests have waited for a promotion or a paused link.
    pub(super) held_since: Mutex<Option<Instant>>,
    /// A hash of the group for which the client has last committed without being a member.
    pub(super) committed_group: AtomicU64,
    /// Set with the first fetch of a consumer.
    pub(super) fetches: OnceLock<Arc<Fetches>>,
    /// Set with the first fetch of a consumer in another rack.
    pub(super) redirects: OnceLock<Arc<Mutex<Redirects>>>,
    /// Counts the writes and reads of the topics in `audit.access.topics`.
    pub(super) tallies: Mutex<Tallies>,
    /// Set while the current request is a change that `audit.required` forbids.
    pub(super) is_unrecorded: AtomicBool,
    /// Set if a node has authenticated the client.
    vouched: OnceLock<()>,
    /// The session of the later requests on this connection.
    successor: OnceLock<Arc<Session>>,
}

/// A client that a node has authenticated, and for which it makes requests.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Origin {
    pub listener: Arc<str>,
    /// The address of the client, for the hosts in ACLs.
    pub peer: SocketAddr,
    /// The address that the client connected to.
    pub local: SocketAddr,
    /// `None` if the client is anonymous.
    pub principal: Option<Principal>,
    pub groups: Arc<Groups>,
    /// The claim `sub` of its token.
    pub subject: Option<Arc<str>>,
}

/// By topic: the tally of writes, and that of reads.
pub(super) type Tallies = Vec<(Box<str>, [Option<Arc<Tally>>; 2])>;

/// Time for TLS and SASL after a connection was accepted.
const LOGIN_TIME: Duration = Duration::from_secs(10);

/// Another node of the cluster that has proven its identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProvenNode {
    /// −1 if it is joining the cluster and has no id yet.
    pub id: BrokerId,
    pub purpose: Purpose,
    pub process_id: Uuid,
    /// Set for a watched connection; see [`klamm_protocol::peer::PeerProofRequest`].
    pub silence_limit: Option<Duration>,
    pub connection_number: i64,
}

/// Maximum length in characters of the names that a session stores.
const NAME_MAX: usize = 256;

fn shortened(name: &str) -> String {
    name.chars().take(NAME_MAX).collect()
}

/// Counters of one connection. Only the connection's task changes them, so they need no atomic
/// addition.
#[derive(Debug, Default)]
pub struct Traffic {
    requests: AtomicU64,
    received_bytes: AtomicU64,
    sent_bytes: AtomicU64,
}

fn add(counter: &AtomicU64, more: u64) {
    counter.store(counter.load(Relaxed) + more, Relaxed);
}

impl Traffic {
    pub fn add_request(&self) {
        add(&self.requests, 1);
    }

    pub fn add_received(&self, bytes: usize) {
        add(&self.received_bytes, bytes as u64);
    }

    pub fn add_sent(&self, bytes: usize) {
        add(&self.sent_bytes, bytes as u64);
    }

    pub fn requests(&self) -> u64 {
        self.requests.load(Relaxed)
    }

    pub fn received_bytes(&self) -> u64 {
        self.received_bytes.load(Relaxed)
    }

    pub fn sent_bytes(&self) -> u64 {
        self.sent_bytes.load(Relaxed)
    }
}

/// The client software, as reported in ApiVersions (KIP-511).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientSoftware {
    pub name: String,
    pub version: String,
}

#[derive(Default)]
pub(super) struct Revocation {
    pub is_revoked: AtomicBool,
    /// Wakes the task of the connection, which polls it for the node's stop anyway.
    pub wake: OnceLock<CancellationToken>,
}

impl Session {
    pub fn new(
        broker: Arc<Broker>,
        listener: Arc<str>,
        peer: SocketAddr,
        local: SocketAddr,
    ) -> Arc<Self> {
        let config = broker.config().clone();
        let security = config.listener(&listener);
        let sasl = security.filter(|one| one.protocol.has_sasl());
        let limit = security.map_or(0, |one| one.sasl.sasl_server_max_receive_size);
        Arc::new(Self {
            login: Login::new(sasl.is_some()),
            login_frame_limit: usize::try_from(limit).unwrap_or(0),
            broker,
            listener,
            peer,
            local,
            opened: Instant::now(),
            client_id: OnceLock::new(),
            software: OnceLock::new(),
            greeting: OnceLock::new(),
            node: OnceLock::new(),
            refused: OnceLock::new(),
            traffic: Traffic::default(),
            principal: OnceLock::new(),
            groups: ArcSwap::new(Groups::none()),
            tls_binding: OnceLock::new(),
            tls_config: OnceLock::new(),
            is_tls_unchecked: AtomicBool::new(false),
            source: Mutex::default(),
            revocation: Revocation::default(),
            public_address: OnceLock::new(),
            share_connection: OnceLock::new(),
            rejected_batches: OnceLock::new(),
            sent_away: SentAway::default(),
            forwarding: OnceLock::new(),
            held_since: Mutex::new(None),
            committed_group: AtomicU64::new(0),
            fetches: OnceLock::new(),
            redirects: OnceLock::new(),
            tallies: Mutex::default(),
            is_unrecorded: AtomicBool::new(false),
            vouched: OnceLock::new(),
            successor: OnceLock::new(),
        })
    }

    /// A session that needs no login.
    pub fn of(broker: Arc<Broker>, origin: &Origin) -> Arc<Self> {
        let session = Self::new(broker, origin.listener.clone(), origin.peer, origin.local);
        if let Some(principal) = &origin.principal {
            session.authenticated_as(principal.clone());
        }
        let source = origin.subject.clone().map(Source::Token);
        session.set_login(origin.groups.clone(), source.unwrap_or_default());
        session.login.free();
        let _ = session.vouched.set(());
        session
    }

    /// This client as it is known now.
    pub fn origin(&self) -> Origin {
        Origin {
            listener: self.listener.clone(),
            peer: self.peer,
            local: self.local,
            principal: self.principal.get().cloned(),
            groups: self.groups.load_full(),
            subject: self.source.lock().subject(),
        }
    }

    /// Whether a node has opened this connection for a client.
    pub(super) fn is_vouched_for(&self) -> bool {
        self.vouched.get().is_some()
    }

    /// Later requests on this connection are those of a client.
    pub(super) fn continue_as(&self, origin: &Origin) {
        let _ = self.successor.set(Self::of(self.broker.clone(), origin));
    }

    #[inline]
    pub fn successor(&self) -> Option<&Arc<Session>> {
        self.successor.get()
    }

    /// The authenticated client.
    pub fn principal(&self) -> &Principal {
        static ANONYMOUS: LazyLock<Principal> = LazyLock::new(Principal::anonymous);
        self.principal.get().unwrap_or(&ANONYMOUS)
    }

    /// The groups that the client's token names.
    #[inline]
    pub fn groups(&self) -> Guard<Arc<Groups>> {
        self.groups.load()
    }

    pub(super) fn set_login(&self, groups: Arc<Groups>, source: Source) {
        *self.source.lock() = source;
        self.groups.store(groups);
        // Another rule may allow the access now.
        self.tallies.lock().clear();
    }

    /// The controller, for changes that are recorded as those of this client.
    pub fn controller(&self) -> ControllerHandle {
        self.broker.controller.on_behalf_of(self.actor())
    }

    /// This client, as events name it.
    pub fn actor(&self) -> Actor {
        let principal = match self.node() {
            Some(node) => format!("Node:{}", node.id),
            None => shortened(&self.principal().to_string()),
        };
        Actor {
            principal,
            address: self.peer.ip().to_canonical().to_string(),
            credential: self.source.lock().as_audited(),
        }
    }

    /// Stores who the client is; later calls have no effect.
    pub fn authenticated_as(&self, principal: Principal) {
        let _ = self.principal.set(principal);
    }

    /// Whether a certificate or SASL has proven who the client is.
    pub fn is_authenticated(&self) -> bool {
        self.principal.get().is_some()
    }

    /// Stores what identifies the TLS connection; later calls have no effect.
    pub fn set_tls_binding(&self, binding: [u8; 32]) {
        let _ = self.tls_binding.set(binding);
    }

    /// Stores the configuration with which the TLS handshake begins.
    pub fn set_tls_config(&self, config: Arc<TlsConfig>) {
        let _ = self.tls_config.set(config);
        self.is_tls_unchecked.store(true, Relaxed);
    }

    /// Whether the handshake had other settings than the broker has at the first request after its
    /// start. A starting broker does not know yet that clients now need certificates, for example.
    #[inline]
    pub fn has_outdated_tls(&self) -> bool {
        if !self.is_tls_unchecked.load(Relaxed) {
            return false;
        }
        let config = self.broker.config();
        let current = config.listener(&self.listener).map(|it| &it.tls);
        let is_outdated = current != self.tls_config.get().map(|it| &**it);
        self.is_tls_unchecked.store(is_outdated, Relaxed);
        is_outdated
    }

    /// `None` without TLS.
    pub fn tls_binding(&self) -> Option<[u8; 32]> {
        self.tls_binding.get().copied()
    }

    /// Whether the client may create, renew and see delegation tokens. It must have authenticated
    /// itself, and not with such a token.
    pub fn may_use_delegation_tokens(&self) -> bool {
        self.is_authenticated() && !matches!(*self.source.lock(), Source::Delegation(_))
    }

    /// Shuts out an anonymous client with a public address. Call it after the TLS handshake, and before any request.
    pub fn check_address(&self) {
        if self.is_authenticated() || self.must_log_in() {
            return;
        }
        if let Err(why) = self
            .broker
            .nearby
            .check(self.peer.ip(), self.broker.clock.mono())
        {
            let _ = self.public_address.set(why.into());
            self.login.admit_only_nodes();
        }
    }

    /// Whether the client must still log in with SASL.
    pub fn must_log_in(&self) -> bool {
        self.login.is_required()
    }

    /// The largest frame that the client may send now; `usual` after its authentication.
    pub fn frame_limit(&self, usual: usize) -> usize {
        match self.login.is_required() {
            true => self.login_frame_limit.min(usual),
            false => usual,
        }
    }

    /// When the connection must be closed unless the client has authenticated itself by then.
    pub fn login_deadline(&self) -> Option<Instant> {
        let is_required = self.login.is_required();
        is_required.then(|| self.opened + LOGIN_TIME)
    }

    /// Whether the connection must be closed after all responses were sent: the authentication
    /// failed.
    pub fn is_refused(&self) -> bool {
        self.login.is_refused()
    }

    /// The address of this broker for this client, with `advertise = "auto"`.
    pub fn reached(&self) -> SocketAddr {
        reached_at(self.peer, self.local)
    }

    /// Identifies this connection in its share sessions.
    pub(super) fn share_connection(&self) -> Uuid {
        *self.share_connection.get_or_init(Uuid::new_v4)
    }

    pub fn traffic(&self) -> &Traffic {
        &self.traffic
    }

    /// Stores the client id of the first request; later calls have no effect.
    pub fn set_client_id(&self, client_id: Option<&str>) {
        self.client_id
            .get_or_init(|| shortened(client_id.unwrap_or("")));
    }

    pub fn client_id(&self) -> &str {
        self.client_id.get().map_or("", String::as_str)
    }

    /// Stores the first reported software; later calls have no effect.
    pub fn set_software(&self, software: ClientSoftware) {
        let ClientSoftware { name, version } = software;
        let _ = self.software.set(ClientSoftware {
            name: shortened(&name),
            version: shortened(&version),
        });
    }

    pub fn software(&self) -> Option<&ClientSoftware> {
        self.software.get()
    }

    /// Stores the start of a handshake; later calls have no effect.
    pub fn greet(&self, greeting: Greeting) {
        let _ = self.greeting.set(Box::new(greeting));
    }

    pub fn greeting(&self) -> Option<&Greeting> {
        self.greeting.get().map(|greeting| &**greeting)
    }

    /// Stores the node that has proven its identity; later calls have no effect. Nodes need no
    /// SASL.
    pub fn set_node(&self, node: ProvenNode) {
        let _ = self.node.set(node);
        self.login.free();
    }

    /// Records that this connection was refused what only nodes may do. Returns `false` if that has
    /// happened before; then it must be closed.
    pub fn is_first_refusal(&self) -> bool {
        self.refused.set(()).is_ok()
    }

    /// The member at the other end, if it has opened this connection for a replication stream.
    pub fn follower(&self) -> Option<BrokerId> {
        let node = self.node.get()?;
        (node.purpose == Purpose::Stream && node.id >= 0).then_some(node.id)
    }

    /// Whether the other end is a node of the cluster.
    #[inline]
    pub(super) fn is_member(&self) -> bool {
        self.node.get().is_some_and(|node| node.id >= 0)
    }

    /// The node at the other end. `None` for clients.
    pub fn node(&self) -> Option<ProvenNode> {
        self.node.get().copied()
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(connection) = self.share_connection.get() {
            self.broker.shares.disconnected(*connection);
        }
    }
}

/// The context of a request while it is handled.
pub struct Context<'a> {
    pub session: &'a Arc<Session>,
    pub header: &'a RequestHeader,
}

impl Context<'_> {
    pub fn broker(&self) -> &Arc<Broker> {
        &self.session.broker
    }

    pub fn version(&self) -> i16 {
        self.header.api.version
    }

    /// The client id; empty if there is none.
    pub fn client_id(&self) -> &str {
        self.header.client_id.as_ref().map_or("", StrBytes::as_str)
    }
}
