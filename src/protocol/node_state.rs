//! DescribeNode: klamm's commands ask a node what Kafka's APIs do not tell. ApiVersions does not list
//! it, because other clients do not know it. Nodes that support `klamm.version` answer it.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

/// The kind of the event that acknowledged records may be lost.
pub const UNCLEAN_ELECTION: &str = "unclean-election";
/// The kind of the event that a replica has removed records above its high watermark. After an ordinary
/// failover, none of them was acknowledged with `acks=all`. If the new leader has lost records, some may have been.
pub const END_SET_ASIDE: &str = "end-set-aside";
/// The kind of the concern that DNS look-ups are slow. The cluster works, so the status only warns.
pub const SLOW_LOOKUPS: &str = "slow-lookups";
/// The kind of the concern that a topic is being restored. The status only warns.
pub const RESTORING_TOPIC: &str = "restoring-topic";
/// The kind of the concern that a node downloads records from the bucket. The status only warns.
pub const DOWNLOADING: &str = "downloading";
/// The kind of the concern that no follower catches up with a leader. The status warns, and that node should not stop.
pub const NO_SUCCESSOR: &str = "no-successor";
/// The kind of the concern that an authorizer allows everything, because it has no ACLs. The status only warns.
pub const NO_ACLS: &str = "no-acls";
/// The kind of the event that a replica was elected after a crash, and a longer log has appeared since.
pub const SHORTER_LOG: &str = "shorter-log";

/// The kinds of the concerns that the audit log cannot write its buffer, cannot copy it, or has dropped records.
pub const AUDIT_BUFFER: &str = "audit-buffer";
pub const AUDIT_TOPIC: &str = "audit-topic";
pub const AUDIT_DROPS: &str = "audit-drops";

/// The tagged field of GetTelemetrySubscriptions in which `klamm group describe` gets the reports, as
/// JSON. Kafka ignores it.
pub const REPORTS_TAG: i32 = 10_000;

fields! {
    DescribeNodeRequest {}

    /// Something that the node has found.
    NodeConcern {
        kind: StrBytes,
        problem: StrBytes,
        advice: StrBytes,
        /// It is over, and only its consequences may need a person.
        is_past: bool,
    }

    /// The replica of a partition without a leader.
    DescribedLog {
        topic: StrBytes,
        partition: i32,
        /// The epoch of the last record; −1 without records.
        last_epoch: i32,
        start_offset: i64,
        end_offset: i64,
        high_watermark: i64,
        is_damaged: bool,
    }

    DescribeNodeResponse {
        /// With CLUSTER_AUTHORIZATION_FAILED, the lists are empty and the other fields are set.
        error_code: i16,
        /// −1 for an empty node that waits to join a cluster.
        node_id: i32,
        cluster_id: StrBytes,
        /// Whether the node serves clients.
        has_joined: bool,
        /// Whether there are topics that the client may not describe.
        hides_topics: bool,
        concerns: Vec<NodeConcern>,
        leaderless: Vec<DescribedLog>,
        [tag 0] has_audit_log: bool,
        /// How many audit records this process has written, and how many of them are in the topic.
        [tag 1] audit_written: i64,
        [tag 2] audit_copied: i64,
    }
}

api!(10_009, 0..=0, DescribeNodeRequest => DescribeNodeResponse);
