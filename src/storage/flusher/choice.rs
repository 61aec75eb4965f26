//! Decides whether parts of medium size become durable through the journal, or in their segments.
//!
//! The journal saves syncs, and writes every byte twice. That pays on a disk that is bound by its operations, and
//! not on one that is bound by bytes, as the volumes of clouds are. No single write shows which it is, because such
//! limits allow bursts. So while the disk is the bottleneck, the other way gets a trial now and then, and the way
//! that takes less time for a byte stays.

use std::time::{Duration, Instant};

use crate::journal::LARGEST_PART;

/// A sync writes about this much for the file system itself, so it never pays for a smaller part.
const SMALL_PART: u64 = 12 << 10;

/// Long enough to use up the bursts that a limit allows.
const WINDOW: Duration = Duration::from_millis(500);

/// A trial ends after this time if it costs twice as much.
const SHORTEST_TRIAL: Duration = Duration::from_millis(200);

/// The pause between trials is so long that they cost this share of the time, and at least [`SHORTEST_PAUSE`].
const TRIALS_SHARE: f64 = 0.01;
const SHORTEST_PAUSE: Duration = Duration::from_secs(4);

/// A trial succeeds below this share of the usual cost.
const WINNING_SHARE: f64 = 0.95;

/// Rounds of the group commit.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Work {
    pub took: Duration,
    pub bytes: u64,
    /// The logs of each round, added up.
    pub parts: u64,
}

impl Work {
    fn cost(&self) -> f64 {
        self.took.as_secs_f64() / self.bytes.max(1) as f64
    }
}

pub(super) struct Choice {
    prefers_segments: bool,
    /// During a trial: the cost of the usual way.
    to_beat: Option<f64>,
    window: Work,
    window_began: Instant,
    last_round: Instant,
    next_trial: Instant,
}

impl Choice {
    pub fn new(now: Instant) -> Self {
        Self {
            prefers_segments: false,
            to_beat: None,
            window: Work::default(),
            window_began: now,
            last_round: now,
            next_trial: now,
        }
    }

    /// A log with more new bytes is synced in its segments.
    pub fn largest_part(&self) -> u64 {
        match self.prefers_segments != self.to_beat.is_some() {
            true => SMALL_PART,
            false => LARGEST_PART,
        }
    }

    /// Takes a round that has ended at `now`.
    pub fn record(&mut self, round: Work, now: Instant) {
        // After a silence, the load may be another one.
        if now - self.last_round > round.took + WINDOW {
            *self = Self::new(now);
            return;
        }
        self.last_round = now;
        self.window.took += round.took;
        self.window.bytes += round.bytes;
        self.window.parts += round.parts;
        let span = now - self.window_began;
        let is_lost = |usual: f64| span >= SHORTEST_TRIAL && self.window.cost() > 2.0 * usual;
        if span >= WINDOW || self.to_beat.is_some_and(is_lost) {
            let window = std::mem::take(&mut self.window);
            self.window_began = now;
            self.judge(window, span, now);
        }
    }

    fn judge(&mut self, window: Work, span: Duration, now: Instant) {
        if let Some(usual) = self.to_beat.take() {
            let tried = window.cost();
            if tried < WINNING_SHARE * usual {
                self.prefers_segments = !self.prefers_segments;
            }
            let wasted = WINDOW.mul_f64(1.0 - tried.min(usual) / tried.max(usual));
            self.next_trial = now + wasted.div_f64(TRIALS_SHARE).max(SHORTEST_PAUSE);
        } else if window.took < span / 2 || window.bytes < window.parts * SMALL_PART {
            // With time to spare, the journal acknowledges sooner.
            if std::mem::take(&mut self.prefers_segments) {
                self.next_trial = now;
            }
        } else if now >= self.next_trial {
            self.to_beat = Some(window.cost());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: f64 = (1 << 20) as f64;

    struct Disk {
        bytes_per_second: f64,
        seconds_per_sync: f64,
    }

    const CLOUD: Disk = Disk {
        bytes_per_second: 125.0 * MIB,
        seconds_per_sync: 0.0002,
    };

    const LOCAL: Disk = Disk {
        bytes_per_second: 2000.0 * MIB,
        seconds_per_sync: 0.0002,
    };

    /// Writes rounds of twelve parts for a minute. Returns the share of the bytes that went through the journal.
    fn journal_share(choice: &mut Choice, disk: &Disk, part: u64, idle: Duration) -> f64 {
        let (mut journaled, mut rounds) = (0, 0);
        let mut now = choice.last_round;
        let end = now + Duration::from_secs(60);
        while now < end {
            let is_journaled = part <= choice.largest_part();
            let (copies, syncs) = if is_journaled {
                (2.0, 1.0)
            } else {
                (1.0, 12.0)
            };
            let writing = copies * (12 * part) as f64 / disk.bytes_per_second;
            let round = Work {
                took: Duration::from_secs_f64(writing + syncs * disk.seconds_per_sync),
                bytes: 12 * part,
                parts: 12,
            };
            now += idle + round.took;
            choice.record(round, now);
            journaled += u32::from(is_journaled);
            rounds += 1;
        }
        f64::from(journaled) / f64::from(rounds)
    }

    #[test]
    fn busy_disk_gets_the_way_that_is_cheaper_on_it_now() {
        let choice = &mut Choice::new(Instant::now());
        let share = journal_share(choice, &CLOUD, 64 << 10, Duration::ZERO);
        assert!(share < 0.05, "{share} is written twice on a cloud volume");

        // A lull ends the choice, but not for long.
        while choice.prefers_segments {
            choice.record(
                Work::default(),
                choice.last_round + Duration::from_millis(10),
            );
        }
        assert!(choice.next_trial <= choice.last_round);

        journal_share(choice, &LOCAL, 64 << 10, Duration::ZERO);
        let share = journal_share(choice, &LOCAL, 64 << 10, Duration::ZERO);
        assert!(share > 0.97, "only {share} once the disk is fast");
    }

    #[test]
    fn small_parts_and_disks_with_time_to_spare_get_no_trial() {
        let choice = &mut Choice::new(Instant::now());
        assert_eq!(journal_share(choice, &CLOUD, 1000, Duration::ZERO), 1.0);
        assert!(choice.last_round - choice.next_trial >= Duration::from_secs(60));

        let choice = &mut Choice::new(Instant::now());
        let idle = Duration::from_millis(50);
        assert_eq!(journal_share(choice, &CLOUD, 64 << 10, idle), 1.0);
    }
}
