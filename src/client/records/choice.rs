//! Selects the partitions that `klamm consume` reads. Pure.

use std::collections::BTreeSet;

use crate::watch::PartitionCounts;
use klamm_base::ids::TopicPartition;

#[derive(Clone, Debug, Default)]
pub struct Choice {
    /// `None`: all partitions, also for a key. Clients have different partitioners, and topics grow.
    pub partitions: Option<BTreeSet<i32>>,
}

impl Choice {
    /// The partitions to read of a topic that has `count`, or the first that does not exist.
    pub fn of_topic(&self, topic: &str, count: i32) -> Result<Vec<TopicPartition>, i32> {
        let numbers: Vec<i32> = match &self.partitions {
            Some(wanted) => match wanted.iter().find(|partition| **partition >= count) {
                Some(missing) => return Err(*missing),
                None => wanted.iter().copied().collect(),
            },
            None => (0..count).collect(),
        };
        let named = numbers
            .into_iter()
            .map(|partition| TopicPartition::new(topic, partition));
        Ok(named.collect())
    }

    /// The partitions to read after partitions were added to topics.
    pub fn of_grown(&self, counts: &PartitionCounts) -> Vec<TopicPartition> {
        let each = counts
            .iter()
            .map(|(topic, count)| self.of_topic(topic, *count).unwrap_or_default());
        each.flatten().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_partitions_are_read_unless_some_are_named() {
        assert_eq!(
            Choice::default().of_topic("t", 12).map(|all| all.len()),
            Ok(12)
        );
        let named = Choice {
            partitions: Some([0, 2].into()),
        };
        assert_eq!(named.of_topic("t", 3).map(|all| all.len()), Ok(2));
        assert_eq!(named.of_topic("t", 2), Err(2));
    }
}
