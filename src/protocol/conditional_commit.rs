//! An OffsetCommit that applies only if nobody else has committed since its sender has looked.

use bytes::Bytes;

use klamm_base::ErrorCode;
use klamm_base::ids::Offset;

/// The tagged field of a partition in the request. It has an [`expectation`].
pub const EXPECTED_TAG: i32 = 10_000;

/// The error of a partition whose committed offset is not the expected one.
pub const CHANGED_MEANWHILE: ErrorCode = ErrorCode::InvalidUpdateVersion;

/// Encodes a committed offset with its metadata, or that there is none.
pub fn expectation(committed: Option<(Offset, &str)>) -> Bytes {
    committed.map_or_else(Bytes::new, |(offset, metadata)| {
        [&offset.to_be_bytes(), metadata.as_bytes()].concat().into()
    })
}
