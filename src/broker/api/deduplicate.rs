//! Removes duplicates from requests. Otherwise, a small request with many repetitions could cause a
//! response of gigabytes.

use std::collections::HashSet;
use std::hash::Hash;

/// Removes all elements whose `key` occurred before. No client relies on duplicate results.
pub fn deduplicate<T, K: Eq + Hash>(mut named: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    if named.len() > 1 {
        let mut seen = HashSet::with_capacity(named.len());
        named.retain(|element| seen.insert(key(element)));
    }
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_occurrences_are_kept_in_order() {
        assert_eq!(deduplicate(vec![3, 1, 3, 2, 1, 13], |n| n % 10), [3, 1, 2]);
    }
}
