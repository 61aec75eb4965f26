//! How large the topics of a source are, as far as it tells.
//!
//! Invariant: a size is complete only if the source reports bytes for each partition that has offsets, and keeps no
//! records of the topic outside its log directories.

use std::collections::{HashMap, HashSet};

use super::source;
use crate::Client;
use crate::configs::ConfigEntry;
use crate::log_dirs::{Dir, dirs_of};
use crate::metadata::Topic;
use crate::offsets::OffsetSpec;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::tasks::join_all;

/// The configs with which Kafka, Confluent, Aiven and Redpanda keep records in a bucket.
const TIERED: [&str; 5] = [
    "remote.storage.enable",
    "confluent.tier.enable",
    "diskless.enable",
    "redpanda.remote.read",
    "redpanda.remote.write",
];

/// Of one replica of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size {
    /// The topic has at least this many.
    pub bytes: i64,
    pub is_complete: bool,
}

/// The largest replica of each partition in the log directories of a cluster.
#[derive(Default)]
pub struct Reported(HashMap<TopicPartition, i64>);

impl Reported {
    /// Empty unless all brokers answer. Redpanda denies a login with directories that are empty.
    pub async fn read(client: &Client, brokers: impl Iterator<Item = BrokerId>) -> Self {
        let dirs = all_dirs(client, brokers).await.unwrap_or_default();
        let mut largest = HashMap::new();
        for (partition, bytes) in dirs.iter().flat_map(Dir::replicas) {
            let known: &mut i64 = largest.entry(partition).or_default();
            *known = bytes.max(*known);
        }
        Self(largest)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn topics(&self) -> HashSet<&str> {
        self.0.keys().map(|it| &*it.topic).collect()
    }

    /// In the order of the topics, which must fit into one request about configs.
    pub async fn sizes(&self, source: &Client, topics: &[&Topic]) -> Vec<Size> {
        let names: Vec<&str> = topics.iter().map(|it| &*it.name).collect();
        // What the source does not answer leaves the sizes incomplete.
        let described = source.describe_topics(&names).await.unwrap_or_default();
        let starts = source::offsets(source, topics, OffsetSpec::Earliest).await;
        let ends = source::ends(source, topics).await;
        let [starts, ends] = [starts, ends].map(Result::unwrap_or_default);
        let size = |topic: &&Topic| {
            let is_empty = |number: i32| {
                let [start, end] = [&starts, &ends]
                    .map(|all| *all.get(&topic.name)?.get(usize::try_from(number).ok()?)?);
                start.is_some() && start == end
            };
            let mut size = self.on_disks(&topic.name, topic.partitions.len() as i32, is_empty);
            let configs = described.get(&topic.name).and_then(|it| it.as_deref().ok());
            size.is_complete &= configs.is_some_and(|it| !is_tiered(it));
            size
        };
        topics.iter().map(size).collect()
    }

    fn on_disks(&self, topic: &str, partitions: i32, is_empty: impl Fn(i32) -> bool) -> Size {
        let mut size = Size {
            bytes: 0,
            is_complete: true,
        };
        for number in 0..partitions {
            let reported = self.0.get(&TopicPartition::new(topic, number));
            let bytes = reported.copied().unwrap_or(0);
            size.bytes = size.bytes.saturating_add(bytes);
            size.is_complete &= bytes > 0 || is_empty(number);
        }
        size
    }
}

fn is_tiered(configs: &[ConfigEntry]) -> bool {
    let is_on = |it: &ConfigEntry| {
        it.value
            .as_deref()
            .is_some_and(|it| it.eq_ignore_ascii_case("true"))
    };
    configs
        .iter()
        .any(|it| TIERED.contains(&&*it.name) && is_on(it))
}

/// `None` unless all brokers answer.
pub async fn all_dirs(
    client: &Client,
    brokers: impl Iterator<Item = BrokerId>,
) -> Option<Vec<Dir>> {
    let answers = join_all(brokers.map(|id| dirs_of(client, id, None))).await;
    let answers: Vec<Vec<Dir>> = answers.into_iter().collect::<Result<_, _>>().ok()?;
    Some(answers.into_iter().flatten().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_with_offsets_but_without_bytes_has_an_unknown_size() {
        let replicas =
            [(0, 500), (1, 0)].map(|(number, bytes)| (TopicPartition::new("t", number), bytes));
        let reported = Reported(replicas.into());
        for (empty, is_complete) in [(&[1, 2][..], true), (&[1], false), (&[2], false)] {
            let expected = Size {
                bytes: 500,
                is_complete,
            };
            assert_eq!(
                reported.on_disks("t", 3, |it| empty.contains(&it)),
                expected,
                "{empty:?}"
            );
        }
    }
}
