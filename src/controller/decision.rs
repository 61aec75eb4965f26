//! The result of a decision: records to write and the response to send after they are committed, or
//! an error for the whole request.

use kafka_protocol::protocol::StrBytes;

use crate::base::ErrorCode;
use crate::metadata::MetadataRecord;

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

/// An error code and message for a response. Without a message, clients show their own text for the
/// code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{code:?}: {}", message.as_deref().unwrap_or_default())]
pub struct ApiError {
    pub code: ErrorCode,
    pub message: Option<String>,
}

impl ApiError {
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self {
            code,
            message: Some(message.into()),
        }
    }

    /// The message as a response field.
    pub fn text(&self) -> Option<StrBytes> {
        self.message.clone().map(StrBytes::from_string)
    }

    pub fn too_many_records() -> Self {
        Self::new(
            ErrorCode::PolicyViolation,
            "Unable to perform excessively large batch operation.",
        )
    }

    /// Rejects a request that has more of `what` than `max`, with Kafka's code for too large changes.
    pub fn check_limit(count: usize, max: usize, what: &str) -> Result<(), Self> {
        if count <= max {
            return Ok(());
        }
        let message = format!("The request exceeds the limit of {max} {what}. Split it.");
        Err(Self::new(ErrorCode::PolicyViolation, message))
    }
}

impl From<ErrorCode> for ApiError {
    fn from(code: ErrorCode) -> Self {
        Self {
            code,
            message: None,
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
