//! The offset index of a segment: a sparse map from offsets to positions in the log file (Kafka's
//! `OffsetIndex`).
//!
//! An entry contains the last offset of the batch at `position`. There is an entry about every
//! `index.interval.bytes`. On disk, big-endian:
//!
//! ```text
//! relative_offset u32 (offset − base offset of the segment) · position u32
//! ```
//!
//! Invariant: both fields strictly increase. The index can be rebuilt from the log, and lookups
//! verify the batch that an entry points to.

use super::index_entries::{Entries, Entry, field};
use klamm_base::ids::Offset;

pub const ENTRY_LEN: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OffsetPosition {
    /// Last offset of the batch.
    pub offset: Offset,
    /// Start of the batch, in bytes from the start of the log file.
    pub position: u32,
}

pub type OffsetEntries<'a> = Entries<'a, OffsetPosition>;

/// Encodes an entry. `offset` is at most 2³¹−1 above `base_offset`.
pub fn encode(entry: OffsetPosition, base_offset: Offset) -> [u8; ENTRY_LEN] {
    let relative = relative_offset(entry.offset, base_offset)
        .expect("the segment rolls before an offset exceeds the index format");
    let mut bytes = [0; ENTRY_LEN];
    bytes[..4].copy_from_slice(&relative.to_be_bytes());
    bytes[4..].copy_from_slice(&entry.position.to_be_bytes());
    bytes
}

/// `offset − base_offset`, if an index entry can represent it (`AbstractIndex.toRelative`).
pub fn relative_offset(offset: Offset, base_offset: Offset) -> Option<u32> {
    let relative = offset.checked_sub(base_offset)?;
    (0..=i64::from(i32::MAX))
        .contains(&relative)
        .then_some(relative as u32)
}

impl Entry for OffsetPosition {
    const LEN: usize = ENTRY_LEN;

    fn decode(bytes: &[u8], base_offset: Offset) -> Self {
        Self {
            offset: base_offset + i64::from(u32::from_be_bytes(field(bytes, 0))),
            position: u32::from_be_bytes(field(bytes, 4)),
        }
    }

    fn offset(&self) -> Offset {
        self.offset
    }
}

impl OffsetEntries<'_> {
    /// The last entry with `offset ≤ target`.
    pub fn lookup(&self, target: Offset) -> Option<OffsetPosition> {
        self.last_with(|entry| entry.offset <= target)
    }

    /// The first entry with `position ≥ at`: an upper bound for the offsets before `at`
    /// (`OffsetIndex.fetchUpperBoundOffset`).
    pub fn first_at_or_after(&self, at: u64) -> Option<OffsetPosition> {
        let n = self.partition(|entry| u64::from(entry.position) < at);
        (n < self.count()).then(|| self.get(n))
    }

    /// How many entries from the first on are possible for a log file of `size` bytes: strictly
    /// increasing and within the file.
    pub fn plausible_prefix(&self, size: u64) -> usize {
        self.valid_prefix(|last, entry| {
            u64::from(entry.position) < size
                && last.is_none_or(|it| it.offset < entry.offset && it.position < entry.position)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const BASE: Offset = 1 << 33;

    fn bytes(entries: &[(u32, u32)]) -> Vec<u8> {
        let entry = |(offset, position): &(u32, u32)| OffsetPosition {
            offset: BASE + i64::from(*offset),
            position: *position,
        };
        entries
            .iter()
            .flat_map(|e| encode(entry(e), BASE))
            .collect()
    }

    prop_compose! {
        fn entries()(steps in prop::collection::vec((1u32..1000, 61u32..9000), 0..200)) -> Vec<(u32, u32)> {
            let mut at = (0, 0);
            steps.iter().map(|(o, p)| { at = (at.0 + o, at.1 + p); at }).collect()
        }
    }

    proptest! {
        #[test]
        fn lookups_match_a_linear_search(entries in entries(), target in 0u32..250_000, at in 0u64..2_000_000) {
            let bytes = bytes(&entries);
            let index = OffsetEntries::new(&bytes, BASE);
            let decode = |e: &(u32, u32)| OffsetPosition { offset: BASE + i64::from(e.0), position: e.1 };
            let target = BASE + i64::from(target);
            prop_assert_eq!(index.lookup(target), entries.iter().map(decode).rfind(|e| e.offset <= target));
            prop_assert_eq!(index.first_at_or_after(at), entries.iter().map(decode).find(|e| u64::from(e.position) >= at));
            prop_assert_eq!(index.count_below(target), entries.iter().map(decode).filter(|e| e.offset < target).count());
            prop_assert_eq!(index.plausible_prefix(1 << 32), entries.len());
        }

        #[test]
        fn plausible_prefix_ends_at_zeroed_entries(entries in entries(), hole in 0usize..200) {
            prop_assume!(hole < entries.len());
            let mut bytes = bytes(&entries);
            bytes[hole * ENTRY_LEN..].fill(0);
            let kept = OffsetEntries::new(&bytes, BASE).plausible_prefix(1 << 32);
            // If all entries are zero, the first one looks valid for the first batch; a lookup
            // detects the damage.
            prop_assert_eq!(kept, hole.max(1));
        }
    }

    #[test]
    fn relative_offset_rejects_offsets_out_of_range() {
        assert_eq!(
            relative_offset(BASE + i64::from(i32::MAX), BASE),
            Some(i32::MAX as u32)
        );
        assert_eq!(relative_offset(BASE + i64::from(i32::MAX) + 1, BASE), None);
        assert_eq!(relative_offset(BASE - 1, BASE), None);
        assert_eq!(relative_offset(i64::MAX, i64::MIN), None);
    }
}
