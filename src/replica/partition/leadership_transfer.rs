//! What a [leadership transfer](crate::leadership_transfer) means for a partition: held appends, and records that only the
//! leader has.

use std::ops::Range;
use std::time::Duration;

use super::role::{Leadership, Role};
use super::state::State;
use super::{IsrRequest, Partition};
use crate::isr_tracker::UNKNOWN_EPOCH;
use crate::leadership_transfer::{Admission, LeadershipTransfer, Urgency};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::PartitionRegistration;
use klamm_base::time::Mono;

/// A partition stays locked while a write to its disk hangs, and a stop must not wait for that.
const LOCK_WAIT: Duration = Duration::from_millis(20);

impl Partition {
    /// Whether an append that got NOT_LEADER_OR_FOLLOWER may be repeated after [`Self::held_until`].
    pub fn is_transferring_leadership(&self) -> bool {
        self.state.lock().transfer().is_some()
    }

    /// `None` unless a leadership transfer holds the appends of clients. Ask again at the returned time, and after
    /// newer metadata.
    pub fn held_until(&self, urgency: Urgency, now: Mono) -> Option<Mono> {
        let mut state = self.state.lock();
        let until = state.transfer()?.held_until(urgency, now);
        state.assert_transfer();
        until
    }

    /// The offsets that this leader may have acknowledged, and that no follower has confirmed.
    pub(crate) fn uncopied(&self) -> Option<Range<Offset>> {
        let state = self.state.try_lock_for(LOCK_WAIT)?;
        state.role.leadership().ok()?.uncopied(None)
    }

    /// The same for the last lead and its successor, after [`RoleChange::Resigned`](super::RoleChange).
    pub(crate) fn take_left_behind(&self) -> Option<Range<Offset>> {
        self.state.lock().left_behind.take().map(|offsets| *offsets)
    }
}

impl State {
    pub(super) fn assert_transfer(&self) {
        if cfg!(debug_assertions)
            && let (Role::Leader(leadership), Some(log)) = (&self.role, &self.log)
            && let Some(followers) = &leadership.followers
            && let Some(transfer) = &followers.transfer
        {
            transfer.assert_invariants(leadership.unreplicated_end, log.log_end_offset());
        }
    }

    fn transfer(&mut self) -> Option<&mut LeadershipTransfer> {
        let Role::Leader(leadership) = &mut self.role else {
            return None;
        };
        leadership.followers.as_mut()?.transfer.as_deref_mut()
    }
}

impl Leadership {
    pub(super) fn admission(&self) -> Admission {
        let transfer = self.followers.as_ref().and_then(|it| it.transfer.as_ref());
        transfer.map_or(Admission::Usual, |it| it.admission())
    }

    /// The offsets that may be acknowledged, and that this follower has not confirmed. `None` stands for the
    /// most complete one.
    pub(super) fn uncopied(&self, follower: Option<BrokerId>) -> Option<Range<Offset>> {
        let copied = self.followers.as_ref()?.tracker.copied_to(follower);
        let offsets = copied.max(self.high_watermark)..self.unreplicated_end;
        (!offsets.is_empty()).then_some(offsets)
    }
}

/// The request of a leader that cannot serve its log. It acknowledges nothing, so it need not wait.
pub(super) fn offline_request(
    own: BrokerId,
    registration: &PartitionRegistration,
) -> Option<Box<IsrRequest>> {
    if registration.leader != own {
        return None;
    }
    let mut successors = registration.successors().iter();
    let successor = *successors.find(|id| registration.isr.contains(id))?;
    let followers = registration.isr.iter().filter(|id| **id != own);
    Some(Box::new(IsrRequest {
        leader_epoch: registration.leader_epoch,
        partition_epoch: registration.partition_epoch,
        followers: followers.map(|id| (*id, UNKNOWN_EPOCH)).collect(),
        successor: Some(successor),
    }))
}
