//! Deletes all records of a topic, as `klamm topic delete-records --all` does.

use std::sync::Arc;

use kafka_protocol::messages::DeleteRecordsRequest;
use kafka_protocol::messages::delete_records_request::{
    DeleteRecordsPartition, DeleteRecordsTopic,
};

use crate::rights::check_topic;
use crate::state::Console;
use crate::topics::{is_own, partitions_of};
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicPartition};
use klamm_base::metadata::access::AclOperation::Delete;
use klamm_client::PerPartition;
use klamm_client::cluster::topic_name;
use klamm_network::connection::{ClientError, Connection};
use klamm_web::{Error, Request, Response, response};

/// Means the high watermark.
const HIGH_WATERMARK: Offset = -1;
/// Time for the followers to delete their records, too.
const TIMEOUT_MS: i32 = 15_000;

pub async fn empty(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let name = request.param("topic");
    check_topic(&request.caller, Delete, name)?;
    if is_own(console.node.broker(), name) {
        let why =
            format!("the cluster keeps its own state in {name}, so the console does not empty it");
        return Err(Error::new(400, why));
    }
    // The answer waits for the followers, and would delay the caller's other requests.
    let client = request.caller.client().another();
    let topic = client.topic(name, false).await?;
    if let Some(offline) = topic.partitions.iter().find(|it| it.leader.is_none()) {
        let number = offline.partition;
        let why = format!("partition {number} of {name} is offline, so nothing was deleted");
        return Err(Error::new(503, why));
    }
    let partitions = partitions_of(&topic).into_iter();
    let wanted = partitions.map(|it| (it, HIGH_WATERMARK)).collect();
    let results = client.ask_leaders(wanted, delete_records).await?;
    let done = results.values().filter(|it| it.is_ok()).count();
    for (partition, result) in &results {
        if let Err(code) = *result {
            let why = (code == ErrorCode::PolicyViolation).then_some(
                "the topic is compacted; add 'delete' to its cleanup.policy to empty it",
            );
            let refused = ClientError::refused_with(partition.to_string(), code, why);
            let mut error = Error::from(refused);
            error.message += &format!(" ({done} of {} partitions were emptied)", results.len());
            return Err(error);
        }
    }
    Ok(response::no_content())
}

async fn delete_records(
    leader: Arc<Connection>,
    wanted: Vec<(TopicPartition, Offset)>,
) -> Result<PerPartition<()>, ClientError> {
    let mut topic = DeleteRecordsTopic::default();
    for (partition, offset) in wanted {
        topic.name = topic_name(&partition.topic);
        let row = DeleteRecordsPartition::default().with_partition_index(partition.partition);
        topic.partitions.push(row.with_offset(offset));
    }
    let request = DeleteRecordsRequest::default()
        .with_topics(vec![topic])
        .with_timeout_ms(TIMEOUT_MS);
    let mut results = PerPartition::new();
    for topic in leader.send(&request).await?.topics {
        for row in topic.partitions {
            let partition = TopicPartition::new(&**topic.name, row.partition_index);
            let code = ErrorCode::try_from_code(row.error_code);
            results.insert(partition, code.map_or(Ok(()), Err));
        }
    }
    Ok(results)
}
