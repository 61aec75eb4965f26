//! Counts the copies from and to each node, for `reassignment.max.moves.per.node`.

use std::collections::BTreeMap;

use super::stage::{Queued, Stage};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;

#[derive(Clone, Copy, Default)]
struct Copies {
    all: i32,
    /// Those that replace a lost replica. They do not wait for the others.
    urgent: i32,
}

pub struct Load {
    limit: i32,
    by_node: BTreeMap<BrokerId, Copies>,
}

impl Load {
    /// The copies that can make progress now.
    pub fn of(draft: &MetadataImage, limit: i32) -> Self {
        let by_node = BTreeMap::new();
        let mut load = Self { limit, by_node };
        let moves = draft.balance().moves().iter();
        for queued in moves.filter_map(|(key, planned)| Queued::of(draft, *key, planned)) {
            if queued.stage() == Stage::Copying && queued.awaited(draft).next().is_none() {
                load.add(draft, &queued);
            }
        }
        load
    }

    pub fn add(&mut self, draft: &MetadataImage, queued: &Queued<'_>) {
        let is_urgent = queued.replaces_lost_replica(draft);
        for id in queued.busy_nodes() {
            let copies = self.by_node.entry(id).or_default();
            copies.all += 1;
            copies.urgent += i32::from(is_urgent);
        }
    }

    /// Whether a waiting move may start now.
    pub fn admits(&self, draft: &MetadataImage, queued: &Queued<'_>) -> bool {
        let is_urgent = queued.replaces_lost_replica(draft);
        let is_free = |id: BrokerId| {
            let copies = self.by_node.get(&id).copied().unwrap_or_default();
            let ahead = if is_urgent { copies.urgent } else { copies.all };
            ahead < self.limit
        };
        queued.busy_nodes().all(is_free) && queued.awaited(draft).next().is_none()
    }
}
