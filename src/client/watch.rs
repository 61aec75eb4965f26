//! Watches the topics that a consumer reads for partitions, and for topics that match a pattern,
//! which are added later.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cluster::{Client, Topics};
use super::name::NameOrPattern;
use klamm_base::own_topics;
use klamm_network::connection::ClientError;

/// Time between two looks.
const INTERVAL: Duration = Duration::from_secs(5);

/// Number of partitions by topic.
pub type PartitionCounts = BTreeMap<String, i32>;

/// Reports added partitions. Stops when it is dropped.
pub struct TopicWatch {
    grown: mpsc::Receiver<PartitionCounts>,
    _task: JoinSet<()>,
}

impl TopicWatch {
    /// `known` is what the consumer has read of these topics so far.
    pub fn new(client: Arc<Client>, topics: Vec<NameOrPattern>, known: PartitionCounts) -> Self {
        let (sender, grown) = mpsc::channel(1);
        let mut task = JoinSet::new();
        task.spawn(watch(client, topics, known, sender));
        Self { grown, _task: task }
    }

    /// Waits until there are more partitions than before, and returns how many there are now. May be
    /// dropped while it waits and called again.
    pub async fn grown(&mut self) -> PartitionCounts {
        match self.grown.recv().await {
            Some(counts) => counts,
            None => std::future::pending().await,
        }
    }
}

async fn watch(
    client: Arc<Client>,
    topics: Vec<NameOrPattern>,
    mut known: PartitionCounts,
    grown: mpsc::Sender<PartitionCounts>,
) {
    loop {
        sleep(INTERVAL).await;
        // A cluster that does not answer is the consumer's to report.
        let Ok(counts) = client.partition_counts(&topics).await else {
            continue;
        };
        if merge(&mut known, counts) && grown.send(known.clone()).await.is_err() {
            return;
        }
    }
}

/// Adds partitions that are new; whether there were any. Topics that were deleted stay: their
/// consumer finds out by itself.
fn merge(known: &mut PartitionCounts, now: PartitionCounts) -> bool {
    let mut grown = false;
    for (topic, count) in now {
        let before = known.entry(topic).or_default();
        grown |= count > *before;
        *before = count.max(*before);
    }
    grown
}

impl Client {
    /// The chosen topics that exist. Patterns leave out the cluster's own topics.
    pub async fn partition_counts(
        &self,
        topics: &[NameOrPattern],
    ) -> Result<PartitionCounts, ClientError> {
        let names: Vec<&str> = topics.iter().map(NameOrPattern::text).collect();
        let asked = match topics.iter().any(NameOrPattern::is_pattern) {
            true => Topics::All,
            false => Topics::Named(&names),
        };
        let metadata = self.metadata(asked, false).await?;
        let is_chosen = |name: &str, internal: bool| {
            let is_own = internal || own_topics::is_own(name, own_topics::SCHEMAS);
            let mut matching = topics.iter().filter(|topic| topic.matches(name));
            matching.any(|topic| !is_own || !topic.is_pattern())
        };
        let existing = metadata
            .topics
            .into_values()
            .filter(|topic| !topic.partitions.is_empty() && is_chosen(&topic.name, topic.internal));
        Ok(existing
            .map(|topic| (topic.name, topic.partitions.len() as i32))
            .collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_additions_are_reported() {
        let counts = |of: &[(&str, i32)]| -> PartitionCounts {
            of.iter()
                .map(|(name, count)| ((*name).to_owned(), *count))
                .collect()
        };
        let mut known = counts(&[("a", 1), ("b", 2)]);
        assert!(!merge(&mut known, counts(&[("a", 1)])), "b was deleted");
        assert!(merge(&mut known, counts(&[("a", 3), ("b", 2)])));
        assert!(merge(&mut known, counts(&[("c", 1)])));
        assert_eq!(known, counts(&[("a", 3), ("b", 2), ("c", 1)]));
    }
}
