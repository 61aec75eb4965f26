//! Whether the latest rounds of the group commit were all slow. Pure.

use std::time::Duration;

/// Shorter rounds are usual under load.
const SLOW: Duration = Duration::from_millis(100);

/// The slow rounds since the last fast one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SlowRounds {
    pub count: u32,
    pub total: Duration,
}

impl SlowRounds {
    pub(crate) fn record(&mut self, took: Duration) {
        if took < SLOW {
            *self = Self::default();
        } else {
            self.count = self.count.saturating_add(1);
            self.total += took;
        }
    }

    pub fn mean(&self) -> Duration {
        self.total.checked_div(self.count).unwrap_or_default()
    }
}
