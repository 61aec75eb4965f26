//! Moves of replicas between the log directories of one broker (AlterReplicaLogDirs).

pub mod plan;

use std::collections::BTreeMap;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use kafka_protocol::protocol::StrBytes;

use self::plan::LogMove;
use super::cluster::{Client, topic_name};
use klamm_base::ids::BrokerId;
use klamm_network::connection::ClientError;

/// Starts the moves. A move to the replica's present directory cancels its running one. Returns the
/// errors of refused partitions.
pub async fn start(
    client: &Client,
    broker: BrokerId,
    moves: &[LogMove],
) -> Result<Vec<ClientError>, ClientError> {
    let mut dirs: BTreeMap<&str, BTreeMap<&str, Vec<i32>>> = BTreeMap::new();
    for planned in moves {
        let topics = dirs.entry(&planned.to).or_default();
        let partitions = topics.entry(&planned.topic).or_default();
        partitions.push(planned.partition);
    }
    let dirs = dirs.into_iter().map(|(path, topics)| {
        let topics = topics.into_iter().map(|(name, partitions)| {
            AlterReplicaLogDirTopic::default()
                .with_name(topic_name(name))
                .with_partitions(partitions)
        });
        AlterReplicaLogDir::default()
            .with_path(StrBytes::from_string(path.to_owned()))
            .with_topics(topics.collect())
    });
    let request = AlterReplicaLogDirsRequest::default().with_dirs(dirs.collect());
    let send = async || client.broker(broker).await?.send(&request).await;
    let mut refused = Vec::new();
    for topic in client.retrying(send).await?.results {
        refused.extend(topic.partitions.iter().filter_map(|result| {
            let name = format!("partition {}-{}", *topic.topic_name, result.partition_index);
            Some(ClientError::refused(name, result.error_code.err()?))
        }));
    }
    Ok(refused)
}
