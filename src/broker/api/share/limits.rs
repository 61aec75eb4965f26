//! Limits for the lists in a request. They are checked before any lock is taken.

use std::collections::HashSet;

use kafka_protocol::messages::share_fetch_request::{FetchTopic, ForgottenTopic};

use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::metadata::MetadataImage;
use klamm_coordinator::group::refusal::refuse;
use klamm_protocol::share::ShareTopic;

/// Partitions that a request may name in addition to all existing ones. They may have been deleted.
const UNKNOWN_PARTITIONS_MAX: usize = 20_000;
/// The same for the topics of a subscription.
const UNKNOWN_TOPICS_MAX: usize = 1000;

pub fn check_partitions(
    image: &MetadataImage,
    topics: &[FetchTopic],
    forgotten: &[ForgottenTopic],
) -> Result<(), ApiError> {
    let count = FetchTopic::each(topics)
        .count()
        .max(ForgottenTopic::each(forgotten).count());
    let existing = image.topics().partition_count();
    check_count(count, existing, UNKNOWN_PARTITIONS_MAX, "partitions")?;
    // Each entry costs a pass over all incomplete records of its partition.
    let mut seen = HashSet::new();
    for (topic, part) in FetchTopic::each(topics) {
        let number = part.partition_index;
        if !part.acknowledgement_batches.is_empty() && !seen.insert((topic, number)) {
            let message = format!(
                "Partition {number} of a topic has two lists of acknowledgements. The limit is one list."
            );
            return refuse(ErrorCode::InvalidRequest, message);
        }
    }
    Ok(())
}

pub fn check_subscription(image: &MetadataImage, topics: usize) -> Result<(), ApiError> {
    check_count(topics, image.topics().len(), UNKNOWN_TOPICS_MAX, "topics")
}

fn check_count(count: usize, existing: usize, more: usize, what: &str) -> Result<(), ApiError> {
    if count <= existing + more {
        return Ok(());
    }
    let message =
        format!("The request lists {count} {what}. The limit is {more} more than the cluster has.");
    refuse(ErrorCode::InvalidRequest, message)
}
