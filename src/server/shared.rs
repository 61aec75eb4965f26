//! What all connections of all listeners share.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::limits::ConnectionLimits;
use crate::lobby::Lobby;
use crate::succession::Successions;
use klamm_broker::Broker;

#[derive(Clone)]
pub struct Shared {
    pub broker: Arc<Broker>,
    pub limits: Arc<ConnectionLimits>,
    /// The name of the listener that other nodes use.
    pub node_listener: Arc<str>,
    pub lobby: Arc<Lobby>,
    /// `socket.request.max.bytes`.
    pub frame_limit: usize,
    /// `connections.max.idle.ms`.
    pub idle_after: Duration,
    pub connections: TaskTracker,
    pub successions: Arc<Successions>,
    pub stop: CancellationToken,
}
