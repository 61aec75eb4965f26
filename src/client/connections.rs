//! Asks a node for its connections.

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;

use crate::Client;
use klamm_base::ids::BrokerId;
use klamm_base::open_connections::OpenConnections;
use klamm_network::connection::ClientError;
use klamm_protocol::connections::{DescribeConnectionsRequest, DescribedConnection};
use klamm_protocol::peer::VERSION;

impl Client {
    /// `None` for Kafka and for older versions of klamm, which have no such request.
    pub fn connections(
        &self,
        node: BrokerId,
    ) -> BoxFuture<'_, Result<Option<OpenConnections>, ClientError>> {
        Box::pin(async move {
            let broker = self.broker(node).await?;
            if !broker.versions().is_klamm() {
                return Ok(None);
            }
            let response = broker
                .send_version(&DescribeConnectionsRequest {}, VERSION)
                .await?;
            if let Some(code) = response.error_code.err() {
                return Err(ClientError::refused(
                    format!("the connections of node {node}"),
                    code,
                ));
            }
            let rows = response.connections.into_iter();
            Ok(Some(OpenConnections {
                broker: node,
                total: response.total.max(0) as usize,
                connections: rows.filter_map(DescribedConnection::parse).collect(),
            }))
        })
    }
}
