//! Decides whether a silent request is dead, or only waits for a slow line. Pure.
//!
//! A sender sees only how many bytes its socket has accepted. Megabytes then wait in buffers, and many requests
//! share the line. So a request may be silent for longer while it can have bytes in buffers, and while the line
//! delivers the bytes of other requests.

use std::collections::HashMap;
use std::time::{Duration, Instant};

/// The most bytes of a request that the buffers of both ends are assumed to hold.
const BUFFER_BYTES: u64 = 8 << 20;
/// Bytes in buffers are assumed to leave at least at this rate, for all requests together.
const SLOWEST_BYTES_PER_SECOND: u64 = 256 << 10;
/// The bytes that each other request may transfer before a request without buffered bytes must have had its turn.
const TURN_BYTES: u64 = 1 << 20;

/// The running attempts of one store.
#[derive(Debug, Default)]
pub(super) struct Traffic {
    attempts: HashMap<u64, Attempt>,
    next_id: u64,
    /// Bytes that have certainly passed the line.
    delivered: u64,
}

#[derive(Debug)]
struct Attempt {
    last_moved: Instant,
    /// [`Traffic::delivered`] at `last_moved`.
    delivered_before: u64,
    /// The number of attempts at `last_moved`.
    sharers: usize,
    /// Sent bytes that may not have arrived.
    buffered: u64,
}

impl Traffic {
    pub fn begin(&mut self, now: Instant) -> u64 {
        self.next_id += 1;
        let attempt = Attempt {
            last_moved: now,
            delivered_before: self.delivered,
            sharers: self.attempts.len() + 1,
            buffered: 0,
        };
        self.attempts.insert(self.next_id, attempt);
        self.next_id
    }

    pub fn end(&mut self, id: u64) {
        self.attempts.remove(&id);
    }

    pub fn sent(&mut self, id: u64, bytes: u64, now: Instant) {
        self.moved(id, bytes, BUFFER_BYTES, now);
    }

    /// A response shows that the request has left the buffers.
    pub fn received(&mut self, id: u64, bytes: u64, now: Instant) {
        self.moved(id, bytes, 0, now);
    }

    /// An abandoned attempt may still report.
    fn moved(&mut self, id: u64, bytes: u64, most_buffered: u64, now: Instant) {
        let sharers = self.attempts.len();
        let Some(attempt) = self.attempts.get_mut(&id) else {
            return;
        };
        let unconfirmed = attempt.buffered + bytes;
        let buffered = unconfirmed.min(most_buffered);
        self.delivered += unconfirmed - buffered;
        *attempt = Attempt {
            last_moved: now,
            delivered_before: self.delivered,
            sharers,
            buffered,
        };
    }

    pub fn last_moved(&self, id: u64) -> Instant {
        self.attempts[&id].last_moved
    }

    /// Whether the attempt has been silent for `limit`, and for longer than a slow line explains.
    pub fn is_dead(&self, id: u64, limit: Duration, now: Instant) -> bool {
        let own = &self.attempts[&id];
        let Some(overdue) = (now - own.last_moved).checked_sub(limit) else {
            return false;
        };
        let of_others = self.delivered - own.delivered_before;
        let sharers = own.sharers.max(self.attempts.len()) as u64;
        let was_overtaken = of_others > sharers * (2 * own.buffered + TURN_BYTES);
        // With a fair share, its own buffer is empty when no other one has sent more.
        let buffers = self.attempts.values();
        let waiting: u64 = buffers.map(|it| it.buffered.min(own.buffered)).sum();
        was_overtaken || overdue.as_secs() >= (of_others + waiting) / SLOWEST_BYTES_PER_SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMIT: Duration = Duration::from_secs(30);
    const MIB: u64 = 1 << 20;
    /// 4 Mbit/s.
    const SLOW_LINE: u64 = 500_000;

    fn after(began: Instant, seconds: u64) -> Instant {
        began + Duration::from_secs(seconds)
    }

    /// Uploads share a slow line that pauses for 5 s of every 30. A socket accepts more when half of its buffer
    /// is free.
    #[test]
    fn uploads_on_a_slow_line_are_not_ended() {
        for (count, size, buffer) in [(1, 16, 4), (4, 16, 8), (48, 16, 4), (48, 16, 1), (32, 1, 4)]
        {
            let (size, buffer) = (size * MIB, buffer * MIB);
            let began = Instant::now();
            let mut traffic = Traffic::default();
            let mut uploads: Vec<_> = (0..count).map(|_| (traffic.begin(began), 0, 0)).collect();
            for second in 0.. {
                let now = after(began, second);
                let rate = if second % 30 < 5 { 0 } else { SLOW_LINE };
                let share = rate / uploads.len() as u64;
                uploads.retain_mut(|(id, sent, arrived)| {
                    assert!(
                        !traffic.is_dead(*id, LIMIT, now),
                        "{count} uploads, after {second} s"
                    );
                    // The shares are not quite fair.
                    *arrived += (share * (3 + *id % 3) / 4).min(*sent - *arrived);
                    if *sent < size && *sent - *arrived <= buffer / 2 {
                        let accepted = (*arrived + buffer).min(size) - *sent;
                        traffic.sent(*id, accepted, now);
                        *sent += accepted;
                    }
                    if *arrived == size {
                        traffic.received(*id, 0, now);
                        traffic.end(*id);
                    }
                    *arrived < size
                });
                if uploads.is_empty() {
                    break;
                }
            }
        }
    }

    /// The seconds after which an attempt is ended, while another one receives `rate` bytes in each.
    fn survival(sent: u64, rate: u64) -> u64 {
        let began = Instant::now();
        let mut traffic = Traffic::default();
        let other = traffic.begin(began);
        let dead = traffic.begin(began);
        traffic.sent(dead, sent, began);
        let mut seconds = 0..3600;
        let ended = seconds.find(|second| {
            let now = after(began, *second);
            traffic.received(other, rate, now);
            assert!(!traffic.is_dead(other, LIMIT, now));
            traffic.is_dead(dead, LIMIT, now)
        });
        ended.unwrap()
    }

    #[test]
    fn one_dead_connection_is_noticed_whatever_the_others_do() {
        for rate in [0, 100, 30_000, 200_000, SLOW_LINE, 100 * MIB] {
            assert!((30..=35).contains(&survival(0, rate)), "{rate}");
            assert!((30..=200).contains(&survival(16 * MIB, rate)), "{rate}");
        }
        assert_eq!(survival(16 * MIB, 100 * MIB), 30);
    }

    #[test]
    fn bytes_in_the_buffers_of_others_are_no_sign_of_life() {
        let began = Instant::now();
        let mut traffic = Traffic::default();
        let listing = traffic.begin(began);
        for _ in 0..4 {
            let upload = traffic.begin(began);
            traffic.sent(upload, 4 * MIB, after(began, 1));
        }
        assert!(traffic.is_dead(listing, LIMIT, after(began, 30)));
    }
}
