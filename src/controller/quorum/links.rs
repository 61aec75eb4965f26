//! How messages reach the other members: over the connections between nodes or, in tests, directly.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use klamm_base::ErrorCode;
use klamm_base::events::Event;
use klamm_base::ids::BrokerId;
use klamm_network::connection::{Address, ClientError};
use klamm_network::peer::{Peers, Probe};
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::{QuorumMessageRequest, VERSION};

/// A message that got no response, with the reason.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Undelivered {
    /// The message was sent, and the member may still be receiving or storing it.
    #[error("node {0} did not answer in time")]
    Late(BrokerId),
    #[error("{0}")]
    Failed(String),
}

#[derive(Clone)]
pub enum Links {
    Peers(Arc<Peers>),
    #[cfg(test)]
    #[cfg_attr(all(test, not(target_os = "linux")), expect(dead_code))]
    Wires(super::testing::Wires),
}

impl Links {
    /// Adds to the events of this node.
    pub fn record(&self, event: Event) {
        match self {
            Self::Peers(peers) => peers.events().record(event),
            #[cfg(test)]
            Self::Wires(_) => {}
        }
    }

    /// Sends a message and waits for the response.
    pub async fn send(
        &self,
        to: BrokerId,
        purpose: Purpose,
        message: Vec<u8>,
        time_limit: Duration,
    ) -> Result<Bytes, Undelivered> {
        let silent = || Undelivered::Late(to);
        match self {
            Self::Peers(peers) => {
                let undelivered = |error| match error {
                    ClientError::Timeout { .. } => silent(),
                    error => Undelivered::Failed(error.to_string()),
                };
                let connection = peers.connection(to, purpose).await.map_err(undelivered)?;
                let request = QuorumMessageRequest {
                    message: message.into(),
                };
                let answering = connection.send_within(&request, VERSION, time_limit);
                let answer = answering.await.map_err(undelivered)?;
                match ErrorCode::try_from_code(answer.error_code) {
                    None => Ok(answer.message),
                    Some(code) => Err(Undelivered::Failed(format!("node {to} answered {code:?}"))),
                }
            }
            #[cfg(test)]
            Self::Wires(wires) => tokio::time::timeout(time_limit, wires.send(to, message.into()))
                .await
                .unwrap_or_else(|_| Err(silent())),
        }
    }

    /// Opens the connection for later messages, unless it is open. Those report any failure.
    pub async fn prepare(&self, to: BrokerId, purpose: Purpose) {
        match self {
            Self::Peers(peers) => drop(peers.connection(to, purpose).await),
            #[cfg(test)]
            Self::Wires(_) => {}
        }
    }

    /// Finds out whether the process of a member still runs.
    pub async fn probe(&self, id: BrokerId, time_limit: Duration) -> Probe {
        match self {
            Self::Peers(peers) => peers.probe(id, time_limit).await,
            #[cfg(test)]
            Self::Wires(wires) => wires.probe(id),
        }
    }

    /// Whether the port of a member accepts new connections. `None` if that cannot be found out.
    pub async fn is_port_open(&self, id: BrokerId, limit: Duration) -> Option<bool> {
        match self {
            Self::Peers(peers) => peers.is_port_open(id, limit).await,
            #[cfg(test)]
            Self::Wires(wires) => Some(wires.is_port_open(id)),
        }
    }

    /// Records the address of a member, unless a newer one is known.
    pub fn introduce(&self, id: BrokerId, address: Address) {
        match self {
            Self::Peers(peers) => peers.suggest(id, address),
            #[cfg(test)]
            Self::Wires(_) => {}
        }
    }
}
