//! The index of one upload. It repeats the entry, so that a lost manifest can be made again.

use std::ops::Range;

use bytes::Bytes;

use super::manifest::Entry;
use super::{FormatError, frame, read_u32, unframe};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::{DecodeError, WireReader};
use klamm_storage::transaction_index::AbortedTxn;

const MAGIC: &[u8; 4] = b"KLIX";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Index {
    pub entry: Entry,
    /// In the order of their offsets. Those of one part follow each other without a gap.
    pub chunks: Vec<Chunk>,
    /// Every aborted transaction with records in the upload, by first offset. Its marker may come later.
    pub aborted: Vec<AbortedTxn>,
}

/// Whole batches: the least that is downloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Chunk {
    /// The offset after its last batch.
    pub end: Offset,
    pub part: u32,
    pub position: u32,
    pub len: u32,
    pub max_timestamp: TimestampMs,
    /// Of all bytes. The checksums of batches leave out offsets and leader epochs.
    pub checksum: u32,
}

impl Chunk {
    pub fn positions(&self) -> Range<u64> {
        u64::from(self.position)..u64::from(self.position) + u64::from(self.len)
    }
}

/// How many of these chunks are intact in `bytes`, which begin with the first one.
pub fn count_intact(chunks: &[Chunk], mut bytes: &[u8]) -> usize {
    let intact = chunks.iter().take_while(|chunk| {
        let own = bytes.split_off(..chunk.len as usize);
        own.is_some_and(|own| crc32c::crc32c(own) == chunk.checksum)
    });
    intact.count()
}

impl Index {
    pub fn memory(&self) -> usize {
        size_of::<Self>() + size_of_val(&self.chunks[..]) + size_of_val(&self.aborted[..])
    }

    /// The offsets of some chunks.
    pub fn offsets(&self, chunks: Range<usize>) -> Range<Offset> {
        let before = chunks.start.checked_sub(1);
        before.map_or(self.entry.start, |at| self.chunks[at].end)..self.chunks[chunks.end - 1].end
    }

    /// The positions of some chunks in their part.
    pub fn positions(&self, chunks: Range<usize>) -> Range<u64> {
        self.chunks[chunks.start].positions().start..self.chunks[chunks.end - 1].positions().end
    }

    pub fn chunks_of(&self, part: u32) -> Range<usize> {
        let before = |part: u32| self.chunks.partition_point(|chunk| chunk.part < part);
        before(part)..before(part + 1)
    }

    /// The chunk that begins furthest into its part. It shows best whether the store can return a range.
    pub fn sample(&self) -> Option<usize> {
        (0..self.chunks.len()).max_by_key(|at| self.chunks[*at].position)
    }

    /// The chunks from `first` on that are in one part, until they have `bytes`.
    pub fn span(&self, first: usize, bytes: u64) -> Range<usize> {
        let own = self.chunks[first];
        let later = self.chunks[first + 1..].iter();
        let more = later
            .take_while(|it| it.part == own.part && u64::from(it.position - own.position) < bytes);
        first..first + 1 + more.count()
    }

    pub fn aborted_within(&self, offsets: Range<Offset>) -> Vec<AbortedTxn> {
        let begun = self
            .aborted
            .iter()
            .take_while(|txn| txn.first_offset < offsets.end);
        begun
            .filter(|txn| txn.last_offset >= offsets.start)
            .copied()
            .collect()
    }

    pub fn encode(&self) -> Bytes {
        frame(MAGIC, 0, |w| {
            self.entry.write(w);
            w.list(&self.chunks, |w, chunk| {
                w.i64(chunk.end);
                w.uvarint(chunk.part.into());
                w.uvarint(chunk.position.into());
                w.uvarint(chunk.len.into());
                w.i64(chunk.max_timestamp);
                w.bytes(&chunk.checksum.to_be_bytes());
            });
            w.list(&self.aborted, |w, txn| {
                w.i64(txn.producer_id);
                w.i64(txn.first_offset);
                w.i64(txn.last_offset);
            });
        })
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, FormatError> {
        let (0, ref mut r) = unframe(MAGIC, bytes)? else {
            return Err(FormatError::Newer);
        };
        let mut index = Self {
            entry: Entry::read(r)?,
            chunks: r.list(9, read_chunk)?,
            aborted: r.list(3, read_aborted)?,
        };
        index.chunks.shrink_to_fit();
        index.aborted.shrink_to_fit();
        let follows = |pair: &[Chunk]| {
            let position = if pair[0].part == pair[1].part {
                pair[0].positions().end
            } else {
                0
            };
            pair[0].end < pair[1].end
                && pair[0].part <= pair[1].part
                && pair[1].positions().start == position
        };
        let is_valid = index.chunks.windows(2).all(follows);
        is_valid.then_some(index).ok_or(FormatError::Damaged)
    }
}

fn read_chunk(r: &mut WireReader<'_>) -> Result<Chunk, DecodeError> {
    Ok(Chunk {
        end: r.i64()?,
        part: read_u32(r)?,
        position: read_u32(r)?,
        len: read_u32(r)?,
        max_timestamp: r.i64()?,
        checksum: u32::from_be_bytes(r.array()?),
    })
}

fn read_aborted(r: &mut WireReader<'_>) -> Result<AbortedTxn, DecodeError> {
    Ok(AbortedTxn {
        producer_id: r.i64()?,
        first_offset: r.i64()?,
        last_offset: r.i64()?,
        // A repair may copy it into a local index. A low value only makes its readers search longer.
        last_stable_offset: 0,
    })
}
