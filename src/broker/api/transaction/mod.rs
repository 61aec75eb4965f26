//! APIs for transactions. Each request goes to the shard that coordinates its transactional id. The
//! coordinator puts it into the shard's mailbox before the connection's next request is handled, so
//! the order is kept.
//!
//! Exceptions: a request that needs a new producer id is put into the mailbox again after the id
//! was allocated, after later requests. So is the first InitProducerId after the load of a shard, whose
//! epoch is compared with the partitions. TxnOffsetCommit goes to two coordinators in sequence, and
//! the connection's next request waits for both.
//!
//! Old client versions do not know PRODUCER_FENCED and get INVALID_PRODUCER_EPOCH instead
//! (KIP-588).

pub mod add_offsets_to_txn;
pub mod add_partitions_to_txn;
pub mod compare_transactions;
pub mod describe_transactions;
pub mod end_txn;
pub mod init_producer_id;
pub mod list_transactions;
pub mod txn_offset_commit;
pub mod write_txn_markers;

use klamm_base::ErrorCode;

/// The error code for a client whose API has PRODUCER_FENCED since version `since`.
fn fenced_since(since: i16, version: i16, code: ErrorCode) -> ErrorCode {
    if version < since && code == ErrorCode::ProducerFenced {
        ErrorCode::InvalidProducerEpoch
    } else {
        code
    }
}
