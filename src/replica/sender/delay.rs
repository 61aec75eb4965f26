//! Measures how long a follower needs to confirm parts, one part at a time.
//! Pure.

use std::time::Duration;

use klamm_base::time::Mono;
use klamm_protocol::replication::Number;

/// No distance explains more. A stream may have been congested from its start.
const LONGEST_ROUND_TRIP: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Delay {
    timed: Option<Timed>,
    /// The time that the distance alone explains.
    shortest: Option<Duration>,
    /// The measurements since the last [`Self::take`].
    sum: Duration,
    count: u32,
    last: Duration,
}

struct Timed {
    number: Number,
    sent_bytes: u64,
    since: Option<Mono>,
}

impl Delay {
    pub fn sent(&mut self, number: Number, sent_bytes: u64) {
        self.timed.get_or_insert(Timed {
            number,
            sent_bytes,
            since: None,
        });
    }

    pub fn start_timing(&mut self, now: Mono) {
        if let Some(timed) = &mut self.timed {
            timed.since.get_or_insert(now);
        }
    }

    pub fn confirmed(&mut self, number: Number, done_bytes: u64, now: Mono) {
        let is_done = |it: &mut Timed| it.number == number && it.sent_bytes <= done_bytes;
        if let Some(since) = self.timed.take_if(is_done).and_then(|it| it.since) {
            self.last = now.since(since);
            self.shortest = Some(self.round_trip().min(self.last));
            self.sum += self.last;
            self.count = self.count.saturating_add(1);
        }
    }

    pub fn ended(&mut self, number: Number) {
        self.timed.take_if(|it| it.number == number);
    }

    /// The mean delay since the last call, or the age of an unconfirmed part, above the shortest delay. `None` if the
    /// stream is idle.
    pub fn take(&mut self, now: Mono) -> Option<Duration> {
        let mean = std::mem::take(&mut self.sum).checked_div(std::mem::take(&mut self.count));
        let waiting = self.timed.as_ref().and_then(|it| it.since);
        let delay = mean.or(waiting.map(|_| self.last))?;
        let delay = waiting.map_or(delay, |since| delay.max(now.since(since)));
        Some(delay.saturating_sub(self.round_trip()))
    }

    pub fn round_trip(&self) -> Duration {
        self.shortest.unwrap_or(LONGEST_ROUND_TRIP)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_is_no_delay() {
        let mut delay = Delay::default();
        for (took_ms, expected_ms) in [(200, 0), (900, 700)] {
            delay.sent(1, 100);
            delay.start_timing(Mono::ZERO);
            delay.confirmed(1, 50, Mono::from_millis(1));
            delay.confirmed(1, 100, Mono::from_millis(took_ms));
            assert_eq!(
                delay.take(Mono::ZERO),
                Some(Duration::from_millis(expected_ms))
            );
            assert_eq!(delay.take(Mono::ZERO), None);
        }
        delay.sent(1, 200);
        delay.start_timing(Mono::ZERO);
        let hanging = delay.take(Mono::from_millis(5200));
        assert_eq!(hanging, Some(Duration::from_secs(5)));
    }
}
