//! Restores a topic from the trash or the backup into the running cluster. The nodes do the work.

mod report;

use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;

pub use self::report::Report;
use crate::Client;
use klamm_base::ErrorCode;
use klamm_base::ids::TopicId;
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

/// The answer to a request for a restore.
pub enum Attempt {
    Begun(Box<RestoreTopicResponse>),
    /// The restore cannot begin yet, as this sentence says. Ask again.
    Waiting(String),
    /// The cluster is Kafka, or an older klamm.
    Unsupported,
}

impl Client {
    /// Begins a restore, or finds the one that runs.
    pub async fn restore_topic(
        &self,
        request: &RestoreTopicRequest,
    ) -> Result<Attempt, ClientError> {
        let patient = self.another_with(ClientOptions {
            request_timeout: PLANNING_TIMEOUT,
            ..self.options().clone()
        });
        // With the usual timeouts, in case the node does not answer at all.
        self.retrying(|| self.any()).await?;
        self.retrying(async || {
            let connection = patient.any().await?;
            if !connection.versions().is_klamm() {
                return Ok(Attempt::Unsupported);
            }
            let response = connection.send_version(request, VERSION).await?;
            match response.error_code.err() {
                None => Ok(Attempt::Begun(Box::new(response))),
                Some(_) if response.is_waiting => Ok(Attempt::Waiting(response.error_message)),
                Some(code) => {
                    let message = Some(&*response.error_message).filter(|it| !it.is_empty());
                    // The missing right is one for the new topic.
                    let is_of_name = code == ErrorCode::TopicAuthorizationFailed;
                    Err(ClientError::refused_with(
                        subject(if is_of_name {
                            &request.name
                        } else {
                            &request.source
                        }),
                        code,
                        message,
                    ))
                }
            }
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
            ..DescribeRestoreRequest::default()
        };
        self.retrying(async || {
            let response = self.any().await?.send_version(&request, VERSION).await?;
            match response.error_code.err() {
                None => Ok(Some(response)),
                Some(ErrorCode::UnknownTopicId) => Ok(None),
                Some(code) => Err(ClientError::refused(subject(topic), code)),
            }
        })
        .await
    }
}
