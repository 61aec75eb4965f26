//! Asks the nodes of a klamm cluster what they know about themselves.

use std::time::Duration;

use tokio::time::timeout;

use super::cluster::Client;
use klamm_base::ErrorCode;
use klamm_network::connection::{Address, ClientError};
use klamm_protocol::node_state::{DescribeNodeRequest, DescribeNodeResponse};
use klamm_protocol::peer::VERSION;

/// Longest time to wait for a node. Commands must answer while parts of the cluster do not.
const TIMEOUT: Duration = Duration::from_secs(3);

/// What answers at an address.
#[derive(Clone, Debug)]
pub enum ProbeResponse {
    Nothing,
    /// A broker of Kafka, or a node of an earlier klamm.
    Broker,
    Node(DescribeNodeResponse),
}

impl ProbeResponse {
    pub fn node(&self) -> Option<&DescribeNodeResponse> {
        match self {
            Self::Node(node) => Some(node),
            _ => None,
        }
    }
}

impl Client {
    /// Uses a connection of its own, because another cluster may answer.
    pub async fn describe_node(&self, address: &Address) -> ProbeResponse {
        let asking = async {
            let connection = self.open_unshared(address).await?;
            if !connection.versions().is_klamm() {
                return Some(ProbeResponse::Broker);
            }
            let response = connection.send_version(&DescribeNodeRequest {}, VERSION);
            response.await.ok().map(ProbeResponse::Node)
        };
        let answer = timeout(TIMEOUT, asking).await;
        answer.ok().flatten().unwrap_or(ProbeResponse::Nothing)
    }

    /// Whether there are topics that this user may not describe. Metadata responses omit them. Kafka
    /// and older nodes do not tell; the result is `false` then.
    pub async fn hides_topics(&self) -> Result<bool, ClientError> {
        self.retrying(|| self.try_hides_topics()).await
    }

    async fn try_hides_topics(&self) -> Result<bool, ClientError> {
        let connection = self.any().await?;
        if !connection.versions().is_klamm() {
            return Ok(false);
        }
        let node = connection
            .send_version(&DescribeNodeRequest {}, VERSION)
            .await?;
        let error = match node.has_joined {
            true => ErrorCode::try_from_code(node.error_code),
            // It does not know the topics yet. This error is retried.
            false => Some(ErrorCode::NotController),
        };
        match error {
            None => Ok(node.hides_topics),
            Some(code) => Err(ClientError::refused("the state of the cluster", code)),
        }
    }
}
