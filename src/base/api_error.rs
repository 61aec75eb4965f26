//! Why a request is refused, as a response says it.

use kafka_protocol::protocol::StrBytes;

use crate::ErrorCode;
use crate::config::Refused;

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

impl From<Refused> for ApiError {
    fn from(refused: Refused) -> Self {
        Self::new(refused.code, refused.message)
    }
}
