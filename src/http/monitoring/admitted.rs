//! The open connections, and which of them is closed for a new one. Pure.
//!
//! Invariant: the address with the most connections loses its oldest one. So a client that keeps many
//! connections open delays neither a probe nor the scrapes of another address.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;

/// `T` closes a connection.
pub(super) struct Admitted<T> {
    arrivals: u64,
    open: BTreeMap<u64, (IpAddr, T)>,
}

impl<T> Admitted<T> {
    pub fn new() -> Self {
        let open = BTreeMap::new();
        Self { arrivals: 0, open }
    }

    /// Returns the number of the connection.
    pub fn add(&mut self, address: IpAddr, closer: T) -> u64 {
        self.arrivals += 1;
        self.open.insert(self.arrivals, (address, closer));
        self.arrivals
    }

    pub fn remove(&mut self, number: u64) -> Option<T> {
        self.open.remove(&number).map(|(_, closer)| closer)
    }

    pub fn evict(&mut self) -> Option<T> {
        let mut counts = HashMap::<IpAddr, usize>::new();
        for (address, _) in self.open.values() {
            *counts.entry(*address).or_default() += 1;
        }
        // Among equal ones, the last is the maximum.
        let newest_first = self.open.iter().rev();
        let (&number, _) = newest_first.max_by_key(|(_, (address, _))| counts[address])?;
        self.remove(number)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_with_the_most_connections_loses_its_oldest() {
        let mut admitted = Admitted::new();
        for (host, name) in [(1, "scrape"), (2, "a"), (2, "b"), (2, "c"), (3, "probe")] {
            admitted.add(IpAddr::from([10, 0, 0, host]), name);
        }
        let order: Vec<_> = std::iter::from_fn(|| admitted.evict()).collect();
        assert_eq!(order, ["a", "b", "scrape", "c", "probe"]);
    }
}
