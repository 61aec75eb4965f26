//! Reads the metrics that clients have sent to the brokers of a klamm cluster.

use bytes::Bytes;
use kafka_protocol::messages::GetTelemetrySubscriptionsRequest;

use super::cluster::{Client, Topics};
use klamm_base::metrics::clients::Report;
use klamm_base::tasks::join_all;
use klamm_network::connection::ClientError;
use klamm_protocol::node_state::REPORTS_TAG;

impl Client {
    /// Leaves out brokers that do not answer or are not klamm. Needs the right to describe the cluster.
    pub async fn client_metrics(&self) -> Result<Vec<Report>, ClientError> {
        let request = GetTelemetrySubscriptionsRequest::default()
            .with_unknown_tagged_field(REPORTS_TAG, Bytes::new());
        let brokers = self.metadata(Topics::None, false).await?.brokers;
        let reports = brokers.keys().map(async |id| {
            let response = self.broker(*id).await.ok()?.send(&request).await.ok()?;
            serde_json::from_slice::<Vec<Report>>(response.unknown_tagged_fields.get(&REPORTS_TAG)?)
                .ok()
        });
        Ok(join_all(reports)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .collect())
    }
}
