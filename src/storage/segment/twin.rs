//! Continues a segment in another directory, to which the caller has copied its `.log` file.
//!
//! Nothing is written to the original, because its disk may be full or failing.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::{Segment, SegmentFiles};
use crate::directory::LogHome;
use crate::file_error::FileError;
use crate::names::FileKind;

/// The state of a segment. While it stays the same, a [`Twin`] is up to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Stamp {
    pub generation: u32,
    pub size: u64,
    is_sealed: bool,
    /// How often its transaction index was replaced.
    corrections: u32,
}

/// A segment in its new directory, and the contents that the caller must write to its index files.
pub(crate) struct Twin {
    pub segment: Arc<Segment>,
    /// `None`: the file must not exist.
    pub indexes: [(FileKind, Option<Vec<u8>>); 3],
}

impl Segment {
    /// Call this under the log's lock.
    pub(crate) fn stamp(&self) -> Stamp {
        Stamp {
            generation: self.generation(),
            size: self.size(),
            is_sealed: self.sealed.load(Ordering::Relaxed),
            corrections: self.transactions().corrections(),
        }
    }

    /// The twin of this segment in `home`. It is valid only if the segment still has `stamp`
    /// afterwards. Blocks on the disk.
    pub(crate) fn twin(&self, home: &Arc<LogHome>, stamp: Stamp) -> Result<Twin, FileError> {
        let aborted = {
            let index = self.transactions();
            let read = (!index.is_empty()).then(|| self.home.disk().read(index.path()));
            (read.transpose()).map_err(FileError::io("read", index.path()))?
        };
        let files = SegmentFiles {
            log: stamp.size,
            transaction_index: aborted.as_ref().map(|entries| entries.len() as u64),
            ..SegmentFiles::default()
        };
        let twin = Segment::open(home, self.base_offset, files, 0);
        twin.sealed.store(stamp.is_sealed, Ordering::Relaxed);

        // The lock keeps the files and the entries in memory consistent with each other.
        let index = self.index.lock();
        let offsets = self.read_index(FileKind::OffsetIndex, index.offset.file_len());
        let times = self.read_index(FileKind::TimeIndex, index.time.file_len());
        let read = offsets.ok().zip(times.ok()).filter(|_| !index.damaged);
        *twin.index.lock() = index.clone();
        drop(index);
        if read.is_none() {
            twin.distrust_index();
        }
        let (offsets, times) = read.unwrap_or_default();
        Ok(Twin {
            segment: twin,
            indexes: [
                (FileKind::OffsetIndex, Some(offsets)),
                (FileKind::TimeIndex, Some(times)),
                (FileKind::TransactionIndex, aborted),
            ],
        })
    }
}
