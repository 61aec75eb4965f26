//! A partition of a deleted topic, which its last leader keeps until it is uploaded to its end (decision 0071).
//!
//! Invariants: no request finds it, and its log never changes. Its files go when it is dropped.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64};

use super::lock::PartitionLock;
use super::role::{Leadership, Role};
use super::state::State;
use super::upkeep::NO_SUSPICION;
use super::{Partition, disk_of};
use klamm_base::ids::{BrokerId, LeaderEpoch, TimestampMs};
use klamm_base::metadata::PartitionRegistration;
use klamm_storage::Log;

pub struct ClosedPartition {
    partition: Arc<Partition>,
    deleted_ms: TimestampMs,
}

impl ClosedPartition {
    /// `log` was taken from `hosted`, and is retired.
    pub(crate) fn new(
        hosted: &Partition,
        mut log: Log,
        broker_id: BrokerId,
        leader_epoch: LeaderEpoch,
        now: TimestampMs,
    ) -> Self {
        // No follower will confirm the last records, and some of them are acknowledged.
        let end = log.set_high_watermark(log.log_end_offset());
        log.begin_cut(leader_epoch);
        let alone = || [broker_id].into_iter().collect();
        let directories = [log.directory().id()].into_iter().collect();
        let mut registration = PartitionRegistration::new(alone(), directories, alone());
        registration.leader_epoch = leader_epoch;
        let role = Role::Leader(Leadership::new(broker_id, &registration, end, None));
        let partition = Partition {
            name: hosted.name.clone(),
            topic_id: hosted.topic_id,
            metrics: hosted.metrics.clone(),
            disk: AtomicU64::new(disk_of(log.directory())),
            state: PartitionLock::new(State::new(Some(log), role)),
            suspicion: AtomicI64::new(NO_SUSPICION),
            read_has_failed: Arc::default(),
            is_active: AtomicBool::new(false),
        };
        Self {
            partition: Arc::new(partition),
            deleted_ms: now,
        }
    }

    /// It has a cut at its end.
    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }
}

impl Drop for ClosedPartition {
    fn drop(&mut self) {
        if let Some(log) = self.partition.take_log() {
            log.remove_files_later(self.deleted_ms);
        }
    }
}

impl Partition {
    /// Like [`Self::take_log`], if this broker leads in this epoch.
    pub(crate) fn take_led_log(&self, leader_epoch: LeaderEpoch) -> Option<Log> {
        let led_in = self.state.lock().role.leadership().ok()?.leader_epoch;
        if led_in != leader_epoch {
            return None;
        }
        self.take_log()
    }
}
