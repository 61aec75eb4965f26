//! How many replicas a partition needs in sync (decision 0006).

pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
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
