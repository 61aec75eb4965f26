//! What the [watch of progress](crate::progress) sees of a partition.

use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use super::Partition;
use super::durability::commits_from_disk;
use super::lock::Locked;
use super::role::Role;
use super::state::{State, own_progress};
use crate::progress::{Lead, Observation};
use klamm_base::ids::BrokerId;
use klamm_storage::Log;

/// A partition stays locked while a write to its disk hangs.
const LOCK_WAIT: Duration = Duration::from_millis(20);

impl Partition {
    /// Locks the state for work that the next observation must see, even if that work hangs.
    pub(super) fn lock_active(&self) -> Locked<'_, State> {
        self.set_active();
        let state = self.state.lock();
        // An observation may have taken the lock first.
        self.set_active();
        state
    }

    pub(crate) fn set_active(&self) {
        self.is_active.store(true, Relaxed);
    }

    /// Whether an observation may find something new. Idle partitions are not locked for it.
    pub(crate) fn take_activity(&self) -> bool {
        self.is_active.load(Relaxed) && self.is_active.swap(false, Relaxed)
    }

    /// Call it for a log that was opened after a crash.
    pub(crate) fn doubt_log_end(&self) {
        let mut state = self.state.lock();
        state.uncompared_end = state.log.as_ref().map(Log::log_end_offset);
    }

    /// `None` if the partition is locked.
    pub(crate) fn observe(&self) -> Option<Observation> {
        let state = &mut *self.state.try_lock_for(LOCK_WAIT)?;
        Some(Observation {
            appends: std::mem::take(&mut state.appends),
            log_dir: state.log.as_ref().map(Log::dir),
            lead: state.observe_lead(),
            shorter_from: state.uncompared_end.take_if(|_| state.is_shorter),
        })
    }

    /// The controller is about to replace this leader, and a node with a slow disk learns that late. So `acks=1` counts
    /// as `acks=all` until the metadata changes.
    pub(crate) fn expect_replacement(&self) {
        if let Some(mut state) = self.state.try_lock_for(LOCK_WAIT) {
            state.expects_replacement = true;
        }
    }

    /// Stops waiting for a follower that copies nothing. [`Self::request_isr`] has the effect.
    pub(crate) fn expel(&self, follower: BrokerId) {
        if let Some(mut state) = self.state.try_lock_for(LOCK_WAIT)
            && let Role::Leader(leadership) = &mut state.role
            && let Some(followers) = &mut leadership.followers
        {
            followers.tracker.expel(follower);
        }
    }
}

impl State {
    fn observe_lead(&mut self) -> Option<Lead> {
        let log = self.log.as_ref()?;
        let stored = own_progress(log);
        let Role::Leader(leadership) = &mut self.role else {
            return None;
        };
        let config = log.config();
        let followers = leadership.followers.as_mut();
        let transfer = followers.as_ref().and_then(|it| it.transfer.as_ref());
        Some(Lead {
            successors: transfer
                .map(|it| it.successors().into())
                .unwrap_or_default(),
            led_since: leadership.led_since,
            high_watermark: log.high_watermark(),
            stored,
            log_end: log.log_end_offset(),
            slow_rounds: log.directory().slow_rounds(),
            min_isr: config.min_insync_replicas.required(leadership.replicas),
            is_durable: commits_from_disk(config),
            followers: followers
                .map(|it| it.tracker.take_views())
                .unwrap_or_default(),
        })
    }
}
