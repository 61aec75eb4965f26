//! The cleaner's interface to a log: a snapshot of its state, and the replacement of segments
//! (`LocalLog.replaceSegments`).
//!
//! Files are renamed in an order that tells the loader, after a crash at any point, whether to
//! finish or undo the replacement:
//! 1. the new segment is complete and durable as `.cleaned`: undone;
//! 2. its files become `.swap`: undone while one of them is still `.cleaned`, finished from then
//!    on;
//! 3. the files of the old segments become `.deleted`, oldest first, so that a tombstone is never
//!    deleted before the records it deletes;
//! 4. the new segment's files lose the suffix `.swap`.
//!
//! The renames of step 2 are durable before step 3, and those of step 3 before step 4. Otherwise a
//! power failure could leave neither the old nor the new segment, or both.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher::patiently;
use crate::names::{FileState, PURGED_OFFSET};
use crate::producer_state::last_record::{LastRecord, LastRecords};
use crate::segment::Segment;
use crate::shared::LogShared;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs};

/// What compaction remembers about the tombstones and transaction markers of a log. To purge one is to
/// remove it after its delete horizon.
pub(super) struct Rewrites {
    purge_limit: Offset,
    /// The first one that the last compaction kept only because of the limit.
    held_from: Option<Offset>,
    /// `None` until the file was read.
    purged_to: Option<Offset>,
}

impl Default for Rewrites {
    fn default() -> Self {
        Self {
            purge_limit: Offset::MAX,
            held_from: None,
            purged_to: None,
        }
    }
}

/// A consistent snapshot of the log's state for the cleaner.
pub(crate) struct CleanerView {
    pub shared: Arc<LogShared>,
    pub config: Arc<TopicConfig>,
    pub segments: Arc<Vec<Arc<Segment>>>,
    pub log_start: Offset,
    pub log_end: Offset,
    pub last_stable_offset: Offset,
    pub recovery_point: Offset,
    pub truncations: u64,
    /// See [`Log::roll_jitter`].
    pub roll_jitter: i64,
    pub purge_limit: Offset,
    /// See [`Log::holds_overdue_tombstones`].
    pub holds_overdue_tombstones: bool,
}

impl CleanerView {
    /// Whether to roll the active segment now although there is no append.
    pub fn is_roll_overdue(&self, now: TimestampMs) -> Result<bool, FileError> {
        let active = self
            .segments
            .last()
            .expect("there is always an active segment");
        active.is_overdue(&self.config, self.roll_jitter, now)
    }

    /// Whether the log was truncated, closed or deleted since this snapshot.
    pub fn is_outdated(&self) -> bool {
        let gone = self.shared.is_deleted() || self.shared.closed.load(Ordering::Acquire);
        gone || self.shared.truncations() != self.truncations
    }
}

impl Log {
    pub(crate) fn cleaner_view(&self) -> CleanerView {
        CleanerView {
            shared: self.shared.clone(),
            config: self.config.clone(),
            segments: self.segments.clone(),
            log_start: self.log_start_offset(),
            log_end: self.log_end_offset(),
            // Compaction would make the errors of an incomplete state final.
            last_stable_offset: match self.incomplete() {
                Some(_) => self.log_start_offset(),
                None => self.settled_end(),
            },
            recovery_point: self.recovery_point(),
            truncations: self.shared.truncations(),
            roll_jitter: self.roll_jitter(self.active()),
            purge_limit: self.purge_limit().min(self.bucket_purge_limit()),
            holds_overdue_tombstones: self.holds_overdue_tombstones(),
        }
    }

    /// Compaction keeps tombstones and markers from this offset on, because a replica may lack them.
    pub fn purge_limit(&self) -> Offset {
        self.rewrites.purge_limit
    }

    pub fn set_purge_limit(&mut self, offset: Offset) {
        self.rewrites.purge_limit = offset;
    }

    /// Whether the limit is within the segments that can be compacted.
    pub fn is_purge_limited(&self) -> bool {
        self.purge_limit() < self.active().base_offset() && self.segments.len() > 1
    }

    /// Whether only the limit keeps tombstones or markers, so that another compaction would not help.
    pub fn holds_overdue_tombstones(&self) -> bool {
        let limit = self.purge_limit().min(self.bucket_purge_limit());
        let first = limit.max(self.log_start_offset());
        self.rewrites.held_from.is_some_and(|held| held >= first)
    }

    pub(crate) fn set_held_from(&mut self, offset: Option<Offset>) {
        self.rewrites.held_from = offset;
    }

    /// Tombstones or markers below this offset were removed, here or on the replica from which this log
    /// was copied. The first call reads a file.
    pub fn purged_to(&mut self) -> Offset {
        if let Some(known) = self.rewrites.purged_to {
            return known;
        }
        let path = self.dir().join(PURGED_OFFSET);
        let found = match self.home().disk().read(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Some(0),
            Err(_) => None,
            Ok(text) => String::from_utf8_lossy(&text).trim().parse().ok(),
        };
        let offset = found.unwrap_or_else(|| {
            tracing::warn!(path = %path.display(), "cannot read a file; replicas that are behind will copy the whole log");
            self.log_end_offset()
        });
        *self.rewrites.purged_to.insert(offset)
    }

    /// Raises [`Self::purged_to`] durably.
    pub fn raise_purged_to(&mut self, offset: Offset) -> Result<(), LogError> {
        if offset <= 0 || offset <= self.purged_to() {
            return Ok(());
        }
        self.check_online()?;
        let (disk, path) = (self.home().disk(), self.dir().join(PURGED_OFFSET));
        let written = disk.replace(&path, format!("{offset}\n").as_bytes());
        written.map_err(|error| self.error(FileError::io("write", &path)(error)))?;
        self.rewrites.purged_to = Some(offset);
        Ok(())
    }

    /// Rolls the active segment of an idle log if the log still matches `view`; returns whether it
    /// did. Without appends the segment would never roll, and its records would never be compacted.
    pub(crate) fn roll_as_seen(
        &mut self,
        view: &CleanerView,
        now: TimestampMs,
    ) -> Result<bool, LogError> {
        let is_as_seen = !view.is_outdated() && self.log_end_offset() == view.log_end;
        if is_as_seen {
            self.roll(now)?;
        }
        Ok(is_as_seen)
    }

    /// The last batch of each active producer, which compaction must keep
    /// (`UnifiedLog.lastRecordsOfActiveProducers`).
    pub(crate) fn last_records_of_active_producers(&self) -> LastRecords {
        let last = self.producers.producers().map(|(id, entry)| {
            let last_data_offset = entry.last_batch().map(|batch| batch.last_offset);
            (
                id,
                LastRecord {
                    last_data_offset,
                    producer_epoch: entry.epoch,
                },
            )
        });
        last.collect()
    }

    /// Replaces `old`, adjacent segments from `view`, with `new`, which is complete, durable and
    /// `.cleaned`. The old files are removed after `file.delete.delay.ms`; reads in progress
    /// continue on them. Returns false and changes nothing if the log has changed since `view`.
    ///
    /// After an error, `new` may hold the only copy of the records. The directory is then offline,
    /// and the loader decides about the files at the next start.
    pub(crate) fn replace_segments(
        &mut self,
        new: &Arc<Segment>,
        old: &[Arc<Segment>],
        view: &CleanerView,
        now: TimestampMs,
    ) -> Result<bool, LogError> {
        self.check_online()?;
        let at = self
            .segments
            .iter()
            .position(|segment| Arc::ptr_eq(segment, &old[0]));
        let present = at.and_then(|at| self.segments.get(at..at + old.len()));
        let same =
            present.is_some_and(|present| present.iter().zip(old).all(|(a, b)| Arc::ptr_eq(a, b)));
        let Some(at) = at.filter(|at| same && at + old.len() < self.segments.len()) else {
            return Ok(false);
        };
        if view.is_outdated() {
            return Ok(false);
        }
        tracing::debug!(partition = %self.partition(), ?new, ?old, "replacing segments");
        new.rename_to(FileState::Swap)
            .map_err(|error| self.must_not_fail(error))?;
        self.sync_renamed()?;
        let due = now.saturating_add(self.config.file_delete_delay_ms);
        for segment in old {
            let is_namesake = segment.base_offset() == new.base_offset();
            if !is_namesake {
                self.producers.release_snapshot(segment.base_offset());
            }
            let renamed = if is_namesake {
                segment.mark_replaced()
            } else {
                segment.mark_deleted()
            };
            for path in renamed.map_err(|error| self.must_not_fail(error))? {
                self.directory().deletions.schedule_file(path, due);
            }
        }
        self.sync_renamed()?;
        if !new.transactions().is_empty() {
            // Beside a log that is still `.swap`, the loader takes an index for the old one, and removes it. It
            // notices the lack of the other indexes, but a transaction index is optional.
            new.rename_log_to(FileState::Live)
                .map_err(|error| self.must_not_fail(error))?;
            self.sync_renamed()?;
        }
        new.rename_to(FileState::Live)
            .map_err(|error| self.must_not_fail(error))?;
        self.change_segments(|segments| drop(segments.splice(at..at + old.len(), [new.clone()])));
        self.assert_invariants();
        Ok(true)
    }

    /// Syncs renames that cannot be undone. If no file descriptor is free, waits for one.
    fn sync_renamed(&self) -> Result<(), LogError> {
        let dir = self.dir();
        let synced = patiently(|| {
            self.home()
                .disk()
                .sync_dir(&dir)
                .map_err(FileError::io("sync", &dir))
        });
        synced.map_err(|error| self.must_not_fail(error))
    }
}
