//! Queries for offsets, epochs and producers of a partition, and deletion of records.

use std::sync::Arc;

use tracing::error;

use super::Partition;
use super::role::Role;
use super::state::raise;
use crate::isolation::Isolation;
use klamm_base::ErrorCode;
use klamm_base::ids::{LeaderEpoch, Offset, ProducerId, TimestampMs};
use klamm_base::metadata::PartitionRegistration;
pub use klamm_storage::TimestampAndOffset as Found;
use klamm_storage::leader_epochs::EpochEnd;
use klamm_storage::producer_state::ProducerStateEntry;
use klamm_storage::{Log, LogDirectory};

/// The position that ListOffsets requests.
#[derive(Clone, Copy, Debug)]
pub struct ListOffset {
    pub question: OffsetQuestion,
    pub isolation: Isolation,
    /// −1: not checked (KIP-320).
    pub current_leader_epoch: LeaderEpoch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetQuestion {
    /// The end of the records that the client may read.
    Latest,
    Earliest,
    /// The first record on the disk (KIP-405).
    EarliestLocal,
    /// The last uploaded record (KIP-1005).
    LastUploaded,
    /// The first record after the uploaded ones (KIP-1023).
    NextUpload,
    /// The record with the latest timestamp (KIP-734).
    MaxTimestamp,
    /// The first record at or after this timestamp.
    AtOrAfter(TimestampMs),
}

/// A deletion of records for the metadata. Of two for a partition, the larger one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct NewStart {
    pub leader_epoch: LeaderEpoch,
    pub offset: Offset,
    pub is_for_trash: bool,
}

/// Records that the leader has deleted, and what must happen before that is acknowledged.
pub struct Deletion {
    /// The new log start offset (`deleteRecordsOnLeader`).
    pub log_start: Offset,
    /// The number of offsets that clients could read before.
    pub count: i64,
    /// Must sync the log start offset ([`klamm_storage::LogManager::sync_log_start_offsets`]).
    pub directory: Arc<LogDirectory>,
    /// `None` without other replicas, uploads and trash.
    pub for_metadata: Option<NewStart>,
}

/// Deletes the records whose deletion an earlier leader has acknowledged. This replica may have been
/// away then, or may have lost its log start offset in a crash.
pub(super) fn apply_deletion(log: &mut Log, registration: &PartitionRegistration) {
    let (mut deleted_before, hidden_before) =
        (registration.deleted_before, registration.hidden_before());
    if hidden_before > log.log_end_offset() {
        deleted_before = hidden_before;
    } else {
        log.maybe_increment_high_watermark(hidden_before);
    }
    if deleted_before <= log.log_start_offset() {
        return;
    }
    let start = deleted_before.min(log.log_end_offset());
    log.maybe_increment_high_watermark(start);
    let mut applied = log.maybe_increment_log_start_offset(start).map(drop);
    if applied.is_ok() && start < deleted_before {
        // New records must not get the offsets of deleted ones. The time only delays the removal of
        // the old files.
        applied = log.truncate_fully_and_start_at(deleted_before, 0);
    }
    if let Err(error) = applied {
        error!(partition = %log.partition(), deleted_before, %error, "cannot delete the records that an earlier leader has deleted");
    }
}

impl Partition {
    /// Handles ListOffsets for this partition. `None` if there is no such record. A search by time
    /// may block on the disk, and covers only the local records.
    ///
    /// After an election, the high watermark may be lower than the one that the previous leader has
    /// shown. Until it reaches the start of this lead, offsets at the end are not available, so that
    /// clients never see them decrease (`UnifiedLog.fetchOffsetByTimestamp`).
    pub fn list_offset(&self, asked: &ListOffset) -> Result<Option<Found>, ErrorCode> {
        let state = self.state.lock();
        let leadership = state.role.check_epoch(asked.current_leader_epoch)?;
        let (leader_epoch, epoch_start) = (leadership.leader_epoch, leadership.epoch_start);
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.config().is_being_restored() {
            return Err(ErrorCode::OffsetNotAvailable);
        }
        let bound = match asked.isolation {
            Isolation::ReadUncommitted => log.high_watermark(),
            Isolation::ReadCommitted => log.last_stable_offset(),
        };
        let lags = log.high_watermark() < epoch_start;
        let uploaded = log.uploads().and_then(|it| it.manifest.as_ref());
        let uploaded = uploaded.filter(|manifest| manifest.end > 0);
        let at = |offset: Offset| log.position_of(offset);
        match asked.question {
            OffsetQuestion::Latest if lags => Err(ErrorCode::OffsetNotAvailable),
            OffsetQuestion::Latest => Ok(Some(Found {
                leader_epoch,
                ..log.latest_offset(bound)
            })),
            OffsetQuestion::Earliest => Ok(Some(at(log.visible_start()))),
            OffsetQuestion::EarliestLocal => {
                Ok(Some(at(log.log_start_offset().max(log.hidden_before()))))
            }
            OffsetQuestion::LastUploaded => Ok(uploaded.map(|manifest| Found {
                leader_epoch: manifest.end_epoch,
                ..at(manifest.end - 1)
            })),
            OffsetQuestion::NextUpload => {
                Ok(uploaded.map(|manifest| at(manifest.end.max(log.visible_start()))))
            }
            OffsetQuestion::AtOrAfter(_) | OffsetQuestion::MaxTimestamp => {
                let search = log.search_timestamps();
                drop(state);
                let found = search.and_then(|search| match asked.question {
                    OffsetQuestion::AtOrAfter(target) => search.first_at_or_after(target, bound),
                    _ => search
                        .max_timestamp()
                        .map(|found| found.filter(|f| f.offset < bound)),
                });
                match found.map_err(|e| self.read_failed(&e, None))? {
                    None if lags => Err(ErrorCode::OffsetNotAvailable),
                    found => Ok(found),
                }
            }
        }
    }

    /// The largest known epoch up to `epoch`, and its end offset. `None` if all known epochs are
    /// newer.
    pub fn end_of_epoch(
        &self,
        current: LeaderEpoch,
        epoch: LeaderEpoch,
    ) -> Result<Option<EpochEnd>, ErrorCode> {
        let state = self.state.lock();
        state.role.check_epoch(current)?;
        Ok(state
            .log
            .as_ref()
            .ok_or(ErrorCode::NotLeaderOrFollower)?
            .last_offset_for_leader_epoch(epoch))
    }

    /// Deletes all records before `offset`; −1 means the high watermark. Records `for_trash` are only hidden, when the
    /// metadata says so.
    pub fn delete_records(&self, offset: Offset, for_trash: bool) -> Result<Deletion, ErrorCode> {
        let mut state = self.state.lock();
        let leadership = state.role.leadership()?;
        let (leader_epoch, has_others) = (leadership.leader_epoch, leadership.followers.is_some());
        let log = state.log.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.config().active_mirror().is_some() {
            return Err(ErrorCode::PolicyViolation);
        }
        // Kafka also allows this with an empty cleanup policy. Only compaction needs the old
        // records.
        if log.config().cleanup_compact && !log.config().cleanup_delete {
            return Err(ErrorCode::PolicyViolation);
        }
        let offset = if offset == -1 {
            log.high_watermark()
        } else {
            offset
        };
        if offset < 0 {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let is_in_metadata = for_trash || log.deletes_in_metadata();
        if offset > log.high_watermark() {
            return Err(ErrorCode::OffsetOutOfRange);
        }
        let count = (offset - log.visible_start()).max(0);
        if !is_in_metadata {
            log.maybe_increment_log_start_offset(offset)
                .map_err(|e| e.code())?;
        }
        if for_trash && log.durable_end() < offset {
            log.request_flush();
        }
        let deleted = Deletion {
            log_start: log.visible_start().max(offset),
            count,
            directory: log.directory().clone(),
            for_metadata: (has_others || is_in_metadata).then_some(NewStart {
                leader_epoch,
                offset,
                is_for_trash: for_trash,
            }),
        };
        // Followers delete the same records.
        let signals = state.advance();
        raise(state, signals);
        Ok(deleted)
    }

    /// The producers that this partition knows, sorted by id (DescribeProducers). Followers answer,
    /// too (KIP-664).
    pub fn producers(&self) -> Result<Vec<(ProducerId, ProducerStateEntry)>, ErrorCode> {
        let state = self.state.lock();
        if let Role::Offline = state.role {
            return Err(ErrorCode::KafkaStorageError);
        }
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.incomplete().is_some() && !state.role.is_leader() {
            return Err(ErrorCode::KafkaStorageError);
        }
        let mut producers: Vec<_> = log
            .producers()
            .producers()
            .map(|(id, entry)| (id, entry.clone()))
            .collect();
        producers.sort_by_key(|(id, _)| *id);
        Ok(producers)
    }
}
