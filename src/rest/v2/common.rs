//! The media type and the errors that the calls of version 2 share. Clients match on Confluent's sentences,
//! so the messages begin with them.

use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::AclOperation;
use klamm_network::connection::ClientError;
use klamm_web::Error;

/// Clients create a new instance after the code 40403, so an unknown topic must have another one.
pub fn kafka_error(error: ClientError) -> Error {
    match error.code() {
        Some(
            ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
            | ErrorCode::InvalidTopicException,
        ) => Error::new(40401, format!("Topic not found. {error}")),
        Some(
            ErrorCode::RebalanceInProgress
            | ErrorCode::IllegalGeneration
            | ErrorCode::UnknownMemberId,
        ) => try_again(format!("the group is rebalancing ({error})")),
        _ => Error::from(error).with_topic_right(AclOperation::Read),
    }
}

pub fn no_partition(TopicPartition { topic, partition }: &TopicPartition) -> Error {
    let reason = format!("Topic {topic} has no partition {partition}.");
    Error::new(40402, format!("Partition not found. {reason}"))
}

pub fn no_instance() -> Error {
    let reason = "It was deleted, has expired, or its node has stopped; create a new one.";
    Error::new(40403, format!("Consumer instance not found. {reason}"))
}

pub fn illegal_state(reason: &str) -> Error {
    Error::new(40903, format!("Illegal state: {reason}"))
}

pub fn try_again(reason: impl AsRef<str>) -> Error {
    Error::new(50003, format!("{}; try again", reason.as_ref()))
}
