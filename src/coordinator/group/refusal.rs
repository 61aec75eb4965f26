//! Errors with a message, which the protocols after the classic one return. Pure.

use klamm_base::ApiError;
use klamm_base::ErrorCode;

pub fn refuse<T>(code: ErrorCode, message: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(code, message))
}

/// INVALID_REQUEST unless the condition holds.
pub fn require(condition: bool, message: &str) -> Result<(), ApiError> {
    match condition {
        true => Ok(()),
        false => refuse(ErrorCode::InvalidRequest, message),
    }
}

pub fn require_ids(group: &str, member: &str, rack: Option<&str>) -> Result<(), ApiError> {
    require(!member.trim().is_empty(), "MemberId can't be empty.")?;
    require(!group.trim().is_empty(), "GroupId can't be empty.")?;
    require(
        rack.is_none_or(|rack| !rack.trim().is_empty()),
        "RackId can't be empty.",
    )
}

pub fn too_large<T>() -> Result<T, ApiError> {
    let message = "The member's data is larger than max.message.bytes of __consumer_offsets.";
    refuse(ErrorCode::InvalidRequest, message)
}
