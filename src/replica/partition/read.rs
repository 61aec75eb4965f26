//! Reads records for consumers, and registers fetches that wait for more.

use std::sync::Arc;

use bytes::Bytes;
use tracing::warn;

use super::Partition;
use super::lock::Locked;
use super::state::State;
use crate::isolation::Isolation;
use crate::uploaded::UploadedRead;
use crate::waiters::{Signal, Ticket};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset};
use klamm_storage::cleaner::LogOwner;
use klamm_storage::leader_epochs::EpochEnd;
use klamm_storage::transaction_index::AbortedTxn;
use klamm_storage::{Log, ReadError, ReadPlan};

/// The part of a fetch request for one partition.
#[derive(Clone, Copy, Debug)]
pub struct ReadRequest {
    pub offset: Offset,
    pub max_bytes: usize,
    /// Return a complete batch even if it is larger than `max_bytes`.
    pub at_least_one_batch: bool,
    /// −1: not checked (KIP-320).
    pub current_leader_epoch: LeaderEpoch,
    /// −1: not checked (KIP-595).
    pub last_fetched_epoch: LeaderEpoch,
    pub isolation: Isolation,
}

/// The result of a fetch for one partition.
pub struct PartitionRead {
    pub partition: Arc<Partition>,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    pub log_start_offset: Offset,
    /// The log of the fetcher diverges here: the largest common epoch and its end offset.
    pub diverging: Option<EpochEnd>,
    /// See [`super::FetchedRecords::purged_to`].
    pub purged_to: Option<Offset>,
    /// For a follower: no throttle applies to these records.
    pub is_exempt: bool,
    /// The consumer must read from this replica instead, and gets no records here (KIP-392).
    pub preferred_replica: Option<BrokerId>,
    /// The leader, if this broker has read as a follower.
    pub leader: Option<BrokerId>,
    /// Aborted transactions in these records, by first offset, for read_committed.
    pub aborted: Vec<AbortedTxn>,
    pub records: Bytes,
    /// Records that are not verified and taken yet; see [`crate::fetch::PartitionFetch::load`].
    pub(crate) plan: Option<Box<ReadPlan>>,
    /// The records of `plan` are not in memory.
    pub(crate) is_cold: bool,
    /// The records are in the bucket. [`crate::fetch`] gets them.
    pub(crate) uploaded: Option<Box<UploadedRead>>,
    /// Bytes of records; an upper bound until they are taken.
    pub len: usize,
    /// Bytes by which `len` has decreased when the records were taken: an incomplete or damaged end.
    pub(crate) left_out: usize,
    /// More records follow in a later segment. One read covers a single segment.
    pub is_in_older_segment: bool,
    /// The read has reached the limit of the request.
    pub is_full: bool,
}

impl PartitionRead {
    /// Verifies and takes the records of the plan. Blocks on the disk if they are cold.
    pub(crate) fn take(&mut self, isolation: Isolation) -> Result<(), ErrorCode> {
        let Some(mut plan) = self.plan.take() else {
            return Ok(());
        };
        let taken = self.take_from(&mut plan, isolation);
        taken.map_err(|error| self.partition.read_failed(&error, Some(plan.offset())))
    }

    fn take_from(&mut self, plan: &mut ReadPlan, isolation: Isolation) -> Result<(), ReadError> {
        if self.is_cold {
            plan.load()?;
        }
        self.records = plan.finish()?.records;
        self.left_out = self.len.saturating_sub(self.records.len());
        self.len = self.records.len();
        if isolation == Isolation::ReadCommitted {
            self.aborted = plan.aborted_transactions()?;
        }
        Ok(())
    }
}

/// Checks the position of a fetch. Returns where the fetcher's log diverges from this one, if it
/// does.
///
/// The order matters: a follower whose log is longer than the one of its new leader must learn where
/// to truncate, instead of an error.
pub(super) fn divergence(log: &Log, request: &ReadRequest) -> Result<Option<EpochEnd>, ErrorCode> {
    if request.offset < log.log_start_offset() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    if request.last_fetched_epoch >= 0 {
        // The epoch is older than all known ones, so no common offset is known.
        let end = log
            .last_offset_for_leader_epoch(request.last_fetched_epoch)
            .ok_or(ErrorCode::OffsetOutOfRange)?;
        if end.epoch < request.last_fetched_epoch || end.end_offset < request.offset {
            return Ok(Some(end));
        }
    }
    if request.offset > log.log_end_offset() {
        return Err(ErrorCode::OffsetOutOfRange);
    }
    Ok(None)
}

/// The records from the requested offset up to `bound`. `None` if there are none, or none may be
/// returned.
pub(super) fn plan(
    log: &Log,
    request: &ReadRequest,
    bound: Offset,
    read: &PartitionRead,
) -> Option<Result<ReadPlan, ReadError>> {
    let is_empty = read.diverging.is_some()
        || request.offset >= bound
        || (request.max_bytes == 0 && !request.at_least_one_batch);
    (!is_empty).then(|| {
        log.read(
            request.offset,
            request.max_bytes,
            request.at_least_one_batch,
            bound,
        )
    })
}

impl Partition {
    /// Determines what a consumer's fetch may read. Does not touch record bytes; that happens
    /// later, without the lock.
    pub fn read(self: &Arc<Self>, request: &ReadRequest) -> Result<PartitionRead, ErrorCode> {
        let state = self.state.lock();
        state.role.check_epoch(request.current_leader_epoch)?;
        self.read_committed_records(state, request)
    }

    /// Reads up to the high watermark or the last stable offset, in any role. Releases the lock.
    pub(super) fn read_committed_records(
        self: &Arc<Self>,
        state: Locked<'_, State>,
        request: &ReadRequest,
    ) -> Result<PartitionRead, ErrorCode> {
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.config().is_being_restored() {
            // Consumers try again, and never take a part of the copy for the whole.
            return Err(ErrorCode::ReplicaNotAvailable);
        }
        if request.offset < log.hidden_before() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        if let Some(range) = self.uploaded_from(log, request.offset) {
            let mut read = self.start_read(log, None);
            let has_room = request.max_bytes > 0 || request.at_least_one_batch;
            read.uploaded = has_room.then(|| {
                Box::new(UploadedRead {
                    range,
                    max_bytes: request.max_bytes,
                    at_least_one_batch: request.at_least_one_batch,
                })
            });
            return Ok(read);
        }
        // A consumer that comes from the source can be ahead of a mirror. Its fetch waits.
        let is_ahead =
            request.offset > log.log_end_offset() && log.config().active_mirror().is_some();
        let diverging = if is_ahead {
            None
        } else {
            divergence(log, request)?
        };
        let read = self.start_read(log, diverging);
        let bound = match request.isolation {
            Isolation::ReadUncommitted => read.high_watermark,
            Isolation::ReadCommitted => read.last_stable_offset,
        };
        let is_unbounded = has_bug(Bug::FollowerServesUncommitted) && !state.role.is_leader();
        let bound = if is_unbounded {
            log.log_end_offset()
        } else {
            bound
        };
        let plan = plan(log, request, bound, &read);
        drop(state);
        self.add_plan(read, plan, request)
    }

    /// The result without records.
    pub(super) fn start_read(
        self: &Arc<Self>,
        log: &Log,
        diverging: Option<EpochEnd>,
    ) -> PartitionRead {
        PartitionRead {
            partition: self.clone(),
            high_watermark: log.high_watermark(),
            last_stable_offset: log.last_stable_offset(),
            log_start_offset: log.visible_start(),
            diverging,
            purged_to: None,
            is_exempt: false,
            preferred_replica: None,
            leader: None,
            aborted: Vec::new(),
            records: Bytes::new(),
            plan: None,
            is_cold: false,
            uploaded: None,
            len: 0,
            left_out: 0,
            is_in_older_segment: false,
            is_full: false,
        }
    }

    /// Adds the plan and the length of its records. Call it without the lock.
    pub(super) fn add_plan(
        &self,
        mut read: PartitionRead,
        plan: Option<Result<ReadPlan, ReadError>>,
        request: &ReadRequest,
    ) -> Result<PartitionRead, ErrorCode> {
        let Some(plan) = plan else { return Ok(read) };
        let mut plan = plan.map_err(|e| self.read_failed(&e, Some(request.offset)))?;
        read.is_cold = !plan.is_resident();
        read.is_in_older_segment = plan.is_in_older_segment();
        read.len = plan.reserved_len();
        read.plan = Some(Box::new(plan));
        read.is_full = read.len > 0 && read.len >= request.max_bytes;
        Ok(read)
    }

    pub fn watch_readable(&self, isolation: Isolation, signal: Arc<Signal>) -> Ticket {
        let mut state = self.state.lock();
        let (high_watermark, last_stable_offset) = state
            .log
            .as_ref()
            .map_or((0, 0), |l| (l.high_watermark(), l.last_stable_offset()));
        match isolation {
            Isolation::ReadUncommitted => state.readable.add(high_watermark + 1, signal),
            Isolation::ReadCommitted => state.stable.add(last_stable_offset + 1, signal),
        }
    }

    /// Like [`Self::watch_readable`] for any progress; `None` if there was some since this high watermark.
    pub(crate) fn watch_after(
        &self,
        high_watermark: Offset,
        signal: Arc<Signal>,
    ) -> Option<Ticket> {
        let mut state = self.state.lock();
        let is_same = state.log.as_ref()?.high_watermark() == high_watermark;
        is_same.then(|| state.readable.add(high_watermark + 1, signal))
    }

    pub fn unwatch_readable(&self, isolation: Isolation, ticket: Ticket) {
        let mut state = self.state.lock();
        match isolation {
            Isolation::ReadUncommitted => state.readable.remove(ticket),
            Isolation::ReadCommitted => state.stable.remove(ticket),
        }
    }

    /// The error code for a failed read. Logs the error unless the client caused it. Damage
    /// after `offset` is repaired. Call it without the lock.
    pub(crate) fn read_failed(&self, error: &ReadError, offset: Option<Offset>) -> ErrorCode {
        let offset = match error {
            ReadError::Damaged { offset, .. } => Some(*offset),
            _ => offset,
        };
        if let Some(offset) = offset.filter(|_| error.is_damage()) {
            self.suspect(offset);
            self.read_has_failed.raise();
        }
        if !matches!(
            error,
            ReadError::OffsetOutOfRange { .. } | ReadError::Truncated
        ) {
            warn!(partition = %self.name, %error, "reading failed");
        }
        match error {
            // Clients retry this error, and give up at a corrupt message.
            ReadError::Corrupt { .. } | ReadError::Damaged { .. }
                if offset.is_some() && self.expects_repair() =>
            {
                ErrorCode::KafkaStorageError
            }
            _ => error.code(),
        }
    }
}
