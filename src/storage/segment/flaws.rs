//! Verifies the batches that a read returns, in one pass.
//!
//! The checksum is computed for every read. Bytes that are in the page cache may have come from the
//! disk since the last read, because any process can load them.
//!
//! No checksum covers the first fields of a batch, so each is verified in another way:
//! - the base offset must fit the batches before and after it;
//! - the length determines which bytes the checksum covers;
//! - the leader epoch must be the one that the log has for the offset.

use std::ops::Range;
use std::sync::Arc;

use super::{LookupError, Segment};
use crate::leader_epochs::{EpochEntry, epoch_at};
use crate::names::FileKind;
use klamm_base::disk::{self, DiskMap};
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN, MAGIC_V2, checksum};

/// What a read expects of the batches.
#[derive(Clone, Debug)]
pub(crate) struct Expected<'a> {
    /// All offsets of the segment are in this range.
    pub offsets: Range<Offset>,
    /// No offset is missing from this one on.
    pub complete_from: Offset,
    /// A batch before the first entry may have any leader epoch.
    pub epochs: &'a [EpochEntry],
    pub bodies: Bodies,
}

/// What to do with the bytes after the header of each batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Bodies {
    Verify,
    /// Only finds unreadable pages. A socket would report them too late for an error code.
    Touch,
    Skip,
}

/// Why a batch must not be returned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    /// Its header is invalid, or its offsets overlap with those of another batch.
    Disorder,
    /// Offsets are missing before it.
    Gap,
    Checksum,
    LeaderEpoch,
}

/// The complete batches without a flaw at the start of a range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Intact {
    pub len: u64,
    /// The flaw of the next batch, if that batch starts in the range.
    pub flaw: Option<Flaw>,
}

impl Segment {
    /// Verifies the batches in `positions` of a map from [`Self::map_to_verify`]. Of a batch that ends after
    /// them, only the header is verified. The first `size` bytes of the segment are readable.
    pub(crate) fn intact(
        &self,
        map: &dyn DiskMap,
        positions: Range<u64>,
        size: u64,
        expected: &Expected<'_>,
    ) -> Result<Intact, LookupError> {
        let len = (positions.end - positions.start) as usize;
        let look = |bytes: &[u8]| intact(bytes, len, expected);
        self.read(
            FileKind::Log,
            map,
            positions.start,
            reach(positions.end, size),
            look,
        )
    }

    /// A map in which the batches before `end` can be verified.
    pub(crate) fn map_to_verify(
        &self,
        end: u64,
        size: u64,
        generation: u32,
    ) -> Result<Arc<dyn DiskMap>, LookupError> {
        self.map(FileKind::Log, reach(end, size), generation)
    }
}

/// The header after `end` may be needed to confirm the offset of the last batch.
fn reach(end: u64, size: u64) -> u64 {
    size.min(end + HEADER_LEN as u64)
}

/// Verifies the batches that start in the first `len` of `bytes`.
fn intact(bytes: &[u8], len: usize, expected: &Expected<'_>) -> Intact {
    let up_to = |end: usize, flaw| Intact {
        len: end as u64,
        flaw,
    };
    let (mut at, mut next) = (0, expected.offsets.start);
    // The previous batch, if its base offset may be too high. Only the batch after it shows that.
    let mut unconfirmed = None;
    while (at < len || unconfirmed.is_some())
        && let Some(header) = BatchHeader::parse(&bytes[at..])
    {
        let is_valid = header.magic == MAGIC_V2 && header.size() >= HEADER_LEN;
        if is_valid && header.base_offset < next {
            return up_to(unconfirmed.unwrap_or(at), Some(Flaw::Disorder));
        }
        if at == len {
            break;
        }
        let end = expected.offsets.end;
        if !is_valid
            || header.base_offset >= end
            || !(header.base_offset..end).contains(&header.last_offset())
        {
            return up_to(at, Some(Flaw::Disorder));
        }
        if header.base_offset > next.max(expected.complete_from) {
            return up_to(at, Some(Flaw::Gap));
        }
        if epoch_at(expected.epochs, header.base_offset).is_some_and(|it| it != header.leader_epoch)
        {
            return up_to(at, Some(Flaw::LeaderEpoch));
        }
        let Some(batch) = bytes[at..len].get(..header.size()) else {
            break;
        };
        match expected.bodies {
            Bodies::Verify if checksum(batch) != header.crc => {
                return up_to(at, Some(Flaw::Checksum));
            }
            Bodies::Touch => disk::touch(batch),
            Bodies::Verify | Bodies::Skip => {}
        }
        unconfirmed = (header.base_offset > next).then_some(at);
        (at, next) = (at + batch.len(), header.next_offset());
    }
    up_to(at, None)
}
