//! A segment written by the cleaner to replace others. Its files are `.cleaned` while it is
//! written, `.swap` when it is complete, and then live.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Segment;
use crate::directory::LogHome;
use crate::file_error::FileError;
use crate::names::{FileKind, FileState};
use crate::{offset_index, time_index};
use klamm_base::ids::{Offset, TimestampMs};

impl Segment {
    /// Creates an empty segment. Removes files of an earlier attempt.
    pub(crate) fn create_cleaned(
        home: &Arc<LogHome>,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<Arc<Self>, FileError> {
        Self::create_as(FileState::Cleaned, home, base_offset, 0, now)
    }

    /// The same for records from the bucket.
    pub(crate) fn create_download(
        home: &Arc<LogHome>,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<Arc<Self>, FileError> {
        Self::create_as(FileState::Download, home, base_offset, 0, now)
    }

    /// Completes the segment and makes its files and their names durable. `modified` is the
    /// arrival time of its records.
    pub(crate) fn finish_cleaned(&self, modified: TimestampMs) -> Result<(), FileError> {
        self.seal()?;
        self.map_len.store(self.size(), Ordering::Relaxed);
        self.index.lock().modified = modified;
        self.store_arrival();
        self.sync()?;
        let dir = self.home.dir();
        self.home
            .disk()
            .sync_dir(&dir)
            .map_err(FileError::io("sync", &dir))
    }

    /// Renames the files from `.cleaned` to `.swap`, or from `.swap` to live names
    /// (`LogSegment.changeFileSuffixes`).
    pub(crate) fn rename_to(&self, state: FileState) -> Result<(), FileError> {
        let _index = self.index.lock();
        self.rename_files(&FileKind::OF_SEGMENT, state).map(drop)
    }

    /// The first part of [`Self::rename_to`], which must follow.
    pub(crate) fn rename_log_to(&self, state: FileState) -> Result<(), FileError> {
        let from = self.path();
        let renamed = self
            .home
            .disk()
            .rename(&from, &self.path_in(FileKind::Log, state));
        renamed.map_err(FileError::io("rename", &from))
    }

    /// Removes the files of an unneeded cleaned segment.
    pub(crate) fn discard_cleaned(&self) -> Result<(), FileError> {
        self.close_files();
        Self::remove_files(&self.home, self.base_offset, self.state())
    }

    /// When its newest records arrived at the leader. It may be later, for example after a copy of the file.
    pub fn modified(&self) -> TimestampMs {
        self.index.lock().modified
    }

    /// Size of the offset index and the time index, in bytes.
    pub(crate) fn index_sizes(&self) -> (u64, u64) {
        let index = self.index.lock();
        (
            (index.offset.entries() * offset_index::ENTRY_LEN) as u64,
            (index.time.entries() * time_index::ENTRY_LEN) as u64,
        )
    }
}
