//! What replicas tell each other beyond Kafka's protocol: the message ReadReplica, and tagged fields
//! in Kafka's messages.

use std::collections::BTreeMap;

use bytes::Bytes;
use uuid::Uuid;

use super::fields::{api, fields};

/// The tag of a partition in an AlterPartition request: its leader has deleted the records before this
/// offset.
pub const DELETED_BEFORE: i32 = 10_000;
/// Like [`DELETED_BEFORE`], but the records go to the trash.
pub const TRIMMED_BEFORE: i32 = 10_010;
/// The tag of a partition in an AlterPartition request: its leader holds new appends, and the
/// broker with this id has the earlier ones.
pub const SUCCESSOR: i32 = 10_003;

/// Tagged fields with one offset.
pub fn tag_offset(tag: i32, offset: i64) -> BTreeMap<i32, Bytes> {
    [(tag, Bytes::copy_from_slice(&offset.to_be_bytes()))].into()
}

/// The offset in a tagged field, if the field exists.
pub fn tagged_offset(fields: &BTreeMap<i32, Bytes>, tag: i32) -> Option<i64> {
    Some(i64::from_be_bytes(*fields.get(&tag)?.first_chunk()?))
}

fields! {
    ReplicaOffset {
        topic_id: Uuid,
        partition: i32,
        offset: i64,
    }

    ReadReplicaRequest {
        /// Partitions for `stored_to`. Their offsets are ignored.
        progress: Vec<ReplicaOffset>,
        /// The sender has received invalid records from these offsets on.
        suspects: Vec<ReplicaOffset>,
        /// Records to return.
        read: Option<ReplicaOffset>,
        /// Ignored. It tests whether large packets arrive.
        [tag 0] padding: Bytes,
    }

    AbortedTransaction {
        producer_id: i64,
        first_offset: i64,
        last_offset: i64,
        last_stable_offset: i64,
    }

    ReadReplicaResponse {
        error_code: i16,
        /// For each partition of `progress`: the records below this offset are committed, and durable
        /// on this node. −1 without a log.
        stored_to: Vec<i64>,
        /// This and the following fields answer `read`.
        records: Bytes,
        aborted: Vec<AbortedTransaction>,
        log_end: i64,
        purged_to: i64,
    }
}

api!(10_007, 0..=0, ReadReplicaRequest => ReadReplicaResponse);
