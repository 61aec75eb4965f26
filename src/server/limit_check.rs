//! Applies the limits on the number and on the rate of connections to a new one.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tracing::{debug, info};

use crate::limits::{Admission, ConnectionLimits};
use klamm_broker::Broker;
use klamm_network::quota::Arrival;

/// What the limits say about a connection.
pub enum LimitCheck {
    Admitted(Admission),
    /// Its address has too many connections.
    TooMany,
    /// Its address connects too fast, so it is closed after this pause. Until then it keeps its
    /// admission, so that clients cannot use up the file descriptors.
    TooFast(Duration, Admission),
}

/// Waits while there are too many connections in total, or while they arrive too fast.
pub async fn check_limits(
    limits: Arc<ConnectionLimits>,
    broker: Arc<Broker>,
    peer: SocketAddr,
) -> LimitCheck {
    let Some(admission) = limits.admit(peer.ip()).await else {
        return LimitCheck::TooMany;
    };
    match broker.quotas.connected(peer.ip(), broker.clock.mono()) {
        Arrival::Accept => {}
        Arrival::AcceptAfter(pause) => sleep(pause).await,
        Arrival::CloseAfter(pause) => return LimitCheck::TooFast(pause, admission),
    }
    LimitCheck::Admitted(admission)
}

impl LimitCheck {
    /// Returns `None` when the connection must be closed.
    pub async fn into_admission(self, peer: SocketAddr) -> Option<Admission> {
        match self {
            Self::Admitted(admission) => return Some(admission),
            Self::TooMany => {
                info!(%peer, "connection rejected: its address has reached max.connections.per.ip");
            }
            Self::TooFast(pause, _admission) => {
                debug!(%peer, "connection rejected: its address connects faster than its connection_creation_rate");
                sleep(pause).await;
            }
        }
        None
    }
}
