//! Restricts quantiles to the last minutes, like Kafka's decaying reservoirs. The histograms
//! themselves count from the start of the process.
//!
//! The window moves only during scrapes, so a broker without scrapes has no cost. Invariant: if
//! scrapes are at most one window apart, the values are at most two windows old.

use std::time::Duration;

use super::histogram::Counts;
use crate::time::Mono;

/// Minimum age that the quantiles cover. With regular scrapes, they cover at most twice as much.
const WINDOW: Duration = Duration::from_secs(150);

/// Two past snapshots of `N` histograms.
#[derive(Debug)]
pub struct Recent<const N: usize> {
    base: Box<[Counts; N]>,
    next: Box<[Counts; N]>,
    next_taken: Mono,
}

impl<const N: usize> Recent<N> {
    pub fn new(now: Mono) -> Self {
        let empty = || Box::new([const { None }; N].map(|_: Option<Counts>| Counts::default()));
        Recent {
            base: empty(),
            next: empty(),
            next_taken: now,
        }
    }

    /// Returns the recent values, given all values so far.
    pub fn look(&mut self, now: Mono, so_far: &[Counts; N]) -> [Counts; N] {
        if now.since(self.next_taken) >= WINDOW {
            self.base = std::mem::replace(&mut self.next, Box::new(so_far.clone()));
            self.next_taken = now;
        }
        std::array::from_fn(|i| so_far[i].since(&self.base[i]))
    }
}

#[cfg(test)]
mod tests {
    use super::super::histogram::Histogram;
    use super::*;

    #[test]
    fn old_values_expire_and_new_ones_appear_immediately() {
        let at = |s: u64| Mono::from_millis(s * 1000);
        let histogram = Histogram::new();
        let mut recent = Recent::<1>::new(at(0));
        let mut look = |s| recent.look(at(s), &[histogram.counts()])[0].count();
        histogram.record_ns(1_000);
        assert_eq!(look(10), 1, "all values of a new process are recent");
        assert_eq!(look(160), 1);
        histogram.record_ns(1_000);
        assert_eq!(look(170), 2);
        assert_eq!(look(320), 1, "the first value is at most two windows old");
        assert_eq!(look(480), 0);
        histogram.record_ns(1_000);
        assert_eq!(look(481), 1);
    }
}
