//! Replays batches into the producer state: from its last snapshot at a start, after a truncation,
//! and after a repair.
//!
//! Invariants:
//! - damaged or missing batches make the state [incomplete](crate::producer_state::Incomplete). The
//!   replay continues after them, so that a log without another replica stays usable;
//! - a replay without damage corrects the transaction index for the offsets that it has read. An
//!   incomplete state gets no snapshot, so every entry that was derived from one is replayed again.

use std::collections::HashSet;
use std::ops::Range;
use std::sync::Arc;

use super::cursor::{Cursor, Found, ReadFrom};
use super::file_error::FileError;
use super::producer_state::{AppendOrigin, ProducerStateManager, ProducerUpdates};
use super::segment::Segment;
use super::transaction_index::AbortedTxn;
use super::transaction_ledger::Ledger;
use super::transaction_marker::marker_of;
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::Batch;

pub(crate) struct ProducerReplay {
    /// The batches below this offset have been replayed.
    next: Offset,
    /// Missing offsets from this one on are damage.
    complete_from: Offset,
    ledger: Ledger,
    corrections: Vec<Correction>,
    /// A transaction was open at damage that may hide its marker. The transaction index proves nothing
    /// then, because it may be damaged, too.
    may_lack_marker: bool,
    /// A transaction index lacks an abort. Only a replay without damage corrects that.
    lacks_abort: bool,
    /// The disk has failed to read batches that may be intact.
    has_failed_read: bool,
}

/// The right entries of a transaction index for the markers at these offsets.
struct Correction {
    segment: Arc<Segment>,
    offsets: Range<Offset>,
    entries: Vec<AbortedTxn>,
}

impl ProducerReplay {
    /// Begins at the offset of `producers`. Compaction explains the gaps below `compacted_to`.
    pub fn new(
        producers: &ProducerStateManager,
        config: &TopicConfig,
        log_start: Offset,
        compacted_to: Offset,
    ) -> Self {
        Self {
            next: producers.map_end_offset().max(log_start),
            // A follower copies the gaps of its leader.
            complete_from: if config.cleanup_compact {
                Offset::MAX
            } else {
                compacted_to
            },
            ledger: Ledger::with_open(producers.ongoing()),
            corrections: Vec::new(),
            may_lack_marker: false,
            lacks_abort: false,
            has_failed_read: false,
        }
    }

    /// Replays up to `end`, and corrects the transaction indexes. Needs the log's lock.
    pub fn finish(
        mut self,
        producers: &mut ProducerStateManager,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<(), FileError> {
        self.advance(producers, segments, end)?;
        producers.set_map_end_offset(end);
        if let Some(incomplete) = producers.incomplete() {
            let is_in_doubt = self.has_failed_read || self.may_lack_marker || self.lacks_abort;
            producers.note_incomplete(incomplete.offset, is_in_doubt);
            return Ok(());
        }
        for correction in &self.corrections {
            // Retention may have deleted the segment.
            let is_current = |it: &Arc<Segment>| Arc::ptr_eq(it, &correction.segment);
            if segments.iter().any(is_current)
                && let Err(error) = correction.apply()
            {
                tracing::warn!(%error, "cannot correct a transaction index");
                producers.note_incomplete(correction.offsets.start, true);
            }
        }
        Ok(())
    }

    /// Replays the batches below `end`. Changes no file, so it needs no lock.
    pub fn advance(
        &mut self,
        producers: &mut ProducerStateManager,
        segments: &[Arc<Segment>],
        end: Offset,
    ) -> Result<(), FileError> {
        let after = segments.partition_point(|segment| segment.base_offset() <= self.next);
        for (n, segment) in segments.iter().enumerate().skip(after.saturating_sub(1)) {
            if self.next >= end || segment.base_offset() >= end {
                break;
            }
            let (from, later) = (self.next, segments.get(n + 1).map(|it| it.base_offset()));
            self.replay_segment(producers, segment, later.unwrap_or(Offset::MAX), end)?;
            if let Some(later) = later {
                self.skip_gap(producers, later.min(end));
            }
            if !has_bug(Bug::IncompleteProducerState) {
                self.compare_index(segment, from..self.next)?;
            }
        }
        Ok(())
    }

    fn replay_segment(
        &mut self,
        producers: &mut ProducerStateManager,
        segment: &Segment,
        segment_end: Offset,
        end: Offset,
    ) -> Result<(), FileError> {
        let (size, generation) = (segment.size(), segment.generation());
        // The lookup verifies the entry of the index.
        let position = (segment.find(self.next, size, generation))
            .and_then(|_| segment.scan_start(self.next, generation))
            .unwrap_or(0);
        let mut cursor = Cursor::new(segment, size, ReadFrom::Cache);
        cursor.walk(position, segment_end, |found| {
            match found {
                Found::Intact(batch) if batch.header.last_offset() < self.next => {}
                Found::Intact(batch) => {
                    self.skip_gap(producers, batch.header.base_offset.min(end));
                    if self.next < end {
                        self.replay_batch(producers, &batch);
                    }
                }
                Found::Damaged { .. } if has_bug(Bug::IncompleteProducerState) => return false,
                Found::Damaged { offsets, .. } if offsets.end <= self.next.max(offsets.start) => {}
                Found::Damaged { offsets, header } => {
                    // Consumers that verify no checksums get this batch, so its abort must cover it.
                    let is_data = |it: &BatchHeader| it.is_transactional() && !it.is_control();
                    if let Some(header) = header.filter(is_data) {
                        apply_batch(producers, &header, &[]);
                    }
                    let is_one_data_batch = header.is_some_and(|header| {
                        let has_records = header.base_sequence >= 0 || !header.has_producer_id();
                        has_records && !header.is_control() && header.next_offset() == offsets.end
                    });
                    self.note_damage(producers, !is_one_data_batch);
                    self.next = offsets.end.min(end);
                }
            }
            self.next < end
        })?;
        self.has_failed_read |= cursor.has_failed_read();
        Ok(())
    }

    fn replay_batch(&mut self, producers: &mut ProducerStateManager, batch: &Batch<'_>) {
        self.next = batch.header.next_offset();
        self.ledger.add(batch);
        if !batch.header.has_producer_id() {
            return;
        }
        for txn in apply_batch(producers, &batch.header, batch.body()).completed() {
            producers.complete_txn(txn);
        }
    }

    /// Continues at `offset`, because the log has no batch before it.
    fn skip_gap(&mut self, producers: &mut ProducerStateManager, offset: Offset) {
        if offset > self.next.max(self.complete_from) && !has_bug(Bug::IncompleteProducerState) {
            self.note_damage(producers, true);
        }
        self.next = self.next.max(offset);
    }

    fn note_damage(&mut self, producers: &mut ProducerStateManager, may_be_marker: bool) {
        self.may_lack_marker |= may_be_marker && producers.ongoing().next().is_some();
        producers.note_incomplete(self.next, false);
    }

    fn compare_index(
        &mut self,
        segment: &Arc<Segment>,
        offsets: Range<Offset>,
    ) -> Result<(), FileError> {
        let (mut indexed, is_whole) = segment.transactions().readable(&**segment.home().disk())?;
        indexed.retain(|txn| offsets.contains(&txn.last_offset));
        // An index with invalid entries fails its readers until the scrub has rebuilt it.
        if let Some(entries) = self.ledger.settle(&indexed).filter(|_| is_whole) {
            let markers: HashSet<Offset> = indexed.iter().map(|txn| txn.last_offset).collect();
            self.lacks_abort |= entries.iter().any(|it| !markers.contains(&it.last_offset));
            self.corrections.push(Correction {
                segment: segment.clone(),
                offsets,
                entries,
            });
        }
        Ok(())
    }
}

impl Correction {
    fn apply(&self) -> Result<(), FileError> {
        let (mut index, disk) = (self.segment.transactions(), &**self.segment.home().disk());
        let (mut all, _) = index.readable(disk)?;
        all.retain(|txn| !self.offsets.contains(&txn.last_offset));
        all.extend(&self.entries);
        all.sort_by_key(|txn| txn.last_offset);
        index.replace(disk, &all)?;
        tracing::warn!(path = %index.path().display(), "corrected a transaction index that differed from the records");
        Ok(())
    }
}

/// Applies one batch to the producer state. The caller handles completed transactions.
pub(super) fn apply_batch(
    producers: &mut ProducerStateManager,
    header: &BatchHeader,
    body: &[u8],
) -> ProducerUpdates {
    let mut updates = ProducerUpdates::new(AppendOrigin::Replication);
    let marker = marker_of(header, body).unwrap_or_default();
    if let Err(error) = producers.stage(&mut updates, header, marker.as_ref()) {
        tracing::warn!(offset = header.base_offset, %error, "ignoring a batch that contradicts the state of its producer");
        return ProducerUpdates::new(AppendOrigin::Replication);
    }
    producers.apply(&updates);
    updates
}
