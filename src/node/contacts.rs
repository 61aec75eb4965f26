//! Chooses the nodes to which one turns while it starts or has no controller. In a large cluster, all
//! nodes do that at the same time, so each must not turn to all others. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use klamm_base::ids::BrokerId;
use klamm_network::connection::Address;

/// A node with at most this many others turns to all of them.
const FEW: usize = 8;
/// In a large cluster, the pause between two searches grows by this for each node.
const PAUSE_PER_NODE: Duration = Duration::from_millis(20);
const MOST_GROWTH: u32 = 4;

/// What this node knows about the cluster. All of it may be outdated.
pub(super) struct Contacts {
    pub own: BrokerId,
    pub known: BTreeMap<BrokerId, Address>,
    /// The voters, and the leader.
    pub voters: BTreeSet<BrokerId>,
}

impl Contacts {
    /// The nodes that are asked every time. The first one is among them: with an empty disk, it
    /// creates a cluster of its own unless it is called.
    pub fn near(&self) -> impl Iterator<Item = (&BrokerId, &Address)> {
        let first = self.known.keys().next();
        self.known.iter().filter(move |(id, _)| {
            self.known.len() <= FEW || self.voters.contains(id) || Some(*id) == first
        })
    }

    /// Where to look in search number `turn`: at the near nodes, and in turn at all other addresses.
    /// Every node may have moved, and other nodes may vote now.
    pub fn to_search<'a>(&'a self, places: &'a [Address], turn: usize) -> BTreeSet<&'a Address> {
        let mut chosen: BTreeSet<&Address> = self.near().map(|(_, address)| address).collect();
        let all: BTreeSet<&Address> = self.known.values().chain(places).collect();
        let others: Vec<&Address> = all.difference(&chosen).copied().collect();
        let count = match self.is_eager() {
            true => FEW * 2,
            false => 1,
        };
        // Each node begins at another address.
        let first = (self.own as usize + turn * count) % others.len().max(1);
        chosen.extend(others.iter().cycle().skip(first).take(count));
        chosen
    }

    /// The pause after a number of attempts, given that of a small cluster. It grows, because the voters
    /// may be too busy to elect a leader. That leader calls all nodes itself.
    pub fn pause(&self, shortest: Duration, attempts: u32) -> Duration {
        let nodes = self.known.len() as u32;
        match self.is_eager() {
            true => shortest,
            false => shortest + PAUSE_PER_NODE * nodes * (attempts + 1).min(MOST_GROWTH),
        }
    }

    /// Whether the cluster depends on this node, or has few that could disturb it.
    fn is_eager(&self) -> bool {
        self.known.len() <= FEW || self.voters.contains(&self.own)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(port: i32) -> Address {
        Address::new("n", port as u16)
    }

    fn contacts(own: BrokerId, nodes: BrokerId) -> Contacts {
        let others = (1..=nodes).filter(|id| *id != own);
        Contacts {
            own,
            known: others.map(|id| (id, at(id))).collect(),
            voters: [2, 3, 5].into(),
        }
    }

    #[test]
    fn node_of_a_small_cluster_looks_everywhere_at_once() {
        let places: Vec<Address> = (101..=109).map(at).collect();
        let contacts = contacts(4, 9);
        assert_eq!(contacts.near().count(), 8);
        assert_eq!(contacts.to_search(&places, 0).len(), 17);
    }

    #[test]
    fn node_of_a_large_cluster_asks_few_at_a_time_and_all_in_the_end() {
        let places = [at(500)];
        for (own, most, turns) in [(60, 5, 116), (3, 19, 8)] {
            let contacts = contacts(own, 120);
            let mut searched = BTreeSet::new();
            for turn in 0..turns {
                let chosen = contacts.to_search(&places, turn);
                assert!(chosen.len() <= most, "{chosen:?}");
                assert!([1, 2, 5].iter().all(|id| chosen.contains(&at(*id))));
                searched.extend(chosen);
            }
            assert_eq!(searched.len(), 120);
        }
    }
}
