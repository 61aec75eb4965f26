//! Compacts one log: builds an offset map from its dirty part, writes new segments group by group,
//! and replaces the old ones (Kafka's `Cleaner`).
//!
//! Only the replacement takes the log's lock: sealed segments do not change.

use std::cell::Cell;
use std::sync::Arc;

use super::candidate::LogToClean;
use super::error::{BadReason, CleanError};
use super::filter::{BadBatch, RecordFilter, control_type, with_body};
use super::grouping::{SegmentSize, group_segments_by_size};
use super::offset_map::{Full, OffsetMap};
use super::rewrite::{Output, prepare, rewrite};
use super::stats::CleanerStats;
use super::transactions::CleanedTransactions;
use super::{LogOwner, with_log};
use crate::cursor::is_within;
use crate::file_error::FileError;
use crate::log::{CleanerView, Log};
use crate::producer_state::last_record::LastRecords;
use crate::scan::LogScan;
use crate::segment::Segment;
use crate::transaction_index::AbortedTxn;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::batches::Batch;
use klamm_protocol::record::records::records;

/// Called with the number of bytes read or written since the last call. Waits if necessary; an
/// error stops the compaction.
pub(super) type Pace<'a> = &'a dyn Fn(u64) -> Result<(), CleanError>;

/// The compaction of one log.
pub(super) struct Cleaner<'a> {
    pub owner: &'a dyn LogOwner,
    pub view: &'a CleanerView,
    pub what: LogToClean,
    pub map: &'a mut OffsetMap,
    /// Maximum memory of the offset map, in bytes.
    pub map_bytes: u64,
    pub pace: Pace<'a>,
    pub now: TimestampMs,
    pub stats: CleanerStats,
}

impl Cleaner<'_> {
    /// Compacts the log. Returns the end offset of the compacted part.
    pub fn clean(&mut self) -> Result<Offset, CleanError> {
        let segments = self.view.segments.clone();
        let first_uncleanable = segments
            .partition_point(|segment| segment.base_offset() < self.what.first_uncleanable_offset);
        let cleanable = &segments[..first_uncleanable];
        let view = self.view;
        let last_records = with_log(self.owner, |log| {
            (!view.is_outdated()).then(|| log.last_records_of_active_producers())
        });
        let last_records = last_records.flatten().ok_or(CleanError::Aborted)?;

        self.build_offset_map(cleanable)?;
        let end = self.map.latest_offset() + 1;
        self.stats.mapped(self.map.utilization());
        prepare(self.owner, view, self.what.first_uncleanable_offset)?;

        let cleaned =
            &cleanable[..cleanable.partition_point(|segment| segment.base_offset() < end)];
        let sizes: Vec<SegmentSize> = cleaned.iter().map(|segment| size_of(segment)).collect();
        let config = &self.view.config;
        let (max_size, max_index_size) = (
            config.segment_bytes.max(0) as u64,
            config.segment_index_bytes.max(0) as u64,
        );
        let mut transactions = CleanedTransactions::default();
        let mut rest = cleaned;
        for len in group_segments_by_size(
            &sizes,
            max_size,
            max_index_size,
            self.what.first_uncleanable_offset,
        ) {
            let (group, behind) = rest.split_at(len);
            self.clean_segments(group, &mut transactions, &last_records)?;
            rest = behind;
        }
        Ok(end)
    }

    /// Adds the keys of the dirty part to the map until it is full (`Cleaner.buildOffsetMap`).
    fn build_offset_map(&mut self, cleanable: &[Arc<Segment>]) -> Result<(), CleanError> {
        let (start, end) = (
            self.what.first_dirty_offset,
            self.what.first_uncleanable_offset,
        );
        self.map
            .clear_for((end - start).max(0) as u64, self.map_bytes);
        let first = cleanable
            .partition_point(|segment| segment.base_offset() <= start)
            .saturating_sub(1);
        let mut transactions = CleanedTransactions::default();
        transactions.add_aborted(self.collect_aborted(start, end)?);
        for (n, segment) in cleanable.iter().enumerate().skip(first) {
            if self.map_segment(segment, &mut transactions)? == Mapped::Partly {
                // If not even one batch fits, the next attempt would fail too.
                return if self.map.latest_offset() >= start {
                    Ok(())
                } else {
                    Err(CleanError::TooManyKeys(start))
                };
            }
            // After the last batch there may be a gap.
            let next = cleanable.get(n + 1).map_or(end, |next| next.base_offset());
            self.map.update_latest_offset(next - 1);
        }
        Ok(())
    }

    fn map_segment(
        &mut self,
        segment: &Segment,
        transactions: &mut CleanedTransactions,
    ) -> Result<Mapped, CleanError> {
        let start = self.what.first_dirty_offset;
        // A damaged index only makes the scan longer.
        let position = segment.scan_start(start, segment.generation()).unwrap_or(0);
        let (map, pace, stats) = (&mut *self.map, self.pace, &mut self.stats);
        each_batch(self.owner, self.view, segment, position, |batch| {
            let header = &batch.header;
            pace(header.size() as u64)?;
            stats.map_bytes_read += header.size() as u64;
            let mapped = with_body(batch, |body| {
                if header.is_control() {
                    transactions.on_control_batch(header, control_type(header, body)?);
                } else if !transactions.on_batch(header) && header.last_offset() >= start {
                    for record in records(header, body) {
                        let record = record.map_err(BadBatch::from)?;
                        if let Some(key) = record.key.filter(|_| record.offset >= start)
                            && map.put(key, record.offset) == Err(Full)
                        {
                            return Ok(Mapped::Partly);
                        }
                    }
                }
                Ok::<_, BadBatch>(Mapped::Wholly)
            })?;
            if mapped == Mapped::Wholly && header.last_offset() >= start {
                map.update_latest_offset(header.last_offset());
            }
            Ok(mapped)
        })
    }

    /// Aborted transactions that overlap `from..to`.
    fn collect_aborted(&self, from: Offset, to: Offset) -> Result<Vec<AbortedTxn>, CleanError> {
        let segments = &self.view.segments;
        let first = segments
            .partition_point(|segment| segment.base_offset() <= from)
            .saturating_sub(1);
        let mut found = Vec::new();
        for segment in &segments[first..] {
            let disk = segment.home().disk().clone();
            let collected = segment
                .transactions()
                .collect_aborted(&*disk, from, to, &mut found);
            if collected.map_err(|error| self.read_error(error))? {
                break;
            }
        }
        Ok(found)
    }

    /// Compacts a group into one segment and replaces the old ones (`Cleaner.cleanSegments`).
    fn clean_segments(
        &mut self,
        group: &[Arc<Segment>],
        transactions: &mut CleanedTransactions,
        last_records: &LastRecords,
    ) -> Result<(), CleanError> {
        let (owner, view, now) = (self.owner, self.view, self.now);
        let last = group.last().map_or(0, |last| last.base_offset());
        let mut bases = view.segments.iter().map(|segment| segment.base_offset());
        let end = bases.find(|base| *base > last).unwrap_or(view.log_end);
        let fill =
            |output: &mut Output<'_>| self.clean_into(output, group, transactions, last_records);
        let permit = |log: &mut Log, purged_to| {
            // A replica may have been added meanwhile.
            let is_permitted = log.config().cleanup_compact && purged_to <= log.purge_limit();
            if is_permitted {
                log.raise_purged_to(purged_to)?;
                log.note_gaps_below(end);
            }
            Ok(is_permitted)
        };
        rewrite(owner, view, group, now, fill, permit)
    }

    /// Returns the offset after the last tombstone or marker that was purged; 0 if none was.
    fn clean_into(
        &mut self,
        output: &mut Output<'_>,
        group: &[Arc<Segment>],
        transactions: &mut CleanedTransactions,
        last_records: &LastRecords,
    ) -> Result<Offset, CleanError> {
        let mut purged_to = 0;
        for segment in group {
            let next = self
                .view
                .segments
                .iter()
                .find(|next| next.base_offset() > segment.base_offset());
            let to = next.map_or(self.view.log_end, |next| next.base_offset());
            transactions.add_aborted(self.collect_aborted(segment.base_offset(), to)?);
            let mut filter = RecordFilter {
                map: self.map,
                transactions,
                last_records,
                end: self.what.first_uncleanable_offset,
                now: self.now,
                delete_retention_ms: self.view.config.delete_retention_ms,
                purge_limit: self.view.purge_limit,
            };
            let (pace, stats, now) = (self.pace, &mut self.stats, self.now);
            each_batch(self.owner, self.view, segment, 0, |batch| {
                let filtered = filter.filter(batch, &mut output.bytes)?;
                let written = filtered
                    .written
                    .as_ref()
                    .map_or(0, |header| header.size() as u64);
                stats.filtered(batch.header.size() as u64, written, &filtered, now);
                pace(batch.header.size() as u64 + written)?;
                if let Some(header) = filtered.written {
                    output.add(header)?;
                }
                if let Some(txn) = filtered.aborted {
                    output.add_aborted(&txn)?;
                }
                if filtered.is_purged {
                    purged_to = batch.header.next_offset();
                }
                Ok(Mapped::Wholly)
            })?;
        }
        Ok(purged_to)
    }

    fn read_error(&self, error: FileError) -> CleanError {
        if self.view.is_outdated() {
            CleanError::Aborted
        } else {
            CleanError::of_read(error, self.view.shared.directory())
        }
    }
}

fn size_of(segment: &Segment) -> SegmentSize {
    let (offset_index, time_index) = segment.index_sizes();
    SegmentSize {
        base_offset: segment.base_offset(),
        size: segment.size(),
        offset_index,
        time_index,
    }
}

/// Whether the map contains all keys of the batches read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mapped {
    Wholly,
    Partly,
}

/// Why a scan over batches stopped early.
pub(crate) enum Stop {
    Bad(BadReason),
    Clean(CleanError),
}

impl Stop {
    fn at(self, segment: &Segment, position: u64) -> CleanError {
        match self {
            Stop::Bad(reason) => CleanError::Bad {
                path: segment.path(),
                position,
                reason,
            },
            Stop::Clean(error) => error,
        }
    }
}

impl From<BadBatch> for Stop {
    fn from(bad: BadBatch) -> Self {
        Stop::Bad(bad.into())
    }
}

impl From<CleanError> for Stop {
    fn from(error: CleanError) -> Self {
        Stop::Clean(error)
    }
}

/// Calls `visit` with the batches of a segment from `position` on while it returns `Wholly`.
/// If the log was truncated meanwhile, damaged or missing data only aborts the compaction.
pub(crate) fn each_batch(
    owner: &dyn LogOwner,
    view: &CleanerView,
    segment: &Segment,
    position: u64,
    mut visit: impl FnMut(&Batch<'_>) -> Result<Mapped, Stop>,
) -> Result<Mapped, CleanError> {
    let next_offset = Cell::new(segment.base_offset());
    let judged = |error: CleanError| match error.makes_uncleanable() {
        true if view.is_outdated() => CleanError::Aborted,
        true => {
            owner.suspect(next_offset.get());
            error
        }
        false => error,
    };
    let read = |error: FileError| judged(CleanError::of_read(error, view.shared.directory()));
    let file = segment.log_file().map_err(read)?;
    let next_segment = view
        .segments
        .partition_point(|it| it.base_offset() <= segment.base_offset());
    let end = view
        .segments
        .get(next_segment)
        .map_or(Offset::MAX, |it| it.base_offset());
    let mut scan = LogScan::new(&*file, position, segment.size());
    while let Some(found) = scan
        .next_batch()
        .map_err(FileError::io("read", &segment.path()))
        .map_err(read)?
    {
        let (batch, at) =
            found.map_err(|bad| judged(Stop::Bad(bad.reason.into()).at(segment, bad.position)))?;
        // The checksum does not cover the base offset.
        if !is_within(&batch.header, next_offset.get(), end) {
            let reason = BadReason::OutOfOrder(batch.header.base_offset);
            return Err(judged(Stop::Bad(reason).at(segment, at)));
        }
        match visit(&batch).map_err(|stop| judged(stop.at(segment, at)))? {
            Mapped::Wholly => next_offset.set(batch.header.next_offset()),
            Mapped::Partly => return Ok(Mapped::Partly),
        }
    }
    Ok(Mapped::Wholly)
}
