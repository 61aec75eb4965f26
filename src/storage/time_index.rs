//! The time index of a segment: a sparse map from timestamps to offsets (Kafka's `TimeIndex`).
//!
//! An entry means that no batch up to and including the one with the last offset `offset` has a
//! timestamp above `timestamp`. The last entry of a sealed segment contains the segment's largest
//! timestamp. On disk, big-endian:
//!
//! ```text
//! timestamp i64 · relative_offset u32 (offset − base offset of the segment)
//! ```
//!
//! Invariant: timestamps strictly increase, offsets do not decrease.

use super::index_entries::{Entries, Entry, field};
use super::offset_index::relative_offset;
use klamm_base::ids::{Offset, TimestampMs};

pub const ENTRY_LEN: usize = 12;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampOffset {
    pub timestamp: TimestampMs,
    /// Last offset of the batch with this timestamp.
    pub offset: Offset,
}

pub type TimeEntries<'a> = Entries<'a, TimestampOffset>;

/// Encodes an entry. `offset` is at most 2³¹−1 above `base_offset`.
pub fn encode(entry: TimestampOffset, base_offset: Offset) -> [u8; ENTRY_LEN] {
    let relative = relative_offset(entry.offset, base_offset)
        .expect("the segment rolls before an offset exceeds the index format");
    let mut bytes = [0; ENTRY_LEN];
    bytes[..8].copy_from_slice(&entry.timestamp.to_be_bytes());
    bytes[8..].copy_from_slice(&relative.to_be_bytes());
    bytes
}

impl Entry for TimestampOffset {
    const LEN: usize = ENTRY_LEN;

    fn decode(bytes: &[u8], base_offset: Offset) -> Self {
        Self {
            timestamp: i64::from_be_bytes(field(bytes, 0)),
            offset: base_offset + i64::from(u32::from_be_bytes(field(bytes, 8))),
        }
    }

    fn offset(&self) -> Offset {
        self.offset
    }
}

impl TimeEntries<'_> {
    /// The last entry with `timestamp ≤ target`. A search for the first record at or after `target`
    /// can start at its offset.
    pub fn lookup(&self, target: TimestampMs) -> Option<TimestampOffset> {
        self.last_with(|entry| entry.timestamp <= target)
    }

    /// How many entries from the first on are valid.
    pub fn plausible_prefix(&self) -> usize {
        self.valid_prefix(|last, entry| {
            entry.timestamp >= 0
                && last.is_none_or(|it| it.timestamp < entry.timestamp && it.offset <= entry.offset)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BASE: Offset = 77;

    proptest! {
        #[test]
        fn lookups_match_a_linear_search(steps in prop::collection::vec((1i64..50, 0i64..1000), 0..200), target in 0i64..6000) {
            let mut at = TimestampOffset { timestamp: 0, offset: BASE };
            let entries: Vec<_> = steps.iter().map(|(t, o)| {
                at = TimestampOffset { timestamp: at.timestamp + t, offset: at.offset + o };
                at
            }).collect();
            let bytes: Vec<u8> = entries.iter().flat_map(|e| encode(*e, BASE)).collect();
            let index = TimeEntries::new(&bytes, BASE);
            prop_assert_eq!(index.lookup(target), entries.iter().copied().rfind(|e| e.timestamp <= target));
            prop_assert_eq!(index.last(), entries.last().copied());
            prop_assert_eq!(index.count_below(BASE + target), entries.iter().filter(|e| e.offset < BASE + target).count());
            prop_assert_eq!(index.plausible_prefix(), entries.len());
        }
    }

    #[test]
    fn plausible_prefix_ends_where_timestamps_do_not_increase() {
        let entry = |timestamp, offset| encode(TimestampOffset { timestamp, offset }, BASE);
        let bytes = [entry(5, BASE), entry(6, BASE), entry(6, BASE + 1)].concat();
        assert_eq!(TimeEntries::new(&bytes, BASE).plausible_prefix(), 2);
        assert_eq!(TimeEntries::new(&[0; 120], BASE).plausible_prefix(), 1);
        assert_eq!(TimeEntries::new(&[0; 11], BASE).count(), 0);
    }
}
