//! The duration of a request's phases.

use std::time::{Duration, Instant};

use klamm_base::metrics::Exchange;

/// Gives the times of a connection as numbers, whose differences cost far less than those of instants.
#[derive(Clone, Copy)]
pub(super) struct Stopwatch(pub Instant);

impl Stopwatch {
    /// Nanoseconds since its start.
    pub fn at(self, now: Instant) -> u64 {
        now.saturating_duration_since(self.0).as_nanos() as u64
    }

    pub fn now(self) -> u64 {
        self.at(Instant::now())
    }

    pub fn since(self, then: u64) -> Duration {
        Duration::from_nanos(self.now().saturating_sub(then))
    }
}

/// Measures the phases of a request for the metrics.
pub(super) struct Measured {
    pub row: usize,
    pub exchange: Exchange,
    /// End of the previous phase, by the [`Stopwatch`].
    pub since: u64,
}

impl Measured {
    /// Ends the current phase and returns its duration.
    pub fn lap(&mut self, now: u64) -> u64 {
        now.saturating_sub(std::mem::replace(&mut self.since, now))
    }
}
