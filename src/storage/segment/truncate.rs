//! Truncation of a segment. Called under the log's lock.
//!
//! Reads may be in progress. So the generation is incremented and the end lowered first; then each
//! file is truncated in place or replaced by a truncated copy.

use std::sync::atomic::Ordering;

use super::index::{NO_LARGEST, SegmentIndex};
use super::lookup::{BatchAt, LookupError};
use super::{Segment, SegmentFiles};
use crate::file_error::FileError;
use crate::names::FileKind;
use crate::offset_index::{self, OffsetEntries};
use crate::scan::LogScan;
use crate::time_index::{self, TimeEntries, TimestampOffset};
use klamm_base::disk::OpenMode;
use klamm_base::ids::{Offset, TimestampMs};

impl Segment {
    /// Removes the batch that contains `offset` and all later ones. Returns the first removed
    /// batch, unless the segment was emptied from its base offset on or nothing was removed.
    pub(crate) fn truncate_to(
        &self,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<Option<BatchAt>, LookupError> {
        if offset <= self.base_offset && self.size() > 0 {
            // Without a lookup, which would fail in a damaged segment.
            return self.cut_at(0, offset, now).map(|()| None);
        }
        let cut = self.find_to_cut(offset)?;
        if let Some(first) = &cut {
            self.cut_at(first.position, offset, now)?;
        }
        Ok(cut)
    }

    /// The first batch that a truncation to `offset` removes.
    pub(crate) fn find_to_cut(&self, offset: Offset) -> Result<Option<BatchAt>, LookupError> {
        let (size, generation) = (self.size(), self.generation());
        match self.find(offset, size, generation) {
            Err(LookupError::DamagedIndex) => {
                self.rebuild_index()?;
                self.find(offset, size, generation)
            }
            found => found,
        }
    }

    /// Truncates the log at `position`, a batch border, and removes index entries and aborted
    /// transactions from `offset` on. The truncation is durable on return. Otherwise, after a power
    /// failure, truncated batches could reappear after newer ones.
    pub(crate) fn cut_at(
        &self,
        position: u64,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<(), LookupError> {
        self.generation.fetch_add(1, Ordering::AcqRel);
        self.end.store(position, Ordering::Release);
        self.written_back.fetch_min(position, Ordering::Relaxed);
        self.write_back_requested
            .fetch_min(position, Ordering::Relaxed);
        {
            let _reserving = self.reserving.lock();
            let _index = self.index.lock();
            self.reserved.store(0, Ordering::Relaxed);
            let path = self.path();
            self.log
                .cut(self.home.cache(), &path, position)
                .map_err(FileError::io("cut", &path))?;
            self.log_file()?
                .sync_data()
                .map_err(FileError::io("sync", &path))?;
        }
        self.store_arrival();
        self.forget_index_from(position, offset, now)?;
        self.truncate_transactions(offset)?;
        Ok(())
    }

    /// Durably removes aborted transactions that end at or after `offset`.
    pub(crate) fn truncate_transactions(&self, offset: Offset) -> Result<(), FileError> {
        let mut transactions = self.transactions();
        if transactions.is_empty() {
            return Ok(());
        }
        transactions.truncate_to(&**self.home.disk(), offset)?;
        let path = transactions.path();
        let synced = self
            .home
            .disk()
            .open(path, OpenMode::Read)
            .and_then(|file| file.sync_data());
        synced.map_err(FileError::io("sync", path))
    }

    /// Removes index entries for batches at and after `position`, whose first offset is `offset`.
    /// Keeps earlier entries.
    pub(crate) fn forget_index_from(
        &self,
        position: u64,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<(), FileError> {
        let mut index = self.index.lock();
        let index = &mut *index;
        self.sealed.store(false, Ordering::Relaxed);
        let kept = OffsetEntries::new(index.offset.tail(), self.base_offset).count_below(offset);
        if kept > 0 {
            index.offset.truncate_tail(kept);
        } else {
            let file = self.read_index(FileKind::OffsetIndex, index.offset.file_len())?;
            index
                .offset
                .truncate_file(OffsetEntries::new(&file, self.base_offset).count_below(offset));
            self.cut_index(
                FileKind::OffsetIndex,
                file.len() as u64,
                index.offset.file_len(),
            )?;
        }
        let kept = TimeEntries::new(index.time.tail(), self.base_offset).count_below(offset);
        if kept > 0 {
            index.time.truncate_tail(kept);
        } else {
            let file = self.read_index(FileKind::TimeIndex, index.time.file_len())?;
            index
                .time
                .truncate_file(TimeEntries::new(&file, self.base_offset).count_below(offset));
            self.cut_index(
                FileKind::TimeIndex,
                file.len() as u64,
                index.time.file_len(),
            )?;
        }
        index.since_entry = 0;
        index.indexed_to = position;
        if position == 0 {
            index.first_timestamp = None;
            index.opened = now;
        }
        let last = match TimeEntries::new(index.time.tail(), self.base_offset).last() {
            Some(entry) => entry,
            None => self.last_time_entry_of_file(index.time.file_len())?,
        };
        let from =
            match OffsetEntries::new(index.offset.tail(), self.base_offset).lookup(last.offset) {
                Some(entry) => u64::from(entry.position),
                None => {
                    let file = self.read_index(FileKind::OffsetIndex, index.offset.file_len())?;
                    OffsetEntries::new(&file, self.base_offset)
                        .lookup(last.offset)
                        .map_or(0, |entry| u64::from(entry.position))
                }
            };
        index.last_time_entry = last.timestamp;
        index.largest = Some(self.largest_from(last, from, position)?);
        Ok(())
    }

    /// Empties the index and its files.
    pub(crate) fn forget_index(&self, now: TimestampMs) -> Result<(), FileError> {
        let mut index = self.index.lock();
        self.empty_index_files()?;
        let files = SegmentFiles {
            offset_index: Some(0),
            time_index: Some(0),
            modified: index.modified,
            ..SegmentFiles::default()
        };
        *index = SegmentIndex::new(&files, now);
        Ok(())
    }

    /// The larger of `known` and the timestamps of the batches between the positions `from` and
    /// `to`.
    pub(super) fn largest_from(
        &self,
        known: TimestampOffset,
        from: u64,
        to: u64,
    ) -> Result<TimestampOffset, FileError> {
        let mut largest = if known.timestamp >= 0 {
            known
        } else {
            NO_LARGEST
        };
        let file = self.file(FileKind::Log, OpenMode::Read)?;
        let mut scan = LogScan::new(&*file, from, to);
        while let Some(Ok((header, _))) = scan
            .next_header()
            .map_err(FileError::io("read", &self.path()))?
        {
            if header.max_timestamp > largest.timestamp && self.can_index(&header) {
                largest = TimestampOffset {
                    timestamp: header.max_timestamp,
                    offset: header.last_offset(),
                };
            }
        }
        Ok(largest)
    }

    pub(super) fn read_index(&self, kind: FileKind, len: u64) -> Result<Vec<u8>, FileError> {
        let mut entries = vec![0; len as usize];
        if len > 0 {
            let file = self.file(kind, OpenMode::Read)?;
            file.read_exact_at(&mut entries, 0)
                .map_err(FileError::io("read", &self.path_of(kind)))?;
        }
        Ok(entries)
    }

    fn cut_index(&self, kind: FileKind, from: u64, to: u64) -> Result<(), FileError> {
        if to < from {
            let path = self.path_of(kind);
            self.slot(kind)
                .cut(self.home.cache(), &path, to)
                .map_err(FileError::io("cut", &path))?;
        }
        Ok(())
    }

    /// Checks all entries of both index files, for use after a possible power failure. False if
    /// they have to be rebuilt. Lookups check whether an entry points to the right batch.
    pub(crate) fn verify_index(&self) -> Result<bool, FileError> {
        let index = self.index.lock();
        if index.damaged {
            return Ok(false);
        }
        let offsets = self.read_index(FileKind::OffsetIndex, index.offset.file_len())?;
        let times = self.read_index(FileKind::TimeIndex, index.time.file_len())?;
        let entries = OffsetEntries::new(&offsets, self.base_offset);
        let whole =
            entries.plausible_prefix(self.size()) * offset_index::ENTRY_LEN == offsets.len();
        Ok(whole
            && TimeEntries::new(&times, self.base_offset).plausible_prefix()
                * time_index::ENTRY_LEN
                == times.len())
    }
}
