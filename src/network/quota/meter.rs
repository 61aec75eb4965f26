//! What the clients that share a quota use, and how long they were throttled. Pure.

use std::sync::Arc;

use hashbrown::Equivalent;

use super::limits::Client;
use super::rate::{SampledRate, TokenBucket, Window};

/// Longest part of a name that distinguishes clients. The rest is not stored.
const NAME_MAX: usize = 256;

/// The clients that share a quota. See [`ClientLimits::of`](super::limits::ClientLimits::of).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Sharers {
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// The same, with borrowed names.
#[derive(Clone, Copy, Debug, Hash)]
pub struct SharersRef<'a> {
    user: &'a str,
    client_id: &'a str,
}

impl<'a> SharersRef<'a> {
    pub fn of(client: Client<'a>) -> Self {
        let shortened = |name: &'a str| &name[..name.floor_char_boundary(NAME_MAX)];
        Self {
            user: shortened(client.user),
            client_id: shortened(client.id),
        }
    }

    pub fn to_owned(self) -> Sharers {
        Sharers {
            user: self.user.into(),
            client_id: self.client_id.into(),
        }
    }
}

impl Equivalent<Sharers> for SharersRef<'_> {
    fn equivalent(&self, key: &Sharers) -> bool {
        *self.user == *key.user && *self.client_id == *key.client_id
    }
}

/// The measured use of a quota.
#[derive(Debug, Default)]
pub struct Meter {
    pub rate: SampledRate,
    /// Only for controller mutations.
    pub tokens: TokenBucket,
    throttle_times: SampledRate,
    throttled_until_ms: u64,
}

impl Meter {
    /// The window of the average throttle time, as in Kafka.
    fn average_window() -> Window {
        Window::new(2, 30)
    }

    /// Remembers for the metrics that a client was throttled.
    pub fn throttled(&mut self, throttle_ms: u64, now_ms: u64) {
        if throttle_ms > 0 {
            self.throttle_times
                .record(Self::average_window(), throttle_ms as f64, now_ms);
            let until = now_ms.saturating_add(throttle_ms);
            self.throttled_until_ms = self.throttled_until_ms.max(until);
        }
    }

    pub fn is_throttled(&self, now_ms: u64) -> bool {
        self.throttled_until_ms > now_ms
    }

    pub fn remaining_throttle_ms(&self, now_ms: u64) -> u64 {
        self.throttled_until_ms.saturating_sub(now_ms)
    }

    /// The average of the recent throttle times in milliseconds; 0 if there was none.
    pub fn throttle_time_ms(&mut self, now_ms: u64) -> f64 {
        self.throttle_times.average(Self::average_window(), now_ms)
    }
}

#[cfg(test)]
mod tests {
    use std::hash::{BuildHasher, RandomState};

    use super::*;

    #[test]
    fn borrowed_and_owned_sharers_have_the_same_hash() {
        let hasher = RandomState::new();
        let long = "é".repeat(1000);
        for (user, id) in [("alice", "app"), ("", "x"), ("x", ""), (&*long, &*long)] {
            let borrowed = SharersRef::of(Client { user, id });
            let owned = borrowed.to_owned();
            assert!(borrowed.equivalent(&owned) && owned.user.len() <= NAME_MAX);
            assert_eq!(hasher.hash_one(borrowed), hasher.hash_one(&owned));
        }
    }

    #[test]
    fn throttle_times_are_averaged_and_forgotten() {
        let mut meter = Meter::default();
        meter.throttled(0, 0);
        assert!(!meter.is_throttled(0));
        meter.throttled(100, 1_000);
        meter.throttled(300, 1_000);
        assert!(meter.is_throttled(1_299) && !meter.is_throttled(1_300));
        assert_eq!(meter.throttle_time_ms(2_000), 200.0);
        assert_eq!(meter.throttle_time_ms(90_000), 0.0);
    }
}
