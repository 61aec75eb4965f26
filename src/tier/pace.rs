//! Keeps transfers below a rate (KIP-956).

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

/// A transfer that waits notices a new rate within this time.
const RECHECK: Duration = Duration::from_millis(200);

/// The bytes that were transferred ahead of the rate, and when that was computed.
#[derive(Default)]
pub struct Pace(Mutex<Option<(f64, Instant)>>);

impl Pace {
    /// Waits until the earlier transfers are paid for. `rate` is in bytes per second.
    pub async fn admit(&self, bytes: usize, rate: impl Fn() -> i64) {
        while let Some(wait) = self.try_admit(bytes, rate() as f64, Instant::now()) {
            sleep(wait.min(RECHECK)).await;
        }
    }

    fn try_admit(&self, bytes: usize, rate: f64, now: Instant) -> Option<Duration> {
        let mut state = self.0.lock();
        let debt = state.map_or(0.0, |(debt, at)| {
            debt - rate * now.duration_since(at).as_secs_f64()
        });
        let is_admitted = debt <= 0.0;
        *state = Some((if is_admitted { bytes as f64 } else { debt }, now));
        (!is_admitted).then(|| Duration::from_secs_f64((debt / rate).min(1.0)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transfer_waits_for_the_previous_one_and_a_pause_saves_nothing_up() {
        let (pace, start) = (Pace::default(), Instant::now());
        let wait = |ms: u64| pace.try_admit(500, 1000.0, start + Duration::from_millis(ms));
        assert_eq!(
            [wait(0), wait(250)],
            [None, Some(Duration::from_millis(250))]
        );
        assert_eq!(
            [wait(9000), wait(9000)],
            [None, Some(Duration::from_millis(500))]
        );
    }
}
