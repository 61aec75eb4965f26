//! The messages about the trash (decision 0082). klamm's commands send DescribeTrash and Erase to any node, which
//! asks the others. Nodes send ReadTrash to leaders, and EmptyTrash to the controller. ApiVersions lists none of them.

use std::time::Duration;

use bytes::Bytes;
use uuid::Uuid;

use super::fields::{api, fields};
use super::repair::{AbortedTransaction, ReplicaOffset};

/// Erase is decoded before its rights are checked. A key can be as large as a record.
pub(crate) const MAX_REQUEST_BYTES: usize = 2 << 20;

/// A node may have to rewrite all segments of a topic.
pub const ERASE_TIMEOUT: Duration = Duration::from_secs(3600);

/// Why something leaves the trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    Expired,
    /// The topic has no records.
    Empty,
    /// A disk of the sender needs the space.
    Space,
    /// A user has asked for it.
    Erased,
}

impl Cause {
    pub fn from_code(code: i8) -> Option<Self> {
        let all = [Self::Expired, Self::Empty, Self::Space, Self::Erased];
        all.into_iter().find(|cause| *cause as i8 == code)
    }
}

fields! {
    DescribeTrashRequest {
        /// Only the partitions that the receiving node leads.
        is_local: bool,
/// The response has no entries.
wants_only_limits: bool,
    }

    /// A deleted topic, or the deleted records of a topic.
    TrashEntry {
        topic_id: Uuid,
        name: String,
        /// The topic itself is deleted.
        is_whole: bool,
        /// Of the latest deletion.
        deleted_ms: i64,
        /// When the first of its records leave the trash.
        expires_ms: i64,
        partitions: i32,
        /// The partitions that `offsets` and `bytes` include. The others have no leader that answers.
        counted_partitions: i32,
        offsets: i64,
        /// Of one replica.
        bytes: i64,
        /// A restore has deleted the topic to get its name.
        is_replaced: bool,
    }

    DescribeTrashResponse {
        error_code: i16,
        entries: Vec<TrashEntry>,
        /// `log.trash.retention.ms`; 0 while the cluster has nodes of release 0.6.
        retention_ms: i64,
        /// The nodes with a disk that has no space for the trash.
        full_nodes: Vec<i32>,
    }

    ReadTrashRequest {
        topic_id: Uuid,
        /// A node that knows the topic under another name does not answer.
        name: String,
        partitions: Vec<i32>,
        /// Returns records of the first partition from this offset on, or from its local start.
        offset: Option<i64>,
    }

    /// A partition at its leader.
    TrashOffsets {
        error_code: i16,
        /// With the records in the trash, and in the bucket.
        start: i64,
        /// Earlier records are only in the bucket.
        local_start: i64,
        /// Without the records in the trash.
        visible_start: i64,
        stable_end: i64,
high_watermark: i64,
        log_end: i64,
        /// Only markers and aborted records are between this offset and the stable end.
        read_to: i64,
        bytes: i64,
    }

    ReadTrashResponse {
        /// In the order of the request.
        partitions: Vec<TrashOffsets>,
        /// Only below the high watermark.
        records: Bytes,
        aborted: Vec<AbortedTransaction>,
    }

    /// What a topic has had in the trash up to a time. A late request thus spares a later deletion.
    TrashItem {
        /// Nil for the former default retention.
        topic_id: Uuid,
        up_to_ms: i64,
    }

    EmptyTrashRequest {
        broker_id: i32,
        broker_epoch: i64,
        /// A [`Cause`].
        cause: i8,
        /// Everything that went to the trash up to this time.
        up_to_ms: Option<i64>,
        items: Vec<TrashItem>,
        /// The deleted records before these offsets.
        records: Vec<ReplicaOffset>,
    }

    EmptyTrashResponse {}

    /// The records before an offset, or only the values of a key.
    ErasedPartition {
        partition: i32,
        before: i64,
    }

    /// Without partitions and a key, it erases the deleted topics with this name. With a key and without partitions,
    /// it only checks that a key can be erased.
    EraseRequest {
        topic: String,
        partitions: Vec<ErasedPartition>,
        key: Option<Bytes>,
        /// Only on the receiving node, when that has applied this offset of the metadata.
        local_at: Option<i64>,
        /// With `local_at`: the topic, or those that have just left the trash.
        topic_ids: Vec<Uuid>,
    }

    /// A place that may still have erased data.
    Remainder {
        /// For example `node 2`.
        place: String,
        /// Why, and what to do. Whole sentences.
        advice: String,
    }

    EraseResponse {
        error_code: i16,
        error_message: String,
        /// The deleted topics that have left the trash.
        emptied_topics: i32,
        remainders: Vec<Remainder>,
    }
}

api!(10_090, 0..=0, DescribeTrashRequest => DescribeTrashResponse);
api!(10_091, 0..=0, ReadTrashRequest => ReadTrashResponse);
api!(10_092, 0..=0, EmptyTrashRequest => EmptyTrashResponse);
api!(10_093, 0..=0, EraseRequest => EraseResponse);
