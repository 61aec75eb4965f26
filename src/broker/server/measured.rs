//! The duration of a request's phases.

use std::time::Instant;

use klamm_base::metrics::Exchange;

/// Measures the phases of a request for the metrics.
pub(super) struct Measured {
    pub row: usize,
    pub exchange: Exchange,
    /// End of the previous phase.
    pub since: Instant,
}

impl Measured {
    /// Ends the current phase and returns its duration.
    pub fn lap(&mut self, now: Instant) -> u64 {
        let took = now.saturating_duration_since(self.since).as_nanos() as u64;
        self.since = now;
        took
    }
}
