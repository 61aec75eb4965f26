//! Verifies the offsets of the batches that a read returns.
//!
//! No checksum covers the base offset of a batch. A consumer would believe a damaged one, and skip
//! records without an error. Only headers are read.

use std::ops::Range;

use super::{LookupError, Segment};
use crate::names::FileKind;
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN, MAGIC_V2};

/// What a read expects of the batches.
#[derive(Clone, Debug)]
pub(crate) struct Expected {
    /// All offsets of the segment are in this range.
    pub offsets: Range<Offset>,
    /// No offset is missing from this one on.
    pub complete_from: Offset,
}

/// Why a batch must not be returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Its header is invalid, or its offsets overlap with those of another batch.
    Disorder,
    /// Offsets are missing before it.
    Gap,
}

impl Segment {
    /// The position of the first flawed batch among those that start in `positions`. The first `size`
    /// bytes of the segment are readable.
    pub(crate) fn first_flaw(
        &self,
        positions: Range<u64>,
        size: u64,
        expected: &Expected,
        generation: u32,
    ) -> Result<Option<(u64, Flaw)>, LookupError> {
        let (from, len) = (positions.start, positions.end - positions.start);
        let to = size.min(positions.end + HEADER_LEN as u64);
        if from >= to {
            return Ok(None);
        }
        let map = self.map(FileKind::Log, to, generation)?;
        let look = |bytes: &[u8]| first_flaw(bytes, len as usize, expected);
        let found = self.read(FileKind::Log, &*map, from, to, look)?;
        Ok(found.map(|(at, flaw)| (from + at as u64, flaw)))
    }
}

/// Judges the batches that start in the first `len` of `bytes`.
fn first_flaw(bytes: &[u8], len: usize, expected: &Expected) -> Option<(usize, Flaw)> {
    let (mut at, mut next) = (0, expected.offsets.start);
    // The previous batch, if its base offset may be too high. Only the batch after it shows that.
    let mut unconfirmed = None;
    while at < len || unconfirmed.is_some() {
        let header = BatchHeader::parse(bytes.get(at..)?)?;
        let is_valid = header.magic == MAGIC_V2 && header.size() >= HEADER_LEN;
        if is_valid && header.base_offset < next {
            return Some((unconfirmed.unwrap_or(at), Flaw::Disorder));
        }
        if at >= len {
            return None;
        }
        let end = expected.offsets.end;
        if !is_valid
            || header.base_offset >= end
            || !(header.base_offset..end).contains(&header.last_offset())
        {
            return Some((at, Flaw::Disorder));
        }
        if header.base_offset > next.max(expected.complete_from) {
            return Some((at, Flaw::Gap));
        }
        unconfirmed = (header.base_offset > next).then_some(at);
        (at, next) = (at + header.size(), header.next_offset());
    }
    None
}
