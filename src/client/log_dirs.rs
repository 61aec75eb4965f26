//! The log directories of brokers, with the sizes of their replicas.

use futures_util::future::BoxFuture;
use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::describe_log_dirs_request::DescribableLogDirTopic;
use kafka_protocol::messages::{DescribeLogDirsRequest, DescribeLogDirsResponse};
use serde::Serialize;

use super::cluster::Client;
use super::problem::Problem;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_network::connection::ClientError;
use klamm_protocol::log_dirs::FullDisk;

#[derive(Serialize)]
pub struct Dir {
    pub broker: BrokerId,
    pub log_dir: String,
    /// Size and free space of the volume in bytes; null if the broker is too old to return them.
    pub total_bytes: Option<i64>,
    pub usable_bytes: Option<i64>,
    /// Accepts no new replicas (KIP-1066).
    pub cordoned: bool,
    /// The disk is full, so produce requests are rejected.
    pub full: bool,
    pub error: Option<Problem>,
    pub partitions: Vec<Replica>,
}

#[derive(Serialize)]
pub struct Replica {
    pub topic: String,
    pub partition: i32,
    pub size_bytes: i64,
    /// Lag of this replica: behind the high watermark, or for a future replica behind the current
    /// one.
    pub offset_lag: i64,
    /// A future replica: it is being moved to this directory, and replaces the current one
    /// afterwards.
    pub future: bool,
}

impl Dir {
    /// The replicas with their sizes in bytes.
    pub fn replicas(&self) -> impl Iterator<Item = (TopicPartition, i64)> {
        let present = self.partitions.iter().filter(|replica| !replica.future);
        present.map(|r| {
            (
                TopicPartition::new(r.topic.as_str(), r.partition),
                r.size_bytes,
            )
        })
    }
}

/// The directories of a broker, with the replicas of these topics, or with all.
pub fn dirs_of(
    client: &Client,
    broker: BrokerId,
    topics: Option<Vec<DescribableLogDirTopic>>,
) -> BoxFuture<'_, Result<Vec<Dir>, ClientError>> {
    Box::pin(async move {
        let request = DescribeLogDirsRequest::default().with_topics(topics);
        let response = client.broker(broker).await?.send(&request).await?;
        if let Some(code) = response.error_code.err() {
            let subject = format!("the log directories of broker {broker}");
            return Err(ClientError::refused(subject, code));
        }
        Ok(dirs(broker, response))
    })
}

fn dirs(broker: BrokerId, answer: DescribeLogDirsResponse) -> Vec<Dir> {
    let known = |bytes: i64| Some(bytes).filter(|bytes| *bytes >= 0);
    answer
        .results
        .into_iter()
        .map(|result| {
            let log_dir = result.log_dir.to_string();
            let problem = |code| {
                Problem::from(&ClientError::refused(
                    format!("broker {broker}, {log_dir}"),
                    code,
                ))
            };
            let error = result.error_code.err().map(problem);
            let full = FullDisk::is_in(&result) || result.usable_bytes == 0;
            let replicas = result.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(|p| Replica {
                    topic: topic.name.to_string(),
                    partition: p.partition_index,
                    size_bytes: p.partition_size,
                    offset_lag: p.offset_lag,
                    future: p.is_future_key,
                })
            });
            let mut partitions: Vec<Replica> = replicas.collect();
            partitions.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
            Dir {
                broker,
                total_bytes: known(result.total_bytes),
                usable_bytes: known(result.usable_bytes),
                cordoned: result.is_cordoned,
                full,
                error,
                partitions,
                log_dir,
            }
        })
        .collect()
}
