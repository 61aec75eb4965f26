//! ListOffsets: earliest and latest offset, the first record at or after a timestamp, and the
//! record with the largest timestamp (KIP-79, KIP-734).
//!
//! A search reads the index and records. Like a read it is a plan: created under the log's lock,
//! finished outside where blocking is allowed.

use std::ops::Range;
use std::sync::Arc;

use super::Log;
use crate::error::ReadError;
use crate::file_error::FileError;
use crate::names::FileKind;
use crate::segment::{LookupError, Segment};
use klamm_base::disk::DiskMap;
use klamm_base::ids::*;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_protocol::record::compression::{self, Codec};
use klamm_protocol::record::records::records;

/// Bytes of the log searched at once. The window doubles from the first size to the largest, because
/// the record is usually within a few batches of the index entry.
const FIRST_WINDOW: u64 = 32 << 10;
const LARGEST_WINDOW: u64 = 1 << 20;
/// Limit on the decompressed size of a batch. Appended batches were checked against a limit that is
/// not larger.
const DECOMPRESSED_MAX: usize = 1 << 30;

/// The record found by a search. Timestamp and epoch are −1 where the protocol requires it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampAndOffset {
    pub timestamp: TimestampMs,
    pub offset: Offset,
    pub leader_epoch: LeaderEpoch,
}

/// The result of searching a part of a log.
enum Searched {
    Found(TimestampAndOffset),
    /// No matching record before this position.
    UpTo(u64),
}

/// A search for a record by timestamp. Finish it outside the lock; it may block on the disk.
pub struct TimestampSearch {
    segments: Arc<Vec<Arc<Segment>>>,
    /// The readable bytes and the generation of the active segment when the plan was created.
    active_size: u64,
    active_generation: u32,
    log_start: Offset,
    log_end: Offset,
}

impl Log {
    /// An offset with its leader epoch, as ListOffsets returns the earliest ones.
    pub fn position_of(&self, offset: Offset) -> TimestampAndOffset {
        let leader_epoch = self.epoch_for_offset(offset).unwrap_or(NO_LEADER_EPOCH);
        TimestampAndOffset {
            timestamp: NO_TIMESTAMP,
            offset,
            leader_epoch,
        }
    }

    /// `LATEST_TIMESTAMP` (−1): the end of what the consumer may read, which the caller passes.
    pub fn latest_offset(&self, end: Offset) -> TimestampAndOffset {
        let leader_epoch = self.latest_epoch().unwrap_or(NO_LEADER_EPOCH);
        TimestampAndOffset {
            timestamp: NO_TIMESTAMP,
            offset: end,
            leader_epoch,
        }
    }

    /// Plans a search by timestamp.
    pub fn search_timestamps(&self) -> Result<TimestampSearch, ReadError> {
        self.check_online()?;
        Ok(TimestampSearch {
            segments: self.segments.clone(),
            active_size: self.active().size(),
            active_generation: self.active().generation(),
            log_start: self.log_start_offset().max(self.hidden_before()),
            log_end: self.log_end_offset(),
        })
    }
}

impl TimestampSearch {
    /// The first record at or after the log start offset whose timestamp is `target` or later.
    /// `None` if that record is at or after `bound`, even if later ones were not
    /// (`Partition.fetchOffsetForTimestamp`).
    pub fn first_at_or_after(
        &self,
        target: TimestampMs,
        bound: Offset,
    ) -> Result<Option<TimestampAndOffset>, ReadError> {
        for segment in self.segments.iter() {
            let largest = segment
                .largest_timestamp()
                .map_err(|error| ReadError::of_lookup(LookupError::File(error), segment))?;
            if largest < target {
                continue;
            }
            if let Some(found) = self
                .first_in(segment, target)
                .map_err(|error| ReadError::of_lookup(error, segment))?
            {
                return Ok(Some(found).filter(|found| found.offset < bound));
            }
        }
        Ok(None)
    }

    /// The first record with the largest timestamp in the log (`MAX_TIMESTAMP`, −3); `None` for a
    /// log without timestamps.
    pub fn max_timestamp(&self) -> Result<Option<TimestampAndOffset>, ReadError> {
        let mut best: Option<(TimestampMs, &Arc<Segment>)> = None;
        let deleted =
            self.segments[1..].partition_point(|next| next.base_offset() <= self.log_start);
        for segment in &self.segments[deleted..] {
            let largest = segment
                .largest()
                .map_err(|error| ReadError::of_lookup(LookupError::File(error), segment))?;
            if largest.timestamp >= 0
                && best.is_none_or(|(timestamp, _)| largest.timestamp > timestamp)
            {
                best = Some((largest.timestamp, segment));
            }
        }
        let Some((timestamp, segment)) = best else {
            return Ok(None);
        };
        self.first_in(segment, timestamp)
            .map_err(|error| ReadError::of_lookup(error, segment))
    }

    fn first_in(
        &self,
        segment: &Arc<Segment>,
        target: TimestampMs,
    ) -> Result<Option<TimestampAndOffset>, LookupError> {
        let is_active = self
            .segments
            .last()
            .is_some_and(|active| Arc::ptr_eq(active, segment));
        let generation = if is_active {
            self.active_generation
        } else {
            segment.generation()
        };
        let size = if is_active {
            self.active_size
        } else {
            segment.size()
        };
        let after = segment
            .offset_before_timestamp(target, generation)?
            .max(self.log_start);
        let mut position = match segment.scan_start(after, generation) {
            Err(LookupError::DamagedIndex) => {
                segment.rebuild_index()?;
                0
            }
            position => position?,
        };
        let mut len = FIRST_WINDOW;
        while position < size {
            let (map, window) = window(segment, position..position + len, size, generation)?;
            len = (2 * len).min(LARGEST_WINDOW);
            let searched = self.search(&window, position, target);
            // A result from an unreadable window is invalid.
            map.check()
                .map_err(FileError::io("read", &segment.path()))?;
            match searched? {
                Searched::Found(found) => return Ok(Some(found)),
                Searched::UpTo(next) => position = next,
            }
        }
        Ok(None)
    }

    /// Searches the complete batches of a window that starts at `position`.
    fn search(
        &self,
        window: &[u8],
        position: u64,
        target: TimestampMs,
    ) -> Result<Searched, LookupError> {
        let mut at = position;
        for batch in batches(window) {
            let batch = batch.map_err(|_| LookupError::Corrupt { position })?;
            if batch.header.max_timestamp >= target && batch.verify_checksum().is_err() {
                return Err(LookupError::Damaged {
                    position: at,
                    offset: batch.header.base_offset,
                    field: "checksum",
                });
            }
            at += batch.bytes().len() as u64;
            let found = first_in_batch(&batch, target, self.log_start..self.log_end);
            if let Some(found) = found.ok_or(LookupError::Corrupt { position })? {
                return Ok(Searched::Found(found));
            }
        }
        if at == position {
            return Err(LookupError::Corrupt { position });
        }
        Ok(Searched::UpTo(at))
    }
}

/// The bytes at these positions, but at least one batch, and their map.
fn window(
    segment: &Segment,
    positions: Range<u64>,
    size: u64,
    generation: u32,
) -> Result<(Arc<dyn DiskMap>, bytes::Bytes), LookupError> {
    let position = positions.start;
    let loaded = |end: u64| -> Result<_, LookupError> {
        if segment.is_log_resident(position, end) {
            segment.note_read(position..end);
        } else {
            segment.load(position, end, generation)?;
        }
        let map = segment.map(FileKind::Log, end, generation)?;
        let window = map.slice(position, end);
        Ok((map, window))
    };
    let (map, window) = loaded(size.min(positions.end))?;
    let header = BatchHeader::parse(&window);
    map.check()
        .map_err(FileError::io("read", &segment.path()))?;
    let needed = header.ok_or(LookupError::Corrupt { position })?.size() as u64;
    if needed <= window.len() as u64 {
        return Ok((map, window));
    }
    if position + needed > size {
        return Err(LookupError::Corrupt { position });
    }
    loaded(position + needed)
}

/// The first record of a batch that is within `offsets` and has the timestamp `target` or a later one. The
/// outer `None` means that the records cannot be read.
pub fn first_in_batch(
    batch: &Batch<'_>,
    target: TimestampMs,
    offsets: Range<Offset>,
) -> Option<Option<TimestampAndOffset>> {
    let header = &batch.header;
    if header.max_timestamp < target || header.last_offset() < offsets.start {
        return Some(None);
    }
    let find = |body: &[u8]| {
        for record in records(header, body) {
            let record = record.ok()?;
            if record.timestamp >= target && offsets.contains(&record.offset) {
                let leader_epoch = header.leader_epoch.max(NO_LEADER_EPOCH);
                return Some(Some(TimestampAndOffset {
                    timestamp: record.timestamp,
                    offset: record.offset,
                    leader_epoch,
                }));
            }
        }
        Some(None)
    };
    match Codec::from_id(header.compression_id())? {
        Codec::None => find(batch.body()),
        codec => {
            compression::with_decompressed(codec, batch.body(), DECOMPRESSED_MAX, find).ok()?
        }
    }
}

impl Segment {
    /// An offset below which no batch has a timestamp of `target` or later, from the time index.
    fn offset_before_timestamp(
        &self,
        target: TimestampMs,
        generation: u32,
    ) -> Result<Offset, LookupError> {
        self.largest()?;
        let entry = self.time_lookup(target.saturating_sub(1), generation)?;
        Ok(entry.map_or(self.base_offset(), |entry| entry.offset + 1))
    }
}
