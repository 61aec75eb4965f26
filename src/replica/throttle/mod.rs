//! Limits the rate at which replicas that are not in sync are copied (decision 0033). Pure.
//!
//! A node has one [`Throttles`] for what it sends as a leader, and one for what it receives as a
//! follower. Each end of a stream queues its throttled partitions in [`Lines`]. The first partition of a
//! line gets the next [`Permit`], which permits one read.
//!
//! Invariants:
//! - a throttled partition stays in its stream and reports its progress. Only its records wait
//! - a read is charged with its real size afterwards, so a large batch delays the next permits
//! - permits are due in the order in which they were requested, so all streams get their share

mod lines;
mod pacer;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, Release};

pub use self::lines::Lines;
use self::pacer::Pacer;
pub use self::pacer::Permit;
use klamm_base::metrics::replication::ThrottleGauges;
use klamm_base::time::Mono;

/// The maximum bytes of a partition in the confirmation of a follower that waits for its permit. The leader then
/// sends only records that no throttle applies to.
pub const NO_PERMIT: i32 = -1;

/// The two limits of one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// `leader.replication.throttled.rate` or `follower.replication.throttled.rate`.
    Listed,
    /// `reassignment.throttled.rate`.
    Reassignment,
}

/// Why a replica may be throttled while it is not in sync.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Marks {
    /// The topic lists this node's replica as throttled, in its current role.
    pub is_listed: bool,
    /// A reassignment adds the follower.
    pub is_added: bool,
}

/// The limits of a node in one direction.
#[derive(Debug, Default)]
pub struct Throttles {
    /// By [`Limit`].
    pacers: [Arc<Pacer>; 2],
    /// Counts the changes of the rates.
    version: AtomicU64,
    reassigned_bytes: AtomicU64,
}

impl Throttles {
    /// Sets the rates in bytes per second. `i64::MAX` and `None` are unlimited.
    pub fn set_rates(&self, listed: i64, reassignment: Option<i64>, now: Mono) {
        for (pacer, rate) in self.pacers.iter().zip([Some(listed), reassignment]) {
            if pacer.set_rate(rate.filter(|rate| *rate != i64::MAX), now) {
                self.version.fetch_add(1, Release);
            }
        }
    }

    /// Kafka's keys take precedence: an operator has set them for this replica.
    pub fn limit_of(&self, marks: Marks) -> Option<Limit> {
        let applies = |limit| self.pacer(limit).is_limited();
        if marks.is_listed && applies(Limit::Listed) {
            return Some(Limit::Listed);
        }
        (marks.is_added && applies(Limit::Reassignment)).then_some(Limit::Reassignment)
    }

    /// Counts copied records, and charges them to `limit`.
    pub fn count(&self, marks: Marks, limit: Option<Limit>, bytes: usize) {
        if marks.is_added {
            self.reassigned_bytes.fetch_add(bytes as u64, Relaxed);
        }
        if let Some(limit) = limit {
            self.pacer(limit).charge(bytes);
        }
    }

    pub fn gauges(&self, now: Mono) -> ThrottleGauges {
        ThrottleGauges {
            byte_rate: self.pacers.iter().map(|it| it.recent_rate(now)).sum(),
            reassigned_bytes: self.reassigned_bytes.load(Relaxed),
        }
    }

    fn pacer(&self, limit: Limit) -> &Arc<Pacer> {
        &self.pacers[limit as usize]
    }
}
