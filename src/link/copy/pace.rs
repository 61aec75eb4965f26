//! How fast a node copies: the link's rate, the memory of fetches, and the wait for followers. Pure.

use std::time::Duration;

use crate::source::MAX_FETCH_BYTES;
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_replica::partition::MirrorOffsets;

/// For the responses of all fetches on a node. A single batch can exceed it.
const MEMORY_BYTES: usize = 32 << 20;
const MIN_FETCH_BYTES: usize = 16 << 10;
/// A partition has at most twice as many bytes that are not committed yet.
const WINDOW_BYTES: usize = 16 << 20;

/// The share of one node in the rate of a link.
#[derive(Debug, Default)]
pub struct Pace {
    /// Bytes per second; 0 without a limit.
    rate: u64,
    pub next_fetch: Mono,
}

impl Pace {
    /// `leaders` is the number of nodes that copy for the link.
    pub fn set_rate(&mut self, rate: i64, leaders: usize) {
        self.rate = (rate.max(0) as u64).div_ceil(leaders.max(1) as u64);
    }

    pub fn fetch_bytes(&self, fetched_brokers: usize) -> usize {
        let per_second = if self.rate == 0 {
            usize::MAX
        } else {
            self.rate as usize
        };
        let share = MEMORY_BYTES.min(per_second / 4) / fetched_brokers.max(1);
        share.clamp(MIN_FETCH_BYTES, MAX_FETCH_BYTES)
    }

    /// `asked_at` is the time of the request, so that the transfer counts as a part of the pause.
    pub fn count(&mut self, bytes: usize, asked_at: Mono) {
        if self.rate > 0 {
            let takes = Duration::from_secs_f64(bytes as f64 / self.rate as f64);
            self.next_fetch = self.next_fetch.max(asked_at) + takes;
        }
    }
}

/// Keeps a leader from running away from its followers and its disk, as `acks=all` does for a producer.
#[derive(Debug, Default)]
pub struct Window {
    /// The log end when `bytes` was 0.
    mark: Offset,
    bytes: usize,
}

impl Window {
    pub fn count(&mut self, bytes: usize) {
        self.bytes += bytes;
    }

    /// Below `min.insync.replicas` nothing is committed, but a second copy of the records is still useful.
    pub fn is_open(&mut self, offsets: &MirrorOffsets) -> bool {
        if self.bytes >= WINDOW_BYTES
            && (offsets.high_watermark >= self.mark || offsets.is_under_min_isr)
        {
            (self.mark, self.bytes) = (offsets.log_end, 0);
        }
        self.bytes < WINDOW_BYTES
    }
}

/// Estimates when the lag will be gone, from its last values.
#[derive(Debug, Default)]
pub struct Forecast {
    samples: std::collections::VecDeque<(Mono, i64)>,
}

impl Forecast {
    const SAMPLES: usize = 30;

    /// `partitions_changed` discards the earlier values, which are sums over other partitions.
    pub fn add(&mut self, now: Mono, lag: i64, partitions_changed: bool) {
        if partitions_changed {
            self.samples.clear();
        } else if self.samples.len() == Self::SAMPLES {
            self.samples.pop_front();
        }
        self.samples.push_back((now, lag));
    }

    pub fn seconds_left(&self) -> Option<i64> {
        let (&(began, before), &(now, lag)) = self.samples.front().zip(self.samples.back())?;
        if lag == 0 {
            return Some(0);
        }
        let seconds = now.since(began).as_secs_f64() * lag as f64 / (before - lag) as f64;
        (lag < before).then_some(seconds.ceil() as i64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_share_the_rate_and_brokers_the_memory() {
        let mut pace = Pace::default();
        assert_eq!(
            [1, 16].map(|brokers| pace.fetch_bytes(brokers)),
            [MAX_FETCH_BYTES, 2 << 20]
        );
        pace.set_rate(3 << 20, 3);
        assert_eq!(pace.fetch_bytes(1), 256 << 10);
        pace.count(512 << 10, Mono::from_millis(1000));
        pace.count(512 << 10, Mono::from_millis(1000));
        assert_eq!(pace.next_fetch, Mono::from_millis(2000));
    }

    #[test]
    fn a_partition_waits_until_its_earlier_records_are_committed() {
        let at = |high_watermark, log_end, is_under_min_isr| MirrorOffsets {
            led_since: 0,
            log_start: 0,
            stable_end: 0,
            high_watermark,
            log_end,
            is_under_min_isr,
        };
        let mut window = Window::default();
        window.count(WINDOW_BYTES);
        assert!(window.is_open(&at(0, 10, false)));
        window.count(WINDOW_BYTES);
        assert!(!window.is_open(&at(9, 20, false)));
        assert!(window.is_open(&at(9, 20, true)));
    }

    #[test]
    fn only_a_shrinking_lag_has_an_end() {
        let mut forecast = Forecast::default();
        forecast.add(Mono::ZERO, 1000, true);
        assert_eq!(forecast.seconds_left(), None);
        forecast.add(Mono::from_millis(2000), 800, false);
        assert_eq!(forecast.seconds_left(), Some(8));
        forecast.add(Mono::from_millis(3000), 1100, false);
        assert_eq!(forecast.seconds_left(), None);
    }
}
