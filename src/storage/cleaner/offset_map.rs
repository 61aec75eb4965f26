//! The latest offset of each key in a part of a log, in bounded memory (Kafka's `SkimpyOffsetMap`). Pure.
//!
//! Of each key only a 16-byte hash is stored (XXH3 with a random seed per process; Kafka uses MD5).
//! Two keys with the same hash would lose a record; with 2³² keys this happens in one of 10¹⁹ logs.
//! The table has any number of slots, so it can use all of its memory. It is filled up to 90 %: a full
//! map needs 26.7 bytes per key, as in Kafka. Robin Hood hashing keeps searches short at that load.
//!
//! Invariants: the table never grows, and a table with slots has a free one. Entries between two free
//! slots are in the order of their home slots.

use twox_hash::XxHash3_128;

use klamm_base::ids::Offset;

type Hash = [u64; 2];
/// The hash and the offset plus one. An array of integers, because the allocator then provides a free
/// table without touching its pages.
type Slot = [u64; 3];
const FREE: Slot = [0; 3];

/// The map is full, and the key was not added.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Full;

/// The latest offset of each key; see the module.
pub struct OffsetMap {
    slots: Vec<Slot>,
    len: usize,
    seed: u64,
    /// How many keys fit into the permitted memory. The table may be smaller.
    limit: usize,
    latest_offset: Offset,
}

impl OffsetMap {
    /// An empty map that uses no memory yet.
    pub fn new(seed: u64) -> Self {
        Self {
            slots: Vec::new(),
            len: 0,
            seed,
            limit: 0,
            latest_offset: -1,
        }
    }

    /// Clears the map and reserves memory for `keys` keys, limited to `bytes` bytes.
    pub fn clear_for(&mut self, keys: u64, bytes: u64) {
        let most = bytes / size_of::<Slot>() as u64;
        let wanted = keys.saturating_add(keys / 4 + 2);
        // Frees the old table first.
        *self = Self::new(self.seed);
        self.slots = vec![FREE; wanted.min(most) as usize];
        self.limit = capacity_of(most as usize);
    }

    /// Sets the offset of a key.
    pub fn put(&mut self, key: &[u8], offset: Offset) -> Result<(), Full> {
        debug_assert!(offset >= 0);
        let hash = self.hash(key);
        let mut entry = [hash[0], hash[1], offset as u64 + 1];
        match self.search(hash) {
            Ok(at) => self.slots[at] = entry,
            Err(_) if self.len == capacity_of(self.slots.len()) => return Err(Full),
            Err(mut at) => {
                while entry != FREE {
                    std::mem::swap(&mut entry, &mut self.slots[at]);
                    at = self.after(at);
                }
                self.len += 1;
            }
        }
        Ok(())
    }

    /// The latest offset of a key.
    pub fn get(&self, key: &[u8]) -> Option<Offset> {
        let at = self.search(self.hash(key)).ok()?;
        Some((self.slots[at][2] - 1) as Offset)
    }

    /// The slot with this hash, or the slot at which to insert it.
    fn search(&self, hash: Hash) -> Result<usize, usize> {
        let (mut at, mut distance) = (self.home(hash[0]), 0);
        while let Some(&[first, second, 1..=u64::MAX]) = self.slots.get(at) {
            if [first, second] == hash {
                return Ok(at);
            }
            let home = self.home(first);
            let wrapped = if at < home { self.slots.len() } else { 0 };
            if at + wrapped - home < distance {
                break;
            }
            (at, distance) = (self.after(at), distance + 1);
        }
        Err(at)
    }

    /// The slot at which the search for a hash starts.
    fn home(&self, hash: u64) -> usize {
        ((u128::from(hash) * self.slots.len() as u128) >> 64) as usize
    }

    fn after(&self, at: usize) -> usize {
        if at + 1 == self.slots.len() {
            0
        } else {
            at + 1
        }
    }

    fn hash(&self, key: &[u8]) -> Hash {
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
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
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
        size_of_val(&*self.slots)
    }
}

/// How many keys fit into this many slots.
fn capacity_of(slots: usize) -> usize {
    slots - slots.div_ceil(10)
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn get_returns_the_latest_offset_until_the_map_is_full(keys in prop::collection::vec(0u16..600, 0..2000), bytes in 48u64..20_000) {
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
    fn default_buffer_holds_five_million_keys() {
        let mut map = OffsetMap::new(1);
        map.clear_for(u64::MAX, 128 << 20);
        assert_eq!(capacity_of(map.slots.len()), 5_033_164);
    }

    #[test]
    fn memory_per_key_is_below_27_bytes_and_small_logs_use_little() {
        let mut map = OffsetMap::new(1);
        for bytes in [1 << 20, 1_100_000, 1_500_000] {
            map.clear_for(u64::MAX, bytes);
            let mut keys = 0u64;
            while map.put(&keys.to_be_bytes(), keys as Offset).is_ok() {
                keys += 1;
            }
            assert!(bytes < 27 * keys, "{keys} keys in {bytes} bytes");
            assert!(map.memory() as u64 <= bytes);
        }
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
