//! Waits until the appends of a produce request may be acknowledged, with one signal for all
//! partitions.
//!
//! Invariant: dropping the wait removes its waiters from the partitions.

use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, timeout_at};

use super::partition::{Acks, OffsetWatch, Partition};
use super::waiters::Signal;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};

/// By default, the other nodes replace a silent leader after this time.
const LONG_WAIT: Duration = Duration::from_secs(3);

/// An append that may not be acknowledged yet.
pub struct Unacknowledged {
    pub partition: Arc<Partition>,
    pub acks: Acks,
    /// The first epoch of the lead in which the records were appended. After another broker has led,
    /// this one cannot tell whether they survived.
    pub led_since: LeaderEpoch,
    /// The offset after its last record.
    pub offset: Offset,
}

pub struct AcknowledgementWait<K> {
    signal: Arc<Signal>,
    /// A connection polls a wait only after the previous ones have ended, which may be much later.
    began: Instant,
    waiting: Vec<(K, OffsetWatch)>,
}

impl<K> AcknowledgementWait<K> {
    pub fn new(appends: Vec<(K, Unacknowledged)>) -> Self {
        let signal = Arc::new(Signal::default());
        let waiting = appends.into_iter().map(|(key, append)| {
            let Unacknowledged {
                partition,
                acks,
                led_since,
                offset,
            } = append;
            let watch = OffsetWatch::new(partition, acks, led_since, offset, &signal);
            (key, watch)
        });
        let waiting = waiting.collect();
        Self {
            signal,
            began: Instant::now(),
            waiting,
        }
    }

    /// Waits until every append is acknowledged or has failed, or until `timeout` after the
    /// appends; returns the failures. Failed appends may still be in the log (`DelayedProduce`).
    ///
    /// `is_cut_off` says whether another broker may lead without this one knowing it. A long wait
    /// then ends with NOT_LEADER_OR_FOLLOWER: after a timeout, clients would only try here again.
    pub async fn acknowledged(
        mut self,
        timeout: Duration,
        is_cut_off: impl Fn() -> bool,
    ) -> Vec<(K, ErrorCode)> {
        let (deadline, mut next_check) = (self.began + timeout, self.began + LONG_WAIT);
        let mut failures = Vec::new();
        while !self.look(&mut failures) {
            if timeout_at(deadline.min(next_check), self.signal.raised())
                .await
                .is_ok()
            {
                continue;
            }
            let code = if is_cut_off() {
                ErrorCode::NotLeaderOrFollower
            } else if next_check >= deadline {
                ErrorCode::RequestTimedOut
            } else {
                next_check += LONG_WAIT;
                continue;
            };
            while !self.waiting.is_empty() {
                failures.push((self.take(0), code));
            }
        }
        failures
    }

    /// Removes decided appends; `true` if none is left.
    fn look(&mut self, failures: &mut Vec<(K, ErrorCode)>) -> bool {
        let mut index = 0;
        while index < self.waiting.len() {
            match self.waiting[index].1.is_reached() {
                Ok(false) => index += 1,
                Ok(true) => drop(self.take(index)),
                Err(code) => failures.push((self.take(index), code)),
            }
        }
        self.waiting.is_empty()
    }

    fn take(&mut self, index: usize) -> K {
        self.waiting.swap_remove(index).0
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;
    use crate::testing::{OWN, Replicas, append, registration};

    #[tokio::test]
    async fn the_timeout_counts_from_the_append_and_not_from_the_first_poll() {
        let replicas = Replicas::new(vec![registration(OWN, &[1, 2])]);
        let [early, late] = [(); 2].map(|()| {
            let partition = replicas.partition(0);
            let append = Unacknowledged {
                offset: append(&partition),
                partition,
                acks: Acks::All,
                led_since: 0,
            };
            let wait = AcknowledgementWait::new(vec![((), append)]);
            wait.acknowledged(Duration::from_millis(20), || false)
        });
        let timed_out = vec![((), ErrorCode::RequestTimedOut)];
        assert_eq!(late.await, timed_out);
        assert_eq!(early.now_or_never(), Some(timed_out));
    }
}
