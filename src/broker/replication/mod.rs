//! Keeps the replicas on this node equal to those on others, and tells the controller about them.

pub mod alarm;
pub mod balancing;
pub mod deletions;
pub mod directories;
pub mod following;
pub mod isr;
mod own_writes;
mod progress;
pub mod repair;
pub mod reports;

use parking_lot::Mutex;

use self::following::Following;
use self::progress::Progress;
use self::repair::Repair;
use klamm_base::config::def::replication::ReplicationConfig;
use klamm_base::metrics::Samples;
use klamm_base::time::Mono;
use klamm_replica::isr_changes::IsrChanges;
use klamm_replica::sender::Senders;

#[derive(Default)]
pub struct Replication {
    /// What this broker copies from leaders.
    pub following: Following,
    /// What followers copy from this broker.
    pub senders: Senders,
    pub isr_changes: IsrChanges,
    pub repair: Repair,
    progress: Mutex<Progress>,
}

impl Replication {
    /// Applies the rates of the throttles.
    pub fn reconfigure(&self, config: &ReplicationConfig, now: Mono) {
        let reassignment = config.reassignment_rate();
        let (incoming, outgoing) = (&self.following.throttles, &self.senders.throttles);
        incoming.set_rates(config.follower_throttled_rate, reassignment, now);
        outgoing.set_rates(config.leader_throttled_rate, reassignment, now);
    }

    pub fn collect(&self, out: &mut Samples, now: Mono) {
        self.progress.lock().collect(out);
        let (incoming, outgoing) = (&self.following.throttles, &self.senders.throttles);
        out.replication_throttles(incoming.gauges(now), outgoing.gauges(now));
    }
}
