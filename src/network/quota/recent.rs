//! A map of bounded size that keeps the entries that were used last. Pure.
//!
//! It consists of two generations. A used entry is in the new one. When that is full or old, it
//! becomes the old one, whose entries are then forgotten.
//!
//! Invariant: each generation has at most [`MOST`] entries.

use std::hash::{Hash, RandomState};

use hashbrown::{Equivalent, HashMap};

/// Most entries of a generation.
const MOST: usize = 8192;
/// Age at which a generation becomes the old one. Kafka forgets clients after the same time.
const GENERATION_MS: u64 = 3_600_000;

#[derive(Debug)]
pub struct Recent<K, V> {
    new: HashMap<K, V, RandomState>,
    old: HashMap<K, V, RandomState>,
    since_ms: u64,
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self {
            new: HashMap::default(),
            old: HashMap::default(),
            since_ms: 0,
        }
    }
}

impl<K: Eq + Hash, V: Default> Recent<K, V> {
    /// The entry of a key. If there is none, creates it with the key that `own` returns.
    pub fn entry<Q>(&mut self, key: &Q, now_ms: u64, own: impl FnOnce() -> K) -> &mut V
    where
        Q: Hash + Equivalent<K>,
    {
        if self.new.len() >= MOST || now_ms.saturating_sub(self.since_ms) >= GENERATION_MS {
            self.old = std::mem::take(&mut self.new);
            self.since_ms = now_ms;
        }
        if !self.new.contains_key(key) {
            let value = self.old.remove(key).unwrap_or_default();
            self.new.insert(own(), value);
        }
        self.new.get_mut(key).expect("it was just inserted")
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (&K, &mut V)> {
        self.new.iter_mut().chain(self.old.iter_mut())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn used(map: &mut Recent<u64, u32>, key: u64, now_ms: u64) -> &mut u32 {
        map.entry(&key, now_ms, || key)
    }

    #[test]
    fn used_entries_stay_and_the_size_is_bounded() {
        let mut map = Recent::default();
        for key in 0..10 * MOST as u64 {
            *used(&mut map, key, 0) += 1;
            *used(&mut map, 0, 0) += 1;
            assert!(map.new.len() <= MOST && map.old.len() <= MOST);
        }
        assert_eq!(*used(&mut map, 0, 0), 10 * MOST as u32 + 1);
        assert_eq!(*used(&mut map, 1, 0), 0);
    }

    #[test]
    fn unused_entries_are_forgotten_after_a_while() {
        let mut map = Recent::default();
        *used(&mut map, 1, 0) = 1;
        for hour in 1..4 {
            used(&mut map, 2, hour * GENERATION_MS);
        }
        let left: Vec<u64> = map.iter_mut().map(|(key, _)| *key).collect();
        assert_eq!(left, [2]);
    }
}
