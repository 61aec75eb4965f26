//! Copies batches from a log into parts, verifies them, and builds their index. Waits for the disk.
//!
//! Invariant: what is uploaded has been verified after its copy, so a disk error cannot change it.

use std::sync::Arc;

use super::due::UPLOAD_BYTES;
use super::outcomes::{Markers, Outcomes};
use crate::format::index::{Chunk, Index};
use crate::format::manifest::{Entry, MAX_PARTS};
use crate::yielding::Yielding;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, NO_TIMESTAMP, Offset, TimestampMs};
use klamm_base::metadata::uploads::UploadName;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};
use klamm_replica::partition::Partition;
use klamm_storage::cleaner::LogOwner;

pub const PART_BYTES: usize = 16 << 20;
const CHUNK_BYTES: usize = 1 << 20;
const READ_BYTES: usize = 1 << 20;
/// Limits the index of an upload.
const MAX_TRANSACTIONS: usize = 20_000;
/// The most that is read after an upload, to find the markers of its transactions.
const LOOKAHEAD_BYTES: usize = 64 << 20;

/// One upload while it is read.
pub struct Cutter {
    partition: Arc<Partition>,
    led_since: LeaderEpoch,
    /// Its `end` is the next offset to read.
    entry: Entry,
    bound: Offset,
    chunks: Vec<Chunk>,
    outcomes: Outcomes,
    last: Option<BatchHeader>,
}

/// A complete upload, with the leader epoch and the checksum of the batch that ends it.
pub struct Cut {
    pub index: Index,
    pub end_epoch: LeaderEpoch,
    pub end_checksum: u32,
    pub markers: Markers,
}

impl Cutter {
    /// `bound` is the first offset of a batch, or the end of the log.
    pub fn new(
        partition: Arc<Partition>,
        led_since: LeaderEpoch,
        name: UploadName,
        start: Offset,
        bound: Offset,
    ) -> Self {
        Self {
            partition,
            led_since,
            entry: Entry {
                name,
                start,
                end: start,
                max_timestamp: NO_TIMESTAMP,
                ..Entry::default()
            },
            bound,
            chunks: Vec::new(),
            outcomes: Outcomes::default(),
            last: None,
        }
    }

    /// The next offset to read.
    pub fn position(&self) -> Offset {
        self.entry.end
    }

    pub fn is_complete(&self) -> bool {
        self.entry.end >= self.bound
            || self.entry.bytes >= UPLOAD_BYTES
            || self.entry.parts == MAX_PARTS
            || self.outcomes.count() >= MAX_TRANSACTIONS
    }

    /// The next part and its number: at most `capacity` bytes, or one larger batch. `None` if the rest of the
    /// range has no records. `part` is an empty buffer for it.
    pub fn next_part(
        &mut self,
        mut part: Vec<u8>,
        capacity: usize,
    ) -> Result<Option<(u32, Vec<u8>)>, ErrorCode> {
        assert!(part.is_empty());
        part.reserve_exact(capacity);
        let first_chunk = self.chunks.len();
        let mut yielding = Yielding::begin();
        while self.entry.end < self.bound && self.outcomes.count() < MAX_TRANSACTIONS {
            let room = capacity.saturating_sub(part.len());
            let read = self.partition.read_to_upload(
                self.led_since,
                self.entry.end..self.bound,
                room.min(READ_BYTES),
            )?;
            if read.is_empty() {
                self.skip_gap()?;
                break;
            }
            let mut whole = batches(&read);
            whole.by_ref().map_while(Result::ok).for_each(drop);
            if whole.position() > room && !part.is_empty() {
                break;
            }
            if whole.position() == 0 {
                return Err(self.report_damage(self.entry.end));
            }
            for batch in batches(&read).map_while(Result::ok) {
                let position = part.len();
                part.extend_from_slice(batch.bytes());
                self.add(&part[position..], position)?;
                yielding.after(batch.bytes().len());
            }
        }
        debug_assert_eq!(part.is_empty(), self.chunks.len() == first_chunk);
        if part.is_empty() {
            return Ok(None);
        }
        self.entry.parts += 1;
        self.entry.bytes += part.len() as u64;
        Ok(Some((self.entry.parts - 1, part)))
    }

    /// Verifies and indexes the copy of one batch, which is at `position` in its part.
    fn add(&mut self, copy: &[u8], position: usize) -> Result<(), ErrorCode> {
        let batch = self.verified(batches(copy).next().and_then(Result::ok), self.entry.end)?;
        let header = batch.header;
        if batch.bytes().len() != copy.len() {
            return Err(self.report_damage(self.entry.end));
        }
        let is_open = |last: &Chunk| {
            last.part == self.entry.parts && last.len as usize + copy.len() <= CHUNK_BYTES
        };
        if !self.chunks.last().is_some_and(is_open) {
            self.chunks.push(Chunk {
                end: 0,
                part: self.entry.parts,
                position: position as u32,
                len: 0,
                max_timestamp: NO_TIMESTAMP,
                checksum: 0,
            });
        }
        let chunk = self.chunks.last_mut().expect("one was added");
        chunk.end = header.next_offset();
        chunk.len += copy.len() as u32;
        chunk.max_timestamp = chunk.max_timestamp.max(header.max_timestamp);
        chunk.checksum = crc32c::crc32c_append(chunk.checksum, copy);
        self.entry.max_timestamp = self.entry.max_timestamp.max(header.max_timestamp);
        self.entry.end = header.next_offset();
        self.outcomes.add(&batch);
        self.last = Some(header);
        Ok(())
    }

    fn verified<'a>(&self, batch: Option<Batch<'a>>, next: Offset) -> Result<Batch<'a>, ErrorCode> {
        let intact =
            batch.filter(|it| it.header.next_offset() > next && it.verify_checksum().is_ok());
        intact.ok_or_else(|| self.report_damage(next))
    }

    /// The partition then repairs its log.
    fn report_damage(&self, offset: Offset) -> ErrorCode {
        self.partition.suspect(offset);
        ErrorCode::CorruptMessage
    }

    /// A read also returns nothing if the bound is inside a batch.
    fn skip_gap(&mut self) -> Result<(), ErrorCode> {
        let next = self
            .partition
            .read_to_upload(self.led_since, self.entry.end..Offset::MAX, 1)?;
        if BatchHeader::parse(&next).is_some_and(|header| header.base_offset < self.bound) {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        (self.entry.end, self.last) = (self.bound, None);
        Ok(())
    }

    pub fn finish(mut self, now: TimestampMs) -> Result<Cut, ErrorCode> {
        let (mut next, mut bytes) = (self.entry.end, 0);
        while self.outcomes.has_open() && bytes < LOOKAHEAD_BYTES {
            let read =
                self.partition
                    .read_to_upload(self.led_since, next..Offset::MAX, READ_BYTES / 8)?;
            if read.is_empty() {
                break;
            }
            for batch in batches(&read) {
                let batch = self.verified(batch.ok(), next)?;
                self.outcomes.add_later(&batch);
                next = batch.header.next_offset();
            }
            bytes += read.len();
        }
        let mut indexed = Vec::new();
        if let Some(chunk) = self.chunks.last().filter(|_| self.outcomes.has_open()) {
            indexed = self.partition.aborted_at(self.led_since, chunk.end - 1)?;
        }
        let (aborted, markers) = self.outcomes.finish(&indexed);
        let mut index = Index {
            entry: self.entry,
            chunks: self.chunks,
            aborted,
        };
        let end = index.entry.end;
        let arrival = self.partition.with_log(|log| log.arrival_before(end));
        index.entry.arrived_ms = arrival.unwrap_or(now);
        index.entry.index_bytes = index.memory() as u32;
        // The checksum does not cover the epoch in the header.
        let epoch = self.last.and_then(|last| {
            self.partition
                .with_log(|log| log.epoch_for_offset(last.last_offset()))
        });
        Ok(Cut {
            index,
            markers,
            end_epoch: epoch.flatten().unwrap_or(NO_LEADER_EPOCH),
            end_checksum: self.last.map_or(0, |last| last.crc),
        })
    }
}
