//! Appends to a segment. Called under the log's lock.

use std::io::{self, IoSlice};
use std::sync::atomic::Ordering;

use super::Segment;
use super::lookup::{BatchAt, LookupError};
use crate::directory::is_refusal;
use crate::file_error::FileError;
use crate::index_tail::IndexTail;
use crate::names::{FileKind, FileState};
use crate::offset_index;
use crate::segment::index::NO_LARGEST;
use crate::time_index::{self, TimeEntries, TimestampOffset};
use klamm_base::config::topic::TopicConfig;
use klamm_base::disk::OpenMode;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::tasks::step_aside;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN};

/// Smaller segments reserve no space: thousands of small partitions would otherwise fill the disk.
const RESERVE_ABOVE: u64 = 1 << 20;
/// Largest step of a reservation, in bytes.
const RESERVE_STEP: u64 = 16 << 20;

/// A segment written this recently is rolled by the next append, not by the clock.
const LEFT_ALONE_AFTER_APPEND_MS: i64 = 60_000;

/// Why a segment must roll.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RollReason {
    Size,
    Time,
    IndexFull,
    OffsetOverflow,
}

impl Segment {
    /// Writes complete batches at the end of the file without making them readable, and returns
    /// their position. After an inner error the file is truncated to its previous end. If that
    /// fails too, the outer error is returned and the file's state is unknown.
    pub(crate) fn write(&self, parts: &[IoSlice<'_>]) -> Result<io::Result<u64>, FileError> {
        let position = self.size();
        let file = match self.file(FileKind::Log, OpenMode::ReadWrite) {
            Err(FileError::Io { source, .. }) => return Ok(Err(source)),
            opened => opened?,
        };
        self.recent.note(position);
        match file.write_all_at(parts, position) {
            Ok(()) => Ok(Ok(position)),
            Err(error) => {
                let path = self.path();
                file.set_len(position)
                    .map_err(FileError::io("cut back", &path))?;
                self.reserved.store(0, Ordering::Relaxed);
                Ok(Err(error))
            }
        }
    }

    /// Adds a batch written at `position` to the index.
    pub(crate) fn index_batch(
        &self,
        header: &BatchHeader,
        position: u64,
        config: &TopicConfig,
        arrival: TimestampMs,
    ) {
        let mut index = self.index.lock();
        // A clock that was set back must not make the earlier records older.
        if position == 0 || arrival > index.modified {
            index.modified = arrival;
        }
        index.add(
            header,
            position,
            config.index_interval_bytes.max(0) as u64,
            self.base_offset,
        );
    }

    /// Gives the file the [arrival time](Self::modified) of its records again, after a write has changed its
    /// modification time. No append may run at the same time. After a failure, the file keeps the later time.
    pub(crate) fn store_arrival(&self) {
        if let Ok(file) = self.log_file()
            && let Err(error) = file.set_modified(self.modified())
        {
            tracing::debug!(segment = %self.path().display(), %error, "cannot set the modification time");
        }
    }

    /// Makes everything up to `end` readable. The caller has written and indexed it.
    pub(crate) fn publish(&self, end: u64) {
        self.end.store(end, Ordering::Release);
    }

    /// Whether the next batches must go to a new segment (`LogSegment.shouldRoll`).
    pub(crate) fn should_roll(
        &self,
        config: &TopicConfig,
        size: u64,
        (max_timestamp, last_offset): (TimestampMs, Offset),
        jitter: i64,
        now: TimestampMs,
    ) -> Result<Option<RollReason>, FileError> {
        let filled = self.size();
        if offset_index::relative_offset(last_offset, self.base_offset).is_none() {
            return Ok(Some(RollReason::OffsetOverflow));
        }
        if filled == 0 {
            self.index.lock().opened = now;
            return Ok(None);
        }
        if filled + size > config.segment_bytes.max(0) as u64 {
            return Ok(Some(RollReason::Size));
        }
        let waited = self.waited_for_roll(max_timestamp, now)?;
        let index = self.index.lock();
        // Timestamps that stand still must not keep the first records from expiring.
        let waited = waited.max(now.saturating_sub(index.opened));
        if waited > config.max_segment_ms().saturating_sub(jitter) {
            return Ok(Some(RollReason::Time));
        }
        let full = index.is_full(config.segment_index_bytes.max(0) as u64);
        Ok(full.then_some(RollReason::IndexFull))
    }

    /// Whether to roll the segment although no producer writes to it. Appends compare record
    /// timestamps. Here only the clock is available, and records may have older timestamps; so
    /// recently written segments are left to the next append. May block on the disk.
    pub(crate) fn is_overdue(
        &self,
        config: &TopicConfig,
        jitter: i64,
        now: TimestampMs,
    ) -> Result<bool, FileError> {
        let limit = config.max_segment_ms().saturating_sub(jitter);
        let idle = now.saturating_sub(self.index.lock().modified);
        Ok(self.size() > 0
            && idle > limit.min(LEFT_ALONE_AFTER_APPEND_MS)
            && self.waited_for_roll(now, now)? > limit)
    }

    /// The age of the segment: since the timestamp of its first batch, or since it was opened if
    /// the batch has none.
    fn waited_for_roll(&self, timestamp: TimestampMs, now: TimestampMs) -> Result<i64, FileError> {
        let first = self.first_timestamp()?;
        Ok(if first >= 0 {
            timestamp.saturating_sub(first)
        } else {
            now.saturating_sub(self.index.lock().opened)
        })
    }

    /// Largest timestamp of the first batch; −1 if there is none.
    pub(crate) fn first_timestamp(&self) -> Result<TimestampMs, FileError> {
        if let Some(known) = self.index.lock().first_timestamp {
            return Ok(known);
        }
        let mut header = [0; HEADER_LEN];
        let file = self.file(FileKind::Log, OpenMode::Read)?;
        let read = file
            .read_at(&mut header, 0)
            .map_err(|e| FileError::io("read", &self.path())(e))?;
        let first = BatchHeader::parse(&header[..read.min(self.size() as usize)])
            .map_or(NO_LARGEST.timestamp, |h| h.max_timestamp);
        if self.size() > 0 {
            self.index.lock().first_timestamp = Some(first);
        }
        Ok(first)
    }

    /// Loads what an append needs: the largest timestamp so far and an undamaged index.
    pub(crate) fn prepare_to_append(&self) -> Result<(), FileError> {
        self.largest().map(|_| ())
    }

    /// The largest timestamp of all batches, and the last offset of its batch. First read from the
    /// time index, and verified against the batch.
    pub(crate) fn largest(&self) -> Result<TimestampOffset, FileError> {
        let read = {
            let index = self.index.lock();
            if let Some(largest) = index.largest.filter(|_| !index.damaged) {
                return Ok(largest);
            }
            // Read under the index lock: a rebuild empties the file.
            let file_len = index.time.file_len();
            if index.damaged {
                None
            } else {
                Some((file_len, self.last_time_entry_of_file(file_len)?))
            }
        };
        if let Some((file_len, last)) = read {
            if file_len == 0 || step_aside(|| self.is_borne_out(last))? {
                let mut index = self.index.lock();
                if index.largest.is_none() {
                    index.last_time_entry = last.timestamp;
                    index.largest = Some(last);
                }
                return Ok(index.largest.unwrap_or(last));
            }
            self.distrust_index();
        }
        self.rebuild_index()?;
        Ok(self.index.lock().largest.unwrap_or(NO_LARGEST))
    }

    /// Whether the batch that the last time index entry points to has the entry's timestamp, and the
    /// last batches have no later one. The file may have lost its end.
    fn is_borne_out(&self, entry: TimestampOffset) -> Result<bool, FileError> {
        let (size, generation) = (self.size(), self.generation());
        let is_its_batch = |BatchAt { header, .. }| {
            header.last_offset() == entry.offset && header.max_timestamp == entry.timestamp
        };
        let judge = || {
            let batch = self.find(entry.offset, size, generation)?;
            let tail = self.scan_start(Offset::MAX, generation)?.min(size);
            Ok(batch.is_some_and(is_its_batch)
                && self.largest_from(entry, tail, size)?.timestamp <= entry.timestamp)
        };
        match judge() {
            Ok(is_borne_out) => Ok(is_borne_out),
            Err(LookupError::File(error)) => Err(error),
            Err(
                LookupError::DamagedIndex
                | LookupError::Corrupt { .. }
                | LookupError::Damaged { .. }
                | LookupError::Gap { .. },
            ) => Ok(false),
            // A concurrent truncation checks the index itself.
            Err(LookupError::Truncated) => Ok(true),
        }
    }

    pub(super) fn last_time_entry_of_file(
        &self,
        file_len: u64,
    ) -> Result<TimestampOffset, FileError> {
        let Some(at) = file_len.checked_sub(time_index::ENTRY_LEN as u64) else {
            return Ok(NO_LARGEST);
        };
        let mut entry = [0; time_index::ENTRY_LEN];
        let file = self.file(FileKind::TimeIndex, OpenMode::Read)?;
        file.read_exact_at(&mut entry, at)
            .map_err(|e| FileError::io("read", &self.path_of(FileKind::TimeIndex))(e))?;
        Ok(TimeEntries::new(&entry, self.base_offset).get(0))
    }

    /// The timestamp for retention: the largest record timestamp, or the file's last write time if
    /// records have none.
    pub(crate) fn largest_timestamp(&self) -> Result<TimestampMs, FileError> {
        let largest = self.largest()?.timestamp;
        Ok(if largest >= 0 {
            largest
        } else {
            self.modified()
        })
    }

    /// The next range to reserve after the end of the file, if one is due. Returns each range once.
    pub(crate) fn reservation_due(&self, preallocate: bool) -> Option<(u64, u64)> {
        let size = self.size();
        let reserved = self.reserved.load(Ordering::Relaxed).max(size);
        let limit = self.map_len.load(Ordering::Relaxed);
        let step = if preallocate {
            limit
        } else {
            (size / 4).clamp(RESERVE_ABOVE / 4, RESERVE_STEP)
        };
        let due = (preallocate || size >= RESERVE_ABOVE)
            && reserved < limit
            && reserved - size < step / 4;
        due.then(|| {
            let to = (reserved + step).min(limit);
            self.reserved.store(to, Ordering::Relaxed);
            (reserved, to - reserved)
        })
    }

    /// Reserves disk space. Failure is no error: a write reports a full disk itself.
    pub(crate) fn reserve(&self, from: u64, len: u64) {
        let _reserving = self.reserving.lock();
        if self.sealed.load(Ordering::Relaxed) || self.state() != FileState::Live {
            return;
        }
        if let Ok(file) = self.file(FileKind::Log, OpenMode::ReadWrite)
            && let Err(error) = file.reserve(from, len)
        {
            tracing::debug!(segment = %self.path().display(), %error, "cannot reserve disk space");
        }
    }

    /// Writes full index blocks to the index files.
    pub(crate) fn write_index_blocks(&self) -> Result<(), FileError> {
        self.write_index(IndexTail::due)
    }

    /// Recovery reads the batches after the last entries in the files. With large batches, a block takes long to fill.
    pub(crate) fn write_most_of_index(&self) -> Result<(), FileError> {
        self.write_index(IndexTail::all_but_newest)
    }

    /// Writes the complete index to its files, with the largest timestamp as the last entry of the
    /// time index. The segment can then be opened without reading its batches.
    pub(crate) fn write_whole_index(&self) -> Result<(), FileError> {
        self.largest()?;
        self.index.lock().add_time_entry(self.base_offset);
        self.write_index(IndexTail::tail)
    }

    fn write_index(&self, part: fn(&IndexTail) -> &[u8]) -> Result<(), FileError> {
        let mut index = self.index.lock();
        let index = &mut *index;
        for (kind, entries) in [
            (FileKind::OffsetIndex, &mut index.offset),
            (FileKind::TimeIndex, &mut index.time),
        ] {
            let block = part(entries);
            if block.is_empty() {
                continue;
            }
            let len = block.len();
            let written = self.file(kind, OpenMode::ReadWrite).and_then(|file| {
                let written = file.write_all_at(&[IoSlice::new(block)], entries.file_len());
                written.map_err(FileError::io("write", &self.path_of(kind)))
            });
            match written {
                Ok(()) => entries.written(len),
                // The entries stay in memory until there is disk space.
                Err(FileError::Io { source, .. }) if is_refusal(&source) => return Ok(()),
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Whether a part of the index exists only in memory.
    pub(crate) fn has_unwritten_index(&self) -> bool {
        let index = self.index.lock();
        let largest_is_new = index
            .largest
            .is_some_and(|largest| largest.timestamp > index.last_time_entry);
        largest_is_new || !index.offset.tail().is_empty() || !index.time.tail().is_empty()
    }

    /// Marks the segment as active and sets its maximum size.
    pub(crate) fn mark_active(&self, len: u64) {
        self.sealed.store(false, Ordering::Relaxed);
        self.map_len.fetch_max(len, Ordering::Relaxed);
    }

    /// Completes the segment: writes the index to its files and releases reserved space. Fails
    /// without sealing if there is no space for the index: a sealed segment's index is never
    /// completed later, and recovery trusts it.
    pub(crate) fn seal(&self) -> Result<(), FileError> {
        self.write_whole_index()?;
        if self.has_unwritten_index() {
            let path = self.path_of(FileKind::OffsetIndex);
            return Err(FileError::io("write", &path)(
                io::ErrorKind::StorageFull.into(),
            ));
        }
        self.give_back_reservation()?;
        self.sealed.store(true, Ordering::Relaxed);
        Ok(())
    }

    /// Releases the space reserved after the end.
    pub(crate) fn give_back_reservation(&self) -> Result<(), FileError> {
        let _reserving = self.reserving.lock();
        if self.reserved.load(Ordering::Relaxed) > 0 {
            let file = self.file(FileKind::Log, OpenMode::ReadWrite)?;
            file.set_len(self.size())
                .map_err(FileError::io("trim", &self.path()))?;
            self.reserved.store(0, Ordering::Relaxed);
            self.store_arrival();
        }
        Ok(())
    }
}
