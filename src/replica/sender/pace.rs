//! How much of a backlog may be on its way. On a full link, more bytes only lengthen the queue that new
//! records of other partitions wait in. So the window follows the time until a confirmation.
//!
//! A slow follower or a longer route looks like a queue, too. So each partition may always have one part on its
//! way, as with Fetch, and the window only limits further ones.

use std::time::Duration;

use super::JOINING;
use super::slot::Slot;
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
    pub part_bytes: u64,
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

    /// The most bytes of the next part of a partition, which may be 0. `unconfirmed` is of all backlogs.
    pub fn part_limit(&self, slot: &Slot, unconfirmed: u64) -> u64 {
        // Small parts on their way must not keep a full one back.
        if slot.lane() != JOINING || slot.unconfirmed_bytes() <= slot.part_bytes() / 2 {
            return u64::MAX;
        }
        match self.window.saturating_sub(unconfirmed) {
            0 => 0,
            room => room.max(SMALLEST_PART),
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
        // The delay of a part that travelled alone replaces older ones, because the route may have changed.
        if timed.queued <= timed.end.part_bytes || delay < self.shortest {
            self.shortest = delay;
        }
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
