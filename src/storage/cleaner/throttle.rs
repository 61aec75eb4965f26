//! Limits all cleaner threads together to `log.cleaner.io.max.bytes.per.second` (Kafka's
//! `Throttler`). Pure: returns how long to wait.
//!
//! Invariant: over any period longer than [`INTERVAL`], the bytes read and written do not exceed
//! the rate, except for those of one check.

use std::time::Duration;

use klamm_base::time::Mono;

/// How often the rate is checked.
const INTERVAL: Duration = Duration::from_millis(300);

/// Limits the I/O rate; see the module.
#[derive(Debug, Default)]
pub struct Throttle {
    since: Mono,
    bytes: u64,
}

impl Throttle {
    /// Records bytes read or written. Returns how long to wait before the next ones.
    pub fn on_bytes(
        &mut self,
        bytes: u64,
        max_bytes_per_second: f64,
        now: Mono,
    ) -> Option<Duration> {
        self.bytes += bytes;
        let elapsed = now.since(self.since);
        if elapsed < INTERVAL && (self.bytes as f64) < max_bytes_per_second * INTERVAL.as_secs_f64()
        {
            return None;
        }
        let needed = Duration::try_from_secs_f64(self.bytes as f64 / max_bytes_per_second)
            .unwrap_or(INTERVAL);
        // While other threads wait, `since` is in the future.
        let resume = self.since + needed;
        let rest = Some(resume.since(now)).filter(|rest| !rest.is_zero());
        (self.since, self.bytes) = (resume.max(now), 0);
        rest
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rate_is_independent_of_chunk_size() {
        for piece in [1000, 50_000, 700_000] {
            let (mut throttle, mut now, mut bytes) =
                (Throttle::default(), Mono::from_millis(1_000_000), 0u64);
            let begin = now;
            while bytes < 20_000_000 {
                now = now + Duration::from_micros(20);
                bytes += piece;
                now = now
                    + throttle
                        .on_bytes(piece, 1_000_000.0, now)
                        .unwrap_or_default();
            }
            let rate = bytes as f64 / now.since(begin).as_secs_f64();
            assert!((900_000.0..1_100_000.0).contains(&rate), "{piece}: {rate}");
        }
    }

    #[test]
    fn unlimited_rate_never_waits() {
        let mut throttle = Throttle::default();
        for n in 0..1000 {
            assert_eq!(
                throttle.on_bytes(1 << 20, f64::MAX, Mono::from_millis(n)),
                None
            );
        }
    }
}
