//! The node as the HTTP interfaces see it: its broker, and Kafka clients that reach every node.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::body_memory::BodyMemory;
use klamm_base::time::Mono;
use klamm_broker::Broker;
use klamm_broker::api::session::Origin;
use klamm_broker::server::shared::Shared;
use klamm_client::Client;
use klamm_client::cluster::Inside;
use klamm_network::connection::ClientOptions;

/// For quotas, and in the descriptions of groups.
const CLIENT_ID: &str = "klamm-http";
/// Long enough for an election, and shorter than the timeout of usual HTTP clients.
const OPERATION_TIMEOUT: Duration = Duration::from_secs(20);
/// Most callers whose clients are kept for their next request.
const KEPT_CLIENTS: usize = 256;

pub struct Node {
    shared: Shared,
    clients: Mutex<HashMap<Origin, (Arc<Client>, Mono)>>,
    pub(crate) body_memory: Arc<BodyMemory>,
}

impl Node {
    pub fn new(shared: Shared) -> Arc<Self> {
        let body_limit = shared.broker.config().http.request_max_bytes as usize;
        Arc::new(Self {
            shared,
            clients: Mutex::default(),
            body_memory: BodyMemory::new(body_limit),
        })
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
        Self::client(self.shared.clone(), None)
    }

    /// A new client of a caller that still works while the node stops. Use it only briefly, in one of
    /// the [`tasks`](Self::tasks).
    pub fn last_client(&self, origin: Origin) -> Client {
        let shared = Shared {
            stop: CancellationToken::new(),
            connections: TaskTracker::new(),
            ..self.shared.clone()
        };
        Self::client(shared, Some(origin))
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
        let client = Arc::new(Self::client(self.shared.clone(), Some(origin.clone())));
        clients.insert(origin, (client.clone(), now));
        client
    }

    fn client(shared: Shared, origin: Option<Origin>) -> Client {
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
            ..ClientOptions::default()
        };
        Client::inside(inside, options)
    }
}
