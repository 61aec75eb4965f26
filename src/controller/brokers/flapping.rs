//! A broker that fails again and again does not get its partitions back until it is steady. Each move
//! of a leader interrupts clients.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use klamm_base::ids::BrokerId;
use klamm_base::time::Mono;

/// A broker flaps if it fails this often within [`WITHIN`].
const FAILURES: usize = 3;
const WITHIN: Duration = Duration::from_secs(600);
/// It is steady again this long after its last failure.
const STEADY_AFTER: Duration = Duration::from_secs(300);

/// When each broker was last fenced for another reason than its stop. Soft state.
#[derive(Debug, Default)]
pub(crate) struct Failures(BTreeMap<BrokerId, VecDeque<Mono>>);

impl Failures {
    pub fn note(&mut self, id: BrokerId, now: Mono) {
        let times = self.0.entry(id).or_default();
        if times.len() == FAILURES {
            times.pop_front();
        }
        times.push_back(now);
    }

    pub fn is_flapping(&self, id: BrokerId, now: Mono) -> bool {
        let times = self.0.get(&id).filter(|times| times.len() == FAILURES);
        times.is_some_and(|times| {
            let last = times[FAILURES - 1];
            last.since(times[0]) <= WITHIN && now.since(last) < STEADY_AFTER
        })
    }
}
