//! How long the requests of another node were on their way. Pure.
//!
//! The correlation id of each is the time at which it was sent, in milliseconds since the handshake.
//! Only differences of monotonic clocks are used, so wall clocks do not matter.

use std::time::Duration;

use klamm_base::time::Mono;

/// The clock of the sender may be slower by one part in this many.
const DRIFT: u32 = 1000;

pub(super) struct RequestAge {
    last_stamp: i32,
    /// When that request was sent, by this node's clock.
    last_sent: Mono,
    /// The time before this does not count.
    resumed: Mono,
}

impl RequestAge {
    pub fn new(handshake: Mono) -> Self {
        Self {
            last_stamp: 0,
            last_sent: handshake,
            resumed: handshake,
        }
    }

    /// Requests were held up by back-pressure or a slow transfer. Their sender got keep-alives, and still waits.
    pub fn resume(&mut self, now: Mono) {
        self.resumed = now;
    }

    /// The age of the next request.
    pub fn of(&mut self, stamp: i32, now: Mono) -> Duration {
        let gap = stamp.wrapping_sub(self.last_stamp).cast_unsigned();
        let gap = Duration::from_millis(gap.into());
        self.last_stamp = stamp;
        self.last_sent = now.min(self.last_sent + (gap + gap / DRIFT));
        now.since(self.last_sent.max(self.resumed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Mono {
        Mono::ZERO + Duration::from_millis(ms)
    }

    #[test]
    fn delay_counts_but_idle_time_and_back_pressure_do_not() {
        let mut age = RequestAge::new(at(0));
        assert_eq!(age.of(600_000, at(600_001)).as_secs(), 0);
        assert_eq!(age.of(601_000, at(631_500)).as_secs(), 30);
        assert_eq!(age.of(602_000, at(631_500)).as_secs(), 29);
        age.resume(at(640_000));
        assert_eq!(age.of(603_000, at(640_000)).as_secs(), 0);
    }

    #[test]
    fn clocks_may_drift_for_a_year() {
        for minute_of_sender in [59_970, 60_030] {
            let mut age = RequestAge::new(at(0));
            let mut stamp = 0_i32;
            for minute in 1..=525_600 {
                stamp = stamp.wrapping_add(minute_of_sender);
                assert_eq!(age.of(stamp, at(minute * 60_000)), Duration::ZERO);
            }
            assert_eq!(age.of(stamp, at(525_601 * 60_000)).as_secs(), 60);
        }
    }
}
