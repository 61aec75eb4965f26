//! Restores a topic from the backup into the running cluster. The nodes do the work.

use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;

use crate::Client;
use klamm_base::ids::TopicId;
use klamm_base::metadata::features::KLAMM_VERSION;
use klamm_network::connection::{ClientError, ClientOptions};
use klamm_protocol::peer::VERSION;
use klamm_protocol::restores::{
    DescribeRestoreRequest, DescribeRestoreResponse, RestoreTopicRequest, RestoreTopicResponse,
};

/// The node first reads what the bucket has of every partition.
const PLANNING_TIMEOUT: Duration = Duration::from_secs(600);

fn subject(topic: &str) -> String {
    format!("the restore of topic {topic}")
}

impl Client {
    /// Begins a restore, or finds the one that runs. `None` if the cluster is Kafka or an older klamm.
    pub async fn restore_topic(
        &self,
        request: &RestoreTopicRequest,
    ) -> Result<Option<RestoreTopicResponse>, ClientError> {
        let connection = self.retrying(|| self.any()).await?;
        let levels = connection.versions().supported_features.get(KLAMM_VERSION);
        if levels.is_none_or(|it| it.max < 3) {
            return Ok(None);
        }
        let options = ClientOptions {
            request_timeout: PLANNING_TIMEOUT,
            ..self.options().clone()
        };
        let patient = Client::new(self.bootstrap().to_vec(), options);
        self.retrying(async || {
            let response = patient.any().await?.send_version(request, VERSION).await?;
            let Some(code) = response.error_code.err() else {
                return Ok(Some(response));
            };
            let message = Some(&*response.error_message).filter(|it| !it.is_empty());
            Err(ClientError::refused_with(
                subject(&request.name),
                code,
                message,
            ))
        })
        .await
    }

    /// `None` if the topic was deleted.
    pub async fn describe_restore(
        &self,
        topic: &str,
        topic_id: TopicId,
    ) -> Result<Option<DescribeRestoreResponse>, ClientError> {
        let request = DescribeRestoreRequest {
            topic_id,
            is_local: false,
        };
        self.retrying(async || {
            let response = self.any().await?.send_version(&request, VERSION).await?;
            match response.error_code.err() {
                None => Ok(Some(response)),
                Some(klamm_base::ErrorCode::UnknownTopicId) => Ok(None),
                Some(code) => Err(ClientError::refused(subject(topic), code)),
            }
        })
        .await
    }
}
