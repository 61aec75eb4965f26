//! Rebuilds the indexes of a segment from its log if they are missing, do not match, or point to
//! wrong positions.

use std::sync::atomic::Ordering;

use crate::file_error::FileError;
use crate::index_tail::IndexTail;
use crate::names::FileKind;
use crate::offset_index;
use crate::scan::LogScan;
use crate::segment::Segment;
use crate::segment::index::NO_LARGEST;
use crate::time_index;
use klamm_base::disk::OpenMode;
use klamm_base::tasks::step_aside;
use klamm_protocol::record::batch::BatchHeader;

/// Distance of the entries in a rebuilt index, in bytes (Kafka's default for
/// `index.interval.bytes`).
const INTERVAL: u64 = 4096;

impl Segment {
    /// Marks the index as damaged; the next operation that needs it rebuilds it.
    pub(crate) fn distrust_index(&self) {
        self.index.lock().damaged = true;
    }

    /// For a segment of a cleanly closed log: it must have a time index entry, otherwise marks the
    /// index as damaged.
    pub(crate) fn expect_whole_index(&self) {
        let mut index = self.index.lock();
        index.damaged |= index.time.file_len() == 0 && self.size() > 0;
    }

    /// Rebuilds both indexes from the log's batches if they are marked as damaged. Blocks on the
    /// disk, and blocks all other users of this index. Concurrent callers find it already rebuilt.
    pub(crate) fn rebuild_index(&self) -> Result<(), FileError> {
        step_aside(|| self.rebuild_index_if_damaged())
    }

    /// Checks the index files of a sealed segment before their first use. A start checks only the newest ones.
    pub(super) fn verify_index_once(&self) {
        if self.sealed.load(Ordering::Relaxed)
            && self.is_index_unverified.load(Ordering::Acquire)
            && let Ok(is_intact) = self.verify_index()
        {
            if !is_intact {
                self.distrust_index();
            }
            self.is_index_unverified.store(false, Ordering::Release);
        }
    }

    /// Whether the offset of a stored batch fits into the indexes. No checksum covers it, so it may
    /// have any value. A read of such a batch reports the damage.
    pub(super) fn can_index(&self, header: &BatchHeader) -> bool {
        offset_index::relative_offset(header.last_offset(), self.base_offset).is_some()
    }

    fn rebuild_index_if_damaged(&self) -> Result<(), FileError> {
        let mut index = self.index.lock();
        if !index.damaged {
            return Ok(());
        }
        let end = index.indexed_to;
        tracing::warn!(segment = %self.path().display(), "rebuilding the indexes of a segment");
        index.offset = IndexTail::new(offset_index::ENTRY_LEN, 0);
        index.time = IndexTail::new(time_index::ENTRY_LEN, 0);
        (index.largest, index.last_time_entry) = (Some(NO_LARGEST), NO_LARGEST.timestamp);
        index.since_entry = 0;
        self.empty_index_files()?;
        let file = self.file(FileKind::Log, OpenMode::Read)?;
        let mut scan = LogScan::new(&*file, 0, end);
        while let Some(found) = scan
            .next_header()
            .map_err(FileError::io("read", &self.path()))?
        {
            match found {
                Ok((header, _)) if !self.can_index(&header) => {}
                Ok((header, position)) => index.add(&header, position, INTERVAL, self.base_offset),
                Err(bad) => {
                    tracing::error!(segment = %self.path().display(), %bad, "the segment is damaged; its index covers only the records before the damage");
                    break;
                }
            }
        }
        index.indexed_to = end;
        index.damaged = false;
        drop(index);
        self.write_whole_index()
    }

    /// Empties the index files, or creates them. Existing maps stay valid.
    pub(super) fn empty_index_files(&self) -> Result<(), FileError> {
        for kind in [FileKind::OffsetIndex, FileKind::TimeIndex] {
            let path = self.path_of(kind);
            self.slot(kind)
                .cut(self.home.cache(), &path, 0)
                .map_err(FileError::io("empty", &path))?;
        }
        Ok(())
    }
}
