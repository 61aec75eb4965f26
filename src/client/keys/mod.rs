//! Finds out in which partitions the keys of a topic live, from its newest records.

mod placement;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kafka_protocol::messages::MetadataRequest;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use tokio::time::timeout;

pub use self::placement::{Placement, Sample};
use crate::bounds::known_bounds;
use crate::cluster::topic_name;
use crate::consumer::{ConsumerOptions, Polled};
use crate::{Client, Consumer};
use klamm_base::ErrorCode;
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::access::AclOperation;
use klamm_network::connection::ClientError;

const PARTITIONS: usize = 32;
/// In all sampled partitions together.
const OFFSETS: i64 = 2048;
const PARTITION_BYTES: i32 = 128 << 10;
const BATCH_BYTES: usize = 32 << 20;
const TIMEOUT: Duration = Duration::from_secs(5);
/// The first version of Metadata with the operations that a client may do (KIP-430).
const WITH_OPERATIONS: i16 = 8;

/// Fails if the topic has records that this client cannot read.
pub fn sample<'a>(
    client: &'a Arc<Client>,
    topic: &'a str,
    partitions: i32,
) -> BoxFuture<'a, Result<Sample, ClientError>> {
    Box::pin(async move {
        let late = |_| {
            ClientError::refused(
                format!("the newest records of {topic}"),
                ErrorCode::RequestTimedOut,
            )
        };
        timeout(TIMEOUT, read(client, topic, partitions))
            .await
            .map_err(late)?
    })
}

/// What adding partitions does to keys: a sentence without its capital and its full stop. `None` without keys.
pub async fn warning_of_growth(
    client: &Arc<Client>,
    topic: &str,
    before: i32,
    after: i32,
) -> Option<String> {
    match sample(client, topic, before).await {
        Ok(sample) => sample.warning_of_growth(topic, before, after),
        Err(error) => Some(format!(
            "if the records of {topic} have keys, many keys move to another partition. They cannot be counted: {error}"
        )),
    }
}

async fn read(client: &Arc<Client>, topic: &str, partitions: i32) -> Result<Sample, ClientError> {
    let all = (0..partitions).map(|number| TopicPartition::new(topic, number));
    let mut logs = known_bounds(client, Vec::from_iter(all)).await?;
    logs.retain(|_, log| log.earliest < log.latest);
    let mut sample = Sample::default();
    if logs.is_empty() {
        return Ok(sample);
    }
    check_read(client, topic).await?;
    let options = ConsumerOptions {
        max_wait: Duration::from_millis(1),
        max_bytes: PARTITIONS as i32 * PARTITION_BYTES,
        partition_max_bytes: PARTITION_BYTES,
        batch_max_bytes: BATCH_BYTES,
        decoded_max_bytes: BATCH_BYTES,
        max_records: OFFSETS as usize,
        ..ConsumerOptions::default()
    };
    let (step, offsets) = (
        logs.len().div_ceil(PARTITIONS),
        OFFSETS / logs.len().min(PARTITIONS) as i64,
    );
    let tails = logs.into_iter().step_by(step);
    let mut consumer = Consumer::new(client.clone(), options);
    consumer
        .assign(tails.map(|(partition, log)| (partition, log.earliest.max(log.latest - offsets))));
    while !consumer.is_empty() {
        let polled = consumer.poll().await?;
        consumer.remove(polled.partition());
        if let Polled::Records(fetched) = polled {
            let keys = fetched.records.iter().filter_map(|it| it.key.as_ref());
            keys.for_each(|key| sample.add(fetched.partition.partition, key));
        }
    }
    Ok(sample)
}

/// Producers often may not read. A denied fetch would look like an attempt to do so in the logs of the brokers.
async fn check_read(client: &Client, topic: &str) -> Result<(), ClientError> {
    let connection = client.any().await?;
    if connection.version_of::<MetadataRequest>()? < WITH_OPERATIONS {
        return Ok(());
    }
    let request = MetadataRequest::default()
        .with_topics(Some(vec![
            MetadataRequestTopic::default().with_name(Some(topic_name(topic))),
        ]))
        .with_allow_auto_topic_creation(false)
        .with_include_topic_authorized_operations(true);
    let operations = connection
        .send(&request)
        .await?
        .topics
        .first()
        .map(|it| it.topic_authorized_operations);
    match operations {
        Some(bits @ 0..) if bits & 1 << AclOperation::Read as i8 == 0 => Err(ClientError::refused(
            format!("reading topic {topic}"),
            ErrorCode::TopicAuthorizationFailed,
        )),
        _ => Ok(()),
    }
}
