//! Keeps clients from changing what a link copies.

use klamm_base::config::mirror::read_only_message;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

pub(crate) fn check_no_mirror(draft: &MetadataImage, topic: &str) -> Result<(), ApiError> {
    draft.active_mirror(topic).map_or(Ok(()), |mirror| {
        let message = read_only_message(topic, &mirror.link);
        Err(ApiError::new(ErrorCode::PolicyViolation, message))
    })
}
