//! The order in which elections rank the logs of a partition.
//!
//! The order alone proves nothing: a leader may commit the records of an earlier epoch without writing
//! one of its own. The controller therefore ranks only logs that have every committed record, if it knows one.

use std::cmp::Ordering;

use crate::ids::{LeaderEpoch, Offset};

/// Where the log of a replica ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogEnd {
    /// The epoch of the last record; negative without records.
    pub last_epoch: LeaderEpoch,
    pub offset: Offset,
    pub is_damaged: bool,
}

impl LogEnd {
    /// The best of these logs. Among equal ones, the first.
    pub fn best<T>(logs: impl IntoIterator<Item = (T, Self)>) -> Option<(T, Self)> {
        logs.into_iter()
            .reduce(|best, next| match next.1.rank(best.1) {
                Ordering::Greater => next,
                _ => best,
            })
    }

    fn rank(self, other: Self) -> Ordering {
        // Retention may have deleted all records of a log, and their epoch with them.
        let by_epoch = match self.last_epoch.min(other.last_epoch) {
            ..0 => Ordering::Equal,
            _ => self.last_epoch.cmp(&other.last_epoch),
        };
        by_epoch
            .then(self.offset.cmp(&other.offset))
            .then(other.is_damaged.cmp(&self.is_damaged))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn later_epoch_wins_then_longer_log_then_undamaged_one() {
        for (logs, expected) in [
            ([(1, 900, false), (2, 100, false)], 1),
            ([(2, 100, false), (2, 101, true)], 1),
            ([(2, 100, true), (2, 100, false)], 1),
            ([(2, 100, false), (2, 100, false)], 0),
            ([(-1, 0, false), (0, 1, false)], 1),
            ([(3, 400, false), (-1, 500, false)], 1),
        ] {
            let ends = logs.map(|(last_epoch, offset, is_damaged)| LogEnd {
                last_epoch,
                offset,
                is_damaged,
            });
            let best = LogEnd::best(ends.into_iter().enumerate()).unwrap();
            assert_eq!(best.0, expected, "{logs:?}");
        }
    }
}
