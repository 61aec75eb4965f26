//! Finds the batch that contains an offset: by index and a short scan, through memory maps.
//!
//! Lookups may access pages that are not in the page cache. [`Segment::resident_scan_start`] and
//! [`Segment::is_log_resident`] check this in advance, and [`Segment::load`] loads the pages. Every
//! method compares the segment's generation after obtaining a map, so a concurrent truncation
//! causes an error and not a fault.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Segment;
use super::index::SegmentIndex;
use crate::directory::is_failed_read;
use crate::file_error::FileError;
use crate::names::FileKind;
use crate::offset_index::{OffsetEntries, OffsetPosition};
use crate::time_index::{TimeEntries, TimestampOffset};
use klamm_base::disk::DiskMap;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN, MAGIC_V2};

/// Growing index files of an active segment are mapped in steps of this size.
const INDEX_MAP_STEP: u64 = 1 << 20;
/// The map of a small segment. Such maps share their page tables; one of 1 GiB takes 8 KiB of them.
const SMALL_MAP: u64 = 256 << 10;

/// The map of an index file, and its length in bytes without incomplete entries.
type IndexFile = (Arc<dyn DiskMap>, u64);

/// A batch in a segment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchAt {
    pub position: u64,
    pub header: BatchHeader,
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LookupError {
    #[error(transparent)]
    File(#[from] FileError),
    /// The index does not point to the expected batches. Call [`Segment::rebuild_index`] and retry.
    #[error("the offset index does not match its log")]
    DamagedIndex,
    /// The log contains no valid batch at this position.
    #[error("no record batch at position {position}")]
    Corrupt { position: u64 },
    /// Records are missing in a log that has no known gaps.
    #[error("the records at offset {offset} are missing")]
    Gap { offset: Offset },
    /// See [`ReadError::Damaged`](crate::ReadError::Damaged).
    #[error("the batch at position {position} has a wrong {field}")]
    Damaged {
        position: u64,
        offset: Offset,
        field: &'static str,
    },
    /// The segment was truncated since the read started.
    #[error("the segment was truncated")]
    Truncated,
}

impl Segment {
    /// The first batch before position `end` whose last offset is at least `target`.
    pub(crate) fn find(
        &self,
        target: Offset,
        end: u64,
        generation: u32,
    ) -> Result<Option<BatchAt>, LookupError> {
        let hint = self.hint(target, generation)?;
        let from = hint.map_or(0, |hint| u64::from(hint.position));
        if from >= end {
            return hint.map_or(Ok(None), |hint| Err(self.misled_by(hint, generation)));
        }
        let map = self.map(FileKind::Log, end, generation)?;
        let found = self.read(FileKind::Log, &*map, from, end, |bytes| {
            let leads_there = |hint: OffsetPosition| {
                BatchHeader::parse(bytes).is_some_and(|first| {
                    first.magic == MAGIC_V2
                        && (self.base_offset..=hint.offset).contains(&first.base_offset)
                })
            };
            match hint.filter(|hint| !leads_there(*hint)) {
                Some(misleading) => Err(misleading),
                None => Ok(scan(bytes, from, |header| header.last_offset() >= target)),
            }
        })?;
        if self.sealed.load(Ordering::Relaxed) {
            // Retention and recovery look at segments that no consumer reads.
            self.note_read(from..from + 1);
        }
        found.unwrap_or_else(|misleading| Err(self.misled_by(misleading, generation)))
    }

    /// Call it after reading these bytes of the log through its map.
    pub(crate) fn note_read(&self, bytes: Range<u64>) {
        self.log.note_read(self.home.cache(), bytes);
    }

    /// Applies `look` to a range of a mapped file; fails if the disk cannot read it.
    pub(super) fn read<T>(
        &self,
        kind: FileKind,
        map: &dyn DiskMap,
        from: u64,
        to: u64,
        look: impl FnOnce(&[u8]) -> T,
    ) -> Result<T, LookupError> {
        let read = map.read(from, to, look);
        Ok(read.map_err(|error| FileError::io("read", &self.path_of(kind))(error))?)
    }

    /// Reports that an index entry points to no batch, and marks the index as damaged unless a
    /// rebuild has removed the entry since.
    fn misled_by(&self, entry: OffsetPosition, generation: u32) -> LookupError {
        if matches!(self.hint(entry.offset, generation), Ok(Some(found)) if found == entry) {
            self.distrust_index();
        }
        LookupError::DamagedIndex
    }

    /// The last index entry with an offset up to `target`.
    fn hint(&self, target: Offset, generation: u32) -> Result<Option<OffsetPosition>, LookupError> {
        let file = {
            let index = self.index.lock();
            if index.damaged {
                return Err(LookupError::DamagedIndex);
            }
            if let Some(entry) =
                OffsetEntries::new(index.offset.tail(), self.base_offset).lookup(target)
            {
                return Ok(Some(entry));
            }
            self.index_file(&index, FileKind::OffsetIndex, generation)?
        };
        let Some((map, len)) = file else {
            return Ok(None);
        };
        self.read(FileKind::OffsetIndex, &*map, 0, len, |bytes| {
            OffsetEntries::new(bytes, self.base_offset).lookup(target)
        })
    }

    /// An upper bound for the offsets before `position`, from the index; `None` if no index entry
    /// follows.
    pub(crate) fn upper_bound(
        &self,
        position: u64,
        generation: u32,
    ) -> Result<Option<Offset>, LookupError> {
        let (file, tail) = {
            let index = self.index.lock();
            let entries = OffsetEntries::new(index.offset.tail(), self.base_offset);
            let tail = entries.first_at_or_after(position);
            if entries.count() > 0 && u64::from(entries.get(0).position) < position {
                // The file has only earlier entries, and may not be in memory.
                return Ok(tail.map(|entry| entry.offset));
            }
            (
                self.index_file(&index, FileKind::OffsetIndex, generation)?,
                tail,
            )
        };
        let found = match file {
            None => None,
            Some((map, len)) => self.read(FileKind::OffsetIndex, &*map, 0, len, |bytes| {
                OffsetEntries::new(bytes, self.base_offset).first_at_or_after(position)
            })?,
        };
        Ok(found.or(tail).map(|entry| entry.offset))
    }

    /// The last entry of the time index with a timestamp up to `target`. Blocks on the disk.
    pub(crate) fn time_lookup(
        &self,
        target: TimestampMs,
        generation: u32,
    ) -> Result<Option<TimestampOffset>, LookupError> {
        self.verify_index_once();
        self.rebuild_index()?;
        let file = {
            let index = self.index.lock();
            if let Some(entry) =
                TimeEntries::new(index.time.tail(), self.base_offset).lookup(target)
            {
                return Ok(Some(entry));
            }
            self.index_file(&index, FileKind::TimeIndex, generation)?
        };
        let Some((map, len)) = file else {
            return Ok(None);
        };
        if !map.is_resident(0, len) {
            self.load_range(FileKind::TimeIndex, &*map, 0, len)?;
        }
        self.read(FileKind::TimeIndex, &*map, 0, len, |bytes| {
            TimeEntries::new(bytes, self.base_offset).lookup(target)
        })
    }

    /// The entries of an index that are in its file, and their length; `None` if there are none.
    /// Maps the file while the index is locked: a rebuild empties the file, and a reader that only
    /// knew its length would read past its end.
    fn index_file(
        &self,
        index: &SegmentIndex,
        kind: FileKind,
        generation: u32,
    ) -> Result<Option<IndexFile>, LookupError> {
        let len = if kind == FileKind::TimeIndex {
            index.time.file_len()
        } else {
            index.offset.file_len()
        };
        if len == 0 {
            Ok(None)
        } else {
            let map = self.map(kind, len, generation)?;
            self.slot(kind).note_read(self.home.cache(), 0..len);
            Ok(Some((map, len)))
        }
    }

    /// A map of at least the first `needed` bytes. Fails if the segment was truncated since
    /// `generation`.
    pub(crate) fn map(
        &self,
        kind: FileKind,
        needed: u64,
        generation: u32,
    ) -> Result<Arc<dyn DiskMap>, LookupError> {
        let len = match kind {
            FileKind::Log => match self.map_len.load(Ordering::Relaxed) {
                whole if self.size() < SMALL_MAP / 2 => whole.min(SMALL_MAP),
                whole => whole,
            },
            _ if self.sealed.load(Ordering::Relaxed) => needed,
            _ => needed.next_multiple_of(INDEX_MAP_STEP),
        };
        let open = || {
            self.slot(kind)
                .map(self.home.cache(), needed, len, || self.path_of(kind))
        };
        let map = open().or_else(|error| {
            if error.kind() == std::io::ErrorKind::NotFound {
                open()
            } else {
                Err(error)
            }
        });
        let map = map.map_err(|error| FileError::io("map", &self.path_of(kind))(error))?;
        if self.generation() == generation {
            Ok(map)
        } else {
            Err(LookupError::Truncated)
        }
    }

    /// The map of the log, if it is open and at least `needed` bytes long.
    pub(crate) fn open_map(&self, needed: u64) -> Option<Arc<dyn DiskMap>> {
        self.log.mapped(needed)
    }

    /// Like [`Self::scan_start`], if lookups from `target` on find the offset index in memory.
    pub(crate) fn resident_scan_start(&self, target: Offset, generation: u32) -> Option<u64> {
        if self.sealed.load(Ordering::Relaxed) && self.is_index_unverified.load(Ordering::Acquire) {
            return None;
        }
        if let Some(start) = self.scan_start_in_memory(target) {
            return Some(start);
        }
        let file_len = {
            let index = self.index.lock();
            if index.damaged {
                return None;
            }
            index.offset.file_len()
        };
        let map = self.slot(FileKind::OffsetIndex).mapped(file_len)?;
        map.is_resident(0, file_len)
            .then(|| self.scan_start(target, generation).ok())?
    }

    /// Whether a range of the log is mapped and in the page cache.
    pub(crate) fn is_log_resident(&self, from: u64, to: u64) -> bool {
        to <= from
            || self
                .log
                .mapped(to)
                .is_some_and(|map| map.is_resident(from, to))
    }

    /// The position from which a lookup of `target` scans the log. Accesses only the index.
    pub(crate) fn scan_start(&self, target: Offset, generation: u32) -> Result<u64, LookupError> {
        Ok(self
            .hint(target, generation)?
            .map_or(0, |hint| u64::from(hint.position)))
    }

    /// Like [`Self::scan_start`], but one index entry earlier.
    pub(crate) fn earlier_scan_start(
        &self,
        target: Offset,
        generation: u32,
    ) -> Result<u64, LookupError> {
        self.hint(target, generation)?
            .map_or(Ok(0), |hint| self.scan_start(hint.offset - 1, generation))
    }

    /// Like [`Self::scan_start`], but `None` if that would need the index file or a rebuild.
    pub(crate) fn scan_start_in_memory(&self, target: Offset) -> Option<u64> {
        let index = self.index.lock();
        match OffsetEntries::new(index.offset.tail(), self.base_offset).lookup(target) {
            _ if index.damaged => None,
            Some(entry) => Some(u64::from(entry.position)),
            None => (index.offset.file_len() == 0).then_some(0),
        }
    }

    /// Loads the whole offset index into the page cache, and rebuilds it if it is damaged or
    /// unreadable. Blocks on the disk.
    pub(crate) fn load_index(&self, generation: u32) -> Result<(), LookupError> {
        self.verify_index_once();
        let index = self.index.lock();
        if index.damaged {
            drop(index);
            return Ok(self.rebuild_index()?);
        }
        let file = self.index_file(&index, FileKind::OffsetIndex, generation)?;
        drop(index);
        if let Some((map, len)) = file {
            match self.load_range(FileKind::OffsetIndex, &*map, 0, len) {
                Err(error) if is_failed_read(&error) => {
                    self.home.directory.read_failed(&error);
                    self.distrust_index();
                    self.rebuild_index()?;
                }
                loaded => loaded?,
            }
        }
        Ok(())
    }

    /// Loads a range of the log into the page cache. Blocks on the disk.
    pub(crate) fn load(&self, from: u64, to: u64, generation: u32) -> Result<(), LookupError> {
        if from < to {
            let map = self.map(FileKind::Log, to, generation)?;
            self.load_range(FileKind::Log, &*map, from, to)?;
            self.note_read(from..to);
        }
        Ok(())
    }

    fn load_range(
        &self,
        kind: FileKind,
        map: &dyn DiskMap,
        from: u64,
        to: u64,
    ) -> Result<(), FileError> {
        map.load(from, to).map_err(|error| {
            self.slot(kind).read_failed();
            FileError::io("read", &self.path_of(kind))(error)
        })
    }
}

/// The first batch in `bytes` that satisfies `wanted`. `bytes` starts at position `from` of the
/// file and ends at a batch border.
fn scan(
    bytes: &[u8],
    from: u64,
    wanted: impl Fn(&BatchHeader) -> bool,
) -> Result<Option<BatchAt>, LookupError> {
    let mut at = 0;
    while at < bytes.len() {
        let position = from + at as u64;
        let fits = |size: usize| (HEADER_LEN..=bytes.len() - at).contains(&size);
        let header = BatchHeader::parse(&bytes[at..])
            .filter(|header| header.magic == MAGIC_V2 && fits(header.size()));
        let header = header.ok_or(LookupError::Corrupt { position })?;
        if wanted(&header) {
            return Ok(Some(BatchAt { position, header }));
        }
        at += header.size();
    }
    Ok(None)
}
