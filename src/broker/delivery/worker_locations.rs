//! What the leaders have told the coordinator of share groups about their workers (decision 0072). Pure.
//!
//! Nothing here is stored. The leaders tell a new coordinator again, and a wrong entry only costs time.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use klamm_base::ids::BrokerId;
use klamm_base::time::Mono;
use klamm_coordinator::group::record::owned;
use klamm_coordinator::group::share::group::Width;
use klamm_protocol::jobs::FindIdleWorkersRequest;

/// What a leader has told holds for this time.
pub(super) const LEASE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Group {
    /// The nodes on which workers wait, each with the end of its lease.
    idle_until: BTreeMap<BrokerId, Mono>,
    wide_until: Mono,
    known_until: Mono,
}

#[derive(Default)]
pub(crate) struct WorkerLocations {
    groups: HashMap<StrBytes, Group>,
    next_sweep: Mono,
}

impl WorkerLocations {
    /// Returns the other nodes on which workers of the group wait.
    pub fn exchange(&mut self, request: &FindIdleWorkersRequest, now: Mono) -> Vec<BrokerId> {
        let until = now + LEASE;
        if now >= self.next_sweep {
            self.next_sweep = until;
            self.groups.retain(|_, group| now < group.known_until);
        }
        let group = self.groups.entry(owned(&request.group)).or_default();
        group.known_until = until;
        if request.has_idle_workers {
            group.idle_until.insert(request.node_id, until);
        }
        if request.needs_more_readers {
            group.wide_until = until;
        }
        group.idle_until.retain(|_, end| now < *end);
        let nodes = group.idle_until.keys().copied();
        nodes.filter(|node| *node != request.node_id).collect()
    }

    pub fn width(&self, group: &StrBytes, now: Mono) -> Width {
        match self.groups.get(group) {
            Some(group) if now < group.wide_until => Width::Wide,
            _ => Width::Usual,
        }
    }
}
