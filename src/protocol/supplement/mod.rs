//! Message versions of Kafka 4.4.0 that the kafka-protocol crate lacks, or has only for the request
//! or the response:
//!
//! | message | version | change |
//! |---|---|---|
//! | ListOffsets | 11 | timestamp −6, the earliest offset that waits for upload (KIP-1023); encoded
//! like v10 |
//! | OffsetCommit request | 10 | topic ids instead of names (KIP-848) |
//! | OffsetFetch request | 10 | topic ids instead of names (KIP-848) |
//! | ApiVersions | 5 | the cluster and node that the client expects (KIP-1242); response encoded like v4 |
//! | TxnOffsetCommit | 6 | topic ids instead of names (KIP-1319) |
//! | DeleteGroups | 3 | `ErrorMessage` of a group; request encoded like v2 |
//! | WriteTxnMarkers | 2 | `TransactionVersion` of a marker (KIP-1228); response encoded like v1 |
//! | DescribeLogDirs | 5 | `IsCordoned` of a directory (KIP-1066) |
//!
//! All these versions are flexible (KIP-482): lengths are varints plus one, and structs end with
//! tagged fields.
//!
//! Invariant: a reader never reserves memory for more elements than there are bytes left.

mod api_versions;
mod delete_groups;
mod describe_log_dirs;
mod offset_commit;
mod offset_fetch;
mod same_bytes;
#[cfg(test)]
mod tests;
mod txn_offset_commit;
mod write_txn_markers;

pub use api_versions::ApiVersionsRequest;
pub use delete_groups::DeleteGroupsResponse;
pub use describe_log_dirs::{CompactionLag, DescribeLogDirsResponse, FullDisk};
pub use txn_offset_commit::{TxnOffsetCommitRequest, TxnOffsetCommitResponse};
pub use write_txn_markers::WriteTxnMarkersRequest;
