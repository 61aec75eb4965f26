//! Retention: deletes segments by age, by size and below the log start offset
//! (`UnifiedLog.deleteOldSegments`); also serves DeleteRecords.
//!
//! Invariants:
//! - the log start offset never passes the high watermark;
//! - a segment expires only when its timestamps and its arrival are older than the retention;
//! - a retention that nobody has set deletes by age only what a [`Clearance`] allows;
//! - a follower deletes only what its leader has deleted, and a mirror what its source has deleted, unless
//!   the records stay readable in the bucket;
//! - for a while after the retention was lowered, expired records only go to the trash;
//! - segments are deleted from the start of the log only;
//! - an empty segment replaces the last one when it is deleted; an empty last segment is never
//!   deleted.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::checkpoint::offsets;
use crate::directory::is_failed_read;
use crate::error::LogError;
use crate::segment::Segment;
use klamm_base::ids::{Offset, TimestampMs};

/// Allows retention to delete the records below an offset that had expired at a time. The time keeps an old
/// clearance from covering records that expire after the groups were asked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clearance {
    pub time: TimestampMs,
    pub below: Offset,
}

impl Clearance {
    /// Allows everything that has expired at this time.
    pub fn all(time: TimestampMs) -> Self {
        let below = Offset::MAX;
        Self { time, below }
    }
}

/// A segment that is older than the retention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ExpiredSegment {
    pub end: Offset,
    pub bytes: u64,
    pub arrival: TimestampMs,
}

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
        let is_expired = || {
            let decides = self.applies_retention() && !self.expires_in_metadata();
            let clearance = self.clearance(now);
            Ok::<_, LogError>(decides && self.has_expired(&oldest, end, self.size(), clearance)?)
        };
        if !(is_below_start || is_expired()? || self.may_leave_disk(&oldest, end, now)?) {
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
        self.assert_invariants();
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
        self.keep_released_producers(offset);
        self.shared.log_start.store(offset, Ordering::Release);
        self.epochs.truncate_from_start(offset);
        self.write_epochs()?;
        self.producers.on_log_start_offset_incremented(offset);
        self.assert_invariants();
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

    fn expires_in_metadata(&self) -> bool {
        self.deletes_in_metadata() || self.config.trash.keeps_expired
    }

    /// The end of the segments that have expired, if the leader must [commit](Self::deletes_in_metadata)
    /// their deletion, or move them to the trash. Earlier records in the bucket must expire first.
    pub fn expired_before(&self, now: TimestampMs) -> Result<Option<Offset>, LogError> {
        let start = self.log_start_offset();
        if !self.expires_in_metadata()
            || !self.applies_retention()
            || self.partition_start() < start
        {
            return Ok(None);
        }
        let expired = self.first_retained(self.clearance(now))?;
        let start = if self.config.trash.keeps_expired {
            self.visible_start()
        } else {
            start
        };
        Ok(Some(expired).filter(|expired| *expired > start))
    }

    /// What retention may delete for its age.
    pub fn clearance(&self, now: TimestampMs) -> Clearance {
        if !self.config.keeps_unread() {
            return Clearance::all(now);
        }
        let time = self.clearance.time.min(now);
        Clearance {
            time,
            ..self.clearance
        }
    }

    pub fn set_clearance(&mut self, clearance: Clearance) {
        self.clearance = clearance;
    }

    /// The expired segments that wait for a [`Clearance`], oldest first. A first one without bytes stands for
    /// records that are only in the bucket.
    pub fn awaiting_clearance(&self, now: TimestampMs) -> Result<Vec<ExpiredSegment>, LogError> {
        let (start, mut expired) = (self.log_start_offset(), Vec::new());
        if !self.config.keeps_unread() || !self.applies_retention() {
            return Ok(expired);
        }
        if let Some(oldest) = self.served_manifest().map(|it| it.oldest)
            && self.partition_start() < start
            && now.saturating_sub(oldest.retained_since) > self.config.retention_ms
        {
            expired.push(ExpiredSegment {
                end: oldest.end.min(start),
                bytes: 0,
                arrival: oldest.retained_since,
            });
        }
        for (segment, end) in self.with_ends().filter(|(_, end)| *end > start) {
            if end > self.high_watermark() || !self.is_too_old(segment, now)? {
                break;
            }
            let (bytes, arrival) = (segment.size(), segment.modified());
            expired.push(ExpiredSegment {
                end,
                bytes,
                arrival,
            });
        }
        Ok(expired)
    }

    /// No record below this offset arrived later.
    pub fn arrival_before(&self, offset: Offset) -> TimestampMs {
        let last = (offset - 1).max(self.segments[0].base_offset());
        self.segments[self.floor_segment(last)].modified()
    }

    /// Each segment with the offset after it.
    pub(super) fn with_ends(&self) -> impl Iterator<Item = (&Arc<Segment>, Offset)> {
        let later = self.segments.iter().skip(1).map(|next| next.base_offset());
        self.segments
            .iter()
            .zip(later.chain([self.log_end_offset()]))
    }

    /// The first offset that the retention of the topic would keep without readers, even if this log does not
    /// apply it.
    pub fn retained_from(&self, now: TimestampMs) -> Result<Offset, LogError> {
        self.first_retained(Clearance::all(now))
    }

    fn first_retained(&self, clearance: Clearance) -> Result<Offset, LogError> {
        let start = self.log_start_offset();
        if !self.config.cleanup_delete {
            return Ok(start);
        }
        let (mut size, mut expired) = (self.size(), start);
        for (segment, end) in self.with_ends() {
            if end > self.high_watermark()
                || (end > start && !self.has_expired(segment, end, size, clearance)?)
            {
                break;
            }
            (size, expired) = (size - segment.size(), end);
        }
        Ok(expired.max(start))
    }

    /// Whether this log decides when its records have expired.
    pub fn applies_retention(&self) -> bool {
        self.config.cleanup_delete
            && !self.config.trash.is_deleted
            && !self.is_follower
            && self.config.active_mirror().is_none()
            && !self.has_changed_since_cut()
    }

    /// The segment ends at `end`. `size` is that of the log from this segment on.
    fn has_expired(
        &self,
        segment: &Segment,
        end: Offset,
        size: u64,
        clearance: Clearance,
    ) -> Result<bool, LogError> {
        Ok(
            is_too_large(size, segment.size(), self.config.retention_bytes)
                || (end <= clearance.below && self.is_too_old(segment, clearance.time)?),
        )
    }

    fn is_too_old(&self, segment: &Segment, now: TimestampMs) -> Result<bool, LogError> {
        let ms = self.config.retention_ms;
        let is_old = |time: TimestampMs| ms >= 0 && now.saturating_sub(time) > ms;
        Ok(is_old(segment.modified()) && is_old(self.newest_time(segment)?))
    }

    /// Whether the first segment, which ends at `end`, is needed only in the bucket.
    fn may_leave_disk(
        &self,
        segment: &Segment,
        end: Offset,
        now: TimestampMs,
    ) -> Result<bool, LogError> {
        // The link of a mirror compares the last batch with its source.
        let has_last_batch = end == self.log_end_offset() && self.config.active_mirror().is_some();
        if !self.config.is_tiered() || end > self.released_to() || has_last_batch {
            return Ok(false);
        }
        let (bytes, ms) = (
            self.config.local_retention_bytes,
            self.config.local_retention_ms,
        );
        // A timestamp in the future must not keep the segment on the disk (KAFKA-20609).
        let newest = || Ok::<_, LogError>(self.newest_time(segment)?.min(segment.modified()));
        Ok(self.directory().room.is_wanted()
            || (!self.is_follower
                && (is_too_large(self.size(), segment.size(), bytes)
                    || (ms >= 0 && now.saturating_sub(newest()?) > ms))))
    }

    fn newest_time(&self, segment: &Segment) -> Result<TimestampMs, LogError> {
        match segment.largest_timestamp() {
            // An unreadable segment is deleted by its file's last write time.
            Err(error) if is_failed_read(&error) => Ok(segment.modified()),
            newest => newest.map_err(|error| self.error(error)),
        }
    }
}

/// Whether `size` is still at least `limit` without its `oldest` bytes. A negative limit is none.
pub fn is_too_large(size: u64, oldest: u64, limit: i64) -> bool {
    let over = u64::try_from(limit)
        .ok()
        .and_then(|limit| size.checked_sub(limit));
    over.is_some_and(|over| over >= oldest)
}
