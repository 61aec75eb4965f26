//! The number of records that were written over time.
//!
//! It is computed from the time indexes of the logs when a caller asks. So a chart has a past without any
//! sampling in the background, and is the same at every node.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::json;

use crate::state::Console;
use crate::topics::{is_own, partitions_of};
use klamm_base::ids::{Offset, TimestampMs, TopicPartition};
use klamm_client::Client;
use klamm_client::bounds::known_bounds;
use klamm_client::cluster::Topics;
use klamm_client::offsets::{IsolationLevel, OffsetSpec};
use klamm_web::{Error, Request, Response, response};

const LONGEST_SPAN_MS: i64 = 31 * 86_400_000;
const FEWEST_STEPS: usize = 6;
const MOST_STEPS: usize = 60;
/// With many busy partitions a chart gets fewer steps, so that it needs about this many lookups.
const LOOKUPS: usize = 6000;

/// The counts of the last `span` milliseconds, oldest first. Without `topic`, of all but internal topics.
pub async fn get(console: Arc<Console>, request: Request) -> Result<Response, Error> {
    let span = request.number("span")?.unwrap_or(3_600_000);
    if !(60_000..=LONGEST_SPAN_MS).contains(&span) {
        return Err(Error::new(
            400,
            "the span must be between a minute and 31 days",
        ));
    }
    let lent = request.caller.lend_client();
    let client = &*lent.client;
    let mut partitions = Vec::new();
    if let Some(name) = request.query("topic") {
        partitions = partitions_of(&client.topic(&name, false).await?);
    } else {
        for topic in client.metadata(Topics::All, false).await?.topics.values() {
            if !is_own(console.node.broker(), &topic.name) {
                partitions.extend(partitions_of(topic));
            }
        }
    }
    let asked = partitions.len();
    let bounds = known_bounds(client, partitions).await?.into_iter();
    let offline = asked - bounds.len();
    let filled = bounds.filter(|(_, it)| it.latest > it.earliest);
    let mut ends = filled
        .map(|(partition, it)| (partition, it.latest))
        .collect();

    let start = console.now() - span;
    let mut before = count_since(client, &mut ends, start).await?;
    let steps = (LOOKUPS / ends.len().max(1)).clamp(FEWEST_STEPS, MOST_STEPS) as i64;
    let mut counts = Vec::new();
    for step in 1..=steps {
        let after = count_since(client, &mut ends, start + span * step / steps).await?;
        counts.push((before - after).max(0));
        before = after;
    }
    Ok(response::json(
        &json!({ "start": start, "step": span / steps, "counts": counts, "offline": offline }),
    ))
}

/// Counts the offsets from a time to the ends. Removes the partitions that have none.
async fn count_since(
    client: &Client,
    ends: &mut BTreeMap<TopicPartition, Offset>,
    time: TimestampMs,
) -> Result<i64, Error> {
    if ends.is_empty() {
        return Ok(0);
    }
    let wanted = ends
        .keys()
        .map(|it| (it.clone(), OffsetSpec::Timestamp(time)))
        .collect();
    let found = client
        .list_offsets(wanted, IsolationLevel::ReadUncommitted)
        .await?;
    let mut count = 0;
    ends.retain(|partition, end| {
        let first = found.get(partition).and_then(|it| it.ok());
        let first = first.filter(|it| (0..*end).contains(&it.offset));
        count += first.map_or(0, |it| *end - it.offset);
        first.is_some()
    });
    Ok(count)
}
