//! The file in which records wait for the topic: a ring in reserved space, so that a full disk does not stop it.
//! `docs/formats.md` has the layout.
//!
//! Invariants:
//! - `freed <= copied <= end <= freed + capacity`; these positions only grow, and wrap only in the file
//! - all frames before `end` are on disk, and no frame from `freed` on is overwritten
//! - a checksum includes the position, so a frame of an earlier round is never valid

use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::sync::Arc;

use bytes::{Buf, BufMut, Bytes};
use uuid::Uuid;

use super::ocsf::LastStop;
use crate::disk::{Disk, DiskFile, OpenMode, Space};
use crate::ids::TimestampMs;

/// In the first log directory.
pub const FILE_NAME: &str = "audit-buffer";

const MAGIC: &[u8; 8] = b"klammad1";
/// Two headers are written in turn, so that a torn one leaves the other.
const HEADER_SPACE: u64 = 4096;
const HEADER_BYTES: usize = 8 + 3 * 8 + MARK_BYTES + 4;
const MARK_BYTES: usize = 16 + 8 + 1;
/// The length, the checksum, the time and the mark.
pub(super) const FRAME_HEAD: usize = 4 + 4 + 8 + MARK_BYTES;
/// More than the largest record.
const RECORD_MAX: usize = 1 << 20;

/// Records to copy.
pub struct Chunk {
    pub records: Vec<(TimestampMs, Bytes)>,
    end: u64,
    pub(super) last: Option<LastStop>,
}

pub(super) struct Buffer {
    file: Arc<dyn DiskFile>,
    /// As the newest header on disk says.
    header: Header,
    copied: u64,
    end: u64,
    /// Of the last frame.
    last: Option<LastStop>,
}

#[derive(Clone, Copy, Default)]
struct Header {
    number: u64,
    capacity: u64,
    freed: u64,
    /// Of the last frame before `freed`.
    last: Option<LastStop>,
}

fn put_mark(out: &mut Vec<u8>, mark: Option<LastStop>) {
    out.put_u128(mark.map_or(0, |it| it.incarnation.as_u128()));
    out.put_u64(mark.map_or(0, |it| it.sequence));
    out.put_u8(mark.is_some_and(|it| it.is_clean).into());
}

fn get_mark(bytes: &mut &[u8]) -> Option<LastStop> {
    let mark = LastStop {
        incarnation: Uuid::from_u128(bytes.get_u128()),
        sequence: bytes.get_u64(),
        is_clean: bytes.get_u8() == 1,
    };
    (mark.sequence > 0).then_some(mark)
}

fn checksum(position: u64, bytes: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&position.to_be_bytes()), bytes)
}

impl Header {
    fn parse(bytes: &[u8; HEADER_BYTES]) -> Option<Self> {
        let (content, mut sum) = bytes.split_at(HEADER_BYTES - 4);
        let mut rest = content.strip_prefix(MAGIC)?;
        (sum.get_u32() == checksum(0, content)).then(|| Self {
            number: rest.get_u64(),
            capacity: rest.get_u64(),
            freed: rest.get_u64(),
            last: get_mark(&mut rest),
        })
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = MAGIC.to_vec();
        for number in [self.number, self.capacity, self.freed] {
            bytes.put_u64(number);
        }
        put_mark(&mut bytes, self.last);
        bytes.put_u32(checksum(0, &bytes));
        bytes
    }
}

/// Frames that are appended together.
pub(super) struct Frames {
    start: u64,
    bytes: Vec<u8>,
    last: Option<LastStop>,
}

impl Frames {
    pub fn bytes(&self) -> u64 {
        self.bytes.len() as u64
    }

    pub fn push(&mut self, time: TimestampMs, mark: LastStop, record: &[u8]) {
        assert!(record.len() <= RECORD_MAX);
        let first = self.bytes.len();
        self.bytes.put_u32(record.len() as u32);
        self.bytes.put_u32(0);
        self.bytes.put_i64(time);
        put_mark(&mut self.bytes, Some(mark));
        self.bytes.put_slice(record);
        let sum = checksum(self.start + first as u64, &self.bytes[first + 8..]);
        self.bytes[first + 4..first + 8].copy_from_slice(&sum.to_be_bytes());
        self.last = Some(mark);
    }
}

impl Buffer {
    /// Creates the file if it is missing or has no valid header. `random` begins its positions then, so that no old
    /// frame in it counts.
    pub fn open(disk: &dyn Disk, dir: &Path, capacity: u64, random: u32) -> io::Result<Self> {
        let file = disk.open(&dir.join(FILE_NAME), OpenMode::ReadWrite)?;
        let mut headers = Vec::new();
        for offset in [0, HEADER_SPACE] {
            let mut bytes = [0; HEADER_BYTES];
            file.read_at(&mut bytes, offset)?;
            headers.extend(Header::parse(&bytes));
        }
        let found = headers.into_iter().max_by_key(|it| it.number);
        let header = found.unwrap_or(Header {
            freed: u64::from(random) << 24,
            ..Header::default()
        });
        let mut buffer = Self {
            file,
            header,
            copied: header.freed,
            end: header.freed,
            last: header.last,
        };
        if found.is_none() {
            buffer.resize(capacity, disk.space(dir)?)?;
        }
        while let Some((_, mark, record)) = buffer.frame_at(buffer.end)? {
            (buffer.end, buffer.last) = (buffer.end + (FRAME_HEAD + record.len()) as u64, mark);
        }
        // A killed process may have left all this only in the page cache.
        buffer.file.sync_data()?;
        disk.sync_dir(dir)?;
        Ok(buffer)
    }

    pub fn capacity(&self) -> u64 {
        self.header.capacity
    }

    /// The bytes that cannot be overwritten yet.
    pub fn used(&self) -> u64 {
        self.end - self.header.freed
    }

    pub fn last(&self) -> Option<LastStop> {
        self.last
    }

    /// The buffer must be empty.
    pub fn resize(&mut self, capacity: u64, space: Space) -> io::Result<()> {
        assert_eq!(self.used(), 0);
        let size = 2 * HEADER_SPACE + capacity;
        if capacity > self.capacity() {
            // Even a failed attempt would fill the disk for a moment, and producers would fail.
            if space.free / 2 < capacity - self.capacity() {
                let why = "it would take more than half of the free space";
                return Err(io::Error::new(ErrorKind::StorageFull, why));
            }
            let reserved = self.file.reserve(0, size);
            if reserved.is_err() {
                // A part of the space would only be missing for the logs.
                let _ = self.file.set_len(self.file.len()?);
            }
            reserved?;
            self.file.set_len(size)?;
        }
        self.write_header(Header {
            capacity,
            ..self.header
        })?;
        self.file.set_len(size)
    }

    fn write_header(&mut self, mut header: Header) -> io::Result<()> {
        header.number += 1;
        let offset = header.number % 2 * HEADER_SPACE;
        self.file
            .write_all_at(&[IoSlice::new(&header.to_bytes())], offset)?;
        self.file.sync_data()?;
        self.header = header;
        Ok(())
    }

    pub fn next_frames(&self) -> Frames {
        Frames {
            start: self.end,
            bytes: Vec::new(),
            last: self.last,
        }
    }

    /// After an error, the same positions are written again.
    pub fn append(&mut self, frames: &Frames) -> io::Result<()> {
        assert!(frames.start == self.end && self.used() + frames.bytes() <= self.capacity());
        let (offset, length) = self.place(self.end, frames.bytes.len());
        let (first, second) = frames.bytes.split_at(length);
        for (part, offset) in [(first, offset), (second, 2 * HEADER_SPACE)] {
            if !part.is_empty() {
                self.file.write_all_at(&[IoSlice::new(part)], offset)?;
            }
        }
        self.file.sync_data()?;
        (self.end, self.last) = (self.end + frames.bytes(), frames.last);
        Ok(())
    }

    /// The oldest records that are not copied, about `max_bytes`. `None` if there are none.
    pub fn read(&self, max_bytes: u64) -> io::Result<Option<Chunk>> {
        let mut chunk = Chunk {
            records: Vec::new(),
            end: self.copied,
            last: self.last,
        };
        while chunk.end < self.end.min(self.copied + max_bytes) {
            let Some((time, mark, record)) = self.frame_at(chunk.end)? else {
                // The disk has damaged it. The missing sequence numbers show the loss.
                (chunk.end, chunk.last) = (self.end, self.last);
                break;
            };
            (chunk.end, chunk.last) = (chunk.end + (FRAME_HEAD + record.len()) as u64, mark);
            chunk.records.push((time, record));
        }
        Ok((chunk.end > self.header.freed).then_some(chunk))
    }

    /// The topic has these records.
    pub fn free(&mut self, chunk: &Chunk) -> io::Result<()> {
        assert!((self.copied..=self.end).contains(&chunk.end));
        self.copied = chunk.end;
        self.write_header(Header {
            freed: chunk.end,
            last: chunk.last,
            ..self.header
        })
    }

    /// The offset of a position in the file, and how many of `length` bytes come before the end of the ring.
    fn place(&self, position: u64, length: usize) -> (u64, usize) {
        let within = position % self.capacity();
        (
            2 * HEADER_SPACE + within,
            (self.capacity() - within).min(length as u64) as usize,
        )
    }

    fn read_at(&self, position: u64, length: usize) -> io::Result<Option<Vec<u8>>> {
        if position + length as u64 > self.header.freed + self.capacity() {
            return Ok(None);
        }
        let mut bytes = vec![0; length];
        let (offset, first_length) = self.place(position, length);
        let (first, second) = bytes.split_at_mut(first_length);
        let read = self.file.read_exact_at(first, offset);
        match read.and_then(|()| self.file.read_exact_at(second, 2 * HEADER_SPACE)) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => Ok(None),
            read => read.map(|()| Some(bytes)),
        }
    }

    /// `None` if no valid frame begins there.
    fn frame_at(
        &self,
        position: u64,
    ) -> io::Result<Option<(TimestampMs, Option<LastStop>, Bytes)>> {
        let length = self
            .read_at(position, 4)?
            .map_or(0, |bytes| (&bytes[..]).get_u32() as usize);
        if !(1..=RECORD_MAX).contains(&length) {
            return Ok(None);
        }
        let Some(frame) = self.read_at(position, FRAME_HEAD + length)? else {
            return Ok(None);
        };
        let mut rest = &frame[4..];
        if rest.get_u32() != checksum(position, rest) {
            return Ok(None);
        }
        let (time, mark) = (rest.get_i64(), get_mark(&mut rest));
        Ok(Some((time, mark, Bytes::from(frame).slice(FRAME_HEAD..))))
    }
}
