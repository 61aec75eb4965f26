//! The partitions of one stream that wait for a permit, in one line for each limit.
//!
//! Invariants: a partition is in at most one line. A line requests one permit at a time, so the cost of
//! waiting does not depend on its length.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Acquire;
use std::time::Duration;

use super::{Limit, Permit, Throttles};
use klamm_base::time::Mono;

/// Longest time without a look at the rates: they can change, and other streams return bytes.
const LONGEST_WAIT: Duration = Duration::from_millis(100);
/// Timers are not finer than this.
const SHORTEST_WAIT: Duration = Duration::from_millis(1);

/// `K` identifies a partition.
#[derive(Debug, Default)]
pub struct Lines<K> {
    throttles: Arc<Throttles>,
    /// The version of the rates that the lines were formed with.
    version: u64,
    /// By [`Limit`].
    lines: [Line<K>; 2],
    /// The line of each partition, and its number there.
    places: BTreeMap<K, (Limit, u64)>,
    next_number: u64,
}

#[derive(Debug, Default)]
struct Line<K> {
    waiting: BTreeMap<u64, K>,
    /// The permit of the first partition.
    requested: Option<Permit>,
    /// Has a reference from each permit of this line.
    permits: Arc<()>,
    /// When to look at `requested` again.
    check_at: Mono,
}

impl<K: Copy + Default + Ord> Lines<K> {
    pub fn new(throttles: Arc<Throttles>) -> Self {
        Self {
            throttles,
            ..Self::default()
        }
    }

    pub fn throttles(&self) -> &Throttles {
        &self.throttles
    }

    /// If a rate has changed since the last call, empties the lines and returns their partitions.
    pub fn follow_rates(&mut self) -> Option<Vec<K>> {
        let version = self.throttles.version.load(Acquire);
        if std::mem::replace(&mut self.version, version) == version {
            return None;
        }
        self.lines = Default::default();
        Some(std::mem::take(&mut self.places).into_keys().collect())
    }

    /// The permit of a partition, if it is due. Otherwise the partition joins the line, or keeps its
    /// place.
    pub fn take_permit(&mut self, limit: Limit, key: K, now: Mono) -> Option<Permit> {
        if self.places.get(&key).is_none_or(|(at, _)| *at != limit) {
            self.leave(key);
            self.next_number += 1;
            self.places.insert(key, (limit, self.next_number));
            let line = &mut self.lines[limit as usize];
            line.waiting.insert(self.next_number, key);
        }
        if self.due(limit, now) != Some(key) {
            return None;
        }
        self.leave(key);
        self.lines[limit as usize].requested.take()
    }

    pub fn leave(&mut self, key: K) {
        if let Some((limit, number)) = self.places.remove(&key) {
            self.lines[limit as usize].waiting.remove(&number);
        }
    }

    /// The partitions that can take their permit now: at most one of each line.
    pub fn all_due(&mut self, now: Mono) -> impl Iterator<Item = (Limit, K)> + use<K> {
        let due = |limit| Some((limit, self.due(limit, now)?));
        let due = [Limit::Listed, Limit::Reassignment].map(due);
        due.into_iter().flatten()
    }

    /// When to call [`Self::all_due`] again. `None` if no partition waits.
    pub fn next_check(&self) -> Option<Mono> {
        let lines = self.lines.iter().filter(|line| !line.waiting.is_empty());
        lines.map(|line| line.check_at).min()
    }

    fn due(&mut self, limit: Limit, now: Mono) -> Option<K> {
        let line = &mut self.lines[limit as usize];
        let first = *line.waiting.first_key_value()?.1;
        line.check_at = now + LONGEST_WAIT;
        let pacer = self.throttles.pacer(limit);
        if line.requested.is_none() && Arc::strong_count(&line.permits) <= pacer.most_permits() {
            line.requested = Some(pacer.request_permit(&line.permits, now));
        }
        let wait = line.requested.as_ref()?.wait(now);
        if !wait.is_zero() {
            line.check_at = now + wait.clamp(SHORTEST_WAIT, LONGEST_WAIT);
        }
        wait.is_zero().then_some(first)
    }
}
