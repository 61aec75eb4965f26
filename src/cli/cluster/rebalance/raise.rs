//! The last steps of `klamm cluster rebalance --raise`. Scripts rely on its exit code, so each step
//! fails if it is incomplete.

use std::collections::{BTreeMap, BTreeSet};

use crate::error::{CliError, Result};
use crate::moves::{is_one_by_default, require_two};
use klamm_base::config::replicas::{MIN_INSYNC_REPLICAS, SAFE_REPLICAS};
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
        "other moves were under way or cancelled, or replicas were not in sync; running the command again makes a new plan",
    ))
}

/// Sets `min.insync.replicas=2` for the topics with enough replicas, and stores their names in `set`.
/// Fails if one of them may still have the default of 1. Only for clusters that do not derive the value.
pub async fn set_min_isr(
    client: &Client,
    topics: &BTreeMap<String, Topic>,
    set: &mut Vec<String>,
) -> Result {
    let has_replicas = |it: &&Topic| {
        !it.internal
            && it
                .partitions
                .iter()
                .all(|p| p.replicas.len() >= SAFE_REPLICAS)
    };
    let raised = topics.values().filter(has_replicas);
    let mut lacking: BTreeSet<&str> = raised.map(|it| it.name.as_str()).collect();
    let values = client
        .describe_key(MIN_INSYNC_REPLICAS, lacking.iter().copied())
        .await?;
    lacking.retain(|name| values.get(*name).is_none_or(is_one_by_default));
    let mut in_sync = lacking.clone();
    in_sync.retain(|name| {
        topics[*name]
            .partitions
            .iter()
            .all(|p| p.isr.len() >= SAFE_REPLICAS)
    });
    *set = require_two(client, &in_sync).await?;
    for name in set.iter() {
        lacking.remove(name.as_str());
    }
    let Some(first) = lacking.first() else {
        return Ok(());
    };
    Err(CliError::failed_with_tip(
        format!(
            "could not set {MIN_INSYNC_REPLICAS}=2 for {}, for example {first}",
            plural(lacking.len() as i64, "topic")
        ),
        "this needs the right alter-configs on the topics, and three replicas in sync; run the command again then",
    ))
}
