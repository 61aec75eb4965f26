//! The latest offset of each key in a part of a log, in bounded memory (Kafka's `SkimpyOffsetMap`). Pure.
//!
//! Of each key only a 16-byte hash is stored (XXH3 with a random seed per process; Kafka uses MD5).
//! Two keys with the same hash would lose a record; with 2³² keys this happens in one of 10¹⁹ logs.
//! An entry takes [`ENTRY_BYTES`] and one control byte of the table. The table is filled up to 7/8
//! and its size is a power of two: a full map needs 28.6 bytes per key (Kafka: 26.7).
//!
//! Invariants: `len ≤ limit`; the table never grows, so it uses only the memory that
//! [`OffsetMap::clear_for`] reserved, at most the given number of bytes.

use hashbrown::HashTable;
use twox_hash::XxHash3_128;

use klamm_base::ids::Offset;

/// Bytes per entry: hash and offset.
pub const ENTRY_BYTES: usize = 24;
/// Bytes per entry including the table's control byte.
const BUCKET_BYTES: usize = ENTRY_BYTES + 1;

#[derive(Clone, Copy, Debug)]
struct Entry {
    hash: [u64; 2],
    offset: Offset,
}

const _: () = assert!(size_of::<Entry>() == ENTRY_BYTES);

/// The map is full, and the key was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// The latest offset of each key; see the module.
pub struct OffsetMap {
    table: HashTable<Entry>,
    seed: u64,
    limit: usize,
    latest_offset: Offset,
}

impl OffsetMap {
    /// An empty map that uses no memory yet.
    pub fn new(seed: u64) -> Self {
        Self {
            table: HashTable::new(),
            seed,
            limit: 0,
            latest_offset: -1,
        }
    }

    /// Clears the map and reserves memory for `keys` keys, limited to `bytes` bytes.
    pub fn clear_for(&mut self, keys: u64, bytes: u64) {
        let limit = limit_of(bytes);
        let wanted = usize::try_from(keys).unwrap_or(usize::MAX).min(limit);
        self.table.clear();
        if self.table.capacity() < wanted
            || self.table.capacity() / 4 > wanted
            || self.table.capacity() > limit
        {
            self.table = HashTable::new();
            self.table.reserve(wanted, |entry| entry.hash[0]);
        }
        self.limit = limit;
        self.latest_offset = -1;
    }

    /// Sets the offset of a key.
    pub fn put(&mut self, key: &[u8], offset: Offset) -> Result<(), Full> {
        let hash = self.hash(key);
        if let Some(entry) = self.table.find_mut(hash[0], |entry| entry.hash == hash) {
            entry.offset = offset;
            return Ok(());
        }
        if self.table.len() >= self.limit || self.table.len() == self.table.capacity() {
            return Err(Full);
        }
        self.table
            .insert_unique(hash[0], Entry { hash, offset }, |entry| entry.hash[0]);
        Ok(())
    }

    /// The latest offset of a key.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let hash = self.hash(key);
        self.table
            .find(hash[0], |entry| entry.hash == hash)
            .map(|entry| entry.offset)
    }

    fn hash(&self, key: &[u8]) -> [u64; 2] {
        let hash = XxHash3_128::oneshot_with_seed(self.seed, key);
        [hash as u64, (hash >> 64) as u64]
    }

    /// The map covers all records up to this offset, inclusive; −1 if empty.
    pub fn latest_offset(&self) -> Offset {
        self.latest_offset
    }

    pub fn update_latest_offset(&mut self, offset: Offset) {
        self.latest_offset = self.latest_offset.max(offset);
    }

    pub fn len(&self) -> usize {
        self.table.len()
    }

    pub fn is_empty(&self) -> bool {
        self.table.is_empty()
    }

    /// Used share of the map's capacity, from 0 to 1.
    pub fn utilization(&self) -> f64 {
        if self.limit == 0 {
            0.0
        } else {
            self.len() as f64 / self.limit as f64
        }
    }

    /// Bytes used by the table.
    pub fn memory(&self) -> usize {
        self.table.allocation_size()
    }
}

/// How many keys fit into `bytes` bytes.
fn limit_of(bytes: u64) -> usize {
    // The table has an additional group of control bytes at its end and rounds up for alignment.
    let buckets = usize::try_from(bytes)
        .unwrap_or(usize::MAX)
        .saturating_sub(64)
        / BUCKET_BYTES;
    // Table sizes are powers of two.
    let buckets = if buckets == 0 {
        0
    } else {
        1 << buckets.ilog2()
    };
    if buckets < 8 { 0 } else { buckets / 8 * 7 }
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn get_returns_the_latest_offset_until_the_map_is_full(keys in prop::collection::vec(0u16..600, 0..2000), bytes in 300u64..20_000) {
            let mut map = OffsetMap::new(7);
            map.clear_for(u64::MAX, bytes);
            let (mut model, mut full) = (HashMap::new(), false);
            for (offset, key) in keys.iter().enumerate() {
                let put = map.put(&key.to_be_bytes(), offset as Offset);
                match put {
                    Ok(()) => drop(model.insert(*key, offset as Offset)),
                    Err(Full) => {
                        full = true;
                        prop_assert!(!model.contains_key(key), "existing keys can be updated in a full map");
                    }
                }
            }
            for key in 0..600u16 {
                prop_assert_eq!(map.get(&key.to_be_bytes()), model.get(&key).copied());
            }
            prop_assert_eq!(map.len(), model.len());
            prop_assert!(map.memory() as u64 <= bytes, "{} of {bytes}", map.memory());
            prop_assert!(!full || map.utilization() == 1.0);
        }
    }

    #[test]
    fn memory_per_key_is_below_29_bytes_and_small_logs_use_little() {
        let mut map = OffsetMap::new(1);
        map.clear_for(u64::MAX, 16 << 20);
        let mut keys = 0u64;
        while map.put(&keys.to_be_bytes(), keys as Offset).is_ok() {
            keys += 1;
        }
        assert_eq!(keys, 458_752);
        assert!(
            map.memory() as f64 / (keys as f64) < 28.7,
            "{}",
            map.memory()
        );
        assert!(map.memory() < 16 << 20);
        map.clear_for(1000, 16 << 20);
        assert!(
            map.is_empty() && map.memory() < 64 << 10,
            "{}",
            map.memory()
        );
        assert_eq!(
            (map.latest_offset(), map.get(&0u64.to_be_bytes())),
            (-1, None)
        );
    }
}
