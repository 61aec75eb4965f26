//! UpdateFeatures v0–2: changes the finalized feature levels of the cluster (KIP-584).
//!
//! - v1: downgrade types, `validate_only`
//! - v2: no results per feature
//!
//! The request's timeout is ignored, like in Kafka's controller.

use kafka_protocol::messages::{UpdateFeaturesRequest, UpdateFeaturesResponse};

use crate::api::deduplicate::deduplicate;
use crate::api::forward::{FORWARD_TIMEOUT_MS, mutate};
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_base::ApiError;

/// Far more than exist. Unknown features can be set to level 0, and each takes a record.
const FEATURES_MAX: usize = 100;

pub fn handle(cx: &Context, mut request: UpdateFeaturesRequest) -> Reply<UpdateFeaturesResponse> {
    let version = cx.version();
    let refused = |error: ApiError| {
        UpdateFeaturesResponse::default()
            .with_error_code(error.code.code())
            .with_error_message(error.text())
    };
    // An update may look at all partitions. As in Kafka, the last one of a feature counts.
    request.feature_updates.reverse();
    request.feature_updates = deduplicate(request.feature_updates, |it| it.feature.clone());
    request.feature_updates.reverse();
    if let Err(error) =
        ApiError::check_limit(request.feature_updates.len(), FEATURES_MAX, "features")
    {
        return Reply::Now(refused(error));
    }
    mutate(
        cx,
        FORWARD_TIMEOUT_MS,
        move |controller| async move { controller.update_features(request, version).await },
        move |decided| decided.unwrap_or_else(refused),
    )
}
