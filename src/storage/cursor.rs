//! Reads and verifies the batches of a segment that may be damaged anywhere.
//!
//! Invariants: an unreadable block affects only the batches in it; a damaged length does not make the
//! cursor read more than [`TRUSTED_BYTES`].

use std::io;
use std::ops::Range;

use crate::directory::is_refusal;
use crate::file_error::FileError;
use crate::segment::Segment;
use klamm_base::disk::BLOCK;
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN, MAGIC_V2};
use klamm_protocol::record::batches::Batch;

/// Bytes per read.
const WINDOW: u64 = 512 << 10;
/// A longer batch is read only if the file ends with it, or another header follows it.
const TRUSTED_BYTES: u64 = 8 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// The disk itself. The page cache stays as it is.
    Disk,
    /// The page cache, which is what readers get.
    Cache,
}

/// Why there is no batch at a position.
#[derive(Debug)]
pub(super) enum NoBatch {
    Damaged(String),
    /// The file cannot be opened now, which says nothing about its contents.
    Unavailable(FileError),
}

/// A step of [`Cursor::walk`].
pub(super) enum Found<'a> {
    Intact(Batch<'a>),
    /// Bytes without an intact batch. `header` is the first one in them, if it is plausible.
    Damaged {
        offsets: Range<Offset>,
        header: Option<BatchHeader>,
    },
}

pub(super) struct Cursor<'a> {
    segment: &'a Segment,
    size: u64,
    from: ReadFrom,
    buffer: Vec<u8>,
    buffer_at: u64,
    has_failed_read: bool,
}

impl<'a> Cursor<'a> {
    pub fn new(segment: &'a Segment, size: u64, from: ReadFrom) -> Self {
        Self {
            segment,
            size,
            from,
            buffer: Vec::new(),
            buffer_at: 0,
            has_failed_read: false,
        }
    }

    /// Whether the disk has failed to return some of the bytes that count as damaged.
    pub fn has_failed_read(&self) -> bool {
        self.has_failed_read
    }

    /// Visits the batches from `position` on, past any damage, until `visit` returns false. All
    /// offsets of the segment are below `end`.
    pub fn walk(
        &mut self,
        mut position: u64,
        end: Offset,
        mut visit: impl FnMut(Found<'_>) -> bool,
    ) -> Result<(), FileError> {
        let mut next = self.segment.base_offset();
        while position < self.size {
            let header = available(self.header_at(position))?;
            let header = header.filter(|header| is_within(header, next, end));
            // No checksum covers the base offset. Only the next batch shows that it is too high.
            let header = match header {
                Some(header) if header.base_offset > next => {
                    let following = available(self.header_at(position + header.size() as u64))?;
                    let overlaps = |it: BatchHeader| it.base_offset < header.next_offset();
                    (!following.is_some_and(overlaps)).then_some(header)
                }
                header => header,
            };
            if let Some(header) = header
                && let Some(batch) = available(self.batch_at(position))?
            {
                (position, next) = (position + header.size() as u64, header.next_offset());
                if visit(Found::Intact(batch)) {
                    continue;
                }
                break;
            }
            let intact = self.next_intact(position + 1, next..end)?;
            let (at, resumes) = intact.map_or((self.size, end), |(at, it)| (at, it.base_offset));
            let offsets = next..resumes;
            let header = header.filter(|header| header.next_offset() <= resumes);
            if !visit(Found::Damaged { offsets, header }) {
                break;
            }
            (position, next) = (at, resumes);
        }
        Ok(())
    }

    /// The batch at `position`, if it is complete and has the right checksum.
    pub fn batch_at(&mut self, position: u64) -> Result<Batch<'_>, NoBatch> {
        let len = self.header_at(position)?.size() as u64;
        if len > TRUSTED_BYTES && position + len < self.size {
            self.header_at(position + len)?;
        }
        let batch = Batch::parse(self.bytes(position, len)?).ok().flatten();
        let batch = batch.ok_or_else(no_header)?;
        match batch.verify_checksum() {
            Ok(()) => Ok(batch),
            Err(_) => Err(NoBatch::Damaged("a checksum is wrong".into())),
        }
    }

    /// The position of the intact batch that contains `offset`, searched from `position` on and past
    /// any damage. All offsets of the segment are in `offsets`.
    pub fn search(
        &mut self,
        mut position: u64,
        offset: Offset,
        offsets: Range<Offset>,
    ) -> Option<u64> {
        loop {
            let (at, header) = self.next_intact(position, offsets.clone()).ok()??;
            if header.last_offset() >= offset {
                return (header.base_offset <= offset).then_some(at);
            }
            // The records of an intact batch may look like a header.
            position = at + header.size() as u64;
        }
    }

    /// The first intact batch within `offsets` from `position` on, and its position.
    fn next_intact(
        &mut self,
        mut position: u64,
        offsets: Range<Offset>,
    ) -> Result<Option<(u64, BatchHeader)>, FileError> {
        while position + HEADER_LEN as u64 <= self.size {
            let Some(bytes) = available(self.bytes(position, HEADER_LEN as u64))? else {
                position = (position + 1).next_multiple_of(BLOCK as u64);
                continue;
            };
            if let Some(header) = BatchHeader::parse(bytes)
                && header.magic == MAGIC_V2
                && is_within(&header, offsets.start, offsets.end)
                && available(self.batch_at(position))?.is_some()
            {
                return Ok(Some((position, header)));
            }
            position += 1;
        }
        Ok(None)
    }

    /// The header at `position`, if its batch fits into the segment.
    fn header_at(&mut self, position: u64) -> Result<BatchHeader, NoBatch> {
        let left = self.size.saturating_sub(position);
        if left < HEADER_LEN as u64 {
            return Err(no_header());
        }
        let header = BatchHeader::parse(self.bytes(position, HEADER_LEN as u64)?);
        let header = header.filter(|header| header.magic == MAGIC_V2 && header.batch_length > 0);
        header
            .filter(|header| (HEADER_LEN as u64..=left).contains(&(header.size() as u64)))
            .ok_or_else(no_header)
    }

    fn bytes(&mut self, position: u64, len: u64) -> Result<&[u8], NoBatch> {
        let buffered = self.buffer_at..=self.buffer_at + self.buffer.len() as u64;
        if !buffered.contains(&position) || !buffered.contains(&(position + len)) {
            let window = len.max(WINDOW).min(self.size - position);
            // Up to the end of the block, so that a search before a bad block needs few reads.
            let to_block = (position + len)
                .next_multiple_of(BLOCK as u64)
                .min(self.size)
                - position;
            self.read(position, window)
                .or_else(|_| self.read(position, to_block))
                .or_else(|_| self.read(position, len))
                .inspect_err(|_| self.has_failed_read = true)?;
        }
        Ok(&self.buffer[(position - self.buffer_at) as usize..][..len as usize])
    }

    fn read(&mut self, position: u64, len: u64) -> Result<(), NoBatch> {
        let path = self.segment.path();
        self.buffer.resize(len as usize, 0);
        self.buffer_at = position;
        let read = match self.from {
            ReadFrom::Disk => {
                let disk = self.segment.home().disk();
                disk.read_uncached(&path, &mut self.buffer, position)
            }
            ReadFrom::Cache => match self.segment.log_file() {
                Ok(file) => file.read_exact_at(&mut self.buffer, position),
                Err(error) => {
                    self.buffer.clear();
                    return Err(NoBatch::Unavailable(error));
                }
            },
        };
        read.map_err(|error| {
            self.buffer.clear();
            match error.kind() {
                io::ErrorKind::UnexpectedEof => NoBatch::Damaged("the file is too short".into()),
                kind if kind == io::ErrorKind::NotFound || is_refusal(&error) => {
                    NoBatch::Unavailable(FileError::io("read", &path)(error))
                }
                _ => NoBatch::Damaged(format!("the disk cannot read it: {error}")),
            }
        })
    }
}

/// `None` for damage.
fn available<T>(read: Result<T, NoBatch>) -> Result<Option<T>, FileError> {
    match read {
        Ok(found) => Ok(Some(found)),
        Err(NoBatch::Damaged(_)) => Ok(None),
        Err(NoBatch::Unavailable(error)) => Err(error),
    }
}

fn no_header() -> NoBatch {
    NoBatch::Damaged("a batch header is invalid".into())
}

/// Whether all offsets of a batch are in `next..end`. The checksum does not cover the base offset.
pub(super) fn is_within(header: &BatchHeader, next: Offset, end: Offset) -> bool {
    (next..end).contains(&header.base_offset)
        && (header.base_offset..end).contains(&header.last_offset())
}
