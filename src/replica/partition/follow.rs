//! The follower's side of a partition: applies what the leader answered to a fetch.
//!
//! Invariants:
//! - an answer applies only while this broker follows in the epoch of the fetch and the log ends
//!   where the fetch started, so a late or repeated answer changes nothing
//! - diverging records are removed first, then records are appended, and only then the high
//!   watermark and the log start offset rise
//! - a position names only an offset that is durable here, if commits wait for the disk or the
//!   position may let this replica join the ISR
//! - an [incomplete](super::incomplete) replica does not fetch, so it never joins the ISR
//! - an in-sync replica never removes records below its high watermark, unless the leader was
//!   elected uncleanly. It stops following instead, because one of the two logs is damaged.

use std::sync::Arc;

use bytes::Bytes;
use tracing::{info, warn};

use super::Partition;
use super::role::Role;
use super::state::{State, end_append};
use crate::flushes::Flushes;
use crate::waiters::Signals;
use klamm_base::coordinator_topics;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{LeaderEpoch, NO_LEADER, NO_LEADER_EPOCH, Offset, TimestampMs};
use klamm_base::tasks::step_aside;
use klamm_storage::cleaner::LogOwner;
use klamm_storage::leader_epochs::EpochEnd;
use klamm_storage::{AppendError, Log, LogError};

/// A fetch at this offset is out of range, so the leader answers with its log start offset.
const BEFORE_START: Offset = -1;

/// Where a follower continues to fetch. The leader compares it with its own log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FetchPosition {
    /// The end of the records that the follower may confirm.
    pub offset: Offset,
    /// Higher than `offset` while further records are being flushed.
    pub log_end: Offset,
    /// The epoch of the record before `offset`; −1 without records. Epochs without records do not count: the
    /// leader may not know them (KAFKA-15608).
    pub last_epoch: LeaderEpoch,
    pub log_start: Offset,
    /// The replica is outside of the ISR.
    pub is_joining: bool,
    /// The high watermark here, if consumers wait for the next one (KIP-1166).
    pub read_to: Option<Offset>,
}

impl FetchPosition {
    pub fn awaits_flush(&self) -> bool {
        self.offset < self.log_end
    }
}

/// The leader's answer for a partition without divergence.
#[derive(Clone, Debug)]
pub struct FetchedRecords {
    /// Batches from the requested offset on. Empty if only the offsets are new.
    pub records: Bytes,
    pub high_watermark: Offset,
    pub log_start: Offset,
    /// The leader's [`Log::purged_to`], if that and its high watermark are above the requested offset.
    pub purged_to: Option<Offset>,
    /// When the records arrived at the leader, if they may be old.
    pub arrival: Option<TimestampMs>,
}

/// Why an answer was not applied.
#[derive(Debug, thiserror::Error)]
pub enum FollowError {
    /// Not an error: the next fetch starts at the current position.
    #[error("the log or its leader has changed since the fetch")]
    Outdated,
    #[error("the answer of the leader is unusable: {0}")]
    Unusable(&'static str),
    #[error(
        "the leader lacks committed records: its log diverges at offset {diverges_at}, but this replica has committed records up to offset {high_watermark}. \
         The replica stopped following and keeps its records. Compare both logs; after a restart of this broker, the replica copies the leader's log"
    )]
    LacksCommitted {
        diverges_at: Offset,
        high_watermark: Offset,
    },
    #[error(transparent)]
    Append(#[from] AppendError),
    #[error(transparent)]
    Log(#[from] LogError),
}

impl FollowError {
    /// Whether a later attempt in the same leader epoch cannot succeed either.
    pub fn is_final(&self) -> bool {
        matches!(
            self,
            FollowError::LacksCommitted { .. }
                | FollowError::Append(AppendError::Offline(_) | AppendError::Closed)
                | FollowError::Log(LogError::Offline(_))
        )
    }
}

impl Partition {
    /// Where to fetch next; `None` if this broker does not follow in this epoch. If the position
    /// [awaits a flush](FetchPosition::awaits_flush), `flushes` gets this partition when it may have changed.
    pub fn fetch_position(
        &self,
        leader_epoch: LeaderEpoch,
        flushes: &Arc<Flushes>,
    ) -> Option<FetchPosition> {
        let mut state = self.state.lock();
        let recovering = matches!(
            state.role,
            Role::Follower {
                recovering: true,
                ..
            }
        );
        // An unclean election decides which log is right.
        state.is_stranded &= !recovering;
        if state.is_stranded {
            return None;
        }
        let (doubts_log_start, has_readers) =
            (state.doubts_log_start, state.appends_with_readers > 0);
        let is_joining = state.is_joining;
        let awaits_flush = state.awaits_flush() && !has_bug(Bug::UnflushedConfirmation);
        if awaits_flush {
            state.flushes = Some(flushes.clone());
        }
        let log = state.followed(leader_epoch).ok()?;
        log.check_online().ok()?;
        if doubts_log_start {
            return Some(FetchPosition {
                offset: BEFORE_START,
                last_epoch: NO_LEADER_EPOCH,
                log_start: log.log_start_offset(),
                log_end: BEFORE_START,
                is_joining,
                read_to: None,
            });
        }
        let (log_start, log_end) = (log.log_start_offset(), log.log_end_offset());
        let offset = match awaits_flush {
            true => log.durable_end().max(log_start),
            false => log_end,
        };
        let last_epoch = (offset > log_start)
            .then(|| log.epoch_for_offset(offset - 1))
            .flatten();
        Some(FetchPosition {
            offset,
            last_epoch: last_epoch.unwrap_or(NO_LEADER_EPOCH),
            log_start,
            log_end,
            is_joining,
            read_to: has_readers.then(|| log.high_watermark()),
        })
    }

    /// Call it without the lock.
    pub(super) fn report_flush(&self, flushes: Option<Arc<Flushes>>) {
        if let Some(flushes) = flushes {
            flushes.add((self.topic_id, self.name.partition));
        }
    }

    /// Appends the records that were fetched from `offset` on, and takes over the leader's high
    /// watermark and log start offset.
    pub fn append_as_follower(
        &self,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        fetched: &FetchedRecords,
        now: TimestampMs,
    ) -> Result<(), FollowError> {
        let mut state = self.lock_active();
        state.followed_at(leader_epoch, offset)?;
        state.uncompared_end = None;
        // The high watermark passes no member of the ISR.
        state.is_joining |= fetched.high_watermark > offset;
        state.leader_high_watermark = state.leader_high_watermark.max(fetched.high_watermark);
        if !state.check_copy(fetched, now)? {
            return Ok(());
        }
        let (is_joining, is_moving) = (state.is_joining, state.is_moving_here);
        let is_catching_up = state.is_catching_up(offset);
        let log = state.followed_at(leader_epoch, offset)?;
        log.set_catching_up(is_catching_up);
        let appended = match fetched.records.is_empty() {
            true => Ok(()),
            false => self.append_fetched(log, fetched, leader_epoch, is_moving, now),
        };
        // Also after a failed append: deleting records is what frees a full disk.
        let end = log.log_end_offset();
        log.maybe_increment_high_watermark(fetched.high_watermark.min(end));
        let mut deleted =
            log.maybe_increment_log_start_offset(fetched.log_start.min(log.high_watermark()));
        if is_joining && offset == fetched.log_start && matches!(deleted, Ok(true)) {
            // The first batch of the copy has deleted records, and the metadata may not know that.
            deleted = step_aside(|| log.store_log_start_offset()).map(|()| true);
        }
        state.flush_to_join();
        state.has_refused |= appended.is_err();
        match &appended {
            Ok(()) if end > offset => state.appends.note(None),
            Err(FollowError::Append(error)) => state.appends.note(Some(error)),
            _ => {}
        }
        let signals = state.followed_to(fetched);
        end_append(state, signals);
        deleted?;
        appended
    }

    fn append_fetched(
        &self,
        log: &mut Log,
        fetched: &FetchedRecords,
        leader_epoch: LeaderEpoch,
        is_moving: bool,
        now: TimestampMs,
    ) -> Result<(), FollowError> {
        let (records, arrival) = (&fetched.records, fetched.arrival.unwrap_or(now));
        let check_room = if is_moving || log.config().active_mirror().is_some() {
            Log::check_room_in_background
        } else {
            Log::check_room
        };
        if coordinator_topics::content(&self.name.topic).is_none()
            && let Err(no_room) = check_room(log, records.len())
        {
            let markers = log.part_for_reserve(records);
            if markers.len() < records.len() {
                if !markers.is_empty() {
                    append(log, &markers, leader_epoch, arrival, now)?;
                }
                return Err(no_room.into());
            }
        }
        append(log, records, leader_epoch, arrival, now)
    }

    /// Removes the records that the leader does not have. `diverging` is the end of the leader's
    /// largest epoch up to that of the last record here. If this log does not know that epoch, the
    /// next fetch finds the rest (KIP-279).
    pub fn truncate_as_follower(
        &self,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        diverging: EpochEnd,
        now: TimestampMs,
    ) -> Result<(), FollowError> {
        let mut state = self.state.lock();
        let log = state.followed_at(leader_epoch, offset)?;
        let target = match log.last_offset_for_leader_epoch(diverging.epoch) {
            Some(own) if own.epoch == diverging.epoch => own.end_offset.min(diverging.end_offset),
            Some(own) => own.end_offset,
            None => diverging.end_offset,
        };
        if target < 0 || target >= log.log_end_offset() {
            return Err(FollowError::Unusable(
                "it reports a divergence where the logs agree",
            ));
        }
        self.give_up_committed(&mut state, target)?;
        let log = state.followed_at(leader_epoch, offset)?;
        let truncated = log.truncate_to(target, now);
        if let Some(incomplete) = log.incomplete() {
            self.suspect(incomplete.offset);
        }
        truncated?;
        Ok(())
    }

    /// Empties the log and starts it at the leader's log start offset, because the leader no longer
    /// has the requested offset, or need not copy it. `producers` are those of earlier records in the bucket.
    pub fn restart_as_follower_at(
        &self,
        leader_epoch: LeaderEpoch,
        offset: Offset,
        leader_log_start: Offset,
        producers: &[u8],
        now: TimestampMs,
    ) -> Result<(), FollowError> {
        let mut state = self.state.lock();
        let log = state.followed(leader_epoch)?;
        if !producers.is_empty()
            && (offset != BEFORE_START || leader_log_start < log.log_start_offset())
        {
            log.store_released_producers(leader_log_start, producers);
        }
        if offset == BEFORE_START {
            return state.compare_log_start(leader_epoch, leader_log_start, now);
        }
        let log = state.followed_at(leader_epoch, offset)?;
        let is_there = log.log_start_offset() == offset && leader_log_start == offset;
        if leader_log_start < 0 || is_there {
            return Err(FollowError::Unusable(
                "it rejects the offset at which its log starts",
            ));
        }
        self.give_up_committed(&mut state, leader_log_start)?;
        let log = state.followed_at(leader_epoch, offset)?;
        let restarted = log.truncate_fully_and_start_at(leader_log_start, now);
        if matches!(restarted, Err(LogError::Refused { .. })) && offset <= leader_log_start {
            // The leader has deleted all these records. Retention can now free their space.
            log.maybe_increment_high_watermark(offset);
            log.maybe_increment_log_start_offset(offset)?;
        }
        restarted?;
        info!(partition = %self.name, from = offset, to = leader_log_start, "the leader no longer has the next records; copying its log from the start");
        Ok(())
    }

    /// Checks whether committed records from `target` on may be removed.
    fn give_up_committed(&self, state: &mut State, target: Offset) -> Result<(), FollowError> {
        let high_watermark = state.log.as_ref().map_or(0, Log::high_watermark);
        if target >= high_watermark {
            return Ok(());
        }
        if let Role::Follower { in_sync: true, .. } = state.role {
            state.is_stranded = true;
            return Err(FollowError::LacksCommitted {
                diverges_at: target,
                high_watermark,
            });
        }
        warn!(partition = %self.name, from = target, to = high_watermark, "removing committed records that the leader does not have, after an unclean election");
        Ok(())
    }
}

impl State {
    /// On a follower, after an answer was applied. Returns the signals of consumers that have new
    /// records.
    fn followed_to(&mut self, fetched: &FetchedRecords) -> Signals {
        let mut signals = Signals::new();
        let Some(log) = &self.log else { return signals };
        self.is_high_watermark_confirmed |= log.high_watermark() <= fetched.high_watermark;
        if !fetched.records.is_empty() {
            self.appends_with_readers = self.appends_with_readers.saturating_sub(1);
        }
        self.readable.reached(log.high_watermark(), &mut signals);
        if !self.stable.is_empty() {
            self.stable.reached(log.last_stable_offset(), &mut signals);
        }
        signals
    }

    /// On a follower, before it appends records from a part of the log in which the leader has removed
    /// tombstones or markers. Earlier records here may need them, unless they were copied from the same
    /// state of the leader's log. Otherwise empties the log, and returns false.
    fn check_copy(
        &mut self,
        fetched: &FetchedRecords,
        now: TimestampMs,
    ) -> Result<bool, FollowError> {
        let (Some(purged_to), Some(log)) = (fetched.purged_to, &mut self.log) else {
            return Ok(true);
        };
        let Role::Follower {
            leader, in_sync, ..
        } = self.role
        else {
            return Err(FollowError::Outdated);
        };
        let source = Some((leader, purged_to));
        if self.copy_source != source && log.log_start_offset() < log.log_end_offset() {
            if in_sync {
                return Err(FollowError::Unusable(
                    "it treats an in-sync replica as incomplete",
                ));
            }
            info!(partition = %log.partition(), end = log.log_end_offset(), purged_to, "the leader has removed tombstones or markers that this replica lacks; copying its log from the start");
            log.truncate_fully_and_start_at(fetched.log_start.max(0), now)?;
            return Ok(false);
        }
        step_aside(|| log.raise_purged_to(purged_to))?;
        self.copy_source = source;
        Ok(true)
    }

    /// Ends the [doubt](State::doubts_log_start) about the log start offset.
    fn compare_log_start(
        &mut self,
        leader_epoch: LeaderEpoch,
        leader_log_start: Offset,
        now: TimestampMs,
    ) -> Result<(), FollowError> {
        let doubts_log_start = self.doubts_log_start;
        let log = self.followed(leader_epoch)?;
        let start = log.log_start_offset();
        if doubts_log_start && (0..start).contains(&leader_log_start) {
            warn!(partition = %log.partition(), start, leader_log_start, "this replica has lost its first records; copying the leader's log from the start");
            log.truncate_fully_and_start_at(leader_log_start, now)?;
        }
        self.doubts_log_start = false;
        Ok(())
    }

    /// The log, if this broker follows a leader in this epoch.
    fn followed(&mut self, epoch: LeaderEpoch) -> Result<&mut Log, FollowError> {
        match (&self.role, &mut self.log) {
            (
                Role::Follower {
                    leader,
                    leader_epoch,
                    ..
                },
                Some(log),
            ) if *leader != NO_LEADER && *leader_epoch == epoch && log.incomplete().is_none() => {
                Ok(log)
            }
            _ => Err(FollowError::Outdated),
        }
    }

    /// The same, if the log still ends at `offset`.
    fn followed_at(&mut self, epoch: LeaderEpoch, offset: Offset) -> Result<&mut Log, FollowError> {
        let log = match has_bug(Bug::UncheckedFollowerEpoch) {
            true => self.log.as_mut().ok_or(FollowError::Outdated)?,
            false => self.followed(epoch)?,
        };
        if log.log_end_offset() == offset || has_bug(Bug::GapInStream) {
            Ok(log)
        } else {
            Err(FollowError::Outdated)
        }
    }
}

fn append(
    log: &mut Log,
    records: &Bytes,
    leader_epoch: LeaderEpoch,
    arrival: TimestampMs,
    now: TimestampMs,
) -> Result<(), FollowError> {
    let appended = match log.append_backlog(records, leader_epoch, arrival, now) {
        // The leader's log starts in the middle of a batch, and so does this empty one. The batch
        // keeps its offsets, so this log must start before it.
        Err(AppendError::UnexpectedOffset {
            first_offset,
            last_offset,
            log_end_offset,
        }) if log.log_start_offset() == log_end_offset
            && (0..log_end_offset).contains(&first_offset)
            && last_offset >= log_end_offset =>
        {
            log.truncate_fully_and_start_at(first_offset, now)?;
            log.append_backlog(records, leader_epoch, arrival, now)?
        }
        appended => appended?,
    };
    match appended {
        Some(_) => Ok(()),
        None => Err(FollowError::Unusable(
            "it contains no complete batch of the followed epoch",
        )),
    }
}
