//! Sorting and collecting for code that does not run for each record or small request (decision 29).
//!
//! The standard library compiles a whole sort of about 10 KiB for each call of `sort_by`, and for each
//! `collect` into a B-tree. These methods share one sort, and are slower.

use std::cmp::Ordering;

/// All sorts are stable.
pub trait ColdSort<T> {
    fn cold_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    fn cold_sort(&mut self)
    where
        T: Ord,
    {
        self.cold_sort_by(T::cmp);
    }

    fn cold_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.cold_sort_by(|one, other| key(one).cmp(&key(other)));
    }

    /// Calls `key` once for each element.
    fn cold_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K);
}

impl<T> ColdSort<T> for [T] {
    fn cold_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let sources = sorted_indexes(self.len(), &mut |one, other| {
            compare(&self[one], &self[other])
        });
        permute(sources, &mut |one, other| self.swap(one, other));
    }

    fn cold_sort_by_cached_key<K: Ord>(&mut self, key: impl FnMut(&T) -> K) {
        let keys = Vec::from_iter(self.iter().map(key));
        let sources = sorted_indexes(keys.len(), &mut |one, other| keys[one].cmp(&keys[other]));
        permute(sources, &mut |one, other| self.swap(one, other));
    }
}

/// Empty if the elements are in order already.
fn sorted_indexes(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    if (1..len).all(|index| compare(index - 1, index).is_le()) {
        return Vec::new();
    }
    let mut indexes = Vec::from_iter(0..len);
    indexes.sort_by(|one, other| compare(*one, *other));
    indexes
}

/// Brings the element at `sources[place]` to each `place`, one cycle after the other.
fn permute(mut sources: Vec<usize>, swap: &mut dyn FnMut(usize, usize)) {
    for start in 0..sources.len() {
        let mut place = start;
        loop {
            let source = std::mem::replace(&mut sources[place], place);
            if source == start || source == place {
                break;
            }
            swap(place, source);
            place = source;
        }
    }
}

pub trait ColdCollect: IntoIterator + Sized {
    /// Inserts the items one by one.
    fn cold_collect<C: Default + Extend<Self::Item> + FromIterator<Self::Item>>(self) -> C {
        let mut collection = C::default();
        collection.extend(self);
        collection
    }

    /// Stops at the first error.
    fn cold_try_collect<C: Default + Extend<T>, T, E>(self) -> Result<C, E>
    where
        Self: IntoIterator<Item = Result<T, E>>,
    {
        let mut collection = C::default();
        for item in self {
            collection.extend(Some(item?));
        }
        Ok(collection)
    }
}

impl<I: IntoIterator> ColdCollect for I {}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn result_is_that_of_a_stable_sort(mut pairs: Vec<(u8, u32)>) {
            let mut expected = pairs.clone();
            expected.sort_by_key(|(key, _)| key % 16);
            let mut by_cached_key = pairs.clone();
            pairs.cold_sort_by_key(|(key, _)| key % 16);
            by_cached_key.cold_sort_by_cached_key(|(key, _)| key % 16);
            prop_assert_eq!(&pairs, &expected);
            prop_assert_eq!(by_cached_key, expected);
        }
    }
}
