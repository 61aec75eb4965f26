//! Describes the metadata quorum.

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::DescribeQuorumRequest;
use kafka_protocol::messages::describe_quorum_request::{PartitionData, TopicData};
use kafka_protocol::messages::describe_quorum_response::PartitionData as Described;

use super::cluster::{Client, topic_name};
use klamm_network::connection::ClientError;

/// Name of the metadata log.
const METADATA: &str = "__cluster_metadata";

impl Client {
    /// The metadata quorum, as its leader describes it; `None` if the response leaves it out.
    pub async fn describe_quorum(&self) -> Result<Option<Described>, ClientError> {
        let topic = TopicData::default()
            .with_topic_name(topic_name(METADATA))
            .with_partitions(vec![PartitionData::default()]);
        let request = DescribeQuorumRequest::default().with_topics(vec![topic]);
        let response = self.send_controller(&request).await?;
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
