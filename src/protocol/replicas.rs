//! ReportReplicas: a broker tells the active controller about its logs. It travels as a
//! [`ForwardRequest`](super::peer::ForwardRequest).

use kafka_protocol::messages::BrokerId;
use uuid::Uuid;

use super::fields::{ByTopic, api, fields};

fields! {
    /// The first offset of a leader epoch in a log.
    EpochStart {
        epoch: i32,
        offset: i64,
    }

    /// Where the log of a partition without a leader ends. All of it is on the disk.
    ReportedLog {
        partition: i32,
        /// The leader epoch of the partition. The log does not change in this epoch.
        leader_epoch: i32,
        /// The epoch of the last record; −1 without records.
        last_epoch: i32,
        end_offset: i64,
        is_damaged: bool,
        [tag 0] high_watermark: i64,
        /// The last few epochs that have records, in order.
        [tag 1] epochs: Vec<EpochStart>,
    }

    /// A partition whose leader has appended records and cannot commit them.
    StalledLead {
        partition: i32,
        /// The report applies only to this state of the partition.
        partition_epoch: i32,
        /// The followers that copy nothing. Empty if the leader waits for its own disk.
        followers: Vec<i32>,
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
        /// Followers in those directories, or in `failing`, that could not append since the last report.
        refusing: Vec<ByTopic<i32>>,
        /// Rises with each report of a broker epoch, so that a late report replaces no newer one.
        [tag 0] sequence: i64,
        /// In the report before the first heartbeat: the previous process did not close its logs.
        [tag 1] has_crashed: bool,
        /// Replicas whose appends keep failing, or whose log cannot be created.
        [tag 2] failing: Vec<ByTopic<i32>>,
        [tag 3] stalled: Vec<ByTopic<StalledLead>>,
        /// Brokers that do not answer a large message of this one.
        [tag 4] unreached: Vec<i32>,
        /// The broker has recently given up a lead, and cannot test whether the cause has ended.
        [tag 5] declines_leads: bool,
    }

    ReportReplicasResponse {
        error_code: i16,
    }
}

api!(10_008, 0..=0, ReportReplicasRequest => ReportReplicasResponse);
