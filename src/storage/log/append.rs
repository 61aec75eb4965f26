//! Appends: checks producer state, assigns offsets, rolls if needed, writes once, and only then
//! makes the records visible.

use std::io::IoSlice;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;

use super::Log;
use crate::error::{AppendError, LogError};
use crate::file_error::FileError;
use crate::flush_queue::{BACKGROUND_BURST, Hint};
use crate::offset_index::relative_offset;
use crate::producer_state::{AppendOrigin, ProducerUpdates, VerificationGuard};
use crate::segment::Segment;
use crate::shared::LogShared;
use crate::transaction_index::AbortedTxn;
use crate::transaction_marker::marker_of;
use klamm_base::ids::*;
use klamm_base::memory::Share;
use klamm_protocol::record::batch::{BatchHeader, HEADER_LEN};
use klamm_protocol::record::validate::Validated;

/// Bytes that a log collects before their write-back, if its acknowledgements do not wait for the
/// disk. Fewer, larger writes cost less processor time, and a short burst stays in memory.
fn unhurried_write_back() -> u64 {
    (Share::WriteBack.bytes() / 32).clamp(BACKGROUND_BURST, 8 << 20)
}

/// The result of an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogAppendInfo {
    pub first_offset: Offset,
    pub last_offset: Offset,
    /// −1 for CreateTime. For a duplicate: the timestamp of the original batch, as in Kafka.
    pub log_append_time: TimestampMs,
    pub log_start_offset: Offset,
    /// The batch had already been appended. The offsets are those of the original; nothing was
    /// written.
    pub duplicate: bool,
}

impl Log {
    /// Appends a client's batch. `guard` comes from [`Log::start_verification`], after the
    /// coordinator has confirmed the transaction.
    pub fn append_as_leader(
        &mut self,
        validated: &Validated,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        now: TimestampMs,
    ) -> Result<LogAppendInfo, AppendError> {
        let header = *validated.header();
        if origin == AppendOrigin::Client
            && header.has_producer_id()
            && let Some(batch) = self.find_repeated(&header)
        {
            return Ok(LogAppendInfo {
                first_offset: batch.first_offset(),
                last_offset: batch.last_offset,
                log_append_time: batch.timestamp,
                log_start_offset: self.visible_start(),
                duplicate: true,
            });
        }
        if origin == AppendOrigin::Client {
            self.check_room(validated.size())?;
            self.check_room_for_producer(&header)?;
        }
        let stamped = validated.stamped_header(self.log_end_offset(), leader_epoch);
        self.append_stamped(&stamped, validated.body(), origin, guard, now)
    }

    /// Fails if clients' records of this size would use disk space that is reserved for the broker.
    pub fn check_room(&self, bytes: usize) -> Result<(), AppendError> {
        let directory = self.directory();
        let disk = &**directory.disk();
        Ok(directory.room.admit(bytes as u64, disk, directory.path())?)
    }

    /// Like [`Self::check_room`], for records that no producer waits for.
    pub fn check_room_in_background(&self, bytes: usize) -> Result<(), AppendError> {
        let directory = self.directory();
        let disk = &**directory.disk();
        Ok(directory
            .room
            .admit_in_background(bytes as u64, disk, directory.path())?)
    }

    /// Appends a batch built by the broker: a coordinator's records or a control record. Skips the
    /// checks for client batches.
    pub fn append_built(
        &mut self,
        batch: &Bytes,
        leader_epoch: LeaderEpoch,
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        now: TimestampMs,
    ) -> Result<LogAppendInfo, AppendError> {
        let header = BatchHeader::parse(batch).expect("a built batch has a header");
        let stamped = BatchHeader {
            base_offset: self.log_end_offset(),
            leader_epoch,
            ..header
        }
        .encode();
        self.append_stamped(&stamped, &batch[HEADER_LEN..], origin, guard, now)
    }

    /// Appends a batch whose header is final. An error in steps 1 to 4 leaves the log unchanged:
    /// 1. check the verification of the transaction, and the producer's epoch and sequence;
    /// 2. roll the active segment if the batch does not belong there;
    /// 3. reserve the space that an aborted transaction needs in the transaction index;
    /// 4. write the batch;
    /// 5. add it to the indexes, and its leader epoch to the cache;
    /// 6. make it visible ([`Self::complete`]).
    fn append_stamped(
        &mut self,
        stamped: &[u8; HEADER_LEN],
        body: &[u8],
        origin: AppendOrigin,
        guard: Option<VerificationGuard>,
        now: TimestampMs,
    ) -> Result<LogAppendInfo, AppendError> {
        self.check_open()?;
        let header = BatchHeader::parse(stamped).expect("the array is as long as a header");
        if self
            .settings
            .transaction_verification
            .load(Ordering::Relaxed)
        {
            self.producers.check_verified(&header, guard)?;
        }
        let mut updates = ProducerUpdates::new(origin);
        self.producers
            .stage(&mut updates, &header, marker_of(&header, body)?.as_ref())?;
        let (size, segment_bytes) = (HEADER_LEN + body.len(), self.config.segment_bytes);
        if size as i64 > i64::from(segment_bytes) {
            return Err(AppendError::LargerThanSegment {
                size,
                segment_bytes,
            });
        }
        self.make_room(&header, size, now)?;
        self.reserve_transactions(&updates)?;
        let written = [IoSlice::new(stamped), IoSlice::new(body)];
        let position = self.write(&written)?;
        self.active()
            .index_batch(&header, position, &self.config, now);
        let appended = LogAppendInfo {
            first_offset: header.base_offset,
            last_offset: header.last_offset(),
            log_append_time: if header.is_log_append_time() {
                header.max_timestamp
            } else {
                NO_TIMESTAMP
            },
            log_start_offset: self.visible_start(),
            duplicate: false,
        };
        self.note_epoch(&header);
        self.complete(&written, header.next_offset(), &updates, now)?;
        Ok(appended)
    }

    /// Fails if the log does not accept appends.
    pub(super) fn check_open(&self) -> Result<(), AppendError> {
        self.check_online()?;
        let closed = self.shared.is_deleted() || self.shared.closed.load(Ordering::Relaxed);
        if closed {
            Err(AppendError::Closed)
        } else {
            Ok(())
        }
    }

    pub(super) fn roll_is_due(
        &self,
        header: &BatchHeader,
        size: usize,
        now: TimestampMs,
    ) -> Result<bool, AppendError> {
        let jitter = self.roll_jitter(self.active());
        let what = (header.max_timestamp, header.last_offset());
        let due = self
            .active()
            .should_roll(&self.config, size as u64, what, jitter, now);
        Ok(due.map_err(|error| self.append_error(error))?.is_some())
    }

    /// Rolls if this batch must not be appended to the active segment. A batch above
    /// `segment.bytes` gets a segment of its own: the leader may have accepted it under another
    /// configuration.
    pub(super) fn make_room(
        &mut self,
        header: &BatchHeader,
        size: usize,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        self.active()
            .prepare_to_append()
            .map_err(|error| self.append_error(error))?;
        if self.roll_is_due(header, size, now)? {
            // The new segment starts at the log end offset even if the batch starts later, as in a
            // compacted log. Recovery would take any other base offset for a gap.
            let end = self.log_end_offset();
            let fits = relative_offset(header.last_offset(), end).is_some();
            self.roll_at(if fits { end } else { header.base_offset }, now)
                .map_err(AppendError::from)?;
        }
        Ok(())
    }

    /// Writes at the end of the active segment with one call. Returns the start position.
    pub(super) fn write(&self, parts: &[IoSlice<'_>]) -> Result<u64, AppendError> {
        let segment = self.active();
        match segment.write(parts) {
            Ok(Ok(position)) => Ok(position),
            Ok(Err(error)) => {
                Err(self.append_error(FileError::io("append to", &segment.path())(error)))
            }
            // The file could not be truncated back. Even after a full disk its state is unknown.
            Err(error) => Err(self.must_not_fail(error).into()),
        }
    }

    /// Reserves space in the transaction index for aborted transactions. After the records are
    /// written, the append cannot be undone.
    pub(super) fn reserve_transactions(
        &self,
        updates: &ProducerUpdates,
    ) -> Result<(), AppendError> {
        let aborted = updates.completed().iter().filter(|txn| txn.aborted).count();
        if aborted == 0 {
            return Ok(());
        }
        let mut index = self.active().transactions();
        index
            .prepare_to_append(&**self.home().disk(), aborted as u64)
            .map_err(|error| self.append_error(error))
    }

    /// Adds the batch's leader epoch if it is new. [`Log::complete`] hands it to the flusher.
    pub(super) fn note_epoch(&mut self, header: &BatchHeader) {
        if header.leader_epoch >= 0 {
            self.epochs.assign(header.leader_epoch, header.base_offset);
        }
    }

    /// Makes written records visible to readers and updates producers, transactions and the
    /// flusher.
    pub(super) fn complete(
        &mut self,
        written: &[IoSlice<'_>],
        log_end: Offset,
        updates: &ProducerUpdates,
        now: TimestampMs,
    ) -> Result<(), AppendError> {
        let segment = self.active().clone();
        let grown: u64 = written.iter().map(|part| part.len() as u64).sum();
        let end = segment.size() + grown;
        segment.publish(end);
        self.shared.size.fetch_add(grown, Ordering::Relaxed);
        self.shared.active_size.store(end, Ordering::Relaxed);
        self.since_snapshot += grown;

        self.producers.apply(updates);
        for txn in updates.completed() {
            if txn.aborted {
                let entry = AbortedTxn::new(txn, self.producers.last_stable_offset(txn));
                let entered = segment.append_aborted(&entry);
                // Space was reserved. Without its index entry, read_committed consumers would see
                // the aborted transaction's records.
                entered.map_err(|error| self.must_not_fail(error))?;
            }
            self.producers.complete_txn(txn);
        }
        self.producers.set_map_end_offset(log_end);
        self.count_producers();
        self.hand_over_epochs();
        // After everything that belongs to the batch: a sync that sees this log end offset covers
        // all data below it.
        self.shared.mark_dirty(&segment);
        let before = self.shared.log_end.swap(log_end, Ordering::AcqRel);
        if self.flushes_each_append() {
            self.shared
                .note_appended(&segment, end - grown, written, before..log_end);
        }
        self.help_the_disk(&segment, end)?;
        self.ask_for_flush(log_end, now);
        self.take_snapshot_if_due();
        self.assert_invariants();
        Ok(())
    }

    /// `Some` if the disk is too far behind. The writer must then wait for the write-back, without the log's lock.
    pub fn take_backlog(&mut self) -> Option<Arc<LogShared>> {
        std::mem::take(&mut self.has_backlog).then(|| self.shared.clone())
    }

    /// Writes index blocks, and requests write-back and space reservations when due.
    fn help_the_disk(&mut self, segment: &Arc<Segment>, end: u64) -> Result<(), AppendError> {
        // Without disk space the blocks stay in memory. Any other error comes too late to reject
        // the batch.
        segment
            .write_index_blocks()
            .map_err(|error| self.must_not_fail(error))?;
        let from = segment.write_back_requested.load(Ordering::Relaxed);
        let step = if self.flush_on_ack() {
            BACKGROUND_BURST
        } else {
            unhurried_write_back()
        };
        if end - from >= step {
            segment.write_back_requested.store(end, Ordering::Relaxed);
            self.has_backlog = self.shared.flusher.queue.push_hint(Hint::WriteBack {
                segment: segment.clone(),
                from,
                len: end - from,
            });
        }
        let ample = |range: &(u64, u64)| self.directory().room.is_ample_for(range.1);
        if let Some((from, len)) = segment
            .reservation_due(self.config.preallocate)
            .filter(ample)
        {
            self.shared.flusher.queue.push_hint(Hint::Reserve {
                segment: segment.clone(),
                from,
                len,
            });
        }
        Ok(())
    }

    fn ask_for_flush(&self, log_end: Offset, now: TimestampMs) {
        if self.flushes_each_append() {
            self.shared.flush_urgently();
        } else if log_end - self.durable_end() >= self.config.flush_messages {
            self.shared.flush_in_background();
        } else {
            self.shared.flush_if_due(now);
        }
    }

    fn append_error(&self, error: FileError) -> AppendError {
        self.error(error).into()
    }
}

impl From<LogError> for AppendError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Offline(offline) => AppendError::Offline(offline),
            LogError::Refused { path, source } => AppendError::Refused { path, source },
            LogError::Unreadable(error) => AppendError::Unreadable(error),
            LogError::AboveHighWatermark { .. }
            | LogError::Corrupt { .. }
            | LogError::OtherCase { .. }
            | LogError::Occupied { .. } => {
                unreachable!(
                    "appending does not read records, move the log start offset or create a log"
                )
            }
        }
    }
}
