//! APIs that work only while their feature is on.

use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;

/// In a cluster that an older version has created, new features are off.
pub fn require_feature(image: &MetadataImage, feature: &str) -> Result<(), ApiError> {
    if image.feature_level(feature) > 0 {
        return Ok(());
    }
    let message = format!(
        "The feature {feature} is off in this cluster. `klamm cluster features --upgrade` turns it on."
    );
    Err(ApiError::new(ErrorCode::UnsupportedVersion, message))
}
