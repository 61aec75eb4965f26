//! Requests about log directories.

use kafka_protocol::messages::AlterReplicaLogDirsRequest;
use kafka_protocol::messages::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic,
};
use klamm_base::ErrorCode;

use super::Client;
use super::everyday::{error, text, topic_name};

/// A request that moves each topic and partition to its directory.
pub fn alter_log_dirs_request(moves: &[(&str, i32, &str)]) -> AlterReplicaLogDirsRequest {
    let dirs = moves.iter().map(|(topic, partition, dir)| {
        let topic = AlterReplicaLogDirTopic::default()
            .with_name(topic_name(topic))
            .with_partitions(vec![*partition]);
        AlterReplicaLogDir::default()
            .with_path(text(dir))
            .with_topics(vec![topic])
    });
    AlterReplicaLogDirsRequest::default().with_dirs(dirs.collect())
}

impl Client {
    /// Returns the error of each partition.
    pub fn alter_log_dirs(
        &mut self,
        version: i16,
        moves: &[(&str, i32, &str)],
    ) -> Vec<Option<ErrorCode>> {
        let response = self.call(version, &alter_log_dirs_request(moves));
        let results = response.results.iter().flat_map(|topic| &topic.partitions);
        results.map(|result| error(result.error_code)).collect()
    }
}
