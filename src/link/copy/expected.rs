//! The partitions whose records a broker of the source has announced, but not sent. Pure.
//!
//! A slow bucket and a log that ends with removed records both answer with nothing. So the link skips no offset, and
//! only names the partition.

use std::collections::HashMap;
use std::hash::Hash;
use std::time::Duration;

use klamm_base::time::Mono;

/// Longer than a fetch waits for such records.
const OVERDUE: Duration = Duration::from_secs(8);

pub struct Expected<K> {
    /// When each partition has last got records, or has begun to expect them.
    since: HashMap<K, Mono>,
    /// When the last response arrived that had room for more records.
    had_room_at: Mono,
}

impl<K: Eq + Hash> Expected<K> {
    pub fn new() -> Self {
        Self {
            since: HashMap::new(),
            had_room_at: Mono::ZERO,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.since.is_empty()
    }

    /// Keeps the time of a partition that was expected before.
    pub fn add(&mut self, key: K, now: Mono) {
        self.since.entry(key).or_insert(now);
    }

    pub fn remove(&mut self, key: &K) {
        self.since.remove(key);
    }

    /// In a full response, a partition may only wait for its turn.
    pub fn count_response(&mut self, bytes: usize, max_bytes: usize, now: Mono) {
        if bytes <= max_bytes / 4 {
            self.had_room_at = now;
        }
    }

    pub fn is_overdue(&self, key: &K) -> bool {
        let since = self.since.get(key);
        since.is_some_and(|since| *since + OVERDUE < self.had_room_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partition_is_overdue_only_if_a_late_response_had_room_for_it() {
        let (mut expected, at) = (Expected::new(), Mono::from_millis);
        expected.add("gap", at(1_000));
        expected.count_response(0, 1000, at(6_000));
        expected.count_response(900, 1000, at(60_000));
        assert!(
            !expected.is_overdue(&"gap"),
            "others have filled the response"
        );
        expected.add("gap", at(61_000));
        expected.add("new", at(61_000));
        expected.count_response(10, 1000, at(62_000));
        assert!(expected.is_overdue(&"gap") && !expected.is_overdue(&"new"));
        expected.remove(&"gap");
        assert!(!expected.is_overdue(&"gap"));
    }
}
