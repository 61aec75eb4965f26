//! Appends records, and tracks their acknowledgement.

use bytes::Bytes;
use tracing::warn;

use super::Partition;
use super::mirror::check_writable;
use super::role::Role;
use super::state::{Acks, end_append, raise};
use crate::leadership_transfer::Admission;
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, Offset, TimestampMs};
use klamm_protocol::record::validate::{Refusal, Validated};
use klamm_storage::AppendError;
use klamm_storage::producer_state::{AppendOrigin, FirstOfTransaction, VerificationGuard};

/// The result of an append, for the response to the producer.
#[derive(Clone, Copy, Debug)]
pub struct PartitionAppend {
    pub first_offset: Offset,
    pub log_append_time: TimestampMs,
    pub log_start_offset: Offset,
    /// The first epoch of this broker's lead; see [`super::OffsetWatch::new`].
    pub led_since: LeaderEpoch,
    /// As requested, unless a leadership transfer needs more.
    pub acks: Acks,
    /// The acknowledgement waits until the high watermark (acks=all) or the durable end (acks=1)
    /// reaches this offset. `None` if it does not have to wait.
    pub commits_at: Option<Offset>,
}

impl Partition {
    /// Checks whether a transactional batch may be appended. `None`: yes. Otherwise, ask the
    /// transaction coordinator first, and pass the returned guard with the batch.
    pub fn start_verification(
        &self,
        batch: &FirstOfTransaction,
        now: TimestampMs,
    ) -> Result<Option<VerificationGuard>, ErrorCode> {
        let mut state = self.state.lock();
        state.role.leadership()?;
        let log = state.log.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        log.start_verification(batch, now)
            .map_err(|error| error.code())
    }

    /// Appends a producer's batch. `guard` comes from [`Partition::start_verification`]. The result
    /// says whether the acknowledgement must wait. While a leadership transfer [holds](Partition::held_until) appends,
    /// the error is NOT_LEADER_OR_FOLLOWER.
    pub fn append_records_to_leader(
        &self,
        batch: &Validated,
        guard: Option<VerificationGuard>,
        acks: Acks,
        now: TimestampMs,
    ) -> Result<PartitionAppend, Refusal> {
        self.append_records(batch, guard, acks, None, now)
    }

    /// Appends a batch with `acks=all` if the log ends at `offset`. Otherwise the error is
    /// OFFSET_OUT_OF_RANGE.
    pub fn append_records_at(
        &self,
        batch: &Validated,
        offset: Offset,
        now: TimestampMs,
    ) -> Result<PartitionAppend, Refusal> {
        self.append_records(batch, None, Acks::All, Some(offset), now)
    }

    fn append_records(
        &self,
        batch: &Validated,
        guard: Option<VerificationGuard>,
        acks: Acks,
        only_at: Option<Offset>,
        now: TimestampMs,
    ) -> Result<PartitionAppend, Refusal> {
        let mut state = self.lock_active();
        let leadership = state.role.leadership().map_err(Refusal::of)?;
        if let Some(log) = &state.log {
            check_writable(log, batch.header())?;
        }
        let acks = match leadership.admission() {
            Admission::Held => return Err(Refusal::of(ErrorCode::NotLeaderOrFollower)),
            Admission::Replicated if acks == Acks::Leader => Acks::All,
            Admission::Usual if acks == Acks::Leader && state.expects_replacement => Acks::All,
            Admission::Replicated | Admission::Usual => acks,
        };
        if acks == Acks::All && leadership.is_under_min_isr(state.min_insync_replicas()) {
            return Err(Refusal::of(ErrorCode::NotEnoughReplicas));
        }
        let (leader_epoch, led_since) = (leadership.leader_epoch, leadership.led_since);
        let log = state.log.as_mut();
        let log = log.ok_or_else(|| Refusal::of(ErrorCode::NotLeaderOrFollower))?;
        if only_at.is_some_and(|offset| offset != log.log_end_offset()) {
            return Err(Refusal::of(ErrorCode::OffsetOutOfRange));
        }
        let appended = log.append_as_leader(batch, leader_epoch, AppendOrigin::Client, guard, now);
        state.appends.note(appended.as_ref().err());
        let appended = appended.map_err(|error| {
            let message = error.for_clients();
            Refusal::new(self.refused(error), message)
        })?;
        let commits_at = appended.last_offset + 1;
        if acks == Acks::Leader
            && let Role::Leader(leadership) = &mut state.role
        {
            leadership.unreplicated_end = leadership.unreplicated_end.max(commits_at);
        }
        let signals = state.advance();
        let acknowledged = acks == Acks::None || state.reached(acks) >= commits_at;
        end_append(state, signals);
        Ok(PartitionAppend {
            first_offset: appended.first_offset,
            log_append_time: appended.log_append_time,
            log_start_offset: appended.log_start_offset,
            led_since,
            acks,
            commits_at: (!acknowledged).then_some(commits_at),
        })
    }
}

/// Methods for coordinators, which store their state in this log.
impl Partition {
    /// The first leader epoch of this broker's lead. It stays the same until another broker leads.
    pub fn led_since(&self) -> Result<LeaderEpoch, ErrorCode> {
        Ok(self.state.lock().role.leadership()?.led_since)
    }

    /// Like [`Partition::led_since`], but fails unless `leader_epoch` is the current one or −1.
    pub fn led_since_in(&self, leader_epoch: LeaderEpoch) -> Result<LeaderEpoch, ErrorCode> {
        Ok(self.state.lock().role.check_epoch(leader_epoch)?.led_since)
    }

    /// Whether there are enough in-sync replicas for [`Partition::append_built`].
    ///
    /// # Errors
    /// NOT_ENOUGH_REPLICAS; NOT_LEADER_OR_FOLLOWER.
    pub fn check_in_sync_replicas(&self, led_since: LeaderEpoch) -> Result<(), ErrorCode> {
        let state = self.state.lock();
        let leadership = state.role.lead_since(led_since)?;
        match leadership.is_under_min_isr(state.min_insync_replicas()) {
            true => Err(ErrorCode::NotEnoughReplicas),
            false => Ok(()),
        }
    }

    /// Appends a batch that a coordinator on this broker has built, if this broker is still the
    /// leader since the epoch `led_since`. Returns the new log end offset.
    ///
    /// `transaction_version` applies to transaction markers. `guard` permits transactional records.
    pub fn append_built(
        &self,
        batch: &Bytes,
        transaction_version: i16,
        guard: Option<VerificationGuard>,
        led_since: LeaderEpoch,
        now: TimestampMs,
    ) -> Result<Offset, ErrorCode> {
        let mut state = self.lock_active();
        let leadership = state.role.lead_since(led_since)?;
        let leader_epoch = leadership.leader_epoch;
        if leadership.is_under_min_isr(state.min_insync_replicas()) {
            return Err(ErrorCode::NotEnoughReplicas);
        }
        let log = state.log.as_mut().ok_or(ErrorCode::NotLeaderOrFollower)?;
        if log.config().active_mirror().is_some() && !has_bug(Bug::MirrorTransactionAborted) {
            return Err(ErrorCode::PolicyViolation);
        }
        if batch.len() > log.config().max_message_bytes.max(0) as usize {
            return Err(ErrorCode::MessageTooLarge);
        }
        let origin = AppendOrigin::Coordinator {
            transaction_version,
        };
        let appended = log.append_built(batch, leader_epoch, origin, guard, now);
        state.appends.note(appended.as_ref().err());
        let appended = appended.map_err(|e| self.refused(e))?;
        let signals = state.advance();
        raise(state, signals);
        Ok(appended.last_offset + 1)
    }
}

/// Acknowledgements.
impl Partition {
    /// Called when the flusher has made more of the log durable, or its directory has failed.
    pub(super) fn on_flushed(&self) {
        let mut state = self.state.lock();
        // The flush may have begun before the last append.
        state.flush_to_join();
        let mut signals = state.advance();
        let durable_end = state.reached(Acks::Leader);
        state.durable.reached(durable_end, &mut signals);
        if !state.is_online() {
            state.wake_all(&mut signals);
        }
        let flushes = state.flushes.take();
        raise(state, signals);
        self.report_flush(flushes);
    }

    /// The result of an [`OffsetWatch`](super::OffsetWatch), without waiting.
    #[cfg(debug_assertions)]
    pub fn is_acknowledged(
        &self,
        acks: Acks,
        led_since: LeaderEpoch,
        offset: Offset,
    ) -> Result<bool, ErrorCode> {
        self.state.lock().is_acknowledged(acks, led_since, offset)
    }

    fn refused(&self, error: AppendError) -> ErrorCode {
        let code = error.code();
        if code == ErrorCode::KafkaStorageError {
            warn!(partition = %self.name, %error, "cannot append to the log");
        }
        code
    }
}
