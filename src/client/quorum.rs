//! Describes the metadata quorum.

use std::time::Duration;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::PartitionData as Described;

use super::cluster::{Client, topic_name};
use klamm_base::ids::BrokerId;
use klamm_network::connection::ClientError;

/// Name of the metadata log.
const METADATA: &str = "__cluster_metadata";

/// Longest time to wait for a controller. Without one, the answer takes much longer.
const TIMEOUT: Duration = Duration::from_secs(3);

impl Client {
    /// The active controller; `None` if there is none. Metadata responses name any broker instead.
    pub async fn active_controller(&self) -> Result<Option<BrokerId>, ClientError> {
        match tokio::time::timeout(TIMEOUT, self.describe_quorum()).await {
            Ok(described) => Ok(described?.map(|quorum| quorum.leader_id.0)),
            Err(_) => Ok(None),
        }
    }

    /// The metadata quorum, as its leader describes it; `None` if the response leaves it out.
    pub async fn describe_quorum(&self) -> Result<Option<Described>, ClientError> {
        let topic = TopicData::default()
            .with_topic_name(topic_name(METADATA))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = match self.send_controller(&request).await {
            // A wrong address must not look like a cluster without a controller.
            Err(ClientError::Advertised { .. }) => self.send_any(&request).await?,
            response => response?,
        };
        let check = |code: i16, message: Option<&str>| match code.err() {
            Some(code) => Err(ClientError::refused_with(
                "the metadata quorum",
                code,
                message,
            )),
            None => Ok(()),
        };
        check(response.error_code, response.error_message.as_deref())?;
        let mut partitions = response.topics.into_iter().flat_map(|it| it.partitions);
        let partition = partitions.next();
        if let Some(partition) = &partition {
            check(partition.error_code, partition.error_message.as_deref())?;
        }
        Ok(partition)
    }
}
