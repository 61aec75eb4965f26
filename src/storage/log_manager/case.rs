//! Log directories on file systems that ignore case, where `Orders-0` and `orders-0` are one directory.
//!
//! Invariant: a node with such a log directory creates no second log with the same name in another
//! case, and moves no log of such a pair there.

use std::collections::BTreeMap;

use super::LogManager;
use klamm_base::ids::TopicPartition;
use klamm_base::topic_name::other_spellings;

impl LogManager {
    /// Whether the file system of any log directory ignores case.
    pub fn ignores_case(&self) -> bool {
        self.directories().any(|it| it.ignores_case())
    }
}

/// The keys of `logs` that differ from `log` only in case.
pub(super) fn in_other_case<V>(
    logs: &BTreeMap<TopicPartition, V>,
    log: &TopicPartition,
) -> Vec<TopicPartition> {
    let first_from =
        |from: &str| Some(&*logs.range(TopicPartition::new(from, 0)..).next()?.0.topic);
    other_spellings(&log.topic, first_from)
        .into_iter()
        .map(|topic| TopicPartition::new(topic, log.partition))
        .filter(|other| logs.contains_key(other))
        .collect()
}
