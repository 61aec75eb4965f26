//! The incidents that a node has seen lately, in bounded memory. Pure.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::crowding::sort_quiet_first;
use super::finding::Finding;
use crate::ids::TimestampMs;

/// With the table, and the memory for making room, the list stays below 4 MiB.
const BYTES_MAX: usize = 5 << 19;
/// A full list shrinks to this size, so that it is sorted only once in hundreds of new incidents.
const BYTES_AFTER_EVICTION: usize = BYTES_MAX / 4 * 3;
/// An incident is kept for this time after its last occurrence.
const KEPT_MS: i64 = 3_600_000;
/// The same for one that is not notable. The passing errors of separate rebalances must not add up.
const PASSING_KEPT_MS: i64 = 60_000;

#[derive(Default)]
pub struct Incidents {
    by_identity: HashMap<u64, Box<Finding>>,
    bytes: usize,
}

impl Incidents {
    /// Counts an incident. Returns it with its earlier occurrences.
    pub fn add(&mut self, incident: Finding) -> &Finding {
        if self.bytes + incident.size() > BYTES_MAX {
            self.make_room();
        }
        let stored = match self.by_identity.entry(incident.identity()) {
            Entry::Vacant(entry) => entry.insert(Box::new(incident)),
            Entry::Occupied(entry) => {
                let earlier = entry.into_mut();
                self.bytes -= earlier.size();
                earlier.merge(incident);
                earlier
            }
        };
        self.bytes += stored.size();
        debug_assert!(self.bytes <= BYTES_MAX);
        stored
    }

    fn make_room(&mut self) {
        let mut all: Vec<Box<Finding>> = self.by_identity.drain().map(|(_, it)| it).collect();
        sort_quiet_first(&mut all);
        while self.bytes > BYTES_AFTER_EVICTION
            && let Some(noisy) = all.pop()
        {
            self.bytes -= noisy.size();
        }
        self.by_identity
            .extend(all.into_iter().map(|it| (it.identity(), it)));
    }

    /// Forgets old incidents, and those whose cause is known to be gone.
    pub fn expire(&mut self, now: TimestampMs, is_resolved: impl Fn(&Finding) -> bool) {
        self.by_identity.retain(|_, incident| {
            let kept_ms = if incident.is_notable(now) {
                KEPT_MS
            } else {
                PASSING_KEPT_MS
            };
            let stays = (now - incident.last_time).abs() < kept_ms && !is_resolved(incident);
            if !stays {
                self.bytes -= incident.size();
            }
            stays
        });
    }

    pub fn iter(&self) -> impl Iterator<Item = &Finding> {
        self.by_identity.values().map(|it| &**it)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::findings::{ClientName, Kind};

    fn incident([address, id, topic]: [&str; 3]) -> Finding {
        let client = ClientName {
            id: id.into(),
            address: address.into(),
            principal: None,
        };
        let finding = Finding::new(Kind::RecordsRejected, "", "");
        finding.client(client).topic(topic)
    }

    #[test]
    fn noisy_client_displaces_no_other_whatever_it_varies() {
        for varied in 0..3 {
            let mut list = Incidents::default();
            for n in 0..4000 {
                if n % 1000 == 0 {
                    let address = if varied == 0 { "other" } else { "same" };
                    let quiet = incident([address, "quiet", "orders"]);
                    list.add(quiet.at(n));
                }
                let name = format!("{n:01000}");
                let mut names = ["same", "noisy", "noise"];
                names[varied] = &name;
                list.add(incident(names).at(n + 1));
            }
            let quiet = list.iter().find(|it| it.subject() == Some("orders"));
            assert_eq!(quiet.map(|it| it.count), Some(4), "{varied}");
            assert!(list.iter().map(Finding::size).sum::<usize>() <= BYTES_MAX);
        }
    }

    #[test]
    fn passing_errors_are_notable_only_if_they_go_on() {
        let mut list = Incidents::default();
        let mut is_notable_at = |time| {
            list.expire(time, |_| false);
            let passing = incident(["a", "b", "c"]).only_from(3).at(time);
            list.add(passing).is_notable(time)
        };
        let times = [0, 10, 20, 100_000, 105_000, 110_000, 900_000, 9_000_000];
        let notable = times.into_iter().filter(|time| is_notable_at(*time));
        assert_eq!(Vec::from_iter(notable), [110_000, 900_000]);
    }
}
