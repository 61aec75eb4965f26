//! DescribeProblems, with which `klamm doctor` asks a node, and FindUnread, with which the coordinator of
//! groups asks the leaders of their partitions.

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use super::fields::{ByTopic, api, fields};

fields! {
    DescribeProblemsRequest {
        topic: Option<StrBytes>,
        group: Option<StrBytes>,
        /// Leaves out transactions, because only the coordinator of the group is asked.
        is_for_coordinator: bool,
        /// Asks only for `holds`.
        [tag 0] wants_only_holds: bool,
    }

    /// A partition in which the requested group has unread records, or may have some.
    WaitingPartition {
        topic: StrBytes,
        partition: i32,
        /// Of the first unread record. `None` if it is unknown.
        age_ms: Option<i64>,
        /// The record is only in the bucket, and may be older.
        is_lower_bound: bool,
        /// For how long the group has been stuck here.
        stuck_ms: Option<i64>,
    }

    /// A share group whose dead letters the client may count.
    DeadLetterQueue {
        group: StrBytes,
        topic: StrBytes,
    }

    /// Expired records of a partition that retention keeps for a group.
    HeldRecords {
        topic: StrBytes,
        partition: i32,
        /// `None` if the groups are unknown, or if the caller may not describe this one.
        group: Option<StrBytes>,
        offsets: i64,
        /// On the disk of each replica.
        bytes: i64,
    }

    DescribeProblemsResponse {
        error_code: i16,
        node_id: i32,
        cluster_id: StrBytes,
        /// By the clock of the node.
        now: i64,
        /// Each as its JSON.
        findings: Vec<Bytes>,
        /// Further findings for which the response has no room.
        omitted: i32,
        /// Some coordinators on this node have not answered.
        is_incomplete: bool,
        /// Partitions of groups whose lag is unknown.
        unknown_partitions: i32,
        may_describe_cluster: bool,
        dead_letter_queues: Vec<DeadLetterQueue>,
        /// The topics of the requested group; `None` if this node does not have the group.
        group_topics: Option<Vec<StrBytes>>,
        waiting: Vec<WaitingPartition>,
        [tag 0] holds: Vec<HeldRecords>,
        /// The groups that were not checked, because they have been idle for long.
        [tag 1] idle_groups: i64,
    }

    WantedPartition {
        partition: i32,
        /// Ascending.
        offsets: Vec<i64>,
        [tag 0] wants_readers: bool,
        /// The leader loads the partition for each of them.
        [tag 1] share_groups: Vec<StrBytes>,
    }

    /// What one connection has fetched from a partition.
    ReaderFacts {
        client_id: StrBytes,
        address: StrBytes,
        /// Since its first fetch.
        age_ms: i64,
        first_offset: i64,
        /// The records that the partition had then, if it began at their end.
        skipped: i64,
        /// Also true if that is unknown.
        is_fetching: bool,
        /// It goes back to this offset again and again.
        repeated_offset: Option<i64>,
    }

    /// What holds up the records of a share group.
    QueueFacts {
        group: StrBytes,
        has_locks: bool,
        /// A fetch would get records.
        can_deliver: bool,
        /// New records wait until earlier ones are complete.
        is_full: bool,
        /// Records that wait for their dead letters.
        archiving: i64,
    }

    FindUnreadRequest {
        topics: Vec<ByTopic<WantedPartition>>,
    }

    /// The first record from a wanted offset on. Markers and aborted records do not count.
    NextRecord {
        /// The high watermark if there is none. Without a timestamp, the search must continue here.
        offset: i64,
        /// −1 if the record has none.
        timestamp: Option<i64>,
    }

    /// A partition as its leader has it.
    LogFacts {
        partition: i32,
        start_offset: i64,
        high_watermark: i64,
        last_stable_offset: i64,
        /// Of the oldest open transaction.
        open_producer_id: i64 = -1,
        /// The timestamp of that producer's last record.
        open_timestamp: i64,
        /// −1 if no unread record is deleted for its age.
        retention_ms: i64 = -1,
        retention_bytes: i64 = -1,
        /// With the records that are only in the bucket.
        bytes: i64,
        /// The records below this offset are only in the bucket.
        local_start_offset: i64,
        /// Records in the bucket below each offset are not newer than its timestamp.
        uploaded_times: Vec<NextRecord>,
        /// One for each wanted offset. Empty if all are at the end, or if the disk is too slow.
        next_records: Vec<NextRecord>,
        /// `None` if they were not wanted, or are too many.
        [tag 0] readers: Option<Vec<ReaderFacts>>,
        /// Without the groups for which the partition is still loading.
        [tag 1] queues: Vec<QueueFacts>,
    }

    /// Without the partitions that the node does not lead or cannot read.
    FindUnreadResponse {
        topics: Vec<ByTopic<LogFacts>>,
    }
}

api!(10_050, 0..=0, DescribeProblemsRequest => DescribeProblemsResponse);
api!(10_051, 0..=0, FindUnreadRequest => FindUnreadResponse);
