//! Keeps the replicas on this node equal to those on others, and tells the controller about them.

pub mod directories;
pub mod following;
pub mod isr;
mod own_writes;
pub mod repair;
pub mod reports;

use self::following::Following;
use self::repair::Repair;
use klamm_replica::fetch_follower::FollowerSessions;
use klamm_replica::isr_changes::IsrChanges;

#[derive(Default)]
pub struct Replication {
    /// What this broker copies from leaders.
    pub following: Following,
    /// What followers copy from this broker.
    pub follower_sessions: FollowerSessions,
    pub isr_changes: IsrChanges,
    pub repair: Repair,
}
