//! The followers of a partition from the view of its leader: how far each one has copied the log, how
//! far the high watermark may advance, and which change of the in-sync replicas (ISR) to request.
//! Pure.
//!
//! Invariants:
//! - the high watermark advances only to an offset that every member of the committed ISR and of the
//!   requested one has: a member counts from the moment it is proposed until its removal is committed
//!   (KIP-497). The partition asserts it at every advance
//! - at most one change is requested at a time. Only newer metadata, or a response that says that
//!   nothing was changed, end it (test `proposed_member_counts_until_the_change_has_an_outcome`)
//! - a follower may join only after it has reached the high watermark and the offset at which this
//!   leader took over, so it holds every committed record. [`IsrTracker::request`] asserts it
//! - a follower that lacks records joins only after it has copied some. The high watermark alone proves
//!   nothing, because it does not move below `min.insync.replicas` (test `follower_that_copies_nothing_does_not_join_again`)
//!
//! [`IsrTracker::assert_invariants`] checks the consistency of the state after every change.
//!
//! A confirmation in a stream counts as a fetch at its offset. Lag is measured without any work
//! for idle partitions: [`IsrTracker::review`] runs regularly, remembers the log end offset that a
//! follower has not reached, and compares later.

use std::time::Duration;

use smallvec::SmallVec;

use klamm_base::ErrorCode;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::metadata::MetadataImage;
use klamm_base::time::Mono;

/// The broker epoch of a follower that has not fetched yet. AlterPartition does not check it.
pub(crate) const UNKNOWN_EPOCH: i64 = -1;
/// The offset of a follower that has not fetched yet.
const UNKNOWN_OFFSET: Offset = -1;
/// A follower that has caught up still keeps up for this many fetches. It flushes before it joins,
/// and would never join if the high watermark moved on after each flush.
const GRACE_FETCHES: u8 = 64;

/// A member of an ISR with its broker epoch (KIP-903).
pub type Member = (BrokerId, i64);

/// The follower that sends a fetch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FollowerIdentity {
    pub id: BrokerId,
    pub broker_epoch: i64,
    /// Whether the metadata permits it in an ISR: registered with this epoch, not fenced and not
    /// shutting down.
    pub is_eligible: bool,
}

impl FollowerIdentity {
    /// Fails if the follower has restarted since it sent the fetch: its log may be shorter now
    /// (KIP-903).
    pub fn of(image: &MetadataImage, id: BrokerId, broker_epoch: i64) -> Result<Self, ErrorCode> {
        let registered = image.broker(id);
        if registered.is_some_and(|broker| broker.epoch > broker_epoch) {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        Ok(Self {
            id,
            broker_epoch,
            is_eligible: registered.is_some_and(|b| b.epoch == broker_epoch && b.is_active()),
        })
    }
}

/// What a follower has confirmed or fetched.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    /// It has the records before this offset.
    pub offset: Offset,
    pub log_start: Offset,
    /// The records before this offset are on their way to it.
    pub sent_to: Offset,
}

/// The leader's own offsets.
#[derive(Clone, Copy, Debug)]
pub struct LeaderOffsets {
    /// Log end offset at the election of this leader.
    pub epoch_start: Offset,
    pub high_watermark: Offset,
    pub log_end: Offset,
}

/// A follower, as the [watch of progress](crate::progress) sees it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct FollowerView {
    pub id: BrokerId,
    /// Negative until it has fetched in this lead.
    pub log_end: Offset,
    pub in_sync: bool,
    /// The high watermark waits for it.
    pub is_awaited: bool,
    /// `log_end` has changed since the last view.
    pub has_moved: bool,
    /// How often it has asked again for the records at `log_end`.
    pub retries: u8,
}

/// The default has no followers; [`IsrTracker::committed`] adds them.
#[derive(Clone, Debug, Default)]
pub struct IsrTracker {
    followers: SmallVec<Follower, 2>,
    change: Option<Change>,
    /// Set by an unclean election until a change of the ISR tells the controller that the leader has
    /// recovered.
    recovering: bool,
    /// See [`Self::confirm_flush`].
    confirms_flush: bool,
    /// See [`Self::propose_successor`].
    proposes_successor: bool,
    /// The in-sync followers that must remain if a slow one is left out.
    needed_followers: usize,
}

#[derive(Clone, Debug)]
struct Follower {
    id: BrokerId,
    broker_epoch: i64,
    /// In the committed ISR.
    in_sync: bool,
    log_start: Offset,
    log_end: Offset,
    /// The leader's log end offset at the last fetch. It stays while the records before it are on their
    /// way in a stream.
    leader_end: Offset,
    /// The records that the follower lacked then.
    lag: i64,
    /// A recent fetch reached the log end offset, or the one at the fetch before it. The high
    /// watermark waits for such a follower, or it could never join while producers write.
    keeps_up: bool,
    /// The number of fetches since that one.
    fetches_behind: u8,
    is_eligible: bool,
    /// A log end offset that the follower has not reached, and when it was seen.
    behind: Option<(Offset, Mono)>,
    /// It has copied records, or has had all of them, since it left the ISR.
    has_copied: bool,
    /// See [`IsrTracker::expel`].
    is_expelled: bool,
    /// See [`IsrTracker::set_slow`].
    delays_writes: bool,
    /// It delays writes, and the ISR is large enough without it.
    is_left_out: bool,
    /// For [`FollowerView`].
    has_moved: bool,
    retries: u8,
}

/// A requested ISR without the leader.
#[derive(Clone, Debug)]
struct Change {
    /// With the broker epochs in which the members have caught up. A repeated request keeps them: a
    /// follower that has restarted since may have lost records.
    members: SmallVec<Member, 4>,
    /// The request has no response yet.
    in_flight: bool,
}

impl Change {
    fn includes(&self, id: BrokerId) -> bool {
        self.members.iter().any(|(member, _)| *member == id)
    }
}

/// How a request for a change ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeOutcome {
    /// The controller has changed nothing, and the ISR is as requested.
    Unchanged,
    /// The controller has definitely refused (INELIGIBLE_REPLICA, OPERATION_NOT_ATTEMPTED).
    Refused,
    /// The change may have been committed: newer metadata will tell. Until then, the same request
    /// may be repeated, because it applies to one partition epoch only.
    Unknown,
}

impl IsrTracker {
    fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        for (index, follower) in self.followers.iter().enumerate() {
            assert!(
                self.followers[..index]
                    .iter()
                    .all(|it| it.id != follower.id),
                "each follower is tracked once: {self:?}"
            );
            assert!(
                follower.in_sync || !follower.is_expelled,
                "only a member of the ISR is expelled: {self:?}"
            );
            assert!(
                !follower.keeps_up || follower.broker_epoch != UNKNOWN_EPOCH,
                "only a follower that has confirmed an offset keeps up: {self:?}"
            );
        }
        for (id, broker_epoch) in self.change.iter().flat_map(|change| &change.members) {
            let follower = self.followers.iter().find(|it| it.id == *id);
            let follower = follower.expect("each requested member is a follower");
            assert!(
                *broker_epoch <= follower.broker_epoch
                    && (follower.in_sync || *broker_epoch != UNKNOWN_EPOCH),
                "a follower joins with the broker epoch in which it has caught up: {self:?}"
            );
        }
    }

    /// Applies newer metadata of the partition. Known followers keep their progress.
    pub fn committed(
        &mut self,
        leader: BrokerId,
        replicas: &[BrokerId],
        isr: &[BrokerId],
        recovering: bool,
    ) {
        let known = std::mem::take(&mut self.followers);
        let followers = replicas.iter().filter(|id| **id != leader).map(|id| {
            let in_sync = isr.contains(id);
            match known.iter().find(|follower| follower.id == *id) {
                // A follower that left the ISR must show again that it keeps up.
                Some(follower) if follower.in_sync && !in_sync => Follower {
                    in_sync,
                    keeps_up: false,
                    has_copied: false,
                    is_expelled: false,
                    leader_end: Offset::MAX,
                    ..follower.clone()
                },
                Some(follower) => Follower {
                    in_sync,
                    ..follower.clone()
                },
                None => Follower::new(*id, in_sync),
            }
        });
        self.followers = followers.collect();
        self.change = None;
        self.recovering = recovering;
        self.proposes_successor = false;
        self.confirms_flush = false;
        self.leave_out_slow();
        self.assert_invariants();
    }

    /// Names the followers whose disks are much slower than the others. They stay out of the ISR as long as it
    /// has `min_isr` members without them, and at least two.
    pub(crate) fn set_slow(&mut self, slow: &[BrokerId], min_isr: usize) {
        for follower in &mut self.followers {
            follower.delays_writes = slow.contains(&follower.id);
        }
        self.needed_followers = min_isr.max(2) - 1;
        self.leave_out_slow();
    }

    fn leave_out_slow(&mut self) {
        let is_prompt = |f: &&Follower| f.in_sync && !f.delays_writes && !f.is_expelled;
        let has_enough = self.followers.iter().filter(is_prompt).count() >= self.needed_followers;
        for follower in &mut self.followers {
            follower.is_left_out = follower.delays_writes && has_enough;
        }
    }

    /// Makes a request due, even without a change. It tells the controller that the leader has all
    /// committed records on its disk, so that a reassignment may drop replicas. Call it after
    /// [`Self::committed`].
    pub fn confirm_flush(&mut self) {
        self.confirms_flush = true;
    }

    pub fn confirms_flush(&self) -> bool {
        self.confirms_flush
    }

    /// Forgets the progress of followers outside of the ISR. Call it after [`Self::committed`] in a
    /// new leader epoch: such a replica may have been removed and added again, empty, between two
    /// states of the metadata that this leader has seen. All followers fetch again in the new epoch.
    pub fn begin_epoch(&mut self) {
        for follower in self.followers.iter_mut().filter(|f| !f.in_sync) {
            *follower = Follower {
                broker_epoch: follower.broker_epoch,
                ..Follower::new(follower.id, false)
            };
        }
        self.assert_invariants();
    }

    /// Whether the broker has a replica that follows.
    pub fn has_follower(&self, id: BrokerId) -> bool {
        self.followers.iter().any(|follower| follower.id == id)
    }

    /// Whether the high watermark waits for the follower, or will without another fetch. A throttle
    /// on such a follower would delay producers.
    pub fn awaits(&self, id: BrokerId, high_watermark: Offset) -> bool {
        let mut followers = self.followers.iter();
        followers.any(|f| f.id == id && (f.in_sync || f.keeps_up || f.log_end >= high_watermark))
    }

    /// The in-sync followers whose logs contain `offset` or end there.
    pub fn in_sync_with(&self, offset: Offset) -> impl Iterator<Item = BrokerId> {
        let has_it = move |f: &&Follower| f.in_sync && (f.log_start..=f.log_end).contains(&offset);
        self.followers.iter().filter(has_it).map(|f| f.id)
    }

    /// The confirmed log end offset of an in-sync follower; negative if it is unknown.
    pub(crate) fn in_sync_end(&self, id: BrokerId) -> Option<Offset> {
        let follower = self.followers.iter().find(|f| f.id == id && f.in_sync)?;
        Some(follower.log_end)
    }

    /// The in-sync follower that has confirmed the most.
    pub(crate) fn most_complete(&self) -> Option<BrokerId> {
        let in_sync = self.followers.iter().filter(|f| f.in_sync);
        in_sync.rev().max_by_key(|f| f.log_end).map(|f| f.id)
    }

    /// The highest log end offset that this follower has confirmed, or with `None` any follower.
    pub(crate) fn copied_to(&self, id: Option<BrokerId>) -> Offset {
        let chosen = self
            .followers
            .iter()
            .filter(|f| id.is_none_or(|id| f.id == id));
        chosen.map(|f| f.log_end).max().unwrap_or(UNKNOWN_OFFSET)
    }

    /// Makes a request due, even without a change of the ISR. It proposes a successor.
    pub(crate) fn propose_successor(&mut self) {
        self.proposes_successor = true;
    }

    /// Records a fetch that does not diverge from the leader's log. Returns `None` if the fetch comes
    /// from an earlier run of the follower, otherwise whether a change of the ISR is due.
    pub fn fetched(
        &mut self,
        from: FollowerIdentity,
        progress: Progress,
        leader: LeaderOffsets,
    ) -> Option<bool> {
        let follower = self.followers.iter_mut().find(|f| f.id == from.id)?;
        if from.broker_epoch < follower.broker_epoch {
            return None;
        }
        if from.broker_epoch != follower.broker_epoch {
            follower.forget_pace();
            follower.has_copied = false;
        }
        follower.follow_offset(progress, leader.log_end);
        follower.follow_pace(progress, leader.log_end);
        follower.broker_epoch = from.broker_epoch;
        follower.is_eligible = from.is_eligible;
        follower.log_end = progress.offset;
        follower.log_start = progress.log_start;
        let may_join = follower.may_join(leader);
        self.assert_invariants();
        Some(self.change.is_none() && may_join)
    }

    /// The highest possible high watermark, if the leader itself permits `own`.
    pub fn high_watermark_bound(&self, own: Offset) -> Offset {
        let counted = self.followers.iter().filter(|f| {
            let is_candidate = (f.keeps_up && f.is_eligible && !f.is_left_out)
                || self.change.as_ref().is_some_and(|c| c.includes(f.id));
            f.in_sync || (is_candidate && !has_bug(Bug::IgnoredProposal))
        });
        counted.fold(own, |bound, follower| bound.min(follower.log_end))
    }

    /// Whether all members of the committed ISR and of the requested one have the records before
    /// `offset`.
    pub fn members_have(&self, offset: Offset) -> bool {
        let is_requested = |id| self.change.as_ref().is_some_and(|c| c.includes(id));
        let mut followers = self.followers.iter();
        followers.all(|f| f.log_end >= offset || !(f.in_sync || is_requested(f.id)))
    }

    /// The lowest log start offset of the leader and of the followers that count.
    pub fn low_watermark(&self, own: Offset, counts: impl Fn(BrokerId) -> bool) -> Offset {
        let alive = self.followers.iter().filter(|f| counts(f.id));
        alive.fold(own, |lowest, follower| lowest.min(follower.log_start))
    }

    /// Whether every follower has reported a log start offset that is not above `offset`.
    pub fn all_start_by(&self, offset: Offset) -> bool {
        (self.followers.iter()).all(|follower| (0..=offset).contains(&follower.log_start))
    }

    pub fn highest_log_start(&self) -> Offset {
        let starts = self.followers.iter().map(|follower| follower.log_start);
        starts.max().unwrap_or(0)
    }

    /// Updates what depends on time and on the state of other brokers. Call it regularly: lag is as
    /// exact as the interval.
    pub fn review(
        &mut self,
        now: Mono,
        max_lag: Duration,
        leader: LeaderOffsets,
        is_eligible: impl Fn(BrokerId, i64) -> bool,
    ) {
        for follower in &mut self.followers {
            follower.is_eligible = is_eligible(follower.id, follower.broker_epoch);
            match follower.behind {
                _ if follower.log_end >= leader.log_end => follower.behind = None,
                Some((target, _)) if follower.log_end < target => {}
                _ => follower.behind = Some((leader.log_end, now)),
            }
            if follower.is_slow(now, max_lag) {
                follower.forget_pace();
            }
        }
        self.assert_invariants();
    }

    pub(crate) fn take_views(&mut self) -> SmallVec<FollowerView, 2> {
        let views = self.followers.iter_mut().map(|follower| FollowerView {
            id: follower.id,
            log_end: follower.log_end,
            in_sync: follower.in_sync,
            is_awaited: follower.in_sync || (follower.keeps_up && !follower.is_left_out),
            has_moved: std::mem::take(&mut follower.has_moved),
            retries: follower.retries,
        });
        views.collect()
    }

    /// Stops waiting for a follower that copies nothing. The next request removes it from the ISR,
    /// unless it copies records before that.
    pub(crate) fn expel(&mut self, id: BrokerId) {
        if let Some(follower) = self.followers.iter_mut().find(|f| f.id == id) {
            follower.is_expelled = follower.in_sync;
            follower.forget_pace();
        }
        self.assert_invariants();
    }

    /// Whether a follower may join, or the leader has something to confirm, and no change is requested yet.
    pub fn is_change_due(&self, leader: LeaderOffsets) -> bool {
        let may_change = self.must_confirm() || self.followers.iter().any(|f| f.may_join(leader));
        self.change.is_none() && may_change
    }

    fn must_confirm(&self) -> bool {
        self.recovering || self.confirms_flush || self.proposes_successor
    }

    /// The followers of the ISR to request now. `None`: no request is due. Call
    /// [`Self::review`] first.
    pub fn request(
        &mut self,
        now: Mono,
        max_lag: Duration,
        leader: LeaderOffsets,
    ) -> Option<SmallVec<Member, 4>> {
        if self.change.is_none() {
            let stays = |f: &&Follower| match f.in_sync {
                true => !f.is_slow(now, max_lag) && !f.is_expelled && !f.is_left_out,
                false => f.may_join(leader),
            };
            let members = self.followers.iter().filter(stays);
            let change = Change {
                members: members.map(|f| (f.id, f.broker_epoch)).collect(),
                in_flight: false,
            };
            let mut followers = self.followers.iter();
            if followers.all(|f| f.in_sync == change.includes(f.id)) && !self.must_confirm() {
                return None;
            }
            debug_assert!(
                (self.followers.iter().filter(|f| !f.in_sync)).all(|f| !change.includes(f.id)
                    || f.log_end >= leader.high_watermark.max(leader.epoch_start))
                    || has_bug(Bug::EarlyIsrEntry),
                "a follower joins with every committed record"
            );
            self.change = Some(change);
            self.assert_invariants();
        }
        let change = self.change.as_mut().filter(|change| !change.in_flight)?;
        change.in_flight = true;
        Some(change.members.clone())
    }

    /// Ends or keeps the requested change.
    pub fn answered(&mut self, outcome: ChangeOutcome) {
        let Some(change) = &mut self.change else {
            return;
        };
        match outcome {
            ChangeOutcome::Unknown => change.in_flight = false,
            ChangeOutcome::Unchanged => {
                self.change = None;
                self.recovering = false;
                self.confirms_flush = false;
            }
            ChangeOutcome::Refused => {
                // Followers that were not accepted have to fetch again before the next attempt.
                for follower in self.followers.iter_mut().filter(|f| !f.in_sync) {
                    follower.is_eligible = false;
                }
                self.change = None;
            }
        }
        self.assert_invariants();
    }
}

impl Follower {
    fn new(id: BrokerId, in_sync: bool) -> Self {
        Self {
            id,
            broker_epoch: UNKNOWN_EPOCH,
            in_sync,
            log_start: UNKNOWN_OFFSET,
            log_end: UNKNOWN_OFFSET,
            leader_end: Offset::MAX,
            lag: 0,
            keeps_up: false,
            fetches_behind: 0,
            is_eligible: false,
            behind: None,
            has_copied: false,
            is_expelled: false,
            delays_writes: false,
            is_left_out: false,
            has_moved: false,
            retries: 0,
        }
    }

    /// Notes whether it has copied anything. Call it before `log_end` changes.
    fn follow_offset(&mut self, progress: Progress, leader_end: Offset) {
        let has_all = progress.offset >= leader_end;
        self.has_copied |= has_all || (0..progress.offset).contains(&self.log_end);
        if progress.offset != self.log_end {
            self.has_moved = true;
            self.is_expelled = false;
            self.retries = 0;
        } else if !has_all && progress.sent_to == progress.offset {
            self.retries = self.retries.saturating_add(1);
        }
    }

    /// Decides whether it keeps up. Call it before `log_end` changes.
    fn follow_pace(&mut self, progress: Progress, leader_end: Offset) {
        let (offset, sent_to) = (progress.offset, progress.sent_to);
        if offset < self.leader_end && self.leader_end <= sent_to {
            return;
        }
        let lag = leader_end - offset;
        // A follower that is slower than the producers also reaches every offset in its window.
        let falls_behind = sent_to > offset && lag > self.lag;
        if (offset >= self.leader_end && !falls_behind) || lag <= 0 {
            (self.keeps_up, self.fetches_behind) = (true, 0);
        } else {
            self.fetches_behind = self.fetches_behind.saturating_add(1);
            self.keeps_up &= self.fetches_behind <= GRACE_FETCHES && offset >= self.log_end;
        }
        (self.leader_end, self.lag) = (leader_end, lag);
    }

    /// After an absence, the log end offset of its last fetch says nothing about its lag.
    fn forget_pace(&mut self) {
        (self.keeps_up, self.leader_end) = (false, Offset::MAX);
    }

    fn may_join(&self, leader: LeaderOffsets) -> bool {
        !self.in_sync
            && self.is_eligible
            && !self.is_left_out
            && (self.has_copied || self.log_end >= leader.log_end)
            && self.log_end >= leader.high_watermark
            && (self.log_end >= leader.epoch_start || has_bug(Bug::EarlyIsrEntry))
    }

    fn is_slow(&self, now: Mono, max_lag: Duration) -> bool {
        self.behind
            .is_some_and(|(_, since)| now.since(since) > max_lag)
    }
}

#[cfg(test)]
mod tests;
