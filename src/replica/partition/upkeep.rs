//! What compaction and repair need from a partition: how far all replicas have come, and where reads
//! have met damage.
//!
//! Invariant: compaction removes a tombstone or marker only after every replica has stored it. A
//! replica that lacks it for another reason, for example after its disk was rolled back, copies the
//! log again (`check_copy` in follow.rs).

use std::sync::atomic::Ordering;

use super::Partition;
use super::state::State;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::Replicas;
use klamm_base::tasks::step_aside;
use klamm_storage::Log;
use klamm_storage::cleaner::LogOwner;

/// The value of [`Partition::suspicion`] while no read has met damage.
pub(super) const NO_SUSPICION: Offset = Offset::MAX;

/// A compacted log that needs to know how far the other replicas have come.
pub struct PurgeQuestion {
    pub others: Replicas,
    /// It keeps tombstones or markers whose time is over.
    pub is_overdue: bool,
}

impl LogOwner for Partition {
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool {
        // Retention, compaction, repairs and moves make each change of the segments durable under the lock.
        step_aside(|| self.with_log(visit).is_some())
    }

    fn suspect(&self, offset: Offset) {
        self.suspicion.fetch_min(offset.max(0), Ordering::Relaxed);
    }
}

impl Partition {
    /// The lowest offset at which a read has met damage since the last call.
    pub fn take_suspicion(&self) -> Option<Offset> {
        let is_raised = self.suspicion.load(Ordering::Relaxed) != NO_SUSPICION;
        is_raised.then(|| self.suspicion.swap(NO_SUSPICION, Ordering::Relaxed))
    }

    /// Whether damage that is reported now will probably be repaired within moments.
    pub fn expects_repair(&self) -> bool {
        let state = self.state.lock();
        let is_uploaded = state.log.as_ref().is_some_and(|log| log.uploaded_to() > 0);
        (is_uploaded || !state.others.is_empty()) && !state.repair_has_failed
    }

    pub fn set_repair_has_failed(&self, has_failed: bool) {
        self.state.lock().repair_has_failed = has_failed;
    }

    /// The brokers with the other replicas.
    pub fn other_replicas(&self) -> Replicas {
        self.state.lock().others.clone()
    }

    /// The offset below which all records are committed, and durable here.
    pub fn stored_to(&self) -> Option<Offset> {
        self.with_log(|log| log.high_watermark().min(log.durable_end()))
    }

    /// `None` if all replicas are known to have everything that can be compacted.
    pub fn purge_question(&self) -> Option<PurgeQuestion> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|log| log.is_purge_limited())?;
        (!state.others.is_empty()).then(|| PurgeQuestion {
            others: state.others.clone(),
            is_overdue: log.holds_overdue_tombstones(),
        })
    }

    /// Records the lowest [`Self::stored_to`] of `others`, if these are still the other replicas.
    pub fn set_stored_by_all(&self, others: &[BrokerId], offset: Offset) {
        let state = &mut *self.state.lock();
        if let Some(log) = state.log.as_mut().filter(|_| state.others[..] == *others) {
            log.set_purge_limit(offset);
        }
    }
}

impl State {
    /// Applies the replicas of newer metadata.
    pub(super) fn set_replicas(&mut self, own: BrokerId, replicas: &[BrokerId]) {
        let others: Replicas = replicas.iter().copied().filter(|id| *id != own).collect();
        let Some(log) = &mut self.log else { return };
        if others.is_empty() || has_bug(Bug::CompactionIgnoresAbsentReplica) {
            log.set_purge_limit(Offset::MAX);
        } else if others.iter().any(|id| !self.others.contains(id)) {
            log.set_purge_limit(0);
        }
        self.others = others;
    }

    /// On the leader, before a follower that has the records before `confirmed` reads from `offset` on.
    /// Returns the value of [`super::FetchedRecords::purged_to`].
    pub(super) fn follower_reads_at(
        &mut self,
        confirmed: Offset,
        offset: Offset,
    ) -> Option<Offset> {
        let log = self.log.as_mut();
        let log = log.filter(|log| log.config().cleanup_compact)?;
        if has_bug(Bug::CompactionIgnoresAbsentReplica) {
            return None;
        }
        // The follower may have lost its log since it was asked.
        log.set_purge_limit(log.purge_limit().min(confirmed.max(0)));
        let purged_to = log.purged_to();
        (offset < purged_to.min(log.high_watermark())).then_some(purged_to)
    }
}
