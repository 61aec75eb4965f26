//! A replica whose producer state could not be rebuilt, because its log is damaged.
//!
//! Invariant: it neither fetches nor serves consumers, and leads only as [`may_lead`] permits.

use super::Partition;
use super::role::Role;
use klamm_base::ids::{BrokerId, NO_LEADER, Offset, TimestampMs};
use klamm_base::metadata::PartitionRegistration;
use klamm_storage::producer_state::Incomplete;
use klamm_storage::{Log, LogError};

/// Whether a replica that the controller has elected may serve as the leader. The only replica has no
/// repair to wait for, so it serves if it knows the outcome of all transactions. Otherwise, the topic
/// must allow unclean elections.
pub(super) fn may_lead(log: &Log, own: BrokerId, registration: &PartitionRegistration) -> bool {
    let Some(incomplete) = log.incomplete() else {
        return true;
    };
    let mut replicas = registration.replicas.iter();
    let is_only = replicas.all(|id| *id == own || registration.adding().contains(id));
    (is_only && !incomplete.is_in_doubt)
        || (log.config().unclean_leader_election && registration.isr[..] == [own])
}

impl Partition {
    pub fn incomplete(&self) -> Option<Incomplete> {
        self.with_log(|log| log.incomplete()).flatten()
    }

    /// The base offset of the segment whose damage keeps the state incomplete.
    pub fn incomplete_segment(&self) -> Option<Offset> {
        self.with_log(|log| incomplete_segment(log)).flatten()
    }

    /// On a follower, removes the records from that `segment` on, so that they are fetched again. They
    /// are set aside. Returns false if this broker does not follow, or the damage is elsewhere.
    pub fn drop_incomplete_segment(
        &self,
        segment: Offset,
        now: TimestampMs,
    ) -> Result<bool, LogError> {
        let state = &mut *self.state.lock();
        match (&state.role, &mut state.log) {
            (
                Role::Follower {
                    leader,
                    in_sync: false,
                    ..
                },
                Some(log),
            ) if *leader != NO_LEADER && incomplete_segment(log) == Some(segment) => {
                log.truncate_to(segment, now)
            }
            _ => Ok(false),
        }
    }
}

fn incomplete_segment(log: &Log) -> Option<Offset> {
    let offset = log.incomplete()?.offset;
    let mut bases = log.segments().iter().map(|segment| segment.base_offset());
    bases.rfind(|base| *base <= offset)
}
