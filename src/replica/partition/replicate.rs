//! The leader's side of replication: reads of followers, and changes of the in-sync replicas.
//!
//! The offset that a follower confirms proves which records it has. So a read first records
//! this progress, which may move the high watermark, and then reads up to the log end offset. An offset
//! that diverges proves nothing, and neither do records that were only sent.

use std::sync::Arc;
use std::time::Duration;

use smallvec::SmallVec;

use super::Partition;
use super::durability::commits_from_disk;
use super::followers::{Followers, Offsets, Subscriber};
use super::read::{PartitionRead, ReadRequest, divergence, plan};
use super::role::Role;
use super::state::{State, raise};
use crate::fetch_subscription::{Place, Subscription};
use crate::isr_tracker::{ChangeOutcome, FollowerIdentity, LeaderOffsets, Member, Progress};
use crate::leadership_transfer::Urgency;
use crate::throttle::Marks;
use crate::waiters::{Signal, Signals};
use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset};
use klamm_base::time::Mono;
use klamm_storage::leader_epochs::EpochEnd;
use klamm_storage::{Log, ReadPlan};

/// A read of one partition for a follower's stream.
pub struct FollowerFetch<'a> {
    pub from: FollowerIdentity,
    /// The follower has confirmed the offset of `request` since the last read.
    pub is_progress: bool,
    /// `isolation` has no effect.
    pub request: ReadRequest,
    /// The read begins here, after the records that are on their way.
    pub sent_to: Offset,
    /// The follower's log start offset.
    pub log_start: Offset,
    /// Where to report the next change of the partition.
    pub subscription: &'a Arc<Subscription>,
    pub place: Place,
    pub backlog: Backlog,
    /// Consumers read from the follower.
    pub has_readers: bool,
}

/// What to do with records that a follower lacks and that the high watermark does not wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backlog {
    /// Hold them back if a throttle may apply to the follower.
    Check,
    /// Hold them back: the follower waits for its own throttle.
    Hold,
    Read,
}

/// What the throttles need to know about a follower.
#[derive(Clone, Copy, Debug)]
pub struct Restriction {
    pub marks: Marks,
    /// The read has returned no records. The subscription reports the next change.
    pub is_held: bool,
    /// Bytes that producers have appended during a reassignment, and the follower has not used yet.
    pub credit: usize,
}

pub struct FollowerRead {
    pub read: PartitionRead,
    /// There was nothing to read.
    pub is_at_end: bool,
    pub log_end: Offset,
    /// The follower may join the ISR, or take over; see [`Partition::request_isr`].
    pub isr_change_is_due: bool,
    /// `None` if no throttle can apply to the follower.
    pub restriction: Option<Restriction>,
}

/// A request to the controller for another ISR.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IsrRequest {
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: i32,
    /// The new ISR without the leader.
    pub followers: SmallVec<Member, 4>,
    /// The follower to which the leader hands over.
    pub successor: Option<BrokerId>,
}

impl Partition {
    /// Records a follower's progress, and reads up to the log end offset.
    pub fn read_for_follower(
        self: &Arc<Self>,
        fetch: &FollowerFetch<'_>,
    ) -> Result<FollowerRead, ErrorCode> {
        let FollowerFetch { from, request, .. } = fetch;
        let mut guard = self.lock_active();
        let state = &mut *guard;
        state.role.check_epoch(request.current_leader_epoch)?;
        let progress = Progress {
            offset: request.offset,
            log_start: fetch.log_start,
            sent_to: fetch.sent_to,
        };
        let purged_to = state.follower_reads_at(progress.offset, progress.sent_to);
        let (log, followers, offsets) = state.following()?;
        if !followers.tracker.has_follower(from.id) {
            // The follower may know newer metadata than this broker (KAFKA-13837).
            return Err(ErrorCode::UnknownLeaderEpoch);
        }
        followers.unsubscribe(fetch.subscription);
        let mut is_progress = fetch.is_progress;
        if progress.sent_to > progress.offset {
            // The log of the follower has grown since, so it must not be told to truncate. It learns that
            // after its last confirmation, or when it starts again.
            if !(log.log_start_offset()..=offsets.log_end).contains(&progress.sent_to) {
                return Err(ErrorCode::OffsetNotAvailable);
            }
            is_progress = is_progress && divergence(log, request) == Ok(None);
        } else if progress.offset == fetch.log_start
            && progress.offset < log.copy_start()
            && !followers.tracker.awaits(from.id, offsets.high_watermark)
        {
            // An empty replica skips the records that may leave the disks.
            return Err(ErrorCode::OffsetOutOfRange);
        } else if let Some(end) = divergence(log, request)? {
            if has_bug(Bug::DivergingProgress) {
                followers.tracker.fetched(*from, progress, offsets);
            }
            let read = self.start_follower_read(log, Some(end));
            state.is_shorter |=
                state.uncompared_end == Some(end.end_offset) && request.offset > end.end_offset;
            return Ok(FollowerRead {
                read,
                is_at_end: false,
                log_end: offsets.log_end,
                isr_change_is_due: false,
                restriction: None,
            });
        }
        let mut signals = Signals::new();
        let mut isr_change_is_due = false;
        if is_progress {
            let mut progress = progress;
            if has_bug(Bug::SentCountsAsConfirmed) {
                progress.offset = progress.sent_to;
            }
            isr_change_is_due = followers
                .tracker
                .fetched(*from, progress, offsets)
                .ok_or(ErrorCode::NotLeaderOrFollower)?;
            isr_change_is_due |= followers.is_transfer_due();
            signals = state.advance();
            signals.append(&mut state.deletions);
        }
        let (log, followers, _) = state.following()?;
        let request = &ReadRequest {
            offset: progress.sent_to,
            ..*request
        };
        let log_end = log.log_end_offset();
        let is_at_end = request.offset == log_end;
        let restriction = restriction(followers, fetch, request.offset, log.high_watermark());
        let is_held = restriction.is_some_and(|it| it.is_held);
        followers.subscribe(Subscriber {
            id: from.id,
            subscription: fetch.subscription.clone(),
            place: fetch.place,
            seen: Offsets::of(log),
            knows_of_offsets: false,
            has_readers: fetch.has_readers,
        });
        let mut read = self.start_follower_read(log, None);
        // A log that ends where this one starts has not been compared with it, and may have other records.
        if progress.offset > log.log_start_offset()
            || (followers.tracker.in_sync_with(progress.offset)).any(|id| id == from.id)
        {
            read.log_start_offset = log.followers_start();
        }
        read.purged_to = purged_to.filter(|_| !is_held);
        let bound = if is_held { request.offset } else { log_end };
        let plan = plan(log, request, bound, &read);
        raise(guard, signals);
        // The follower verifies the checksums before it appends, and reports damage to this leader.
        let plan = plan.map(|plan| plan.map(ReadPlan::without_checksums));
        let mut read = self.add_plan(read, plan, request)?;
        if !read.is_cold {
            read.take(request.isolation)?;
        }
        Ok(FollowerRead {
            read,
            is_at_end,
            log_end,
            isr_change_is_due,
            restriction,
        })
    }

    /// Charges a read at `offset` to the [credit](Restriction::credit) of a follower.
    pub fn spend_credit(&self, follower: BrokerId, offset: Offset, bytes: usize) {
        if let Ok((_, followers, _)) = self.state.lock().following()
            && let Some(marked) = followers.marked.as_mut().and_then(|it| it.get(follower))
        {
            marked.spend(offset, bytes);
        }
    }

    /// Followers follow the start of the local records.
    fn start_follower_read(
        self: &Arc<Self>,
        log: &Log,
        diverging: Option<EpochEnd>,
    ) -> PartitionRead {
        let mut read = self.start_read(log, diverging);
        read.log_start_offset = log.log_start_offset();
        read
    }

    /// Whether a change of the ISR is due without another confirmation; see [`Self::request_isr`].
    pub fn isr_change_is_due(&self) -> bool {
        let mut state = self.state.lock();
        state.offline_transfer.is_some()
            || state.following().is_ok_and(|(_, followers, offsets)| {
                followers.tracker.is_change_due(offsets) || followers.is_transfer_due()
            })
    }

    /// Checks the followers' lag, and returns the change of the ISR to request from the controller,
    /// if one is due. Every request needs a call of [`Self::isr_answered`]. `slow` has the followers with slow disks.
    pub fn request_isr(
        &self,
        now: Mono,
        max_lag: Duration,
        urgency: Urgency,
        slow: &[BrokerId],
        is_eligible: impl Fn(BrokerId, i64) -> bool,
    ) -> Option<IsrRequest> {
        let mut guard = self.state.lock();
        let state = &mut *guard;
        if let Some(request) = &state.offline_transfer {
            return Some(IsrRequest::clone(request));
        }
        let replicas = state.role.leadership().ok()?.replicas;
        let (log, followers, offsets) = state.following().ok()?;
        let (tracker, config) = (&mut followers.tracker, log.config());
        let slow = if commits_from_disk(config) { slow } else { &[] };
        tracker.set_slow(slow, config.min_insync_replicas.required(replicas));
        tracker.review(now, max_lag, offsets, is_eligible);
        let transfer = followers.transfer.as_mut();
        let successor = transfer.and_then(|it| it.advance(tracker, offsets.log_end, urgency, now));
        if successor.is_some() {
            tracker.propose_successor();
        }
        // The controller takes any request as the confirmation. The high watermark of a new leader trails what its
        // predecessor has acknowledged.
        let acknowledged = offsets.high_watermark.max(offsets.epoch_start);
        let awaits_flush = tracker.confirms_flush() && log.durable_end() < acknowledged;
        let followers = if awaits_flush {
            None
        } else {
            tracker.request(now, max_lag, offsets)
        };
        let leadership = state.role.leadership().ok()?;
        let request = followers.map(|followers| IsrRequest {
            leader_epoch: leadership.leader_epoch,
            partition_epoch: leadership.partition_epoch,
            followers,
            successor,
        });
        // A follower that no longer keeps up does not hold the high watermark.
        let signals = state.advance();
        raise(guard, signals);
        request
    }

    /// Handles the end of a request. `partition_epoch` is the one of the request; the end of a
    /// request that newer metadata has made obsolete is ignored.
    pub fn isr_answered(&self, partition_epoch: i32, outcome: ChangeOutcome) {
        let mut guard = self.state.lock();
        if let Role::Leader(leadership) = &mut guard.role
            && leadership.partition_epoch == partition_epoch
            && let Some(followers) = &mut leadership.followers
        {
            followers.tracker.answered(outcome);
            let signals = guard.advance();
            raise(guard, signals);
        }
    }

    /// For [`Bug::LateIsrResponse`]: klamm takes the ISR only from the metadata.
    #[cfg(debug_assertions)]
    pub fn overwrite_isr(&self, leader: BrokerId, replicas: &[BrokerId], isr: &[BrokerId]) {
        if let Ok((_, followers, _)) = self.state.lock().following() {
            followers.tracker.committed(leader, replicas, isr, false);
        }
    }

    /// The lowest of the start for clients and the log start offsets of the followers that count.
    pub fn low_watermark(&self, counts: impl Fn(BrokerId) -> bool) -> Result<Offset, ErrorCode> {
        let state = self.state.lock();
        let leadership = state.role.leadership()?;
        let log = state.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let own = log.partition_start();
        let stored = match &leadership.followers {
            None => own,
            Some(followers) => followers.tracker.low_watermark(own, counts),
        };
        // All replicas learn from the metadata which records are in the trash.
        Ok(stored.max(log.hidden_before()))
    }

    /// Raises the signal once, when the low watermark may have changed or this broker no longer
    /// leads.
    pub fn watch_low_watermark(&self, signal: Arc<Signal>) {
        self.state.lock().deletions.push(signal);
    }
}

fn restriction(
    followers: &mut Followers,
    fetch: &FollowerFetch<'_>,
    offset: Offset,
    high_watermark: Offset,
) -> Option<Restriction> {
    let id = fetch.from.id;
    let (marks, credit) = match followers.marked.as_mut().and_then(|it| it.get(id)) {
        Some(marked) => (marked.marks, marked.credit_at(offset)),
        None if fetch.backlog == Backlog::Hold => (Marks::default(), 0),
        None => return None,
    };
    let is_held = fetch.backlog != Backlog::Read && !followers.tracker.awaits(id, high_watermark);
    Some(Restriction {
        marks,
        is_held,
        credit,
    })
}

impl State {
    /// The parts that a leader with followers needs.
    fn following(&mut self) -> Result<(&Log, &mut Followers, LeaderOffsets), ErrorCode> {
        let Role::Leader(leadership) = &mut self.role else {
            return Err(ErrorCode::NotLeaderOrFollower);
        };
        let log = self.log.as_ref().ok_or(ErrorCode::NotLeaderOrFollower)?;
        let offsets = LeaderOffsets {
            epoch_start: leadership.epoch_start,
            high_watermark: log.high_watermark(),
            log_end: log.log_end_offset(),
        };
        // Without followers here, the sender must know newer metadata (KAFKA-13837).
        let followers = leadership
            .followers
            .as_deref_mut()
            .ok_or(ErrorCode::UnknownLeaderEpoch)?;
        Ok((log, followers, offsets))
    }
}
