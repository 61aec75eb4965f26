//! Lets a request wait for the leadership transfers that it has begun. In Kafka, the leader has changed when the
//! response arrives.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use crate::Broker;
use klamm_base::metadata::MetadataImage;

/// A leadership transfer that takes longer has no successor that keeps up. It continues after the response.
const TIMEOUT: Duration = Duration::from_secs(5);

/// Call it after the controller has decided. Returns the metadata when `is_waiting` has become false, or the
/// time is over.
pub(super) async fn settled(
    broker: &Broker,
    request_timeout: Duration,
    is_waiting: impl Fn(&MetadataImage) -> bool,
) -> Arc<MetadataImage> {
    let settling = async {
        broker.catch_up().await;
        broker.metadata.wait_until(|image| !is_waiting(image)).await
    };
    // The rest of the time is for the decision and the response.
    let settled = timeout(TIMEOUT.min(request_timeout / 2), settling).await;
    settled.unwrap_or_else(|_| Arc::clone(&broker.metadata.image()))
}
