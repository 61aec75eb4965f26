//! A sorted map whose clones share unchanged parts. It is a sorted list of shelves, which are sorted
//! lists of sorted chunks. Each shelf and each chunk has its own `Arc`.
//!
//! A clone costs one reference count. A write copies the list of shelves (8 bytes per several
//! thousand entries), one shelf and one chunk, and only if a clone still uses them. An entry takes
//! only its own size; a tree would need about a hundred bytes more.
//!
//! Invariants:
//! - keys ascend within and across chunks and shelves
//! - 0 < entries of a chunk ≤ [`CHUNK`], and 0 < chunks of a shelf ≤ [`SHELF`]
//! - `len` is the sum over all chunks

use std::borrow::Borrow;
use std::fmt;
use std::slice;
use std::sync::Arc;

/// Maximum number of entries in a chunk: large enough for short lists of chunks, small enough to
/// copy a chunk cheaply.
const CHUNK: usize = 128;
/// Maximum number of chunks on a shelf.
const SHELF: usize = 64;

type Chunk<K, V> = Arc<Vec<(K, V)>>;
type Shelf<K, V> = Arc<Vec<Chunk<K, V>>>;

pub struct SortedMap<K, V> {
    shelves: Arc<Vec<Shelf<K, V>>>,
    len: usize,
}

/// The position after an entry, in the chunk of that entry. All zero before the first entry.
#[derive(Clone, Copy, Default)]
pub struct Place {
    shelf: usize,
    chunk: usize,
    after: usize,
}

/// What is left of a chunk, of its shelf, and of the map. Nested `flat_map`s take much longer to compile.
pub struct Iter<'a, K, V> {
    entries: slice::Iter<'a, (K, V)>,
    chunks: slice::Iter<'a, Chunk<K, V>>,
    shelves: slice::Iter<'a, Shelf<K, V>>,
}

impl<'a, K, V> Iterator for Iter<'a, K, V> {
    type Item = (&'a K, &'a V);

    fn next(&mut self) -> Option<Self::Item> {
        loop {
            if let Some((key, value)) = self.entries.next() {
                return Some((key, value));
            }
            match self.chunks.next() {
                Some(chunk) => self.entries = chunk.iter(),
                None => self.chunks = self.shelves.next()?.iter(),
            }
        }
    }
}

impl<K: Ord + Clone, V: Clone> SortedMap<K, V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (_, value) = self.before(self.find(key).ok()?)?;
        Some(value)
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.find(key).is_ok()
    }

    /// In key order.
    pub fn iter(&self) -> Iter<'_, K, V> {
        self.after(Place::default())
    }

    /// The entries after those for which `is_before` holds. It must hold for the lowest keys only.
    pub fn iter_from(&self, is_before: impl Fn(&K) -> bool) -> Iter<'_, K, V> {
        self.after(self.seek(is_before))
    }

    /// The entries after a place of this map.
    pub fn after(&self, place: Place) -> Iter<'_, K, V> {
        let mut shelves = self.shelves[place.shelf..].iter();
        let (mut chunks, mut entries) = (slice::Iter::default(), slice::Iter::default());
        if let Some(shelf) = shelves.next() {
            chunks = shelf[place.chunk + 1..].iter();
            entries = shelf[place.chunk][place.after..].iter();
        }
        Iter {
            entries,
            chunks,
            shelves,
        }
    }

    /// The last entry for which `is_before` holds. It must hold for the lowest keys only.
    pub fn last_before(&self, is_before: impl Fn(&K) -> bool) -> Option<(&K, &V)> {
        self.before(self.seek(is_before))
    }

    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, value)| value)
    }

    /// The keys that differ from those of `old`, each with its old and its new value. Skips what the
    /// maps share, so it is cheap if this one is a changed clone of `old`.
    pub fn changes_since<'a>(
        &'a self,
        old: &'a Self,
    ) -> impl Iterator<Item = (&'a K, Option<&'a V>, Option<&'a V>)>
    where
        V: PartialEq,
    {
        let removed = old
            .unshared(self)
            .filter(|(key, _)| !self.contains_key(key));
        let removed = removed.map(|(key, value)| (key, Some(value), None));
        let set = self
            .unshared(old)
            .map(|(key, value)| (key, old.get(key), Some(value)));
        removed.chain(set.filter(|(_, old, new)| old != new))
    }

    /// The entries of the chunks that `other` does not use.
    fn unshared<'a>(&'a self, other: &'a Self) -> impl Iterator<Item = &'a (K, V)> {
        let find = move |chunk: &Chunk<K, V>| other.find(&chunk[0].0).ok();
        let shelves = self.shelves.iter().filter(move |shelf| {
            find(&shelf[0]).is_none_or(|at| !Arc::ptr_eq(shelf, &other.shelves[at.shelf]))
        });
        let chunks = shelves.flat_map(|shelf| shelf.iter()).filter(move |chunk| {
            find(chunk).is_none_or(|at| !Arc::ptr_eq(chunk, &other.shelves[at.shelf][at.chunk]))
        });
        chunks.flat_map(|chunk| chunk.iter())
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let place = self.find(key).ok()?;
        Some(self.value_before(place))
    }

    fn value_before(&mut self, place: Place) -> &mut V {
        let shelf = own(&mut own(&mut self.shelves)[place.shelf]);
        &mut own(&mut shelf[place.chunk])[place.after - 1].1
    }

    /// Sets a key. Returns its previous value.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Place {
            shelf,
            chunk,
            after,
        } = match self.find(&key) {
            Ok(place) => return Some(std::mem::replace(self.value_before(place), value)),
            Err(place) => place,
        };
        self.len += 1;
        let shelves = own(&mut self.shelves);
        if shelves.is_empty() {
            shelves.push(Arc::new(vec![Arc::new(vec![(key, value)])]));
            return None;
        }
        let is_last = shelf + 1 == shelves.len() && chunk + 1 == shelves[shelf].len();
        let chunks = own(&mut shelves[shelf]);
        if is_last && after == CHUNK {
            // Keys that are inserted in ascending order thus fill one chunk after the other.
            chunks.push(Arc::new(vec![(key, value)]));
        } else {
            own(&mut chunks[chunk]).insert(after, (key, value));
            split(chunks, chunk, CHUNK);
        }
        split(shelves, shelf, SHELF);
        None
    }

    /// Removes a key. Returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let Place {
            shelf,
            chunk,
            after,
        } = self.find(key).ok()?;
        self.len -= 1;
        let shelves = own(&mut self.shelves);
        let chunks = own(&mut shelves[shelf]);
        let (_, value) = own(&mut chunks[chunk]).remove(after - 1);
        merge(chunks, chunk, CHUNK);
        merge(shelves, shelf, SHELF);
        Some(value)
    }

    /// The place after a key if it exists, or else the place where it belongs.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let place = self.seek(|it| it.borrow() <= key);
        match self.before(place) {
            Some((found, _)) if found.borrow() == key => Ok(place),
            _ => Err(place),
        }
    }

    /// The place after the last key for which `is_before` holds.
    pub fn seek(&self, is_before: impl Fn(&K) -> bool) -> Place {
        let shelves = self
            .shelves
            .partition_point(|shelf| is_before(&shelf[0][0].0));
        let Some(shelf) = shelves.checked_sub(1) else {
            return Place::default();
        };
        let chunks = &self.shelves[shelf];
        let chunk = chunks[1..].partition_point(|chunk| is_before(&chunk[0].0));
        let after = 1 + chunks[chunk][1..].partition_point(|(key, _)| is_before(key));
        Place {
            shelf,
            chunk,
            after,
        }
    }

    fn before(&self, place: Place) -> Option<(&K, &V)> {
        let at = place.after.checked_sub(1)?;
        let (key, value) = &self.shelves[place.shelf][place.chunk][at];
        Some((key, value))
    }
}

/// A list, for writing. Copies it if a clone of the map also uses it.
fn own<T: Clone>(list: &mut Arc<Vec<T>>) -> &mut Vec<T> {
    if Arc::get_mut(list).is_none() {
        // Leave space for a few more elements. Otherwise the next insert would copy the list again.
        let mut copy = Vec::with_capacity((list.len() / 16 + 1) * 16);
        copy.extend(list.iter().cloned());
        *list = Arc::new(copy);
    }
    Arc::get_mut(list).expect("the list is not shared")
}

/// Halves a list that has grown beyond `max`.
fn split<T: Clone>(lists: &mut Vec<Arc<Vec<T>>>, at: usize, max: usize) {
    if lists[at].len() > max {
        let upper = own(&mut lists[at]).split_off(max / 2);
        lists.insert(at + 1, Arc::new(upper));
    }
    debug_assert!((1..=max).contains(&lists[at].len()));
}

/// Removes a list that has become empty, or joins a short one with the next.
fn merge<T: Clone>(lists: &mut Vec<Arc<Vec<T>>>, at: usize, max: usize) {
    let left = lists[at].len();
    if left == 0 {
        lists.remove(at);
    } else if left < max / 4
        && lists
            .get(at + 1)
            .is_some_and(|next| left + next.len() <= max)
    {
        let next = lists.remove(at + 1);
        own(&mut lists[at]).extend(next.iter().cloned());
    }
}

impl<K, V> Clone for SortedMap<K, V> {
    fn clone(&self) -> Self {
        Self {
            shelves: self.shelves.clone(),
            len: self.len,
        }
    }
}

impl<K, V> Default for SortedMap<K, V> {
    fn default() -> Self {
        Self {
            shelves: Arc::new(Vec::new()),
            len: 0,
        }
    }
}

impl<K: Ord + Clone, V: Clone + PartialEq> PartialEq for SortedMap<K, V> {
    /// Compares entries: equal maps may have different chunks.
    fn eq(&self, other: &Self) -> bool {
        self.len == other.len
            && (Arc::ptr_eq(&self.shelves, &other.shelves) || self.iter().eq(other.iter()))
    }
}

impl<K: Ord + Clone, V: Clone + Eq> Eq for SortedMap<K, V> {}

impl<K: Ord + Clone + fmt::Debug, V: Clone + fmt::Debug> fmt::Debug for SortedMap<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn check(map: &SortedMap<u16, u32>, model: &BTreeMap<u16, u32>) {
        assert!(map.iter().eq(model.iter()));
        assert_eq!(map.len(), model.len());
        for shelf in map.shelves.iter() {
            assert!((1..=SHELF).contains(&shelf.len()));
            assert!(shelf.iter().all(|it| (1..=CHUNK).contains(&it.len())));
        }
    }

    proptest! {
        #[test]
        fn behaves_like_a_btree_map_and_clones_do_not_change(
            // Few keys, so that steps repeat them; many steps, so that chunks split and merge.
            steps in proptest::collection::vec((0..900u16, 0..5u8, any::<u32>()), 0..2500), cut in any::<prop::sample::Index>(),
        ) {
            let (mut map, mut model) = (SortedMap::default(), BTreeMap::new());
            let cut = cut.index(steps.len() + 1);
            let mut old = None;
            for (n, (key, kind, value)) in steps.into_iter().enumerate() {
                if n == cut {
                    old = Some((map.clone(), model.clone()));
                }
                match kind {
                    0 => prop_assert_eq!(map.remove(&key), model.remove(&key)),
                    1 => prop_assert_eq!(map.get_mut(&key).map(|v| std::mem::replace(v, value)), model.get_mut(&key).map(|v| std::mem::replace(v, value))),
                    _ => prop_assert_eq!(map.insert(key, value), model.insert(key, value)),
                }
                prop_assert_eq!(map.get(&key), model.get(&key));
                prop_assert_eq!(map.contains_key(&key), model.contains_key(&key));
            }
            check(&map, &model);
            if let Some((old, old_model)) = old {
                check(&old, &old_model);
                let mut followed = old_model;
                for (key, before, after) in map.changes_since(&old) {
                    let replaced = match after {
                        Some(value) => followed.insert(*key, *value),
                        None => followed.remove(key),
                    };
                    prop_assert_eq!(replaced.as_ref(), before);
                }
                prop_assert_eq!(followed, model);
            }
        }
    }

    #[test]
    fn ascending_inserts_fill_chunks() {
        let mut map = SortedMap::default();
        for key in 0..10 * CHUNK {
            map.insert(key, ());
        }
        assert_eq!(map.shelves[0].len(), 10);
    }

    #[test]
    fn equality_ignores_chunk_boundaries() {
        let (mut up, mut down) = (SortedMap::default(), SortedMap::default());
        for key in 0..1000 {
            up.insert(key, key);
            down.insert(999 - key, 999 - key);
        }
        assert_ne!(up.shelves[0].len(), down.shelves[0].len());
        assert_eq!(up, down);
        down.insert(7, 8);
        assert_ne!(up, down);
    }

    #[test]
    fn shelves_split_and_merge() {
        let (mut map, mut model) = (SortedMap::default(), BTreeMap::new());
        let keys = || (0..30_000_u16).map(|n| n.wrapping_mul(40_503));
        for key in keys() {
            assert_eq!(map.insert(key, 0), model.insert(key, 0));
        }
        assert!(map.shelves.len() > 3);
        check(&map, &model);
        for from in (0..u16::MAX).step_by(97) {
            let rest = map.iter_from(|key| *key < from).take(200);
            assert!(rest.eq(model.range(from..).take(200)));
            assert_eq!(
                map.last_before(|key| *key < from),
                model.range(..from).next_back()
            );
        }
        for key in keys().skip(50) {
            assert_eq!(map.remove(&key), model.remove(&key));
        }
        assert!(map.shelves.len() <= 2);
        check(&map, &model);
    }

    #[test]
    fn one_change_copies_one_chunk() {
        let mut old = SortedMap::default();
        for key in 0..20_000 {
            old.insert(key, 0);
        }
        let mut new = old.clone();
        new.insert(7, 1);
        assert_eq!(new.unshared(&old).count(), CHUNK);
        assert!(new.changes_since(&old).eq([(&7, Some(&0), Some(&1))]));
    }
}
