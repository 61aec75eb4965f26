//! Asks a broker as whom this client is logged in.

use crate::Client;
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_network::connection::ClientError;
use klamm_protocol::peer::VERSION;
use klamm_protocol::session::{DescribeSessionRequest, DescribeSessionResponse, SINCE_LEVEL};

impl Client {
    /// `None` for Kafka and for older versions of klamm, which have no such request.
    pub async fn session(&self) -> Result<Option<DescribeSessionResponse>, ClientError> {
        self.retrying(async || {
            let broker = self.any().await?;
            let levels = broker.versions().supported_features.get(KLAMM_VERSION);
            if levels.is_none_or(|it| it.max < SINCE_LEVEL) {
                return Ok(None);
            }
            let request = DescribeSessionRequest {};
            broker.send_version(&request, VERSION).await.map(Some)
        })
        .await
    }
}
