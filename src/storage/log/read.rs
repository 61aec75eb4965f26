//! Reads in two steps: the owner creates a plan under the log's lock, and the caller executes it
//! outside the lock.
//!
//! ```text
//! lock { plan = log.read(…)? }  →  plan.is_resident()? no → plan.load() where blocking is allowed  →  plan.finish()
//! ```
//!
//! Invariants of the returned records:
//! - they start with the batch that contains the requested offset, or with the next existing batch;
//! - they end before the batch that contains the bound;
//! - they are at most `max_bytes` long, except for a larger first batch with `min_one_message`; the
//!   end may be in the middle of a batch;
//! - their offsets are in order, and none is missing unless the log [has gaps](Log::accept_gaps);
//! - they are a slice of the segment's map: nothing is copied, and the slice stays valid after the
//!   segment is deleted or truncated.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;

use super::Log;
use crate::directory::LogHome;
use crate::error::ReadError;
use crate::file_error::FileError;
use crate::names::FileKind;
use crate::segment::{Expected, Flaw, LookupError, Segment};
use crate::transaction_index::AbortedTxn;
use klamm_base::disk::{self, DiskMap};
use klamm_base::ids::Offset;
use klamm_base::tasks::step_aside;

/// Bytes to load in addition to the requested ones, for the scan from the index entry to the batch.
const SCAN_MARGIN: u64 = 64 << 10;
/// A response holds a map for each read that it has loaded. This limits their number.
const LEAST_RESERVED: u64 = 64 << 10;

/// A planned read; see the module.
pub struct ReadPlan {
    segments: Arc<Vec<Arc<Segment>>>,
    /// Index of the segment to read from; `segments.len()` if there is nothing to read.
    at: usize,
    generation: u32,
    /// The segment's readable bytes, and whether this size was read together with `log_end`.
    size: u64,
    size_is_of_plan: bool,
    offset: Offset,
    bound: Offset,
    log_end: Offset,
    max_bytes: u64,
    min_one_message: bool,
    /// No offset may be missing from this one on.
    complete_from: Offset,
    found: Option<Located>,
}

/// The position of the bytes to return.
struct Located {
    map: Arc<dyn DiskMap>,
    start: u64,
    end: u64,
    first_batch_size: u64,
}

/// The result of a read.
#[derive(Clone, Debug, Default)]
pub struct FetchDataInfo {
    pub records: Bytes,
    /// The first batch is cut off: it is larger than `max_bytes`, and `min_one_message` was not set
    /// (`firstEntryIncomplete`).
    pub first_entry_incomplete: bool,
}

impl Log {
    /// Plans to read at most `max_bytes` from `offset` on, and only records below `bound`. With
    /// `min_one_message` the first batch is returned whole, regardless of its size. `offset` must
    /// be between the log start offset and the log end offset; from the bound on, the result is
    /// empty.
    pub fn read(
        &self,
        offset: Offset,
        max_bytes: usize,
        min_one_message: bool,
        bound: Offset,
    ) -> Result<ReadPlan, ReadError> {
        self.check_online()?;
        let (log_start_offset, log_end_offset) = (self.log_start_offset(), self.log_end_offset());
        if offset < log_start_offset || offset > log_end_offset {
            return Err(ReadError::OffsetOutOfRange {
                offset,
                log_start_offset,
                log_end_offset,
            });
        }
        let bound = bound.min(log_end_offset);
        let at = if offset < bound && max_bytes + usize::from(min_one_message) > 0 {
            if offset >= self.active().base_offset() {
                self.segments.len() - 1
            } else {
                self.floor_segment(offset)
            }
        } else {
            self.segments.len()
        };
        let mut plan = ReadPlan {
            segments: self.segments.clone(),
            at,
            generation: 0,
            size: 0,
            size_is_of_plan: true,
            offset,
            bound,
            log_end: log_end_offset,
            max_bytes: max_bytes as u64,
            min_one_message,
            complete_from: self.complete_from().max(offset),
            found: None,
        };
        plan.enter_segment();
        plan.find_if_at_tail()?;
        Ok(plan)
    }
}

impl ReadPlan {
    /// The requested offset.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Whether there is certainly nothing to read.
    pub fn is_empty(&self) -> bool {
        self.at >= self.segments.len()
    }

    /// How many bytes the read will return, if known. Always known after [`Self::is_resident`]
    /// returned true.
    pub fn len(&self) -> Option<usize> {
        if self.is_empty() {
            Some(0)
        } else {
            self.found
                .as_ref()
                .map(|found| (found.end - found.start) as usize)
        }
    }

    /// How many bytes of a response to set aside for this read before it is loaded.
    pub fn reserved_len(&self) -> usize {
        self.len().unwrap_or_else(|| {
            let mut most = self.max_bytes;
            if self.at + 1 == self.segments.len() {
                let start = self
                    .segment()
                    .scan_start_in_memory(self.offset)
                    .unwrap_or(0);
                most = most.min(self.size.saturating_sub(start).max(LEAST_RESERVED));
            }
            most as usize
        })
    }

    /// Whether the bound is in a later segment than the one being read.
    pub fn is_in_older_segment(&self) -> bool {
        let next = self.segments.get(self.at + 1);
        next.is_some_and(|next| self.bound >= next.base_offset())
    }

    /// Whether finishing the read does not wait for the disk. Never blocks; takes a few
    /// microseconds unless the read is at the end of the log.
    pub fn is_resident(&mut self) -> bool {
        while !self.is_empty() && self.found.is_none() {
            let segment = self.segment().clone();
            let Some(start) = segment.resident_scan_start(self.offset, self.generation) else {
                return false;
            };
            let reach = self.reach(start);
            if !segment.is_log_resident(start, reach) {
                return false;
            }
            match self.find_in_segment() {
                // A large first batch may be outside the range checked above.
                Ok(true) => {
                    let found = self.found.as_ref();
                    return found.is_none_or(|found| {
                        (start <= found.start && found.end <= reach)
                            || segment.is_log_resident(found.start, found.end)
                    });
                }
                Ok(false) => self.next_segment(),
                Err(_) => return false,
            }
        }
        true
    }

    /// Loads the bytes to read into the page cache and repairs a damaged index. Blocks on the disk.
    pub fn load(&mut self) -> Result<(), ReadError> {
        let mut loaded = 0..0;
        while !self.is_empty() && self.found.is_none() {
            let segment = self.segment().clone();
            let load = || {
                segment.load_index(self.generation)?;
                let start = segment
                    .scan_start(self.offset, self.generation)?
                    .min(self.size);
                let reach = self.reach(start);
                segment.load(start, reach, self.generation)?;
                Ok(start..reach)
            };
            loaded = load().map_err(|error| self.error(error))?;
            if !self.find_or_repair()? {
                self.next_segment();
            }
        }
        if let Some(found) = &self.found
            && !(loaded.start <= found.start && found.end <= loaded.end)
        {
            self.segment()
                .load(found.start, found.end, self.generation)
                .map_err(|error| self.error(error))?;
        }
        Ok(())
    }

    /// Returns the records. Waits for the disk unless [`Self::is_resident`] returned true or
    /// [`Self::load`] was called before.
    pub fn finish(&mut self) -> Result<FetchDataInfo, ReadError> {
        while !self.is_empty() && self.found.is_none() {
            if !self.find_or_repair()? {
                self.next_segment();
            }
        }
        self.end_before_flaw().map_err(|error| self.error(error))?;
        let Some(found) = &self.found else {
            return Ok(FetchDataInfo::default());
        };
        // The map is still safe to read, but its contents are no longer part of the log.
        if self.segment().generation() != self.generation {
            return Err(ReadError::Truncated);
        }
        let records = found.map.slice(found.start, found.end);
        // Report an unreadable page as an error here. While sending to a socket, the only response
        // would be to close the connection.
        disk::touch(&records);
        self.segment().note_read(found.start..found.end);
        found.map.check().map_err(|error| {
            let path = self.segment().path();
            self.error(LookupError::File(FileError::io("read", &path)(error)))
        })?;
        Ok(FetchDataInfo {
            records,
            first_entry_incomplete: found.end - found.start < found.first_batch_size,
        })
    }

    /// The aborted transactions that a read_committed consumer needs for the returned records, by
    /// first offset. Reads the transaction index if there is one.
    pub fn aborted_transactions(&self) -> Result<Vec<AbortedTxn>, ReadError> {
        let mut aborted = Vec::new();
        let Some(found) = &self.found else {
            return Ok(aborted);
        };
        let bound = self
            .segment()
            .upper_bound(found.end, self.generation)
            .map_err(|error| self.error(error))?;
        let bound = match (bound, self.segments.get(self.at + 1)) {
            (Some(offset), _) => offset,
            (None, Some(next)) => next.base_offset(),
            (None, None) => self.log_end,
        };
        for segment in &self.segments[self.at..] {
            let index = segment.transactions();
            if index.ends_before(self.offset) {
                continue;
            }
            let disk = &**self.home().disk();
            let collected =
                step_aside(|| index.collect_aborted(disk, self.offset, bound, &mut aborted));
            drop(index);
            if collected.map_err(|error| self.error(LookupError::File(error)))? {
                break;
            }
        }
        aborted.sort_by_key(|txn| txn.first_offset);
        Ok(aborted)
    }

    fn segment(&self) -> &Arc<Segment> {
        &self.segments[self.at]
    }

    fn home(&self) -> &Arc<LogHome> {
        self.segment().home()
    }

    fn next_segment(&mut self) {
        self.at += 1;
        self.size_is_of_plan = false;
        // Segments from the bound on contain nothing for this read.
        if self
            .segments
            .get(self.at)
            .is_some_and(|segment| segment.base_offset() >= self.bound)
        {
            self.at = self.segments.len();
        }
        self.enter_segment();
    }

    fn enter_segment(&mut self) {
        if let Some(segment) = self.segments.get(self.at) {
            self.generation = segment.generation();
            self.size = segment.size();
        }
    }

    /// The file position up to which a read from `start` may extend.
    fn reach(&self, start: u64) -> u64 {
        start
            .saturating_add(self.max_bytes)
            .saturating_add(SCAN_MARGIN)
            .min(self.size)
    }

    /// Finds the bytes immediately if that needs no system call and touches only recently written
    /// pages.
    fn find_if_at_tail(&mut self) -> Result<(), ReadError> {
        if self.at + 1 != self.segments.len() {
            return Ok(());
        }
        let segment = self.segment();
        let start = segment.scan_start_in_memory(self.offset);
        if start.is_some_and(|it| segment.recent.contains(it))
            && segment.open_map(self.size).is_some()
            && !self.find_or_repair()?
        {
            self.at = self.segments.len();
        }
        Ok(())
    }

    fn find_or_repair(&mut self) -> Result<bool, ReadError> {
        match self.find_in_segment() {
            Err(LookupError::DamagedIndex) => {
                let segment = self.segment().clone();
                segment
                    .rebuild_index()
                    .map_err(|error| self.error(LookupError::File(error)))?;
                self.find_in_segment().map_err(|error| self.error(error))
            }
            found => found.map_err(|error| self.error(error)),
        }
    }

    /// Finds the start and end position in this segment, or that nothing is below the bound. False
    /// if the segment has no batch at or after the offset and below the bound.
    fn find_in_segment(&mut self) -> Result<bool, LookupError> {
        let segment = self.segment();
        let first = segment.find(self.offset, self.size, self.generation)?;
        if first.is_none_or(|first| first.header.base_offset != self.offset) {
            self.check_up_to(first.map(|first| first.position))?;
        }
        let Some(first) = first else {
            return Ok(false);
        };
        let whole = match self.segments.get(self.at + 1) {
            Some(next) => self.bound >= next.base_offset(),
            None => self.bound >= self.log_end && self.size_is_of_plan,
        };
        // The pages at a distant bound may not be in memory.
        let reach = first
            .position
            .saturating_add(self.max_bytes.max(first.header.size() as u64));
        let limit = if whole || self.is_bound_after(reach)? {
            self.size
        } else {
            segment
                .find(self.bound, self.size, self.generation)?
                .map_or(self.size, |batch| batch.position)
        };
        if limit <= first.position {
            // The batch that contains the offset also contains the bound: later batches cannot be
            // returned either.
            self.at = self.segments.len();
            return Ok(true);
        }
        let first_batch_size = first.header.size() as u64;
        let asked = if self.min_one_message {
            self.max_bytes.max(first_batch_size)
        } else {
            self.max_bytes
        };
        let end = limit.min(first.position.saturating_add(asked));
        let map = segment.map(FileKind::Log, end, self.generation)?;
        self.found = Some(Located {
            map,
            start: first.position,
            end,
            first_batch_size,
        });
        Ok(true)
    }

    /// Whether the index shows that all batches before `position` are below the bound.
    fn is_bound_after(&self, position: u64) -> Result<bool, LookupError> {
        let distant = position.saturating_add(SCAN_MARGIN);
        Ok(distant < self.size
            && self.segment().scan_start(self.bound, self.generation)? >= distant)
    }

    /// No batch starts at the requested offset. Fails if damage is the reason. `first` is the position of
    /// the batch that was found instead.
    fn check_up_to(&self, first: Option<u64>) -> Result<(), LookupError> {
        let from = self.segment().scan_start(self.offset, self.generation)?;
        let to = first.map_or(self.size, |position| position + 1);
        match self.first_flaw(from.min(to)..to)? {
            Some((position, Flaw::Disorder)) => Err(LookupError::Corrupt { position }),
            Some((_, Flaw::Gap)) => Err(self.gap()),
            None if first.is_none()
                && self.complete_from < self.segment_end().min(self.log_end) =>
            {
                Err(self.gap())
            }
            None => Ok(()),
        }
    }

    /// Shortens the result to the batches before the first flawed one. Fails if there are none.
    fn end_before_flaw(&mut self) -> Result<(), LookupError> {
        let Some(positions) = self.found.as_ref().map(|found| found.start..found.end) else {
            return Ok(());
        };
        match (self.first_flaw(positions)?, &mut self.found) {
            (Some((position, _)), Some(found)) if position > found.start => found.end = position,
            (Some((position, Flaw::Disorder)), _) => return Err(LookupError::Corrupt { position }),
            (Some((_, Flaw::Gap)), _) => return Err(self.gap()),
            (None, _) => {}
        }
        Ok(())
    }

    /// The offset after those that the segment may have.
    fn segment_end(&self) -> Offset {
        match self.segments.get(self.at + 1) {
            Some(next) => next.base_offset(),
            None if self.size_is_of_plan => self.log_end,
            None => Offset::MAX,
        }
    }

    fn first_flaw(&self, positions: Range<u64>) -> Result<Option<(u64, Flaw)>, LookupError> {
        let segment = self.segment();
        let expected = Expected {
            offsets: segment.base_offset()..self.segment_end(),
            complete_from: self.complete_from,
        };
        segment.first_flaw(positions, self.size, &expected, self.generation)
    }

    fn gap(&self) -> LookupError {
        LookupError::Gap {
            offset: self.offset,
        }
    }

    fn error(&self, error: LookupError) -> ReadError {
        let segment = self.segment();
        ReadError::of_lookup(error, segment)
    }
}
