//! Asks a broker as whom this client is logged in.

use crate::Client;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::VERSION;
use klamm_protocol::session::{DescribeSessionRequest, DescribeSessionResponse};

impl Client {
    /// `None` for Kafka and for older versions of klamm, which have no such request.
    pub async fn session(&self) -> Result<Option<DescribeSessionResponse>, ClientError> {
        self.retrying(async || {
            let broker = self.any().await?;
            if !broker.versions().is_klamm() {
                return Ok(None);
            }
            let request = DescribeSessionRequest {};
            broker.send_version(&request, VERSION).await.map(Some)
        })
        .await
    }
}
