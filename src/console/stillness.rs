//! Remembers since when offsets have not moved. Pure.
//!
//! The time of the last commit would not tell that, because stuck consumers commit the same offsets again.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use klamm_base::ids::TimestampMs;

/// Most groups and partitions with lag that are remembered, in about 6 MiB.
const REMEMBERED: usize = 200_000;

/// By the hash of a group or partition: the hash of its offsets, and when they were first seen.
pub type Seen = HashMap<u64, (u64, TimestampMs)>;

/// When `subject` was first seen at `position`. `None` is a subject without lag: it is idle, not stuck.
pub fn still_since(
    seen: &mut Seen,
    subject: impl Hash,
    position: Option<impl Hash>,
    now: TimestampMs,
) -> TimestampMs {
    let subject = hash(subject);
    let Some(position) = position.map(hash) else {
        seen.remove(&subject);
        return now;
    };
    // Only deleted groups stay for long, so this is rare.
    if seen.len() >= REMEMBERED && !seen.contains_key(&subject) {
        seen.clear();
    }
    let first = seen.entry(subject).or_insert((position, now));
    if first.0 != position {
        *first = (position, now);
    }
    first.1
}

fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_begins_again_when_the_offset_moves_or_the_lag_ends() {
        let mut seen = Seen::new();
        let looks = [Some(5), Some(5), Some(6), None, Some(6), Some(6)];
        let times: Vec<_> = (0..)
            .zip(looks)
            .map(|(now, offset)| still_since(&mut seen, "g", offset, now))
            .collect();
        assert_eq!(times, [0, 0, 2, 3, 4, 4]);
    }

    #[test]
    fn memory_is_bounded() {
        let mut seen = Seen::new();
        for group in 0..REMEMBERED + 10 {
            still_since(&mut seen, group, Some(1), 0);
        }
        assert!(seen.len() <= REMEMBERED);
    }
}
