//! Learns which pauses are normal for a group or a producer (decision 0066). Pure.

use std::cmp::Reverse;
use std::time::Duration;

use klamm_base::time::Mono;

/// A single pause may have been a failure, so it is trusted only this far.
const MAX_STALL_THRESHOLD_AFTER_ONE: Duration = Duration::from_secs(900);
const MAX_STALL_THRESHOLD: Duration = Duration::from_secs(2 * 86_400);
/// A pause is forgotten after this time, or after five times its length.
const REMEMBERED_FOR: Duration = Duration::from_secs(3600);
const PAUSES_MAX: usize = 8;

#[derive(Clone, Copy, Debug)]
pub(super) struct Pause {
    pub length: Duration,
    pub ended: Mono,
    /// The program was not running. That is a habit only if it repeats, and otherwise an outage.
    pub is_absence: bool,
}

impl Pause {
    fn is_remembered(&self, now: Mono) -> bool {
        now.since(self.ended) < REMEMBERED_FOR.max(5 * self.length)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Rhythm {
    /// The longest first. No two of them overlap in time.
    pauses: Vec<Pause>,
}

impl Rhythm {
    pub fn learn(&mut self, mut new: Pause) {
        // The partitions of a group end the same pause one after the other.
        let overlaps = |old: &Pause| new.ended.since(old.ended) < new.length / 2;
        if let Some(index) = self.pauses.iter().position(overlaps) {
            let old = self.pauses.remove(index);
            new.length = new.length.max(old.length);
            new.is_absence |= old.is_absence;
        }
        self.pauses.retain(|it| it.is_remembered(new.ended));
        // The newest one is always kept, because it outlives the others.
        self.pauses.truncate(PAUSES_MAX - 1);
        self.pauses.push(new);
        self.pauses.sort_by_key(|it| Reverse(it.length));
    }

    /// A pause is a change for the worse if it lasts for this time.
    pub fn stall_threshold(&self, now: Mono) -> Duration {
        let mut known = self.pauses.iter().filter(|it| it.is_remembered(now));
        let twice = |pause: Option<&Pause>| pause.map_or(Duration::ZERO, |it| 2 * it.length);
        let once = twice(known.clone().find(|it| !it.is_absence));
        let repeated = twice(known.nth(1));
        once.min(MAX_STALL_THRESHOLD_AFTER_ONE)
            .max(repeated.min(MAX_STALL_THRESHOLD))
    }
}
