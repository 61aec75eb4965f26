//! The node as the HTTP interfaces see it: its broker, and Kafka clients that reach every node.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::fetched_memory::FetchedMemory;
use crate::partitioners::Partitioners;
use crate::pool::Pool;
use klamm_base::metadata::TopicImage;
use klamm_base::time::Mono;
use klamm_broker::Broker;
use klamm_broker::api::session::Origin;
use klamm_client::Client;
use klamm_client::cluster::Inside;
use klamm_client::keys::Placement;
use klamm_network::connection::ClientOptions;
use klamm_server::shared::Shared;

/// For quotas, and in the descriptions of groups.
pub(crate) const CLIENT_ID: &str = "klamm-http";
/// Long enough for an election, and shorter than the timeout of usual HTTP clients.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Most callers whose clients are kept for their next request.
const KEPT_CLIENTS: usize = 256;
/// Most clients that are kept for the next request that needs one to itself.
const SPARE_CLIENTS: usize = 64;
/// All bodies fit into this many of the largest, unless `queued.max.request.bytes` is lower.
const LARGEST_BODIES: usize = 8;

/// One of so many parts of the node's memory, and at most `bytes`.
pub fn part_of_memory(parts: usize, bytes: usize) -> usize {
    (klamm_base::memory::total() as usize / parts).min(bytes)
}

pub struct Node {
    shared: Shared,
    clients: Mutex<HashMap<Origin, (Arc<Client>, Mono)>>,
    /// The oldest comes first.
    spare_clients: Mutex<VecDeque<(Origin, Arc<Client>)>>,
    body_limit: (usize, &'static str),
    pub(crate) body_memory: Arc<Pool>,
    pub(crate) response_memory: Arc<Pool>,
    pub fetched_memory: Arc<FetchedMemory>,
    partitioners: OnceLock<Partitioners>,
}

/// A client that no other request uses meanwhile. Afterwards, its connections serve a later request.
pub struct LentClient {
    node: Arc<Node>,
    origin: Origin,
    pub client: Arc<Client>,
}

impl Drop for LentClient {
    fn drop(&mut self) {
        let mut spare = self.node.spare_clients.lock();
        spare.push_back((self.origin.clone(), self.client.clone()));
        if spare.len() > SPARE_CLIENTS {
            spare.pop_front();
        }
    }
}

impl Node {
    pub fn new(shared: Shared) -> Arc<Self> {
        let of_http = shared.broker.config().http.request_max_bytes as usize;
        let of_kafka = (shared.frame_limit, "socket.request.max.bytes");
        let (largest, key) = of_kafka.min((of_http, "http.request.max.bytes"));
        // Bodies do not use the memory of Kafka's requests itself: they would wait for it a second
        // time, as the requests that they cause. Half of their own memory must hold the largest body.
        let memory = (shared.broker.request_memory.limit() as usize / 2)
            .clamp(2 * largest, LARGEST_BODIES * largest);
        Arc::new(Self {
            shared,
            clients: Mutex::default(),
            spare_clients: Mutex::default(),
            body_limit: (largest, key),
            body_memory: Pool::new(memory),
            response_memory: Pool::new(part_of_memory(4, 256 << 20)),
            fetched_memory: FetchedMemory::new(part_of_memory(8, 256 << 20)),
            partitioners: OnceLock::new(),
        })
    }

    /// The largest body, and the key that sets this limit.
    pub fn body_limit(&self) -> (usize, &'static str) {
        self.body_limit
    }

    /// `connections.max.idle.ms`.
    pub fn idle_limit(&self) -> Duration {
        self.shared.idle_after
    }

    /// What is read here passes no check of rights.
    pub fn broker(&self) -> &Arc<Broker> {
        &self.shared.broker
    }

    /// Cancelled when the node stops. Tasks and streams must end then.
    pub fn stop(&self) -> &CancellationToken {
        &self.shared.stop
    }

    /// The node waits for these tasks when it stops.
    pub fn tasks(&self) -> &TaskTracker {
        &self.shared.connections
    }

    /// A new client with the rights of this node. Never use it on behalf of a caller.
    pub fn privileged_client(&self) -> Client {
        self.client(self.shared.clone(), None)
    }

    /// Where the existing records of a topic have their keys.
    pub async fn placement(&self, topic: &TopicImage) -> Placement {
        let all = self
            .partitioners
            .get_or_init(|| Partitioners::new(self.privileged_client()));
        all.placement(topic, self.broker().clock.mono()).await
    }

    /// A new client of a caller that still works while the node stops. Use it only briefly, in one of
    /// the [`tasks`](Self::tasks).
    pub fn last_client(&self, origin: Origin) -> Client {
        let shared = Shared {
            stop: CancellationToken::new(),
            connections: TaskTracker::new(),
            ..self.shared.clone()
        };
        self.client(shared, Some(origin))
    }

    /// The client that all requests from this principal and host share.
    pub(crate) fn client_of(&self, mut origin: Origin) -> Arc<Client> {
        origin.peer.set_port(0);
        let (mut clients, now) = (self.clients.lock(), self.broker().clock.mono());
        if let Some((client, used)) = clients.get_mut(&origin) {
            *used = now;
            return client.clone();
        }
        if clients.len() >= KEPT_CLIENTS {
            let oldest = clients.values().map(|(_, used)| *used).min();
            clients.retain(|_, (_, used)| Some(*used) != oldest);
        }
        let client = Arc::new(self.client(self.shared.clone(), Some(origin.clone())));
        clients.insert(origin, (client.clone(), now));
        client
    }

    /// Prefers the client that was returned first, because its last fetch has had most time to end.
    pub(crate) fn lend_client(self: &Arc<Self>, mut origin: Origin) -> LentClient {
        origin.peer.set_port(0);
        let mut spare = self.spare_clients.lock();
        let at = spare.iter().position(|(owner, _)| *owner == origin);
        let client = match at.and_then(|at| spare.remove(at)) {
            Some((_, client)) => client,
            None => Arc::new(self.client(self.shared.clone(), Some(origin.clone()))),
        };
        let node = self.clone();
        LentClient {
            node,
            origin,
            client,
        }
    }

    fn client(&self, shared: Shared, origin: Option<Origin>) -> Client {
        let admission = origin.is_some().then(|| self.fetched_memory.admission());
        let inside = Inside {
            own: shared.broker.id,
            connect: Arc::new(move |to, options| {
                let (shared, origin) = (shared.clone(), origin.clone());
                Box::pin(async move { shared.connect(to, origin.as_ref(), &options).await })
            }),
        };
        let options = ClientOptions {
            client_id: CLIENT_ID.into(),
            operation_timeout: OPERATION_TIMEOUT,
            // The responses are those of klamm.
            reserved_bytes: 16 << 20,
            admission,
            ..ClientOptions::default()
        };
        Client::inside(inside, options)
    }
}
