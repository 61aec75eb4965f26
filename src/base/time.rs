//! Time as data. Code that makes decisions takes [`Mono`] and [`TimestampMs`] as arguments, and
//! only tasks have a [`Clock`].
//!
//! The two clocks are never mixed: the monotonic one is for timeouts, sessions and lag, and the
//! wall clock for record timestamps and retention.

use std::ops::{Add, Sub};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::ids::TimestampMs;

/// A duration from a setting or the protocol. Negative values count as zero.
pub fn millis(ms: i32) -> Duration {
    Duration::from_millis(ms.max(0) as u64)
}

/// A time on the monotonic clock, in nanoseconds since the clock was created.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono(u64);

impl Mono {
    pub const ZERO: Mono = Mono(0);
    pub const MAX: Mono = Mono(u64::MAX);

    pub fn from_millis(ms: u64) -> Self {
        Mono(ms.saturating_mul(1_000_000))
    }

    pub fn from_nanos(ns: u64) -> Self {
        Mono(ns)
    }

    pub fn as_nanos(self) -> u64 {
        self.0
    }

    /// Time since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Mono) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Mono {
    type Output = Mono;
    fn add(self, d: Duration) -> Mono {
        Mono(
            self.0
                .saturating_add(u64::try_from(d.as_nanos()).unwrap_or(u64::MAX)),
        )
    }
}

impl Sub for Mono {
    type Output = Duration;
    fn sub(self, earlier: Mono) -> Duration {
        self.since(earlier)
    }
}

/// The wall clock as expiry sees it: setting the clock forward does not age what was stored before.
///
/// Ages are computed from wall times, because the log has nothing else. Every step forward is
/// subtracted until a whole retention time has passed since. By then, everything stored before the
/// step has really expired. Steps are found by comparing both clocks at each call.
#[derive(Debug, Default)]
pub struct ExpiryClock {
    last: Option<(Mono, TimestampMs)>,
    /// Forward steps: when each was detected, and its length in milliseconds.
    steps: Vec<(Mono, i64)>,
}

impl ExpiryClock {
    /// Smaller steps are corrections of drift.
    const STEP_MIN_MS: i64 = 60_000;

    pub fn new(now: Mono, wall_ms: TimestampMs) -> Self {
        Self {
            last: Some((now, wall_ms)),
            steps: Vec::new(),
        }
    }

    /// The wall time to compare with what expires after `retention`.
    pub fn at(&mut self, now: Mono, wall_ms: TimestampMs, retention: Duration) -> TimestampMs {
        if let Some((mono, wall)) = self.last.replace((now, wall_ms)) {
            let mut step = wall_ms - wall - now.since(mono).as_millis() as i64;
            if step >= Self::STEP_MIN_MS {
                self.steps.push((now, step));
            }
            // A step back first undoes earlier steps forward.
            while let Some((_, forward)) = self.steps.last_mut().filter(|_| step < 0) {
                let undone = (*forward).min(-step);
                (*forward, step) = (*forward - undone, step + undone);
                if *forward == 0 {
                    self.steps.pop();
                }
            }
        }
        self.steps
            .retain(|(found, _)| now.since(*found) < retention);
        wall_ms - self.steps.iter().map(|(_, step)| step).sum::<i64>()
    }
}

/// The source of time for tasks. Cheap to clone; all clones show the same time.
#[derive(Clone, Debug)]
pub enum Clock {
    System {
        start: Instant,
    },
    /// A clock that changes only when a test moves it.
    Manual(Arc<ManualClock>),
}

#[derive(Debug, Default)]
pub struct ManualClock {
    mono_ns: AtomicU64,
    wall_ms: AtomicI64,
}

impl ManualClock {
    pub fn advance(&self, by: Duration) {
        self.mono_ns
            .fetch_add(by.as_nanos() as u64, Ordering::SeqCst);
        self.wall_ms
            .fetch_add(by.as_millis() as i64, Ordering::SeqCst);
    }

    pub fn set_wall_ms(&self, now: TimestampMs) {
        self.wall_ms.store(now, Ordering::SeqCst);
    }
}

impl Clock {
    pub fn system() -> Self {
        Clock::System {
            start: Instant::now(),
        }
    }

    pub fn manual(wall_ms: TimestampMs) -> (Self, Arc<ManualClock>) {
        let manual = Arc::new(ManualClock::default());
        manual.set_wall_ms(wall_ms);
        (Clock::Manual(manual.clone()), manual)
    }

    /// Now, on the monotonic clock.
    pub fn mono(&self) -> Mono {
        match self {
            Clock::System { start } => Mono(start.elapsed().as_nanos() as u64),
            Clock::Manual(m) => Mono(m.mono_ns.load(Ordering::SeqCst)),
        }
    }

    /// Now, in milliseconds since 1970-01-01 UTC.
    pub fn wall_ms(&self) -> TimestampMs {
        match self {
            Clock::System { .. } => SystemTime::now()
                .duration_since(UNIX_EPOCH)
                .map(|d| d.as_millis() as i64)
                .unwrap_or(0),
            Clock::Manual(m) => m.wall_ms.load(Ordering::SeqCst),
        }
    }

    /// The tokio deadline of a monotonic moment (system clock only; a manual clock has no
    /// sleepers).
    pub fn instant_of(&self, at: Mono) -> Instant {
        match self {
            Clock::System { start } => *start + Duration::from_nanos(at.0.min(u64::MAX / 4)),
            Clock::Manual(_) => Instant::now(),
        }
    }

    /// Never returns without a deadline.
    pub async fn sleep_until(&self, deadline: Option<Mono>) {
        match deadline {
            Some(at) => tokio::time::sleep_until(self.instant_of(at).into()).await,
            None => std::future::pending().await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: i64 = 86_400_000;
    const WEEK: Duration = Duration::from_secs(7 * 86_400);

    /// The wall time that expiry sees, for each pair of days on the monotonic and the wall clock.
    fn seen(days: &[(u64, i64)]) -> Vec<i64> {
        let mut clock = ExpiryClock::new(Mono::ZERO, 0);
        let days = days.iter();
        days.map(|(mono, wall)| {
            let now = Mono::from_millis(mono * DAY_MS as u64);
            clock.at(now, wall * DAY_MS, WEEK) / DAY_MS
        })
        .collect()
    }

    #[test]
    fn expiry_follows_an_undisturbed_clock() {
        assert_eq!(seen(&[(1, 1), (2, 2), (30, 30)]), [1, 2, 30]);
    }

    #[test]
    fn expiry_accepts_a_step_forward_after_the_retention_time() {
        assert_eq!(seen(&[(1, 31), (7, 37), (8, 38)]), [1, 7, 38]);
    }

    #[test]
    fn corrected_forward_step_has_no_effect() {
        assert_eq!(seen(&[(1, 31), (2, 2), (3, 3)]), [1, 2, 3]);
        assert_eq!(seen(&[(1, 31), (2, 22), (3, 3)]), [1, 2, 3]);
    }

    #[test]
    fn backward_step_only_delays_expiry() {
        assert_eq!(seen(&[(10, 10), (11, 1), (12, 2)]), [10, 1, 2]);
    }
}
