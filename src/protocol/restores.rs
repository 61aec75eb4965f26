//! The messages that restore a topic into the running cluster. klamm's commands send RestoreTopic and
//! DescribeRestore to any node. Nodes send BeginRestore and ReportRestore to the controller. ApiVersions lists
//! none of them.

use uuid::Uuid;

use super::fields::{api, fields};
use super::links::Setting;

/// The empty tagged field with which a restore marks its OffsetCommit. It counts only from a node.
pub const RESTORE_TAG: i32 = 10_002;

/// The message with which the leader of such a topic rejects records.
pub const BEING_RESTORED: &str = "the topic is being restored";

/// RestoreTopic is decoded before its rights are checked.
pub(crate) const MAX_REQUEST_BYTES: usize = 64 << 10;

/// What a restore returns of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// One restore point.
    Point,
    /// All uploads up to a time.
    Uploads,
    /// A topic that release 0.6 has uploaded at its deletion.
    Deletion,
    /// A deleted topic in the trash.
    TrashedTopic,
    /// The deleted records of a topic, in their places.
    TrashedRecords,
    /// A copy of a topic with its deleted records.
    Copy,
}

impl Scope {
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [
            Self::Point,
            Self::Uploads,
            Self::Deletion,
            Self::TrashedTopic,
            Self::TrashedRecords,
            Self::Copy,
        ];
        all.into_iter().find(|scope| *scope as i8 == code)
    }
}

fields! {
    RestoreTopicRequest {
        /// The name in the trash or the backup.
        source: String,
        /// The name of the new topic.
        name: String,
        at_ms: Option<i64>,
        /// They replace those of the backup.
        configs: Vec<Setting>,
        is_dry_run: bool,
        /// All uploads, and not only a restore point.
        [tag 0] is_latest: bool,
        /// Deletes the topic that has the name.
        [tag 1] replaces: bool,
        [tag 2] accepts_missing: bool,
        /// 0 for the default.
        [tag 3] replicas: i16,
    }

    RestoreTopicResponse {
        error_code: i16,
        error_message: String,
        /// Nil after a dry run.
        topic_id: Uuid,
        /// An earlier request has begun the restore.
        is_continued: bool,
        at_ms: i64,
        partitions: i32,
        replicas: i32,
        /// The number of offsets in all partitions.
        offsets: i64,
        configs: Vec<Setting>,
        /// Always null, because restored records arrive at their restore.
        reserved_time: Option<i64>,
        /// All records that were acknowledged before this time are restored; 0 if that is unknown.
        complete_ms: i64,
        /// Always false.
        reserved: bool,
        /// A partition is larger than `retention.bytes`.
        exceeds_retention_bytes: bool,
        /// The last times of other deleted topics with the same name.
        other_deletions_ms: Vec<i64>,
        /// With an error: the restore waits for transactions or leaders, so the request can be repeated.
        [tag 0] is_waiting: bool,
        /// A [`Scope`].
        [tag 1] scope: i8,
        /// Offsets of the topic that the bucket has, and that are not restored.
        [tag 2] later_offsets: i64,
        /// The time that restores them, if the topic was deleted.
        [tag 3] deleted_ms: Option<i64>,
        /// The partitions of a deleted topic that may lack their last records.
        [tag 4] incomplete: Vec<i32>,
        /// Transactions that were open at the deletion, and are aborted because their outcome is unknown.
        [tag 5] unknown_transactions: i32,
        [tag 6] lacks_groups: bool,
        /// The number of objects that become gaps.
        [tag 7] missing_objects: i32,
        /// A topic with this name is deleted.
        [tag 8] replaces: bool,
        /// The offsets of that topic. They are appended if the restored one comes from the trash.
        [tag 9] replaced_offsets: i64,
        /// Groups get no offsets, because they still read the source.
        [tag 10] is_without_groups: bool,
        /// The keys of the configs that were set back.
        [tag 11] reverted: Vec<String>,
/// The groups with an offset or a member in the topic whose records are appended.
[tag 12] readers: Vec<String>,
    }

    DescribeRestoreRequest {
        topic_id: Uuid,
        /// Only what the receiving node does itself.
        is_local: bool,
        /// Asks only for `room`.
        [tag 0] is_before: bool,
        /// With `is_local`: the node first waits for this offset of the metadata.
        [tag 1] metadata_offset: i64,
    }

    DescribeRestoreResponse {
        error_code: i16,
        is_complete: bool,
        /// The offsets that are copied and committed.
        copied: i64,
        /// Why the restore makes no progress, as sentences.
        problems: Vec<String>,
        /// The bytes that a restore may write on the node; −1 if that is unknown.
        [tag 1] room: i64 = -1,
        /// The objects whose records the restore has left out, since the nodes started.
        [tag 2] skipped_objects: i32,
    }

    BeginRestoreRequest {
        name: String,
        source: String,
        source_id: Uuid,
        at_ms: i64,
        last_snapshot: i64,
        /// By partition.
        starts: Vec<i64>,
        ends: Vec<i64>,
        has_members: bool,
        replication_factor: i16,
        configs: Vec<Setting>,
        is_dry_run: bool,
        [tag 0] replaces: bool,
        [tag 1] accepts_missing: bool,
        /// The plan relies on what the metadata keeps of a deleted topic.
        [tag 2] is_of_deleted: bool,
        /// A [`Scope`].
        [tag 4] scope: i8,
        /// With `replaces`: the topic that the plan has found under the name.
        [tag 5] replaced_id: Uuid,
        /// See `RestoreOrigin::Trash`.
        [tag 6] read_to: Vec<i64>,
        [tag 7] is_without_groups: bool,
    }

    BeginRestoreResponse {
        topic_id: Uuid,
        replicas: i32,
        /// The configs that a topic from the trash has afterwards.
        [tag 0] configs: Vec<Setting>,
        /// See `RestoreTopicResponse::reverted`.
        [tag 1] reverted: Vec<String>,
    }

    /// The in-sync replicas have all records of a partition.
    RestoredPartition {
        partition: i32,
        leader_epoch: i32,
    }

    ReportRestoreRequest {
        broker_id: i32,
        broker_epoch: i64,
        topic_id: Uuid,
        partitions: Vec<RestoredPartition>,
        has_offsets: bool,
    }

    /// The metadata shows what has been accepted.
    ReportRestoreResponse {}
}

api!(10_040, 0..=0, RestoreTopicRequest => RestoreTopicResponse);
api!(10_041, 0..=0, DescribeRestoreRequest => DescribeRestoreResponse);
api!(10_042, 0..=0, BeginRestoreRequest => BeginRestoreResponse);
api!(10_043, 0..=0, ReportRestoreRequest => ReportRestoreResponse);
