//! The configs that need a level of `klamm.version`. Pure.

use klamm_base::config::topic::DELIVERY_DELAY_MAX;
use klamm_base::metadata::MetadataImage;
use klamm_base::{ApiError, ErrorCode};

const CONFIGS_OF_LEVEL_3: [&str; 2] = [DELIVERY_DELAY_MAX, "share.delivery.order"];

/// Refuses the configs that a leader of an earlier release would ignore.
pub(crate) fn check_level<'a>(
    draft: &MetadataImage,
    mut names: impl Iterator<Item = &'a str>,
) -> Result<(), ApiError> {
    match names.find(|name| CONFIGS_OF_LEVEL_3.contains(name)) {
        Some(name) if draft.klamm_version() < 3 => Err(ApiError::new(
            ErrorCode::InvalidConfig,
            format!("{name} needs level 3 of klamm.version. Upgrade all nodes first."),
        )),
        _ => Ok(()),
    }
}
