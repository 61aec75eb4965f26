//! Truncates the end of a log: for followers whose log has diverged from the leader's.
//!
//! The records are [set aside](crate::set_aside) first. Then the log end offset and the
//! checkpoints are lowered, so that no reader sees records that are about to be removed. Then later
//! segments are removed, the last one first, and the segment with the new end is truncated. Each
//! step is durable before the next. After a crash at any point the log is only shorter, and
//! truncated records never reappear after newer ones.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::checkpoint::offsets;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher;
use crate::recovery;
use crate::segment::{LookupError, Segment};
use crate::set_aside::{Cut, Piece};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::tasks::step_aside;

/// Free space for the checkpoints and other small files that a truncation writes.
const ROOM: u64 = 128 << 10;

impl Log {
    /// Truncates the log at a batch border so that it ends at `target` or below. Returns whether
    /// anything was removed. If `target` is below the first segment, empties the log and starts it
    /// there. After [`LogError::Refused`] the log is unchanged: the disk is too full. After
    /// [`LogError::Corrupt`] it is [incomplete](Self::incomplete), and still has all its records.
    ///
    /// # Panics
    /// If `target` is negative.
    pub fn truncate_to(&mut self, target: Offset, now: TimestampMs) -> Result<bool, LogError> {
        assert!(
            target >= 0,
            "{} cannot be truncated to {target}",
            self.partition()
        );
        self.check_online()?;
        if target >= self.log_end_offset() {
            // An epoch that started here without records may conflict with the leader's.
            self.epochs.truncate_from_end(self.log_end_offset());
            self.write_epochs()?;
            self.assert_invariants();
            return Ok(false);
        }
        tracing::info!(partition = %self.partition(), from = self.log_end_offset(), target, "truncating");
        if self.segments[0].base_offset() > target {
            self.truncate_fully_and_start_at(target, now)?;
            return Ok(true);
        }
        self.check_room_to_truncate()?;
        self.check_border(target)?;
        let first_removed = self.floor_segment(target) + 1;
        step_aside(|| {
            self.set_aside(target, first_removed, self.high_watermark(), now)?;
            self.cut_to(target, now)
                .map_err(|error| self.no_way_back(error))
        })?;
        Ok(true)
    }

    /// Fails if damage hides the batch at which the log would be cut.
    fn check_border(&mut self, target: Offset) -> Result<(), LogError> {
        let segment = self.segments[self.floor_segment(target)].clone();
        if target > segment.base_offset()
            && let Err(error @ LookupError::Corrupt { .. }) = segment.find_to_cut(target)
        {
            step_aside(|| self.distrust_state_from(segment.base_offset()))?;
            return Err(self.lookup_error(error, &segment));
        }
        Ok(())
    }

    /// A truncation that runs out of space [cannot be undone](Self::no_way_back), so it must not begin.
    fn check_room_to_truncate(&self) -> Result<(), LogError> {
        let (directory, path) = (self.directory(), self.dir());
        match directory.disk().space(directory.path()) {
            Ok(space) if space.free < ROOM => Err(LogError::Refused {
                path,
                source: std::io::ErrorKind::StorageFull.into(),
            }),
            _ => Ok(()),
        }
    }

    /// Sets all records aside, before the log is deleted without proof that other replicas have them.
    /// They probably do, so the records are not reported as committed ones.
    pub fn set_all_aside(&self, now: TimestampMs) -> Result<(), LogError> {
        step_aside(|| self.set_aside(0, 0, 0, now))
    }

    /// Sets the records of a replaced topic aside. It takes whole segments, so that nothing is copied; the first one may
    /// have deleted records.
    pub fn set_segments_aside(&self, now: TimestampMs) -> Result<(), LogError> {
        step_aside(|| {
            self.set_aside_from(
                self.segments[0].base_offset(),
                0,
                self.high_watermark(),
                now,
            )
        })
    }

    /// Sets aside the records from `target` on. The segments from the index `first_removed` on will
    /// be removed, and not cut.
    fn set_aside(
        &self,
        target: Offset,
        first_removed: usize,
        high_watermark: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let from = target.max(self.log_start_offset());
        self.set_aside_from(from, first_removed, high_watermark, now)
    }

    fn set_aside_from(
        &self,
        from: Offset,
        first_removed: usize,
        high_watermark: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let end = self.log_end_offset();
        if from >= end {
            return Ok(());
        }
        let is_durable =
            first_removed < self.segments.len() && flusher::sync(&self.shared)?.is_some();
        let segments = self.segments.iter().enumerate();
        let pieces = segments.skip(self.floor_segment(from)).map(|(n, segment)| {
            let (base_offset, size) = (segment.base_offset(), segment.size());
            let found =
                (from > base_offset).then(|| segment.find(from, size, segment.generation()));
            let (position, first_offset) = match found {
                Some(Ok(Some(batch))) => (batch.position, batch.header.base_offset),
                Some(Ok(None)) => (size, from),
                // In doubt, the whole segment.
                Some(Err(_)) | None => (0, base_offset),
            };
            Piece {
                path: segment.path(),
                bytes: position..size,
                first_offset,
                is_final: is_durable && n >= first_removed && position == 0,
            }
        });
        let cut = Cut {
            partition: self.partition(),
            topic_id: self.topic_id,
            offsets: from..end,
            high_watermark,
            pieces: pieces.collect(),
        };
        let directory = self.directory();
        let kept = (directory.set_aside).keep(&**directory.disk(), directory.path(), &cut, now);
        kept.map_err(|error| self.error(error))
    }

    fn cut_to(&mut self, target: Offset, now: TimestampMs) -> Result<(), LogError> {
        let at = self.floor_segment(target);
        let removed: Vec<Arc<Segment>> = self.segments[at + 1..].to_vec();
        let segment = self.segments[at].clone();
        self.lower_end(target, self.log_start_offset().min(target))?;
        self.remove_segments(removed.iter().rev(), now)?;
        let cut = segment
            .truncate_to(target, now)
            .map_err(|error| self.lookup_error(error, &segment))?;
        segment.mark_active(self.map_len());
        // The log ends with its last batch. Kafka ends it at the target, and readers would silently
        // skip the offsets in between.
        let end = match cut {
            Some(removed) if removed.header.base_offset <= target => removed.header.base_offset,
            _ => recovery::next_offset_of(&segment).map_or(target, |end| end.min(target)),
        };
        self.after_truncation(end)?;
        self.shared.mark_dirty(&segment);
        Ok(())
    }

    /// Empties the log and starts it at `offset`. Records below `offset` count as deleted, and are
    /// not set aside.
    ///
    /// # Panics
    /// If `offset` is negative.
    pub fn truncate_fully_and_start_at(
        &mut self,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        assert!(offset >= 0, "{} cannot start at {offset}", self.partition());
        self.check_online()?;
        self.check_room_to_truncate()?;
        tracing::info!(partition = %self.partition(), offset, "truncating fully");
        step_aside(|| {
            self.set_aside(offset, 0, self.high_watermark(), now)?;
            self.restart_at(offset, now)
                .map_err(|error| self.no_way_back(error))
        })
    }

    fn restart_at(&mut self, offset: Offset, now: TimestampMs) -> Result<(), LogError> {
        self.lower_end(offset.min(self.log_end_offset()), offset)?;
        let least = offset.min(self.segments[0].base_offset());
        flusher::forget(&self.shared.flusher, self.shared.journal_key(), 0)?;
        let lowered =
            self.directory()
                .lower_checkpoint(offsets::RECOVERY_POINT, self.partition(), least);
        lowered.map_err(|error| self.error(error))?;
        let mut removed: Vec<Arc<Segment>> = self.segments.to_vec();
        // The first segment is deleted last and stays in the list: there is always an active
        // segment.
        let first = removed.remove(0);
        self.remove_segments(removed.iter().rev(), now)?;
        self.producers.release_snapshot(first.base_offset());
        let due = now.saturating_add(self.config.file_delete_delay_ms);
        for path in first.mark_deleted().map_err(|error| self.error(error))? {
            self.directory().deletions.schedule_file(path, due);
        }
        // Otherwise recovery could find the new segment next to the old one, with overlapping
        // offsets.
        self.sync_names()?;
        let new = Segment::create(self.home(), offset, self.map_len(), now)
            .map_err(|error| self.error(error))?;
        self.change_segments(|segments| *segments = vec![new]);
        self.epochs.clear();
        self.set_shortened(false);
        let (disk, dir) = (self.home().disk().clone(), self.dir());
        self.producers
            .truncate_fully_and_start_at(&*disk, &dir, offset)
            .map_err(|error| self.error(error))?;
        self.shared.log_start.store(offset, Ordering::Release);
        self.shared.log_end.store(offset, Ordering::Release);
        self.shared.high_watermark.store(offset, Ordering::Release);
        for end in [&self.shared.recovery_point, &self.shared.durable_end] {
            end.store(offset, Ordering::Release);
        }
        self.sync_names()?;
        if !self.shared.is_rooted.load(Ordering::Acquire) {
            // The log counts as durable up to `offset`, so a new directory must not vanish.
            let synced = self.directory().sync_names();
            synced.map_err(|error| self.error(error))?;
        }
        self.write_epochs()?;
        self.recall_released_producers();
        self.assert_invariants();
        Ok(())
    }

    /// Lowers the offsets that readers see and the checkpoints that a restart trusts, before
    /// anything is truncated.
    fn lower_end(&mut self, end: Offset, log_start: Offset) -> Result<(), LogError> {
        self.shared.log_end.fetch_min(end, Ordering::AcqRel);
        self.shared.high_watermark.fetch_min(end, Ordering::AcqRel);
        self.shared.log_start.fetch_min(end, Ordering::AcqRel);
        self.shared.truncated_to(end);
        flusher::forget(&self.shared.flusher, self.shared.journal_key(), end)?;
        let claims = [
            (offsets::RECOVERY_POINT, end),
            (offsets::HIGH_WATERMARK, end),
            (offsets::LOG_START, log_start),
            (offsets::CLEANER, end),
        ];
        for (name, offset) in claims {
            self.directory()
                .lower_checkpoint(name, self.partition(), offset)
                .map_err(|error| self.error(error))?;
        }
        Ok(())
    }

    /// Truncates everything derived from the records to `end`.
    fn after_truncation(&mut self, end: Offset) -> Result<(), LogError> {
        self.lower_end(end, self.log_start_offset().min(end))?;
        self.publish_sizes();
        self.epochs.truncate_from_end(end);
        self.rebuild_producers(end)?;
        self.sync_names()?;
        self.write_epochs()?;
        self.assert_invariants();
        Ok(())
    }

    /// After the end was lowered, a refused write or an unreadable block leaves the log partly
    /// truncated. A later append would follow records that should be gone, and another truncation
    /// would find nothing to do. So the log fails.
    fn no_way_back(&self, error: LogError) -> LogError {
        match error {
            LogError::Refused { path, source } => {
                self.must_not_fail(FileError::io("write", &path)(source))
            }
            LogError::Unreadable(error) => self.must_not_fail(error),
            error => error,
        }
    }
}
