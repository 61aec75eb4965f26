//! What all connections of all listeners share.

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::fencing::Fences;
use crate::limits::ConnectionLimits;
use crate::overflow_queue::OverflowQueue;
use klamm_broker::Broker;

#[derive(Clone)]
pub struct Shared {
    pub broker: Arc<Broker>,
    pub limits: Arc<ConnectionLimits>,
    /// The name of the listener that other nodes use.
    pub node_listener: Arc<str>,
    pub overflow_queue: Arc<OverflowQueue>,
    /// `socket.request.max.bytes`.
    pub frame_limit: usize,
    /// `connections.max.idle.ms`.
    pub idle_after: Duration,
    pub connections: TaskTracker,
    pub fences: Arc<Fences>,
    pub stop: CancellationToken,
}
