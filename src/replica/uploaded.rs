//! What replicas need of the bucket to serve uploaded records. The crate that reads it is above this one,
//! and attaches itself when the node starts.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use crate::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::ids::{Offset, TopicId, TopicPartition};
use klamm_base::metadata::uploads::ManifestSummary;
use klamm_storage::transaction_index::AbortedTxn;

/// Records of a partition that are to be found in the bucket.
#[derive(Clone, Debug)]
pub struct UploadedRange {
    pub partition: TopicPartition,
    pub topic_id: TopicId,
    pub manifest: ManifestSummary,
    pub offsets: Range<Offset>,
}

/// A read of whole batches from the start of a range on.
#[derive(Clone, Debug)]
pub struct UploadedRead {
    pub range: UploadedRange,
    pub max_bytes: usize,
    pub at_least_one_batch: bool,
}

pub enum Downloaded {
    /// `records` is empty if the first batch is too large.
    Records {
        records: Bytes,
        /// The aborted transactions that overlap the records, by first offset.
        aborted: Vec<AbortedTxn>,
    },
    /// A download is under way, or waits for memory. The signal is raised when it is worth asking again.
    NotYet,
    /// The log had no records from the requested offset up to this one.
    NoneBefore(Offset),
}

/// Never waits. A missing or damaged object is KAFKA_STORAGE_ERROR.
pub type ReadUploaded =
    dyn Fn(&UploadedRead, Option<&Arc<Signal>>) -> Result<Downloaded, ErrorCode> + Send + Sync;
