//! What the offset index and the time index have in common: entries of one length in a sorted file,
//! with offsets relative to the segment's base offset.

use std::marker::PhantomData;

use klamm_base::ids::Offset;

pub trait Entry: Copy {
    const LEN: usize;

    /// `bytes` has exactly one entry.
    fn decode(bytes: &[u8], base_offset: Offset) -> Self;

    fn offset(&self) -> Offset;
}

/// Encoded entries, as in the index file.
#[derive(Clone, Copy)]
pub struct Entries<'a, E> {
    bytes: &'a [u8],
    base_offset: Offset,
    entry: PhantomData<E>,
}

impl<'a, E: Entry> Entries<'a, E> {
    /// Ignores an incomplete last entry.
    pub fn new(bytes: &'a [u8], base_offset: Offset) -> Self {
        Self {
            bytes,
            base_offset,
            entry: PhantomData,
        }
    }

    pub fn count(&self) -> usize {
        self.bytes.len() / E::LEN
    }

    pub fn get(&self, n: usize) -> E {
        E::decode(&self.bytes[n * E::LEN..][..E::LEN], self.base_offset)
    }

    pub fn last(&self) -> Option<E> {
        self.count().checked_sub(1).map(|n| self.get(n))
    }

    /// How many entries remain if the segment is truncated to offsets below `end`.
    pub fn count_below(&self, end: Offset) -> usize {
        self.partition(|entry| entry.offset() < end)
    }

    /// The number of entries that satisfy `before`, which must be true for a prefix only.
    pub(crate) fn partition(&self, before: impl Fn(E) -> bool) -> usize {
        let (mut low, mut high) = (0, self.count());
        while low < high {
            let middle = (low + high) / 2;
            if before(self.get(middle)) {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// The last entry that satisfies `before`.
    pub(crate) fn last_with(&self, before: impl Fn(E) -> bool) -> Option<E> {
        self.partition(before).checked_sub(1).map(|n| self.get(n))
    }

    /// How many entries from the first on have a possible offset and satisfy `is_valid`, which also
    /// gets the previous entry.
    pub(crate) fn valid_prefix(&self, is_valid: impl Fn(Option<E>, E) -> bool) -> usize {
        let mut last = None;
        let entries = (0..self.count()).map(|n| self.get(n));
        let valid = entries.take_while(|entry| {
            entry.offset() - self.base_offset <= i64::from(i32::MAX)
                && is_valid(last.replace(*entry), *entry)
        });
        valid.count()
    }
}

/// The `N` bytes at `at` in an entry.
pub(crate) fn field<const N: usize>(entry: &[u8], at: usize) -> [u8; N] {
    *entry[at..]
        .first_chunk()
        .expect("the slice has the length of an entry")
}
