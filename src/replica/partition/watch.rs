//! Waits until an offset of a partition is acknowledged.
//!
//! Invariant: a check that returns "not yet" leaves the watch registered, under the same lock. A
//! partition may therefore wake its waiters at any time and for any reason.

use std::sync::Arc;

use super::Partition;
use super::state::{Acks, State};
use crate::waiters::{OffsetWaiters, Signal, Ticket};
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset};

/// A registered waiter; removed on drop.
pub struct OffsetWatch {
    partition: Arc<Partition>,
    acks: Acks,
    led_since: LeaderEpoch,
    ticket: Ticket,
    signal: Arc<Signal>,
    is_registered: bool,
}

impl OffsetWatch {
    /// Waits until the leader may acknowledge the records before `offset`. It must have led without a break since the epoch
    /// `led_since`.
    ///
    /// Call [`Self::is_reached`] before the first wait for `signal`, and after each one.
    pub fn new(
        partition: Arc<Partition>,
        acks: Acks,
        led_since: LeaderEpoch,
        offset: Offset,
        signal: &Arc<Signal>,
    ) -> Self {
        let ticket = waiters(&mut partition.state.lock(), acks).add(offset, signal.clone());
        Self {
            partition,
            acks,
            led_since,
            ticket,
            signal: signal.clone(),
            is_registered: true,
        }
    }

    /// After `Ok(false)`, the signal is raised when the result may have changed.
    pub fn is_reached(&mut self) -> Result<bool, ErrorCode> {
        let mut state = self.partition.state.lock();
        let offset = self.ticket.offset();
        let reached = state.is_acknowledged(self.acks, self.led_since, offset);
        let waiters = waiters(&mut state, self.acks);
        self.is_registered = reached == Ok(false);
        if !self.is_registered {
            waiters.remove(self.ticket);
        } else {
            waiters.renew(self.ticket, &self.signal);
        }
        reached
    }
}

impl Drop for OffsetWatch {
    fn drop(&mut self) {
        if self.is_registered {
            waiters(&mut self.partition.state.lock(), self.acks).remove(self.ticket);
        }
    }
}

fn waiters(state: &mut State, acks: Acks) -> &mut OffsetWaiters {
    match acks {
        Acks::All => &mut state.committed,
        Acks::Leader | Acks::None => &mut state.durable,
    }
}
