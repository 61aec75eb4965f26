//! Finds the consumer instances of other nodes, and sends calls to them.

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use parking_lot::Mutex;
use tokio::time::timeout;

use super::state::Key;
use crate::v2::common::try_again;
use klamm_base::ids::BrokerId;
use klamm_broker::api::session::Origin;
use klamm_network::connection::{ClientError, Connection};
use klamm_web::response::escaped;
use klamm_web::{Error, Method, Request, Response, StatusCode};

/// The parameter with which a node asks whether another one has an instance.
pub const PROBE: &str = "probe";
/// The answer to a probe for an instance that is still being created.
pub const CREATING: StatusCode = StatusCode::ACCEPTED;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
/// Most instances whose node is remembered.
const REMEMBERED: usize = 10_000;
/// Most unused connections that stay open.
const IDLE_CONNECTIONS: usize = 64;

#[derive(Default)]
pub struct Others {
    /// By the hash of the key. An entry is only a hint.
    homes: Mutex<HashMap<u64, BrokerId>>,
    hasher: RandomState,
    /// A call has a connection to itself, because it may wait for records.
    idle: Mutex<VecDeque<(Origin, BrokerId, Arc<Connection>)>>,
}

/// The node that has an instance.
pub struct Home {
    pub node: BrokerId,
    pub is_creating: bool,
}

pub fn path_of(key: &Key) -> String {
    let (group, name) = (escaped(&key.group), escaped(&key.name));
    format!("/consumers/{group}/instances/{name}")
}

impl Others {
    pub fn remembered(&self, key: &Key) -> Option<BrokerId> {
        self.homes.lock().get(&self.hasher.hash_one(key)).copied()
    }

    /// Asks all other nodes. `None` only if each of them is dead or does not have the instance.
    pub async fn find(&self, request: &Request, key: &Key) -> Result<Option<Home>, Error> {
        let hash = self.hasher.hash_one(key);
        self.homes.lock().remove(&hash);
        let broker = request.caller.node.broker();
        let image = broker.metadata.image().clone();
        let nodes = image.brokers().keys().copied();
        let nodes = nodes.filter(|id| *id != broker.id && image.is_active(*id));
        let target = format!("{}/subscription?{PROBE}", path_of(key));
        let probes = nodes.map(|node| self.probe(request, node, &target));
        let (mut probes, mut result) = (probes.collect::<FuturesUnordered<_>>(), Ok(None));
        while let Some(answer) = probes.next().await {
            match answer {
                Ok(None) => {}
                Ok(Some(home)) => {
                    let mut homes = self.homes.lock();
                    if homes.len() >= REMEMBERED {
                        homes.clear();
                    }
                    homes.insert(hash, home.node);
                    return Ok(Some(home));
                }
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn probe(
        &self,
        request: &Request,
        node: BrokerId,
        target: &str,
    ) -> Result<Option<Home>, Error> {
        let asking = async {
            let ask = || self.send(request, node, &Method::GET, target, Bytes::new());
            match ask().await {
                // A new connection shows whether the node has died.
                Err(_) => ask().await,
                answer => answer,
            }
        };
        let late = |_| unreachable_node(node, "it did not answer in time");
        let answer = timeout(PROBE_TIMEOUT, asking).await.map_err(late)??;
        match answer.map(|it| it.status()) {
            None | Some(StatusCode::NOT_FOUND) => Ok(None),
            Some(status) if status.is_success() => Ok(Some(Home {
                node,
                is_creating: status == CREATING,
            })),
            Some(status) => Err(unreachable_node(node, status.as_str())),
        }
    }

    /// Makes a call at another node, with the caller and the headers of `request`. `None` if the node has
    /// no instances: it refuses connections, or the cluster has fenced it.
    pub async fn send(
        &self,
        request: &Request,
        node: BrokerId,
        method: &Method,
        target: &str,
        body: Bytes,
    ) -> Result<Option<Response>, Error> {
        let mut origin = request.caller.session.origin();
        origin.peer.set_port(0);
        let sending = async {
            let connection = match self.take_idle(&origin, node) {
                Some(connection) => connection,
                None => request.caller.client().another().broker(node).await?,
            };
            let response = request.forward(&connection, method, target, body).await?;
            let mut idle = self.idle.lock();
            idle.truncate(IDLE_CONNECTIONS - 1);
            idle.push_front((origin, node, connection));
            Ok(response)
        };
        let metadata = &request.caller.node.broker().metadata;
        let sent: Result<_, ClientError> = tokio::select! {
            biased;
            _ = metadata.wait_until(|it| !it.is_active(node)) => return Ok(None),
            sent = sending => sent,
        };
        match sent {
            Ok(response) => Ok(Some(response)),
            Err(error) if is_absent(&error) => Ok(None),
            Err(error) => {
                self.idle.lock().retain(|(_, other, _)| *other != node);
                Err(unreachable_node(node, &error.to_string()))
            }
        }
    }

    fn take_idle(&self, origin: &Origin, node: BrokerId) -> Option<Arc<Connection>> {
        let mut idle = self.idle.lock();
        idle.retain(|(.., connection)| connection.is_usable());
        let at = idle.iter().position(|it| it.1 == node && it.0 == *origin)?;
        idle.remove(at).map(|(.., connection)| connection)
    }
}

fn is_absent(error: &ClientError) -> bool {
    match error {
        ClientError::Lost(cause) => is_absent(cause),
        ClientError::Connect { source, .. } => source.kind() == ErrorKind::ConnectionRefused,
        _ => false,
    }
}

fn unreachable_node(node: BrokerId, reason: &str) -> Error {
    try_again(format!(
        "cannot reach node {node}, which may have the consumer instance ({reason})"
    ))
}
