//! Decides whether the next round of the group commit waits for more appends.
//!
//! Many producers send their next request when they get a response. If the next round begins at once,
//! they just miss it, so each of their requests takes two rounds. A short wait lets them all share one.
//!
//! Waiting only delays producers that are far away or send at their own pace. Each time it has not
//! helped, more rounds pass before the next attempt.

use std::time::Duration;

/// Producers in the same data center are back within this time.
const LONGEST_WAIT: Duration = Duration::from_millis(2);
/// Producers with larger batches are busy with the next ones. Waiting for them would keep them and the disk from
/// working at the same time.
const LARGE_APPEND: usize = 8 << 10;
/// Most rounds between two attempts.
const LONGEST_PAUSE: u32 = 63;

/// A round of the journal that has been written.
pub(super) struct Written {
    pub took: Duration,
    /// Appends that arrived during the write.
    pub late: usize,
    pub bytes: usize,
}

/// The next round begins when this many appends wait for it, or after `limit`.
pub(super) struct Wait {
    pub appends: usize,
    pub limit: Duration,
}

#[derive(Default)]
pub(super) struct Gathering {
    /// The appends for which the last round has waited.
    expected: Option<usize>,
    /// Rounds until the next attempt.
    pause: u32,
    next_pause: u32,
}

impl Gathering {
    /// Plans the round after one that made `appends` durable.
    pub fn plan(&mut self, appends: usize, round: &Written) -> Option<Wait> {
        match self.expected.take() {
            // All came back in time, and few missed the round.
            Some(expected) if appends >= expected && round.late <= appends / 4 => {
                self.next_pause /= 2
            }
            Some(_) => {
                self.pause = self.next_pause;
                self.next_pause = (2 * self.next_pause + 1).min(LONGEST_PAUSE);
            }
            None => self.pause = self.pause.saturating_sub(1),
        }
        let are_small = round.bytes < appends * LARGE_APPEND;
        self.expected =
            Some(appends + round.late).filter(|all| *all > 1 && are_small && self.pause == 0);
        // A longer wait would cost more than the round that it saves.
        let limit = round.took.min(LONGEST_WAIT);
        self.expected.map(|appends| Wait { appends, limit })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Microseconds of one write.
    const WRITE: u64 = 1000;

    /// Runs 1,000 rounds. `arrivals` are the times of appends in microseconds, in order. With
    /// `back_after`, each response leads to another append. Returns the mean latency in writes.
    fn latency(mut arrivals: Vec<u64>, back_after: Option<u64>) -> f64 {
        let until = |arrivals: &[u64], now| arrivals.partition_point(|at| *at <= now);
        let (mut gathering, mut now, mut latencies) = (Gathering::default(), 0, Vec::new());
        for _ in 0..1000 {
            now = arrivals[0].max(now);
            let appends = until(&arrivals, now);
            now += WRITE;
            latencies.extend(arrivals.drain(..appends).map(|at| now - at));
            let round = Written {
                bytes: 100,
                took: Duration::from_micros(WRITE),
                late: until(&arrivals, now),
            };
            arrivals.extend((0..appends).filter_map(|_| Some(now + back_after?)));
            if let Some(Wait { appends, limit }) = gathering.plan(appends, &round) {
                now = arrivals[appends - 1].clamp(now, now + limit.as_micros() as u64);
            }
        }
        latencies.iter().sum::<u64>() as f64 / (latencies.len() as u64 * WRITE) as f64
    }

    #[test]
    fn producers_that_wait_for_their_responses_share_one_round() {
        let writes = latency((0..20).collect(), Some(WRITE / 10));
        assert!(writes < 1.01, "{writes}; without waiting it is 1.9");
    }

    #[test]
    fn a_single_producer_never_waits() {
        for back_after in [1, 5 * WRITE] {
            assert_eq!(latency(vec![0], Some(back_after)), 1.0);
        }
    }

    #[test]
    fn producers_at_their_own_pace_are_hardly_delayed() {
        for interval in [37, 171, 413, 811] {
            let writes = latency((0..2000 * WRITE).step_by(interval).collect(), None);
            assert!(
                writes < 1.55,
                "{writes} with an append every {interval} µs; without waiting it is 1.5"
            );
        }
    }
}
