//! The in-memory state of a segment's index: both sparse indexes, and the values that decide about
//! new entries and rolls.
//!
//! Invariants: `largest.timestamp` is at least that of every time index entry. As in Kafka, the
//! first batch that follows more than `index.interval.bytes` after the last entry gets one.

use crate::index_tail::IndexTail;
use crate::offset_index::{self, OffsetPosition};
use crate::time_index::{self, TimestampOffset};
use klamm_base::ids::{NO_TIMESTAMP, Offset, TimestampMs};
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN};

use super::SegmentFiles;

#[derive(Clone)]
pub(super) struct SegmentIndex {
    pub offset: IndexTail,
    pub time: IndexTail,
    /// Bytes appended since the last index entry.
    pub since_entry: u64,
    /// End position of the last indexed batch.
    pub indexed_to: u64,
    /// The largest timestamp of all batches, and the last offset of the first batch with it; `None`
    /// until read from the file.
    pub largest: Option<TimestampOffset>,
    /// Timestamp of the last time index entry. Valid once `largest` is known.
    pub last_time_entry: TimestampMs,
    /// Timestamp of the first batch, for time-based rolls; `None` until read.
    pub first_timestamp: Option<TimestampMs>,
    /// When the first batch was appended; after a restart, when the last one was. Replaces the first timestamp if batches have none.
    pub opened: TimestampMs,
    /// When its newest records arrived at the leader, or a later time. Replaces the largest timestamp if batches
    /// have none. The modification time of the `.log` file stores it.
    pub modified: TimestampMs,
    /// The index files do not match the log file and must be rebuilt before use.
    pub damaged: bool,
}

impl SegmentIndex {
    /// Checks the plausibility of the index files by their sizes.
    pub fn new(files: &SegmentFiles, now: TimestampMs) -> Self {
        let damaged = [
            (files.offset_index, offset_index::ENTRY_LEN),
            (files.time_index, time_index::ENTRY_LEN),
        ]
        .iter()
        .any(|(len, entry_len)| !is_plausible(*len, *entry_len as u64, files.log));
        let file_len = |len: Option<u64>| if damaged { 0 } else { len.unwrap_or(0) };
        Self {
            offset: IndexTail::new(offset_index::ENTRY_LEN, file_len(files.offset_index)),
            time: IndexTail::new(time_index::ENTRY_LEN, file_len(files.time_index)),
            since_entry: 0,
            indexed_to: files.log,
            largest: (files.log == 0 && !damaged).then_some(NO_LARGEST),
            last_time_entry: NO_TIMESTAMP,
            first_timestamp: None,
            opened: now.min(files.modified),
            modified: files.modified,
            damaged,
        }
    }

    /// Adds a batch written at `position`.
    pub fn add(&mut self, header: &BatchHeader, position: u64, interval: u64, base_offset: Offset) {
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        let mut largest = self.largest.unwrap_or(NO_LARGEST);
        if header.max_timestamp > largest.timestamp {
            largest = TimestampOffset {
                timestamp: header.max_timestamp,
                offset: header.last_offset(),
            };
        }
        self.largest = Some(largest);
        if self.since_entry > interval {
            let entry = OffsetPosition {
                offset: header.last_offset(),
                position: position as u32,
            };
            self.offset.push(&offset_index::encode(entry, base_offset));
            self.add_time_entry(base_offset);
            self.since_entry = 0;
        }
        self.since_entry += header.size() as u64;
        self.indexed_to = position + header.size() as u64;
    }

    /// Adds the largest timestamp to the time index, unless it is the last entry already
    /// (`TimeIndex.maybeAppend`).
    pub fn add_time_entry(&mut self, base_offset: Offset) {
        let Some(largest) = self.largest else { return };
        if largest.timestamp > self.last_time_entry {
            self.time.push(&time_index::encode(largest, base_offset));
            self.last_time_entry = largest.timestamp;
        }
    }

    /// Whether index files limited to `max_bytes` (`segment.index.bytes`) have no space for another
    /// entry. The last place of the time index is reserved for the entry written when rolling.
    pub fn is_full(&self, max_bytes: u64) -> bool {
        let max = |entry_len: usize| max_bytes as usize / entry_len;
        self.offset.entries() >= max(offset_index::ENTRY_LEN)
            || self.time.entries() + 1 >= max(time_index::ENTRY_LEN)
    }
}

pub(super) const NO_LARGEST: TimestampOffset = TimestampOffset {
    timestamp: NO_TIMESTAMP,
    offset: -1,
};

/// Whether an index file of `len` bytes can belong to a log file of `log_len` bytes: it exists, has
/// complete entries only, and not more entries than the log can have batches. Kafka's preallocated
/// index files after an unclean shutdown fail this check. An empty offset index is plausible only
/// for a small log file.
fn is_plausible(len: Option<u64>, entry_len: u64, log_len: u64) -> bool {
    match len {
        None => log_len == 0,
        Some(0) => log_len <= INDEXED_ABOVE || entry_len == time_index::ENTRY_LEN as u64,
        Some(len) => len % entry_len == 0 && len / entry_len <= log_len / HEADER_LEN as u64,
    }
}

/// A larger log file has an offset index entry, unless it consists of a single batch.
const INDEXED_ABOVE: u64 = 2 << 20;
