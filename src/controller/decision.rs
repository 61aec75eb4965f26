//! The result of a decision: records to write and the response to send after they are committed, or
//! an error for the whole request. Pure.

use kafka_protocol::protocol::StrBytes;

use klamm_base::ApiError;
use klamm_base::metadata::MetadataRecord;

/// Maximum number of records that one request may write atomically
/// (`QuorumController.MAX_RECORDS_PER_USER_OP`).
pub const MAX_RECORDS_PER_USER_OP: usize = 10_000;

#[derive(Debug, PartialEq)]
#[must_use]
pub struct Decision<T> {
    pub records: Vec<MetadataRecord>,
    pub response: T,
    /// Whether all records must be in one batch. True for user requests. The controller's own
    /// changes to many partitions may be split.
    pub atomic: bool,
}

impl<T> Decision<T> {
    /// A response without any change.
    pub fn reply(response: T) -> Self {
        Self {
            records: Vec::new(),
            response,
            atomic: true,
        }
    }

    pub fn atomic(records: Vec<MetadataRecord>, response: T) -> Self {
        Self {
            records,
            response,
            atomic: true,
        }
    }

    pub fn divisible(records: Vec<MetadataRecord>, response: T) -> Self {
        Self {
            records,
            response,
            atomic: false,
        }
    }
}

/// The error code and message fields of a response.
pub fn code_and_text<T>(outcome: &Result<T, ApiError>) -> (i16, Option<StrBytes>) {
    match outcome {
        Ok(_) => (0, None),
        Err(error) => (error.code.code(), error.text()),
    }
}
