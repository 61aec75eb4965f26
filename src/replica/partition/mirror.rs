//! The leader of a mirror partition: appends what its link has fetched from the source.
//!
//! Invariants:
//! - only the link appends to a mirror partition, and it appends to no other
//! - it appends only at the log end that it has fetched for, in the same lead
//! - it truncates nothing

use bytes::Bytes;

use super::Partition;
use super::state::{State, end_append, raise};
use klamm_base::ErrorCode;
use klamm_base::config::mirror::read_only_message;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use klamm_base::metadata::links::MirrorState;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::batches;
use klamm_protocol::record::builder::filler;
use klamm_protocol::record::control::{EndTransactionMarker, TransactionResult};
use klamm_protocol::record::validate::Refusal;
use klamm_protocol::restores::BEING_RESTORED;
use klamm_storage::{AppendError, Log, ReadError};

/// The offsets of a mirror partition at its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MirrorOffsets {
    pub led_since: LeaderEpoch,
    pub log_start: Offset,
    pub stable_end: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
    /// The high watermark cannot rise until more replicas are in sync.
    pub is_under_min_isr: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum MirrorError {
    /// Not an error: the link looks at the partition again.
    #[error("the partition has another leader or log end, or is promoted")]
    Outdated,
    /// The batches before it are appended.
    #[error("the batch at offset {offset} is invalid: {error}")]
    Invalid { offset: Offset, error: AppendError },
    #[error(transparent)]
    Disk(AppendError),
    #[error(transparent)]
    Read(#[from] ReadError),
}

impl Partition {
    /// `None` unless this broker leads a mirror partition.
    pub fn mirror_offsets(&self) -> Option<MirrorOffsets> {
        self.state.lock().mirror_offsets()
    }

    /// The offsets, and the last batch unless it is deleted. May wait for the disk.
    pub fn last_mirrored(&self) -> Result<(MirrorOffsets, Option<Bytes>), MirrorError> {
        let state = self.state.lock();
        let offsets = state.mirror_offsets().ok_or(MirrorError::Outdated)?;
        let log = state
            .log
            .as_ref()
            .filter(|log| log.log_start_offset() < offsets.log_end);
        let Some(log) = log else {
            return Ok((offsets, None));
        };
        let last = offsets.log_end - 1;
        let plan = log.read(last, 1, true, offsets.log_end);
        drop(state);
        let read = plan.and_then(|mut plan| {
            plan.load()?;
            plan.finish()
        });
        let read = read.inspect_err(|error| {
            self.read_failed(error, Some(last));
        })?;
        Ok((offsets, Some(read.records).filter(|it| !it.is_empty())))
    }

    /// Appends complete batches that were fetched for the log end `offset`.
    pub fn append_as_mirror(
        &self,
        led_since: LeaderEpoch,
        offset: Offset,
        records: &Bytes,
        now: TimestampMs,
    ) -> Result<MirrorOffsets, MirrorError> {
        let mut state = self.lock_active();
        let offsets = state.mirror_offsets();
        if offsets.is_none_or(|it| it.led_since != led_since || it.log_end != offset) {
            return Err(MirrorError::Outdated);
        }
        let leader_epoch = state.role.leader_epoch();
        let log = state.log.as_mut().ok_or(MirrorError::Outdated)?;
        let appended = append(log, records, leader_epoch, now);
        match &appended {
            Ok(()) => state.appends.note(None),
            Err(MirrorError::Disk(error)) => state.appends.note(Some(error)),
            Err(_) => {}
        }
        let signals = state.advance();
        let offsets = state.mirror_offsets();
        end_append(state, signals);
        appended.and(offsets.ok_or(MirrorError::Outdated))
    }

    /// Deletes the committed records below the source's log start. Returns whether all of them are
    /// deleted, or left to the next round of retention.
    pub fn follow_source_start(&self, led_since: LeaderEpoch, source_start: Offset) -> bool {
        let mut state = self.state.lock();
        let offsets = state.mirror_offsets();
        let offsets = offsets.filter(|it| it.led_since == led_since);
        let (Some(offsets), Some(log)) = (offsets, state.log.as_mut()) else {
            return false;
        };
        let start = source_start.min(offsets.high_watermark);
        if log.deletes_in_metadata() {
            state.source_start = start;
            return start == source_start;
        }
        let raised = log.maybe_increment_log_start_offset(start);
        let signals = state.advance();
        raise(state, signals);
        raised.is_ok() && source_start <= offsets.high_watermark
    }

    /// The offset below which the retention of the topic would delete the records; 0 if that is unknown.
    pub fn expired_to(&self, now: TimestampMs) -> Offset {
        self.state
            .lock()
            .log
            .as_ref()
            .map_or(0, |log| expired_to(log, now))
    }

    /// Batches without records, from the log end to the source's first offset. They abort the open transactions,
    /// whose markers may be deleted. `None` if the log has to begin again instead.
    pub fn batches_for_gap(&self, source_start: Offset, now: TimestampMs) -> Option<Bytes> {
        let state = self.state.lock();
        // The gap of a compacted log may have had tombstones.
        let log = state
            .log
            .as_ref()
            .filter(|log| !log.config().cleanup_compact)?;
        let mut next = log.log_end_offset();
        if expired_to(log, now).max(log.partition_start()) >= next {
            return None;
        }
        let mut all = Vec::new();
        for open in log.producers().ongoing() {
            let entry = log.producers().entry(open.producer_id)?;
            let marker = EndTransactionMarker {
                result: TransactionResult::Abort,
                coordinator_epoch: entry.coordinator_epoch.max(0),
            };
            let batch = marker.batch(entry.last_timestamp, open.producer_id, entry.epoch);
            all.extend_from_slice(&next.to_be_bytes());
            all.extend_from_slice(&batch[size_of::<Offset>()..]);
            next += 1;
        }
        let left = i32::try_from(source_start - next)
            .ok()
            .filter(|it| *it >= 0)?;
        if left > 0 {
            all.extend_from_slice(&filler(next, left));
        }
        Some(all.into())
    }

    /// For a batch that is about to be forwarded to the source: the offsets, and the first offset of the
    /// batch if it is a retry that the mirror already has.
    pub fn find_forwarded(&self, batch: &BatchHeader) -> Option<(MirrorOffsets, Option<Offset>)> {
        let state = self.state.lock();
        let log = state.log.as_ref().filter(|_| batch.has_producer_id());
        let original = log.and_then(|log| log.find_original(batch));
        Some((
            state.mirror_offsets()?,
            original.map(|it| it.first_offset()),
        ))
    }

    /// Whether this broker leads a mirror in which the producer has no open transaction. A marker of this
    /// cluster has nothing to end there.
    pub fn needs_no_marker(&self, producer: ProducerId) -> bool {
        let state = self.state.lock();
        let entry = state
            .log
            .as_ref()
            .and_then(|log| log.producers().entry(producer));
        state.mirror_offsets().is_some() && entry.is_none_or(|it| it.txn_first_offset.is_none())
    }
}

impl State {
    fn mirror_offsets(&self) -> Option<MirrorOffsets> {
        let leadership = self.role.leadership().ok()?;
        let log = self.log.as_ref()?;
        log.config().active_mirror()?;
        Some(MirrorOffsets {
            led_since: leadership.led_since,
            log_start: log.partition_start(),
            stable_end: log.last_stable_offset(),
            high_watermark: log.high_watermark(),
            log_end: log.log_end_offset(),
            is_under_min_isr: leadership.is_under_min_isr(self.min_insync_replicas()),
        })
    }
}

fn expired_to(log: &Log, now: TimestampMs) -> Offset {
    // The records before the local ones may be in the bucket.
    let retained = log.retained_from(now).ok();
    retained
        .filter(|it| *it > log.log_start_offset())
        .unwrap_or(0)
}

/// Fails unless a client may write this batch to the log.
pub(super) fn check_writable(log: &Log, batch: &BatchHeader) -> Result<(), Refusal> {
    let Some(mirror) = &log.config().mirror else {
        return Ok(());
    };
    if mirror.is_restore {
        // Producers try again.
        return Err(Refusal::new(ErrorCode::NotEnoughReplicas, BEING_RESTORED));
    }
    match mirror.state {
        MirrorState::Mirroring => {
            let message = read_only_message(&log.partition().topic, &mirror.link);
            Err(Refusal::new(ErrorCode::PolicyViolation, message))
        }
        // Producers try again.
        MirrorState::Promoting { .. } => Err(Refusal::of(ErrorCode::NotEnoughReplicas)),
        MirrorState::Promoted => check_producer_id(batch, mirror.lowest_producer_id),
    }
}

/// With the id of a copied producer, a new batch could count as a retry, and would not be stored.
pub fn check_producer_id(batch: &BatchHeader, lowest: ProducerId) -> Result<(), Refusal> {
    if (0..lowest).contains(&batch.producer_id) {
        let message = "this producer has its id from before the upgrade of the cluster, and records that a link has copied may have the same id; restart the producer";
        return Err(Refusal::new(ErrorCode::InvalidProducerIdMapping, message));
    }
    Ok(())
}

fn append(
    log: &mut Log,
    records: &Bytes,
    leader_epoch: LeaderEpoch,
    now: TimestampMs,
) -> Result<(), MirrorError> {
    if let Err(no_room) = log.check_room_in_background(records.len())
        && log.part_for_reserve(records).len() < records.len()
    {
        return Err(MirrorError::Disk(no_room));
    }
    match log.append_as_mirror(records, leader_epoch, now) {
        Ok(()) => return Ok(()),
        Err(error) if is_of_disk(&error) => return Err(MirrorError::Disk(error)),
        Err(_) => {}
    }
    // One by one, to keep everything before the invalid batch.
    for batch in batches(records).map_while(Result::ok) {
        let offset = batch.header.base_offset;
        if offset < log.log_end_offset() {
            continue;
        }
        match log.append_as_mirror(&records.slice_ref(batch.bytes()), leader_epoch, now) {
            Ok(()) => {}
            Err(error) if is_of_disk(&error) => return Err(MirrorError::Disk(error)),
            Err(error) => return Err(MirrorError::Invalid { offset, error }),
        }
    }
    Ok(())
}

fn is_of_disk(error: &AppendError) -> bool {
    matches!(error, AppendError::Closed) || error.code() == ErrorCode::KafkaStorageError
}
