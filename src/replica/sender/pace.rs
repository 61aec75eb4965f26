//! How much of a backlog may be on its way. On a full link, more bytes only lengthen the queue that new
//! records of other partitions wait in. So the window follows the time until a confirmation.

use std::time::Duration;

use klamm_base::time::Mono;
use klamm_protocol::replication::Number;

/// How much longer a backlog may make a round trip.
const ADDED_DELAY: Duration = Duration::from_millis(100);
const SMALLEST_WINDOW: u64 = 512 << 10;
/// Smaller parts would cost too much for each byte.
const SMALLEST_PART: u64 = 64 << 10;

pub(super) struct Pace {
    window: u64,
    /// The time until a confirmation without a queue.
    shortest: Duration,
    /// The latest part, if it is not timed yet.
    latest: Option<PartEnd>,
    /// One part at a time is timed.
    timed: Option<Timed>,
}

#[derive(Clone, Copy)]
pub(super) struct PartEnd {
    pub number: Number,
    /// The bytes that were sent of this number, with the part.
    pub sent_bytes: u64,
}

struct Timed {
    end: PartEnd,
    sent_at: Mono,
    /// The bytes of all backlogs that were on their way, with the part.
    queued: u64,
}

impl Pace {
    pub fn new() -> Self {
        Self {
            window: SMALLEST_WINDOW,
            shortest: Duration::MAX,
            latest: None,
            timed: None,
        }
    }

    pub fn window(&self) -> u64 {
        self.window
    }

    /// The most bytes of the next part. One part that travels alone has its full size, so a backlog is never
    /// slower than with Fetch.
    pub fn part_limit(&self, unconfirmed: u64) -> u64 {
        match unconfirmed {
            0 => u64::MAX,
            _ => self.window.saturating_sub(unconfirmed).max(SMALLEST_PART),
        }
    }

    pub fn sent(&mut self, end: PartEnd) {
        self.latest = Some(end);
    }

    /// Starts to time the latest part, unless an earlier one is being timed.
    pub fn start_timing(&mut self, unconfirmed: u64, now: Mono) {
        if let (Some(end), None) = (self.latest.take(), &self.timed) {
            self.timed = Some(Timed {
                end,
                sent_at: now,
                queued: unconfirmed,
            });
        }
    }

    pub fn confirmed(&mut self, number: Number, done_bytes: u64, now: Mono) {
        let is_done = |it: &mut Timed| it.end.number == number && it.end.sent_bytes <= done_bytes;
        let Some(timed) = self.timed.take_if(is_done) else {
            return;
        };
        let delay = (now - timed.sent_at).max(Duration::from_micros(1));
        // With the smallest window, a longer delay has another cause, such as a new route.
        self.shortest = match self.window {
            SMALLEST_WINDOW => delay,
            _ => delay.min(self.shortest),
        };
        let allowed = self.shortest + ADDED_DELAY;
        let fitting = (timed.queued as f64 * allowed.div_duration_f64(delay)) as u64;
        // A short delay of few bytes does not show that the window is too large.
        let at_least = if delay <= allowed {
            self.window
        } else {
            SMALLEST_WINDOW
        };
        self.window = fitting.max(at_least);
    }

    /// No confirmation will come for this number.
    pub fn ended(&mut self, number: Number) {
        self.latest.take_if(|end| end.number == number);
        self.timed.take_if(|timed| timed.end.number == number);
    }
}
