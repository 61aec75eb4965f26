//! Waits until an offset of a partition is acknowledged or flushed.
//!
//! Invariant: a check that returns "not yet" leaves the watch registered, under the same lock. A
//! partition may therefore wake its waiters at any time and for any reason.

use std::sync::Arc;

use super::Partition;
use super::state::{Acks, State};
use crate::waiters::{OffsetWaiters, Signal, Ticket};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset};

/// What must happen to the records before an offset.
#[derive(Clone, Copy, Debug)]
pub enum Awaited {
    /// The leader may acknowledge them, and has led without a break since the epoch `led_since`.
    Acknowledged { acks: Acks, led_since: LeaderEpoch },
    /// They are durable on this follower, or no longer have to be: after a role change, a truncation
    /// or a failed disk.
    Flushed { leader_epoch: LeaderEpoch },
}

/// A registered waiter; removed on drop.
pub struct OffsetWatch {
    partition: Arc<Partition>,
    awaited: Awaited,
    ticket: Ticket,
    signal: Arc<Signal>,
    is_registered: bool,
}

impl OffsetWatch {
    /// Call [`Self::is_reached`] before the first wait for `signal`, and after each one.
    pub fn new(
        partition: Arc<Partition>,
        awaited: Awaited,
        offset: Offset,
        signal: &Arc<Signal>,
    ) -> Self {
        let ticket = waiters(&mut partition.state.lock(), awaited).add(offset, signal.clone());
        Self {
            partition,
            awaited,
            ticket,
            signal: signal.clone(),
            is_registered: true,
        }
    }

    /// After `Ok(false)`, the signal is raised when the result may have changed.
    pub fn is_reached(&mut self) -> Result<bool, ErrorCode> {
        let mut state = self.partition.state.lock();
        let offset = self.ticket.offset();
        let reached = match self.awaited {
            Awaited::Acknowledged { acks, led_since } => {
                state.is_acknowledged(acks, led_since, offset)
            }
            Awaited::Flushed { leader_epoch } => Ok(state.is_flushed(leader_epoch, offset)),
        };
        let waiters = waiters(&mut state, self.awaited);
        self.is_registered = reached == Ok(false);
        if !self.is_registered {
            waiters.remove(self.ticket);
        } else if !has_bug(Bug::LostFlushWakeUp) {
            waiters.renew(self.ticket, &self.signal);
        }
        reached
    }
}

impl Drop for OffsetWatch {
    fn drop(&mut self) {
        if self.is_registered {
            waiters(&mut self.partition.state.lock(), self.awaited).remove(self.ticket);
        }
    }
}

fn waiters(state: &mut State, awaited: Awaited) -> &mut OffsetWaiters {
    match awaited {
        Awaited::Acknowledged {
            acks: Acks::All, ..
        } => &mut state.committed,
        _ => &mut state.durable,
    }
}
