//! Decides whether a failed request is repeated, and remembers the causes for the status.

use std::collections::HashMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// How long a request waits for a store that does not work.
#[derive(Clone, Copy, Debug)]
pub(super) struct RetryPolicy {
    /// An attempt ends after this time without a byte, unless a slow line explains it.
    pub silence: Duration,
    /// A request is repeated until it has failed for this time without progress.
    pub failing: Duration,
    /// On a slow line, a single attempt can take longer than `failing`.
    pub least_attempts: u32,
}

impl RetryPolicy {
    pub const USUAL: Self = Self {
        silence: Duration::from_secs(30),
        failing: Duration::from_secs(60),
        least_attempts: 4,
    };

    /// For a request whose failure shows an outage in the status.
    pub const SHORT: Self = Self {
        silence: Duration::from_secs(15),
        failing: Duration::from_secs(5),
        least_attempts: 1,
    };

    /// The pause before the next attempt, or `None` to give up.
    pub fn pause(&self, failures: u32, failing_for: Duration) -> Option<Duration> {
        debug_assert!(failures > 0);
        let repeats = failures < self.least_attempts || failing_for < self.failing;
        repeats.then(|| klamm_client::retry::pause(failures - 1))
    }
}

/// The requests of a store that are being repeated.
#[derive(Default)]
pub(super) struct Troubles {
    /// The latest cause of each request, and since when it fails.
    causes: HashMap<u64, (String, Instant)>,
    next_id: u64,
}

impl Troubles {
    pub fn oldest(&self, now: Instant) -> Option<(String, Duration)> {
        let (why, since) = self.causes.values().min_by_key(|(_, since)| *since)?;
        Some((why.clone(), now - *since))
    }
}

/// The failures of one request since its last progress.
pub(super) struct Failures<'a> {
    troubles: &'a Mutex<Troubles>,
    id: u64,
    pub since: Instant,
    pub count: u32,
}

impl<'a> Failures<'a> {
    pub fn since(since: Instant, troubles: &'a Mutex<Troubles>) -> Self {
        let mut all = troubles.lock();
        all.next_id += 1;
        Self {
            troubles,
            id: all.next_id,
            since,
            count: 0,
        }
    }

    pub fn add(&mut self, why: String) {
        self.count += 1;
        self.troubles
            .lock()
            .causes
            .insert(self.id, (why, self.since));
    }

    /// Removes the cause from the status until the next failure.
    pub fn hide(&self) {
        self.troubles.lock().causes.remove(&self.id);
    }
}

impl Drop for Failures<'_> {
    fn drop(&mut self) {
        self.hide();
    }
}
