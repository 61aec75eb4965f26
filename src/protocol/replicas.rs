//! ReportReplicas: a broker tells the active controller about its logs. It needs level 1 of
//! `klamm.version`, and travels as a [`ForwardRequest`](super::peer::ForwardRequest).

use kafka_protocol::messages::BrokerId;
use uuid::Uuid;

use super::fields::{ByTopic, api, fields};

fields! {
    /// Where the log of a partition without a leader ends.
    ReportedLog {
        partition: i32,
        /// The leader epoch of the partition. The log does not change in this epoch.
        leader_epoch: i32,
        /// The epoch of the last record; −1 without records.
        last_epoch: i32,
        end_offset: i64,
        is_damaged: bool,
    }

    ReportReplicasRequest {
        broker_id: BrokerId,
        broker_epoch: i64,
        /// Replicas that may have lost records that they had confirmed. A broker names them before its
        /// first heartbeat.
        incomplete: Vec<ByTopic<i32>>,
        leaderless: Vec<ByTopic<ReportedLog>>,
        /// Log directories without room for the records of clients.
        full_directories: Vec<Uuid>,
        /// Followers in those directories that could not append, or not create their log.
        refusing: Vec<ByTopic<i32>>,
    }

    ReportReplicasResponse {
        error_code: i16,
    }
}

api!(10_008, 0..=0, ReportReplicasRequest => ReportReplicasResponse);
