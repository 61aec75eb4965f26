//! One rate, shared by all streams of a node.
//!
//! Two counters grow: `earned` with time, and `reserved` with each requested permit. A permit is due when
//! `earned` reaches the value that `reserved` had before it. Corrections apply to `earned`, so they
//! move all waiting permits alike.

use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use klamm_base::time::Mono;

/// A permit is for the bytes of this time, but at most [`PERMIT_BYTES`].
const PERMIT_TIME: Duration = Duration::from_millis(50);
const PERMIT_BYTES: f64 = (1 << 20) as f64;
/// Unused rate is kept for this long, to make up for late timers and round trips.
const BURST_TIME: Duration = Duration::from_millis(200);
/// Most permits that one stream uses at the same time.
const MOST_PERMITS: usize = 8;
/// Least time that the rate in the metrics covers.
const RATE_WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Pacer(Mutex<Account>);

#[derive(Debug, Default)]
struct Account {
    /// Bytes per second. `None` is unlimited.
    rate: Option<f64>,
    earned: f64,
    earned_at: Mono,
    reserved: f64,
    charged: u64,
    /// Two earlier values of `charged`, the older one first.
    samples: [(Mono, u64); 2],
}

/// The right to one read. Dropping it returns the reserved bytes, so charge the real size first.
#[derive(Debug)]
pub struct Permit {
    pacer: Arc<Pacer>,
    position: f64,
    bytes: usize,
    /// Lets the line count its permits.
    _line: Arc<()>,
}

impl Account {
    fn bytes_in(&self, time: Duration) -> f64 {
        self.rate.unwrap_or(0.0) * time.as_secs_f64()
    }

    fn advance(&mut self, now: Mono) {
        let earned = self.earned + self.bytes_in(now.since(self.earned_at));
        self.earned = earned.min(self.reserved + self.bytes_in(BURST_TIME));
        self.earned_at = self.earned_at.max(now);
    }
}

impl Pacer {
    /// Returns whether the rate has changed. Debts are cancelled then: at a lower rate, they could
    /// last for hours.
    pub(super) fn set_rate(&self, rate: Option<i64>, now: Mono) -> bool {
        let (mut account, rate) = (self.0.lock(), rate.map(|rate| rate as f64));
        let has_changed = account.rate != rate;
        if has_changed {
            (account.rate, account.earned, account.earned_at) = (rate, account.reserved, now);
        }
        has_changed
    }

    pub(super) fn is_limited(&self) -> bool {
        self.0.lock().rate.is_some()
    }

    /// How many permits one stream may use at the same time. Each can be exceeded by a batch, so there
    /// are several only if one does not suffice for the rate.
    pub(super) fn most_permits(&self) -> usize {
        let permits = self.0.lock().bytes_in(BURST_TIME) / PERMIT_BYTES;
        (permits as usize).clamp(1, MOST_PERMITS)
    }

    pub(super) fn request_permit(self: &Arc<Self>, line: &Arc<()>, now: Mono) -> Permit {
        let mut account = self.0.lock();
        account.advance(now);
        let bytes = account.bytes_in(PERMIT_TIME).clamp(1.0, PERMIT_BYTES) as usize;
        let position = account.reserved;
        account.reserved += bytes as f64;
        Permit {
            pacer: self.clone(),
            position,
            bytes,
            _line: line.clone(),
        }
    }

    pub(super) fn charge(&self, bytes: usize) {
        let mut account = self.0.lock();
        account.earned -= bytes as f64;
        account.charged += bytes as u64;
    }

    /// Charged bytes per second. The window moves only with these calls.
    pub(super) fn recent_rate(&self, now: Mono) -> f64 {
        let mut account = self.0.lock();
        if now.since(account.samples[1].0) >= RATE_WINDOW {
            account.samples = [account.samples[1], (now, account.charged)];
        }
        let (since, before) = account.samples[0];
        (account.charged - before) as f64 / now.since(since).max(RATE_WINDOW).as_secs_f64()
    }
}

impl Permit {
    /// The most bytes to read, unless the first batch is larger.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The time until the permit is due, if nothing changes.
    pub(super) fn wait(&self, now: Mono) -> Duration {
        let mut account = self.pacer.0.lock();
        account.advance(now);
        let missing = (self.position - account.earned).max(0.0);
        // No time fits the rate 0.
        let seconds = account.rate.map_or(0.0, |rate| missing / rate);
        Duration::try_from_secs_f64(seconds).unwrap_or(Duration::MAX)
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.pacer.0.lock().earned += self.bytes as f64;
    }
}
