//! After a failure of several nodes, those that stay away leave the ISRs before those that return.
//!
//! Only the last replicas that leave an ISR stay eligible: without the earlier ones, the others could
//! have committed more records. So a new controller first waits until it has heard from every unfenced
//! broker, or has fenced it.

use crate::Controller;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;

impl Controller {
    /// Notes that a broker wants to register. Returns whether it must wait for absent brokers.
    pub(super) fn must_wait_for_absent(&mut self, draft: &MetadataImage, id: BrokerId) -> bool {
        self.unheard.remove(&id);
        let is_unfenced = |id: &BrokerId| draft.broker(*id).is_some_and(|b| !b.fenced);
        self.unheard.retain(is_unfenced);
        is_unfenced(&id) && !self.unheard.is_empty()
    }

    /// The next broker to fence because its session has expired.
    pub(crate) fn next_stale(&self, now: Mono) -> Option<BrokerId> {
        let oldest = self.heartbeats.find_one_stale(now)?;
        let mut unheard = self.unheard.iter().copied();
        let absent = unheard.find(|id| self.heartbeats.has_expired(*id, now));
        absent.or(Some(oldest))
    }
}
