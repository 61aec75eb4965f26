//! The last step of `klamm cluster rebalance --raise`. Scripts rely on its exit code, so it fails if
//! the result is incomplete.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::{CliError, Result};
use klamm_base::ids::TopicPartition;
use klamm_client::Client;
use klamm_client::metadata::Topic;
use klamm_client::moves::Planned;
use klamm_client::words::plural;

/// Fails if a partition has fewer than `least` replicas, and gets none from `moves`.
pub async fn check_replicas(
    client: &Client,
    topics: &BTreeMap<String, Topic>,
    least: usize,
    moves: &[Planned],
) -> Result {
    let ongoing = client.retrying(|| client.reassignments()).await?;
    let moved: BTreeSet<TopicPartition> = moves.iter().map(Planned::name).collect();
    let mut short = Vec::new();
    for topic in topics.values().filter(|topic| !topic.internal) {
        for p in &topic.partitions {
            let name = TopicPartition::new(topic.name.as_str(), p.partition);
            // Other moves may still be cancelled.
            let changing = ongoing
                .get(&name)
                .map_or(0, |it| it.adding.len().max(it.removing.len()));
            if p.replicas.len() < least + changing && !moved.contains(&name) {
                short.push(name);
            }
        }
    }
    let Some(first) = short.first() else {
        return Ok(());
    };
    Err(CliError::failed_with_tip(
        format!(
            "{} did not get {least} replicas, for example {first}",
            plural(short.len() as i64, "partition")
        ),
        "other reassignments were in progress or cancelled, or replicas were not in sync; running the command again makes a new plan",
    ))
}
