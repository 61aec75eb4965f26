//! Retention: deletes segments by age, by size and below the log start offset
//! (`UnifiedLog.deleteOldSegments`); also serves DeleteRecords.
//!
//! Invariants:
//! - the log start offset never passes the high watermark;
//! - a follower deletes only what its leader has deleted, and a mirror what its source has deleted;
//! - segments are deleted from the start of the log only;
//! - an empty segment replaces the last one when it is deleted; an empty last segment is never
//!   deleted.

use std::sync::atomic::Ordering;

use super::Log;
use crate::checkpoint::offsets;
use crate::directory::is_failed_read;
use crate::error::LogError;
use crate::segment::Segment;
use klamm_base::ids::{Offset, TimestampMs};

impl Log {
    /// Deletes the oldest segment if its base offset is below `before` and retention does not keep
    /// it. Returns false if it stays. Its files are removed after `file.delete.delay.ms`.
    ///
    /// Deletes one segment per call: each deletion waits for the disk, and the caller can release
    /// the log's lock in between. `before` is the log end offset when the caller started; without
    /// it, a loop could follow records that are appended meanwhile and already too old, and never
    /// end.
    pub fn delete_oldest_segment(
        &mut self,
        before: Offset,
        now: TimestampMs,
    ) -> Result<bool, LogError> {
        self.check_online()?;
        let (oldest, next) = (self.segments[0].clone(), self.segments.get(1));
        if oldest.base_offset() >= before {
            return Ok(false);
        }
        let end = next.map_or(self.log_end_offset(), |next| next.base_offset());
        let is_last_and_empty = next.is_none() && oldest.size() == 0;
        if is_last_and_empty || self.high_watermark() < end {
            return Ok(false);
        }
        // Unlike Kafka, this includes the last segment: records deleted by DeleteRecords must not
        // stay on disk just because no producer writes any more.
        let is_below_start = end <= self.log_start_offset();
        if !is_below_start
            && !(self.config.cleanup_delete
                && !self.is_follower
                && self.config.active_mirror().is_none()
                && (self.is_too_large_with(&oldest) || self.is_too_old(&oldest, now)?))
        {
            return Ok(false);
        }
        if next.is_none() {
            self.begin_segment(end, now)?;
        }
        if self.segments[1].size() == 0 {
            // After the old segment is deleted, only the name of this empty one records the log end
            // offset.
            self.sync_names()?;
        }
        self.maybe_increment_log_start_offset(end)?;
        self.remove_segments([oldest].iter(), now)?;
        Ok(true)
    }

    /// Raises the log start offset to `offset`. Readers no longer see records below it; their disk
    /// space is freed with their segments. Returns whether the offset moved.
    pub fn maybe_increment_log_start_offset(&mut self, offset: Offset) -> Result<bool, LogError> {
        let high_watermark = self.high_watermark();
        if offset > high_watermark {
            return Err(LogError::AboveHighWatermark {
                offset,
                high_watermark,
            });
        }
        if offset <= self.log_start_offset() {
            return Ok(false);
        }
        self.shared.log_start.store(offset, Ordering::Release);
        self.epochs.truncate_from_start(offset);
        self.write_epochs()?;
        self.producers.on_log_start_offset_incremented(offset);
        self.assert_offsets();
        tracing::debug!(partition = %self.partition(), offset, "raised the log start offset");
        Ok(true)
    }

    /// Makes the log start offset durable. Rewrites the checkpoint of the whole directory.
    pub fn store_log_start_offset(&self) -> Result<(), LogError> {
        let stored = self
            .directory()
            .change_checkpoint(offsets::LOG_START, |all| {
                all.insert(self.partition().clone(), self.log_start_offset());
            });
        stored.map_err(|error| self.error(error))
    }

    /// Whether the log is still at least `retention.bytes` large without this segment.
    fn is_too_large_with(&self, segment: &Segment) -> bool {
        let (limit, size) = (self.config.retention_bytes, self.size());
        limit >= 0
            && size
                .checked_sub(limit as u64)
                .is_some_and(|over| over >= segment.size())
    }

    fn is_too_old(&self, segment: &Segment, now: TimestampMs) -> Result<bool, LogError> {
        let limit = self.config.retention_ms;
        if limit < 0 {
            return Ok(false);
        }
        let newest = match segment.largest_timestamp() {
            // An unreadable segment is deleted by its file's last write time.
            Err(error) if is_failed_read(&error) => segment.modified(),
            newest => newest.map_err(|error| self.error(error))?,
        };
        Ok(now.saturating_sub(newest) > limit)
    }
}
