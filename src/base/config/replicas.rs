//! The defaults of `default.replication.factor` and `min.insync.replicas`, which follow from the size
//! of the cluster and from the replicas of a partition (decision 0006).
//!
//! They are never stored. A tool that deletes undeclared keys therefore cannot remove them.

use super::agreed::NodeValues;
use super::def::BROKER;
use super::settings::{Agreed, Settings, Source};

pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
const REPLICATION_FACTOR: &str = "default.replication.factor";
/// With this many replicas, a partition loses neither records nor availability with one broker.
pub const SAFE_REPLICAS: usize = 3;

/// `min.insync.replicas` of a topic.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MinIsr {
    /// No user has chosen a value: 2 from three replicas on, otherwise 1.
    Derived,
    Set(i32),
}

impl MinIsr {
    /// The value for a partition with this number of replicas, as DescribeConfigs shows it.
    pub fn value(self, replicas: usize) -> usize {
        match self {
            MinIsr::Derived if replicas >= SAFE_REPLICAS => 2,
            MinIsr::Derived => 1,
            MinIsr::Set(value) => value.max(1) as usize,
        }
    }

    /// The in-sync replicas that such a partition needs to commit records: never more than it has
    /// (`Partition.effectiveMinIsr`). Replicas that a reassignment adds do not count.
    pub fn required(self, replicas: usize) -> usize {
        self.value(replicas).min(replicas).max(1)
    }

    /// Whether some number of replicas needs fewer in sync with this value than with `other`.
    pub fn is_weaker_than(self, other: MinIsr) -> bool {
        let mut counts = [SAFE_REPLICAS - 1, usize::MAX].into_iter();
        counts.any(|replicas| self.required(replicas) < other.required(replicas))
    }
}

impl Settings {
    /// These settings with the number of replicas for new topics in a cluster of `brokers`. From three
    /// on it is 3, unless all nodes are configured with fewer, or one with more. Call it after
    /// [`Settings::agree`].
    pub fn with_replication_factor(mut self, brokers: usize) -> Settings {
        let mut factor = self.replication_factor();
        if brokers >= SAFE_REPLICAS && !self.is_set_by_all(REPLICATION_FACTOR) {
            factor = factor.max(SAFE_REPLICAS);
        }
        let (value, source) = (factor.to_string(), Source::Default);
        if factor != self.replication_factor() {
            let value = value.clone();
            self.agreed
                .insert(REPLICATION_FACTOR, Agreed { value, source });
        }
        self.derived.insert(REPLICATION_FACTOR, value);
        self
    }

    /// These settings with the cluster's `min.insync.replicas`, which is derived unless a user has
    /// chosen it. Call it after [`Settings::with_replication_factor`].
    ///
    /// `nodes` must have the published values, also for this node. A leader that applied a lower
    /// value before the controller would commit records that an eligible leader replica lacks.
    pub fn with_min_isr(mut self, nodes: &[NodeValues]) -> Settings {
        self.agreed.remove(MIN_INSYNC_REPLICAS);
        let key = BROKER.find(MIN_INSYNC_REPLICAS).expect("a broker key");
        match self.chosen(MIN_INSYNC_REPLICAS, nodes) {
            Some(chosen) if self.own_text(key) == Some(&chosen.value) => {}
            Some(chosen) => {
                self.agreed.insert(MIN_INSYNC_REPLICAS, chosen);
            }
            None => {
                let of_new_topics = MinIsr::Derived.value(self.replication_factor());
                self.derived
                    .insert(MIN_INSYNC_REPLICAS, of_new_topics.to_string());
            }
        }
        self
    }

    pub(super) fn derives_min_isr(&self) -> bool {
        self.derived.contains_key(MIN_INSYNC_REPLICAS)
    }

    fn replication_factor(&self) -> usize {
        let text = BROKER
            .find(REPLICATION_FACTOR)
            .and_then(|key| self.text(key));
        text.and_then(|text| text.parse().ok()).unwrap_or(1)
    }
}

#[cfg(test)]
mod tests {
    use super::MinIsr::{Derived, Set};

    #[test]
    fn derived_minimum_lets_one_replica_fail() {
        assert_eq!([1, 2, 3, 5].map(|n| Derived.required(n)), [1, 1, 2, 2]);
        assert_eq!([1, 2, 3, 5].map(|n| Set(3).required(n)), [1, 2, 3, 3]);
    }

    #[test]
    fn minimum_is_weaker_if_it_is_for_any_number_of_replicas() {
        for (weak, strong) in [(Set(1), Derived), (Derived, Set(2)), (Set(3), Set(4))] {
            assert!(weak.is_weaker_than(strong) && !strong.is_weaker_than(weak));
        }
    }
}
