//! The state behind a partition's lock: its log, its role and the waiting requests.
//!
//! Waiting requests are woken after the lock is released, so they never run under it.

use std::ops::Range;
use std::sync::Arc;

use super::IsrRequest;
use super::lock::Locked;
use super::role::Role;
use crate::flushes::Flushes;
use crate::progress::Appends;
use crate::waiters::{OffsetWaiters, Signals};
use klamm_base::ErrorCode;
use klamm_base::config::replicas::MinIsr;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset};
use klamm_base::metadata::{PartitionRegistration, Replicas};
use klamm_storage::Log;

/// The acknowledgement that a producer requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acks {
    /// 0: no acknowledgement.
    None,
    /// 1: by the leader.
    Leader,
    /// −1: by all in-sync replicas.
    All,
}

pub(super) struct State {
    /// `None` after the log was deleted or closed, or if it is unavailable. This broker is not the
    /// leader then.
    pub(super) log: Option<Log>,
    pub(super) role: Role,
    /// The brokers with the other replicas.
    pub(super) others: Replicas,
    /// The leader and its [`Log::purged_to`] when this follower began to copy the log from its start.
    pub(super) copy_source: Option<(BrokerId, Offset)>,
    /// Produce requests, by the high watermark for which they wait.
    pub(super) committed: OffsetWaiters,
    /// Produce requests with `acks=1`, by the durable end for which they wait.
    pub(super) durable: OffsetWaiters,
    /// See [`flushes_acks_1`](super::durability::flushes_acks_1).
    pub(super) flushes_acks_1: bool,
    /// See [`Partition::expect_replacement`](super::Partition::expect_replacement).
    pub(super) expects_replacement: bool,
    /// The fetcher that waits for the next flush of this follower.
    pub(super) flushes: Option<Arc<Flushes>>,
    /// Fetch requests, by the high watermark or last stable offset for which they wait.
    pub(super) readable: OffsetWaiters,
    pub(super) stable: OffsetWaiters,

    /// DeleteRecords requests that wait for the followers.
    pub(super) deletions: Signals,
    /// This follower has stopped, because its leader lacks committed records.
    pub(super) is_stranded: bool,
    /// This follower has failed to append since its last report to the controller.
    pub(super) has_refused: bool,
    /// The results of appends since the last observation.
    pub(super) appends: Appends,
    /// The log end offset that the start found after a crash, until this replica follows a leader.
    pub(super) uncompared_end: Option<Offset>,
    /// A follower has shown a log that continues after `uncompared_end`.
    pub(super) is_shorter: bool,
    /// The last attempt to repair damage has failed.
    pub(super) repair_has_failed: bool,
    /// Recovery found that the first segments of this log may be gone. The log must not
    /// keep a later start than the leader's: as the next leader, it would delete records everywhere.
    pub(super) doubts_log_start: bool,
    /// A leader has reported this high watermark or a higher one. The one from the checkpoint may be
    /// older than a truncation, and cover records that are not committed.
    pub(super) is_high_watermark_confirmed: bool,
    /// Above 0 while consumers read from this follower. Each append lowers it.
    pub(super) appends_with_readers: u8,
    /// This follower is outside of the ISR, so its next fetch may let it join.
    pub(super) is_joining: bool,
    /// A move adds this replica, and no producer waits for it yet.
    pub(super) is_moving_here: bool,
    /// The partition epoch of the applied metadata.
    pub(super) partition_epoch: i32,
    /// The highest high watermark that the leader of this epoch has reported.
    pub(super) leader_high_watermark: Offset,
    /// The source of this mirror has deleted the records below it, and the metadata may not say so yet.
    pub(super) source_start: Offset,
    /// This broker is asked to hand over a lead that it cannot serve.
    pub(super) offline_transfer: Option<Box<IsrRequest>>,
    /// Offsets of the last lead that its successor had not confirmed.
    pub(super) left_behind: Option<Box<Range<Offset>>>,
}

impl State {
    pub(super) fn new(log: Option<Log>, role: Role) -> Self {
        Self {
            doubts_log_start: log.as_ref().is_some_and(Log::may_lack_start),
            is_high_watermark_confirmed: log.as_ref().is_some_and(|log| log.log_end_offset() == 0),
            appends_with_readers: 0,
            is_joining: false,
            is_moving_here: false,
            partition_epoch: -1,
            leader_high_watermark: 0,
            source_start: 0,
            offline_transfer: None,
            left_behind: None,
            log,
            role,
            others: Replicas::new(),
            copy_source: None,
            committed: OffsetWaiters::default(),
            durable: OffsetWaiters::default(),
            flushes_acks_1: false,
            expects_replacement: false,
            flushes: None,
            readable: OffsetWaiters::default(),
            stable: OffsetWaiters::default(),
            deletions: Signals::new(),
            is_stranded: false,
            has_refused: false,
            appends: Appends::default(),
            uncompared_end: None,
            is_shorter: false,
            repair_has_failed: false,
        }
    }

    pub(super) fn min_insync_replicas(&self) -> MinIsr {
        self.log
            .as_ref()
            .map_or(MinIsr::Set(1), |log| log.config().min_insync_replicas)
    }

    /// The offset up to which records are acknowledged: the high watermark, or the end of this
    /// broker's log or of its durable part.
    pub(super) fn reached(&self, acks: Acks) -> Offset {
        let Some(log) = &self.log else { return 0 };
        match acks {
            Acks::All if !has_bug(Bug::EarlyAcknowledgement) => log.high_watermark(),
            Acks::Leader | Acks::None if !self.flushes_acks_1 => log.log_end_offset(),
            // The durable end moves just before the high watermark, and a client may read its record at once.
            Acks::Leader if matches!(&self.role, Role::Leader(it) if it.followers.is_none()) => {
                log.high_watermark()
            }
            _ => own_progress(log),
        }
    }

    /// Whether all records before `offset` are acknowledged, if this broker has led without a break
    /// since the epoch `led_since`.
    pub(super) fn is_acknowledged(
        &self,
        acks: Acks,
        led_since: LeaderEpoch,
        offset: Offset,
    ) -> Result<bool, ErrorCode> {
        let leadership = self.role.lead_since(led_since)?;
        if self.reached(acks) < offset {
            return if self.is_online() {
                Ok(false)
            } else {
                Err(ErrorCode::KafkaStorageError)
            };
        }
        match acks == Acks::All && leadership.is_under_min_isr(self.min_insync_replicas()) {
            true => Err(ErrorCode::NotEnoughReplicasAfterAppend),
            false => Ok(true),
        }
    }

    /// Applies whether this replica is in the ISR. Call it before the role changes.
    pub(super) fn follow_membership(
        &mut self,
        own: BrokerId,
        registration: &PartitionRegistration,
    ) {
        // An answer of the leader may be newer than the metadata.
        self.is_joining &= self.partition_epoch == registration.partition_epoch;
        self.is_joining |= registration.has_leader() && !registration.isr.contains(&own);
        self.is_moving_here =
            registration.adding().contains(&own) && !registration.isr.contains(&own);
        self.partition_epoch = registration.partition_epoch;
        if self.role.leader_epoch() != registration.leader_epoch {
            self.leader_high_watermark = 0;
        }
    }

    /// Whether this follower is outside of the ISR and lacks committed records. Its confirmations cannot let it
    /// join, so it copies at full speed and takes no part in the group commit.
    pub(super) fn is_catching_up(&self, log_end: Offset) -> bool {
        self.is_joining && log_end < self.leader_high_watermark
    }

    /// Whether this follower has records that it may confirm only after a flush.
    pub(super) fn awaits_flush(&self) -> bool {
        self.log.as_ref().is_some_and(|log| {
            let end = log.log_end_offset();
            let may_join = self.is_joining && !has_bug(Bug::UnsyncedNewReplica);
            (log.flush_on_ack() || may_join) && !self.is_catching_up(end) && log.durable_end() < end
        })
    }

    /// Requests the flush that a follower outside of the ISR waits for. Its appends do not.
    pub(super) fn flush_to_join(&self) {
        if self.is_joining
            && self.awaits_flush()
            && let Some(log) = self.log.as_ref().filter(|_| self.is_online())
        {
            log.request_flush();
        }
    }

    pub(super) fn is_online(&self) -> bool {
        self.log
            .as_ref()
            .is_some_and(|log| log.check_online().is_ok())
    }

    /// Advances the high watermark to the offset that all in-sync replicas have, and tells the
    /// followers' fetches what is new. Collects the signals of requests that waited for it.
    pub(super) fn advance(&mut self) -> Signals {
        // Every change of a leader's state ends here.
        self.assert_transfer();
        let mut signals = Signals::new();
        let (Role::Leader(leadership), Some(log)) = (&mut self.role, &mut self.log) else {
            return signals;
        };
        let own = own_progress(log);
        // Below min.insync.replicas, nothing new becomes visible (KIP-966).
        let is_below = leadership.followers.is_some()
            && leadership.is_under_min_isr(log.config().min_insync_replicas);
        let moved = match &mut leadership.followers {
            None => log.maybe_increment_high_watermark(own),
            Some(followers) => {
                let bound = followers.tracker.high_watermark_bound(own);
                let moved = !is_below && log.maybe_increment_high_watermark(bound);
                followers.notify(log, &mut signals);
                moved
            }
        };
        let high_watermark = log.high_watermark();
        debug_assert!(
            high_watermark >= leadership.high_watermark,
            "the high watermark never decreases within a lead"
        );
        leadership.high_watermark = high_watermark;
        if !moved {
            return signals;
        }
        debug_assert!(
            high_watermark <= own,
            "the leader has stored every committed record"
        );
        debug_assert!(
            leadership.followers.as_ref().is_none_or(|followers| {
                followers.tracker.members_have(high_watermark) || has_bug(Bug::IgnoredProposal)
            }),
            "every member of the ISR has every committed record"
        );
        let last_stable_offset = log.last_stable_offset();
        self.committed.reached(high_watermark, &mut signals);
        self.readable.reached(high_watermark, &mut signals);
        self.stable.reached(last_stable_offset, &mut signals);
        signals
    }

    /// All waiting requests check again, and find that this broker is not the leader.
    pub(super) fn wake_all(&mut self, signals: &mut Signals) {
        self.committed.all(signals);
        self.durable.all(signals);
        self.readable.all(signals);
        self.stable.all(signals);
        signals.append(&mut self.deletions);
    }
}

/// The end of the records that may be committed, as far as this broker is concerned.
pub(super) fn own_progress(log: &Log) -> Offset {
    if log.flush_on_ack() {
        log.durable_end()
    } else {
        log.log_end_offset()
    }
}

/// Releases the lock, then raises the signals.
pub(super) fn raise(state: Locked<'_, State>, signals: Signals) {
    drop(state);
    for signal in signals {
        signal.raise();
    }
}

/// Like [`raise`]. Then waits if the disk is too far behind the appends.
pub(super) fn end_append(mut state: Locked<'_, State>, signals: Signals) {
    let backlog = state.log.as_mut().and_then(Log::take_backlog);
    raise(state, signals);
    if let Some(log) = backlog {
        log.wait_for_write_back();
    }
}
