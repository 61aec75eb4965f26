//! The addresses of the other nodes, from three sources: each node tells its address in the
//! handshake, the metadata has the registered ones, and the membership of the metadata quorum the
//! ones with which the nodes joined.
//!
//! Invariant: the newest source applies. A node that restarts with another address tells it in the
//! handshake before it can register it.

use std::collections::{BTreeMap, HashSet};

use crate::connection::Address;
use klamm_base::ids::BrokerId;

#[derive(Default)]
pub struct AddressBook {
    known: BTreeMap<BrokerId, Address>,
    /// Nodes that have told their address themselves since this process started.
    told: HashSet<BrokerId>,
    /// The addresses in the newest metadata.
    registered: BTreeMap<BrokerId, Address>,
}

impl AddressBook {
    pub fn get(&self, id: BrokerId) -> Option<&Address> {
        self.known.get(&id)
    }

    pub fn all(&self) -> &BTreeMap<BrokerId, Address> {
        &self.known
    }

    /// A node has told its address. Returns whether it is another one than before.
    pub fn tell(&mut self, id: BrokerId, address: Address) -> bool {
        self.told.insert(id);
        self.set(id, &address)
    }

    /// An old address of a node, for the case that no newer one is known.
    pub fn suggest(&mut self, id: BrokerId, address: Address) {
        self.known.entry(id).or_insert(address);
    }

    /// Takes over the registered addresses. Returns the nodes that have another address now, or
    /// none any more.
    pub fn follow(&mut self, registered: BTreeMap<BrokerId, Address>) -> Vec<BrokerId> {
        let mut changed = Vec::new();
        for (id, address) in &registered {
            let is_news = match self.registered.get(id) {
                Some(before) => before != address,
                None => !self.told.contains(id),
            };
            if is_news && self.set(*id, address) {
                changed.push(*id);
            }
        }
        for id in std::mem::take(&mut self.registered).into_keys() {
            if !registered.contains_key(&id) {
                self.forget(id);
                changed.push(id);
            }
        }
        self.registered = registered;
        changed
    }

    pub fn forget(&mut self, id: BrokerId) {
        self.known.remove(&id);
        self.told.remove(&id);
    }

    fn set(&mut self, id: BrokerId, address: &Address) -> bool {
        let before = self.known.insert(id, address.clone());
        before.is_some_and(|before| before != *address)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: u16) -> Address {
        Address::new("n", port)
    }

    fn ports(book: &AddressBook) -> Vec<(BrokerId, u16)> {
        book.all()
            .iter()
            .map(|(id, address)| (*id, address.port))
            .collect()
    }

    #[test]
    fn newest_source_applies() {
        let mut book = AddressBook::default();
        book.suggest(2, at(1));
        book.suggest(2, at(2));
        assert_eq!(ports(&book), [(2, 1)]);
        assert_eq!(book.follow([(2, at(3)), (3, at(4))].into()), [2]);
        assert_eq!(ports(&book), [(2, 3), (3, 4)]);
        assert!(book.tell(2, at(5)), "restarted at another address");
        assert!(!book.tell(2, at(5)));
        assert!(book.follow([(2, at(3)), (3, at(4))].into()).is_empty());
        assert_eq!(ports(&book), [(2, 5), (3, 4)], "not registered yet");
        assert_eq!(book.follow([(2, at(5)), (3, at(6))].into()), [3]);
        assert_eq!(ports(&book), [(2, 5), (3, 6)]);
        assert_eq!(book.follow([(3, at(6))].into()), [2]);
        assert_eq!(ports(&book), [(3, 6)]);
    }

    #[test]
    fn first_metadata_do_not_replace_what_a_node_has_told() {
        let mut book = AddressBook::default();
        assert!(!book.tell(2, at(2)));
        assert!(book.follow([(2, at(1))].into()).is_empty());
        assert_eq!(ports(&book), [(2, 2)]);
    }
}
