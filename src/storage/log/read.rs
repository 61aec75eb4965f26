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
//! - they are complete batches of at most `max_bytes` in all, except for a larger first batch with
//!   `min_one_message`;
//! - their checksums are right, unless the plan is [without checksums](ReadPlan::without_checksums);
//! - they end before the first damaged batch. If that is the first batch, the read fails;
//! - their offsets are in order, and none is missing unless the log [has gaps](Log::accept_gaps);
//! - they are a slice of the segment's map: nothing is copied, and the slice stays valid after the
//!   segment is deleted or truncated.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use smallvec::SmallVec;

use super::Log;
use crate::directory::LogHome;
use crate::error::ReadError;
use crate::file_error::FileError;
use crate::leader_epochs::EpochEntry;
use crate::segment::{BatchAt, Bodies, Expected, Flaw, Intact, LookupError, Segment};
use crate::transaction_index::AbortedTxn;
use klamm_base::disk::DiskMap;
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
    /// Compaction explains gaps below this offset.
    compacted_to: Offset,
    epochs: SmallVec<EpochEntry, 2>,
    bodies: Bodies,
    found: Option<Located>,
}

/// The position of the bytes to return.
struct Located {
    map: Arc<dyn DiskMap>,
    start: u64,
    /// May be in the middle of a batch. Equal to `start` if the first batch does not fit.
    end: u64,
}

/// The result of a read.
#[derive(Clone, Debug, Default)]
pub struct FetchDataInfo {
    pub records: Bytes,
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
            compacted_to: self.compacted_to(),
            epochs: self.expected_epochs(offset),
            bodies: Bodies::Verify,
            found: None,
        };
        plan.enter_segment();
        plan.find_if_at_tail()?;
        Ok(plan)
    }
}

impl ReadPlan {
    /// For a caller that delivers no records, verifies its own copy, or sends the records to a follower,
    /// which verifies them. The read still verifies the fields that no checksum covers.
    pub fn without_checksums(mut self) -> Self {
        self.bodies = Bodies::Touch;
        self
    }

    /// The requested offset.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Whether there is certainly nothing to read.
    pub fn is_empty(&self) -> bool {
        self.at >= self.segments.len()
    }

    /// How many bytes the read covers, if known. This includes the part of a last batch that does not
    /// fit, and is not returned. Always known after [`Self::is_resident`] returned true.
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

    /// Verifies and returns the records. Waits for the disk unless [`Self::is_resident`] returned true or
    /// [`Self::load`] was called before.
    pub fn finish(&mut self) -> Result<FetchDataInfo, ReadError> {
        while !self.is_empty() && self.found.is_none() {
            if !self.find_or_repair()? {
                self.next_segment();
            }
        }
        let Some(found) = &self.found else {
            return Ok(FetchDataInfo::default());
        };
        let records = self.verified(found).map_err(|error| self.error(error))?;
        Ok(FetchDataInfo { records })
    }

    /// The complete batches before the first flawed one. Fails if the first batch is flawed.
    fn verified(&self, found: &Located) -> Result<Bytes, LookupError> {
        let segment = self.segment();
        let intact = self.intact(&*found.map, found.start..found.end, self.bodies)?;
        segment.note_read(found.start..found.end);
        // The map is still safe to read, but its contents are no longer part of the log.
        if segment.generation() != self.generation {
            return Err(LookupError::Truncated);
        }
        if let Some(flaw) = intact.flaw.filter(|_| intact.len == 0) {
            return Err(self.flawed(flaw, found.start));
        }
        let records = found.map.slice(found.start, found.start + intact.len);
        found
            .map
            .check()
            .map_err(|error| FileError::io("read", &segment.path())(error))?;
        Ok(records)
    }

    /// The aborted transactions that a read_committed consumer needs for the returned records, by
    /// first offset. Reads the transaction index if there is one.
    pub fn aborted_transactions(&self) -> Result<Vec<AbortedTxn>, ReadError> {
        let mut aborted = Vec::new();
        let Some(found) = self.found.as_ref().filter(|it| it.start < it.end) else {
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
            self.check_up_to(first)?;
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
        let asked = if first_batch_size <= self.max_bytes {
            self.max_bytes
        } else if self.min_one_message {
            first_batch_size
        } else {
            0
        };
        let end = limit.min(first.position.saturating_add(asked));
        let map = segment.map_to_verify(end, self.size, self.generation)?;
        self.found = Some(Located {
            map,
            start: first.position,
            end,
        });
        Ok(true)
    }

    /// Whether the index shows that all batches before `position` are below the bound.
    fn is_bound_after(&self, position: u64) -> Result<bool, LookupError> {
        let distant = position.saturating_add(SCAN_MARGIN);
        Ok(distant < self.size
            && self.segment().scan_start(self.bound, self.generation)? >= distant)
    }

    /// No batch starts at the requested offset. Fails if damage is the reason. `first` is the
    /// batch that was found instead.
    fn check_up_to(&self, first: Option<BatchAt>) -> Result<(), LookupError> {
        let segment = self.segment();
        // A damaged batch before an unexplained gap may have the offset, although its header says otherwise.
        let is_gap = first.is_none_or(|it| it.header.base_offset > self.offset);
        let (from, bodies) = if is_gap && self.offset >= self.compacted_to {
            let from = segment.earlier_scan_start(self.offset, self.generation)?;
            (from, Bodies::Verify)
        } else {
            let from = segment.scan_start(self.offset, self.generation)?;
            (from, Bodies::Skip)
        };
        let to = first.map_or(self.size, |it| it.position + 1);
        if from < to {
            let map = segment.map_to_verify(to, self.size, self.generation)?;
            let intact = self.intact(&*map, from..to, bodies)?;
            if let Some(flaw) = intact.flaw {
                return Err(self.flawed(flaw, from + intact.len));
            }
        }
        if first.is_none() && self.complete_from < self.segment_end().min(self.log_end) {
            return Err(self.flawed(Flaw::Gap, to));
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

    fn intact(
        &self,
        map: &dyn DiskMap,
        positions: Range<u64>,
        bodies: Bodies,
    ) -> Result<Intact, LookupError> {
        let segment = self.segment();
        let expected = Expected {
            offsets: segment.base_offset()..self.segment_end(),
            complete_from: self.complete_from,
            epochs: &self.epochs,
            bodies,
        };
        segment.intact(map, positions, self.size, &expected)
    }

    /// The error for a flaw of the batch at `position`.
    fn flawed(&self, flaw: Flaw, position: u64) -> LookupError {
        let offset = self.offset;
        let damaged = |field| LookupError::Damaged {
            position,
            offset,
            field,
        };
        match flaw {
            Flaw::Disorder => LookupError::Corrupt { position },
            Flaw::Gap => LookupError::Gap { offset },
            Flaw::Checksum => damaged("checksum"),
            Flaw::LeaderEpoch => damaged("leader epoch"),
        }
    }

    fn error(&self, error: LookupError) -> ReadError {
        let segment = self.segment();
        ReadError::of_lookup(error, segment)
    }
}
