//! Accessors for a log's offsets, leader epochs and producers.

use std::sync::atomic::Ordering;

use super::Log;
use crate::error::LogError;
use crate::leader_epochs::{EpochEnd, EpochEntry};
use crate::producer_state::{
    FirstOfTransaction, ProducerStateError, ProducerStateManager, VerificationGuard,
};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs};

impl Log {
    // ---- Offsets ----

    pub fn log_start_offset(&self) -> Offset {
        self.shared.log_start_offset()
    }

    /// Offset of the next record.
    pub fn log_end_offset(&self) -> Offset {
        self.shared.log_end_offset()
    }

    pub fn high_watermark(&self) -> Offset {
        self.shared.high_watermark()
    }

    /// All records below this offset are durable.
    pub fn durable_end(&self) -> Offset {
        self.shared.durable_end()
    }

    /// Lets the flusher make all records durable, and then call the flush listener.
    pub fn request_flush(&self) {
        self.shared.flush_urgently();
    }

    /// All records below this offset are durable in the segments. Recovery starts here.
    pub fn recovery_point(&self) -> Offset {
        self.shared.recovery_point()
    }

    /// Bytes of all segments.
    pub fn size(&self) -> u64 {
        self.shared.size()
    }

    /// All transactions below this offset are complete: the first offset of the oldest open
    /// transaction, or the high watermark if that is lower.
    pub fn last_stable_offset(&self) -> Offset {
        let high_watermark = self.high_watermark();
        match self.producers.first_unstable_offset() {
            Some(unstable) => unstable.max(self.log_start_offset()).min(high_watermark),
            None => high_watermark,
        }
    }

    /// Sets the high watermark, clamped to the log, and returns it. For new leaders and for
    /// followers (`updateHighWatermark`).
    pub fn set_high_watermark(&mut self, offset: Offset) -> Offset {
        let offset = offset.clamp(self.log_start_offset(), self.log_end_offset());
        self.shared.high_watermark.store(offset, Ordering::Release);
        self.producers.on_high_watermark_updated(offset);
        self.assert_invariants();
        offset
    }

    /// Raises the high watermark; true if it moved (`maybeIncrementHighWatermark`).
    ///
    /// # Panics
    /// If `offset` is above the log end offset.
    pub fn maybe_increment_high_watermark(&mut self, offset: Offset) -> bool {
        assert!(
            offset <= self.log_end_offset(),
            "high watermark {offset} is above the log end offset {}",
            self.log_end_offset()
        );
        let moved = offset > self.high_watermark();
        if moved {
            self.set_high_watermark(offset);
        }
        moved
    }

    // ---- Epochs ----

    /// Records that `epoch` starts at `start_offset`. The checkpoint file is written with the first
    /// sync of the epoch's records, so a failover of thousands of partitions waits for no file.
    pub fn assign_epoch(&mut self, epoch: LeaderEpoch, start_offset: Offset) {
        self.epochs.assign(epoch, start_offset);
        self.assert_invariants();
    }

    /// Whether an epoch that has records was not [handed over](Self::hand_over_epochs).
    pub(super) fn lacks_epochs(&self) -> bool {
        self.epochs.is_dirty()
            && self
                .epochs
                .latest()
                .is_some_and(|entry| entry.start_offset < self.log_end_offset())
    }

    /// The leader epochs of the log, oldest first.
    pub fn epochs(&self) -> &[EpochEntry] {
        self.epochs.entries()
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.epochs.latest_epoch()
    }

    /// The largest known epoch up to `epoch`, and its end offset (OffsetForLeaderEpoch, and
    /// divergence in Fetch).
    pub fn last_offset_for_leader_epoch(&self, epoch: LeaderEpoch) -> Option<EpochEnd> {
        self.epochs.end_offset_for(epoch, self.log_end_offset())
    }

    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.epochs.epoch_for_offset(offset)
    }

    /// Leaves changes of the leader epochs to the next sync of the segments.
    pub(super) fn hand_over_epochs(&mut self) {
        if let Some(changed) = self.epochs.take_changes() {
            *self.shared.unwritten_epochs.lock() = Some(changed);
        }
    }

    /// Writes the leader epoch checkpoint now, if it is outdated. Without disk space, a later sync
    /// writes it.
    pub(super) fn write_epochs(&mut self) -> Result<(), LogError> {
        self.hand_over_epochs();
        match self.shared.write_epochs().map_err(|e| self.error(e)) {
            Ok(_) | Err(LogError::Refused { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    // ---- Producers ----

    /// The producers of this partition, for DescribeProducers and sequence checks.
    pub fn producers(&self) -> &ProducerStateManager {
        &self.producers
    }

    /// Starts the verification of a transactional batch; see
    /// [`ProducerStateManager::start_verification`].
    pub fn start_verification(
        &mut self,
        batch: &FirstOfTransaction,
        now: TimestampMs,
    ) -> Result<Option<VerificationGuard>, ProducerStateError> {
        self.producers.start_verification(batch, now)
    }
}
