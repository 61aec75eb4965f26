//! The messages about restore points (decision 0061). The controller's node sends BackupStep to all nodes.
//! klamm's commands send ListBackups and RunBackup to any node. ApiVersions lists none of them.

use bytes::Bytes;
use uuid::Uuid;

use super::fields::{api, fields};
use klamm_base::metadata::uploads::Uploads;

/// What a node does for the controller's node. The steps of one cut come in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Step {
    /// Begins a cut, and abandons the previous one.
    Begin,
    /// Holds new commits and deletions, and waits for the markers of decided commits.
    Hold,
    /// Notes where the partitions with the progress of groups end.
    CutGroups,
    /// Notes where the partitions of users end.
    CutRecords,
    /// Lets commits continue, and notes where the schemas end.
    Release,
    /// Returns the partitions whose uploads have reached the cut.
    Report,
    /// Finds out whether transactions have committed to some partitions.
    Scan,
    /// Tells the node what the bucket has.
    Announce,
    /// Makes the leaders delete all objects that the kept restore points do not need.
    Sweep,
    /// Tells the leaders about bad objects.
    Suspect,
}

impl Step {
    pub fn from_code(code: i8) -> Option<Self> {
        use Step::*;
        let all = [
            Begin, Hold, CutGroups, CutRecords, Release, Report, Scan, Announce, Sweep, Suspect,
        ];
        all.into_iter().find(|step| *step as i8 == code)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Takes a restore point.
    Now,
    /// Reads all that a restore needs.
    Verify,
    /// Takes a restore point, and deletes all earlier ones.
    Purge,
}

impl Action {
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [Self::Now, Self::Verify, Self::Purge];
        all.into_iter().find(|action| *action as i8 == code)
    }
}

fields! {
    /// A partition of `__transaction_state`, and where its log ended.
    CoordinatorEnd {
        partition: i32,
        offset: i64,
    }

    NamedPartition {
        topic: String,
        partition: i32,
    }

    /// What the controller's node has found in the bucket.
    Verdict {
        /// The time of the newest complete restore point; 0 if none is known.
        point_ms: i64,
        /// The time of the last cut that was found complete. It is later if nothing had changed.
        complete_ms: i64,
        /// Whether the metadata is still that of this cut, and all partitions have leaders.
        is_current: bool,
        /// The name of the oldest restore point that is kept; empty if there is none.
        oldest: String,
        obstacle: Option<String>,
        /// The name of the newest snapshot, and the URL of the bucket that has it.
        [tag 0] newest: String,
        [tag 1] url: String,
    }

    SuspectObject {
        topic_id: Uuid,
        partition: i32,
        name: String,
        start: i64,
        end: i64,
        is_missing: bool,
    }

    BackupStepRequest {
        /// A [`Step`].
        step: i8,
        /// Identifies a cut or a sweep. For Announce, the cut of the verdict.
        id: i64,
        /// For Hold: the longest delay of commits.
        hold_ms: i32,
        /// For Report: how many partitions the sender has.
        known: i32,
        /// For Scan.
        since: Vec<CoordinatorEnd>,
        partitions: Vec<NamedPartition>,
        /// For Announce and Sweep.
        verdict: Verdict,
        /// For Sweep: uploads that contain deleted records are written again without them.
        rewrites: bool,
        /// For Sweep: the bucket has no room for a new restore point, so deleted records go from the newest one.
        makes_room: bool,
        suspects: Vec<SuspectObject>,
    }

    /// A partition at a cut.
    CutPartition {
        topic_id: Uuid,
        partition: i32,
        leader_epoch: i32,
        /// −1 if the node has a replica, but does not lead, or could not note its end.
        end: i64,
    }

    /// A partition whose uploads have reached the cut, or will not.
    ReportedPartition {
        topic_id: Uuid,
        partition: i32,
        uploads: Option<Uploads>,
        /// As in a restore point; empty after a failure.
        saved: Bytes,
        /// As part of a sentence. With `saved`, objects of the partition are missing or damaged.
        problem: Option<String>,
    }

    BackupStepResponse {
        error_code: i16,
        /// For Hold and Release: the coordinators without a commit in progress. For Scan: those that have
        /// committed nothing to the partitions.
        coordinators: Vec<CoordinatorEnd>,
        /// For Release.
        cut: Vec<CutPartition>,
        reported: Vec<ReportedPartition>,
        /// For Report: about the bytes that are still to be uploaded. For Sweep: the partitions that are left.
        left: i64,
        /// For Sweep: why a partition is left.
        problem: Option<String>,
    }

    ListBackupsRequest {}

    ListedPoint {
        time_ms: i64,
        /// Otherwise, it lacks the newest records of some partitions.
        is_complete: bool,
        /// It is the last one of a cluster that has owned the bucket before.
        is_of_former_owner: bool,
    }

    /// A topic that the bucket has, and the cluster has not.
    DeletedTopic {
        name: String,
        partitions: i32,
        bytes: i64,
        /// The last time for `--at` that has it.
        last_seen_ms: i64,
        /// It was uploaded to its end.
        [tag 0] is_whole: bool,
    }

    ListBackupsResponse {
        error_code: i16,
        error_message: String,
        /// The oldest first.
        points: Vec<ListedPoint>,
        deleted_topics: Vec<DeletedTopic>,
    }

    /// Begins an action, or asks how far it is. The response comes at once.
    RunBackupRequest {
        /// An [`Action`].
        action: i8,
        /// From the previous response; nil to begin.
        ticket: Uuid,
        /// For Verify: the time of the restore.
        at_ms: Option<i64>,
        /// A node has passed it on, so it is not passed on again.
        is_forwarded: bool,
    }

    /// What keeps a partition from a complete backup.
    PartitionProblem {
        topic: String,
        partition: i32,
        /// As part of a sentence.
        problem: String,
    }

    /// The result of an action.
    Outcome {
        /// Of the restore point that was taken or verified; 0 if there is none.
        point_ms: i64,
        /// Why there is none, as part of a sentence.
        obstacle: Option<String>,
        problems: Vec<PartitionProblem>,
        /// Verify has read them. For Purge, the restore points that were deleted.
        objects: i64,
        bytes: i64,
        /// For Purge: the topics that stay, because they were left out of a restore and never deleted.
        [tag 0] kept_topics: Vec<String>,
    }

    RunBackupResponse {
        error_code: i16,
        error_message: String,
        ticket: Uuid,
        /// About the bytes that are still to be uploaded or read.
        left_bytes: i64,
        /// `None` until the action has ended.
        outcome: Option<Outcome>,
    }
}

api!(10_030, 0..=0, BackupStepRequest => BackupStepResponse);
api!(10_031, 0..=0, ListBackupsRequest => ListBackupsResponse);
api!(10_032, 0..=0, RunBackupRequest => RunBackupResponse);
