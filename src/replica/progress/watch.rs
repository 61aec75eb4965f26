//! Compares the observations of partitions from one review to the next. Pure.

use std::collections::{BTreeMap, HashMap};
use std::path::Path;
use std::time::Duration;

use smallvec::SmallVec;

use super::observation::{Lead, Observation};
use crate::isr_tracker::FollowerView;
use klamm_base::config::def::replication::ReplicationConfig;
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use klamm_base::time::{Mono, millis};

/// Reviews within [`Limits::stall`].
pub(super) const REVIEWS: u32 = 6;
/// A disk is slow if it takes this many times as long as the fastest other one.
pub(super) const SLOWER: u32 = 4;
/// A follower that asks this often for the same records does not just wait for its turn.
const RETRIES: u8 = 3;
/// A broker declines leads for this many times [`Limits::stall`], at first and at most.
const FIRST_PAUSE: u32 = 10;
const LONGEST_PAUSE: u32 = 600;

type Key = (TopicId, i32);

#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Longest time without progress. Two sessions, so that a dead broker is fenced first.
    pub stall: Duration,
    /// Longest wait of a leader for its own disk.
    pub disk: Duration,
}

impl Limits {
    pub fn of(config: &ReplicationConfig) -> Self {
        let stall = 2 * millis(config.broker_session_timeout_ms);
        let disk = millis(config.disk_timeout_ms).max(stall);
        Self { stall, disk }
    }

    /// Time between two reviews.
    pub fn interval(&self) -> Duration {
        self.stall / REVIEWS
    }
}

/// What a review needs to know beside the partitions.
pub(crate) trait Facts {
    /// The epoch of a broker; `None` unless it is known to be active.
    fn active_epoch(&self, id: BrokerId) -> Option<i64>;
    /// Whether the broker does not answer large messages.
    fn is_unreached(&self, id: BrokerId) -> bool;
    /// How long the broker last took to confirm records from its disk, with the round trip.
    fn flush_delay(&self, id: BrokerId) -> Option<Duration>;
    fn leads(&self, partition: Key) -> bool;
    fn can_create_files(&self, log_dir: &Path) -> bool;
}

/// Why a replica makes no progress.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    /// Appends fail with this error.
    Append(Box<str>),
    /// A write or flush of the leader has not ended.
    Disk,
    /// These followers have not confirmed the records.
    Followers(Vec<BrokerId>),
}

/// The result of a review for one partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Finding {
    pub cause: Option<Cause>,
    /// Another replica should lead.
    pub transfers_leadership: bool,
    /// Followers that copy nothing, and without which the leader can commit.
    pub expelled: Vec<BrokerId>,
    /// Followers that will soon count as stuck. The path to them should be tested.
    pub suspects: Vec<BrokerId>,
}

#[derive(Debug, Default)]
pub struct Watch {
    /// Advances by one interval with each review, so a pause of this process is no fault of others.
    now: Mono,
    watched: HashMap<Key, Watched>,
    /// When each stream of a follower last confirmed new records.
    streams: BTreeMap<(BrokerId, bool), Mono>,
    declines_until: Mono,
    pause: Duration,
}

#[derive(Debug, Default)]
struct Watched {
    failure: Option<Failure>,
    locked_since: Option<Mono>,
    pending: Option<Pending>,
    /// The leader wants to hand over, and no test would show the end of the cause.
    gives_up_untested: bool,
}

#[derive(Debug)]
struct Failure {
    error: Box<str>,
    since: Mono,
    last: Mono,
    /// An append has succeeded since `last`. That alone ends nothing: it may have needed no new file.
    has_succeeded: bool,
    lacks_files: bool,
}

/// A leader with uncommitted records.
#[derive(Debug)]
struct Pending {
    led_since: LeaderEpoch,
    high_watermark: Standstill,
    /// An offset that an in-sync follower has confirmed, and that the leader's own disk has not reached.
    disk: Option<Standstill>,
    followers: SmallVec<Awaited, 2>,
    /// An earlier log end offset that no possible successor has reached. `None` without such a follower.
    uncopied: Option<Standstill>,
}

#[derive(Clone, Copy, Debug)]
struct Standstill {
    offset: Offset,
    since: Mono,
}

impl Standstill {
    fn at(offset: Offset, before: Option<Self>, now: Mono) -> Self {
        let unchanged = before.filter(|it| it.offset == offset);
        unchanged.unwrap_or(Self { offset, since: now })
    }
}

#[derive(Clone, Copy, Debug)]
struct Awaited {
    view: FollowerView,
    broker_epoch: i64,
    since: Mono,
    was_in_sync: bool,
}

impl Watch {
    /// Whether the next review must see this partition, even without activity.
    pub(crate) fn watches(&self, partition: Key) -> bool {
        self.watched.contains_key(&partition)
    }

    /// Whether this broker should get no leads that another one can keep.
    pub fn declines_leads(&self) -> bool {
        self.now < self.declines_until
    }

    /// The leads that could not be handed over now, because their possible successors are too far behind.
    pub fn without_successor(&self, limits: Limits) -> impl Iterator<Item = Key> {
        self.watched.iter().filter_map(move |(key, watched)| {
            let since = watched.pending.as_ref()?.uncopied?.since;
            self.is_over(since, limits.stall / 3, limits)
                .then_some(*key)
        })
    }

    /// Returns a finding for each observation. `None` is the observation of a locked partition.
    pub(crate) fn review(
        &mut self,
        observed: &[(Key, Option<Observation>)],
        limits: Limits,
        facts: &impl Facts,
    ) -> Vec<Finding> {
        self.now = self.now + limits.interval();
        for lead in observed
            .iter()
            .filter_map(|it| it.1.as_ref()?.lead.as_ref())
        {
            for follower in lead.followers.iter().filter(|it| it.has_moved) {
                self.streams
                    .insert((follower.id, lead.is_durable), self.now);
            }
        }
        let mut before = std::mem::take(&mut self.watched);
        let mut findings = Vec::with_capacity(observed.len());
        for (key, observation) in observed {
            let mut watched = before.remove(key).unwrap_or_default();
            let is_leader = match observation {
                Some(observation) => {
                    watched.follow(observation, self.now, limits, facts);
                    observation.lead.is_some()
                }
                None => {
                    watched.locked_since.get_or_insert(self.now);
                    facts.leads(*key)
                }
            };
            if watched.gives_up_untested && !is_leader {
                self.decline_leads(limits);
            }
            let lead = observation.as_ref().and_then(|it| it.lead.as_ref());
            let finding = self.judge(&watched, is_leader, lead, limits, facts);
            watched.gives_up_untested =
                finding.transfers_leadership && !watched.is_tested(&finding, facts);
            if !watched.is_settled() {
                self.watched.insert(*key, watched);
            }
            findings.push(finding);
        }
        findings
    }

    /// The pause doubles while the trouble keeps returning.
    fn decline_leads(&mut self, limits: Limits) {
        if self.declines_leads() {
            return;
        }
        let longest = limits.stall * LONGEST_PAUSE;
        if self.now.since(self.declines_until) > longest {
            self.pause = Duration::ZERO;
        }
        self.pause = (self.pause * 2).clamp(limits.stall * FIRST_PAUSE, longest);
        self.declines_until = self.now + self.pause;
    }

    /// Whether `limit` has passed. It is rounded to whole reviews.
    fn is_over(&self, since: Mono, limit: Duration, limits: Limits) -> bool {
        self.now.since(since) + limits.interval() / 2 >= limit
    }

    fn judge(
        &self,
        watched: &Watched,
        is_leader: bool,
        lead: Option<&Lead>,
        limits: Limits,
        facts: &impl Facts,
    ) -> Finding {
        let is_over = |since, limit| self.is_over(since, limit, limits);
        let mut finding = Finding::default();
        if let Some(failure) = &watched.failure
            && is_over(failure.since, limits.stall / 2)
            && (!failure.has_succeeded || failure.last.since(failure.since) >= limits.stall / 2)
        {
            finding.cause = Some(Cause::Append(failure.error.clone()));
            finding.transfers_leadership = is_leader;
        } else if let Some(since) = watched.locked_since.filter(|_| is_leader) {
            finding.cause = is_over(since, limits.stall).then_some(Cause::Disk);
            finding.transfers_leadership = is_over(since, limits.disk);
        } else if let Some((pending, lead)) = watched.pending.as_ref().zip(lead) {
            if pending
                .disk
                .is_some_and(|it| self.has_slow_disk(lead, it.since, limits, facts))
            {
                finding.cause = Some(Cause::Disk);
                finding.transfers_leadership = true;
            } else {
                finding = self.judge_followers(pending, lead, limits, facts);
            }
            if finding.cause.is_none() && is_over(pending.high_watermark.since, limits.stall) {
                finding.cause = cause_of_wait(lead);
            }
        }
        debug_assert!(!finding.transfers_leadership || finding.cause.is_some());
        finding
    }

    /// Whether the leader should hand over because of its disk, which a follower has been ahead of since `behind`.
    fn has_slow_disk(&self, lead: &Lead, behind: Mono, limits: Limits, facts: &impl Facts) -> bool {
        let slow = fastest_follower(lead, facts).map(|it| it * SLOWER);
        let limit = slow.map_or(limits.disk, |it| it.clamp(limits.stall / 3, limits.disk));
        let rounds = lead.slow_rounds;
        let lasts = rounds.count > 1 && rounds.total >= limits.stall / 2;
        self.is_over(behind, limit, limits) || (lasts && slow.is_some_and(|it| rounds.mean() >= it))
    }

    fn judge_followers(
        &self,
        pending: &Pending,
        lead: &Lead,
        limits: Limits,
        facts: &impl Facts,
    ) -> Finding {
        let stuck_for = |limit: Duration| {
            pending.followers.iter().filter(move |follower| {
                let view = follower.view;
                // A follower may still be applying the metadata that began this lead.
                let limit = if view.log_end < 0 { 2 * limit } else { limit };
                let moved = self.streams.get(&(view.id, lead.is_durable));
                let is_busy = moved.is_some_and(|at| !self.is_over(*at, limit, limits));
                self.is_over(follower.since, limit, limits) && (!is_busy || view.retries >= RETRIES)
            })
        };
        let stuck = stuck_for(limits.stall);
        let members = lead.followers.iter().filter(|it| it.in_sync).count();
        let working = members - stuck.clone().filter(|it| it.view.in_sync).count();
        // If several followers get nothing, the leader is the likely cause.
        let is_at_fault = working + 1 < lead.min_isr || (working == 0 && members > 1);
        // A follower that gets no bytes asks again. Otherwise its link or disk is slow, and another leader
        // would only begin the transfer again.
        let gets_nothing =
            |it: &FollowerView| it.retries > 1 || it.log_end < 0 || facts.is_unreached(it.id);
        let reasons = stuck
            .clone()
            .filter(|it| is_at_fault && it.was_in_sync && gets_nothing(&it.view));
        let reasons: Vec<_> = reasons.map(|it| it.view.id).collect();
        let expelled = stuck.filter(|it| !is_at_fault && it.view.is_awaited);
        Finding {
            transfers_leadership: !reasons.is_empty(),
            cause: (!reasons.is_empty()).then_some(Cause::Followers(reasons)),
            expelled: expelled.map(|it| it.view.id).collect(),
            suspects: stuck_for(limits.stall / 2).map(|it| it.view.id).collect(),
        }
    }
}

/// What the leader's disk is compared with. Shared storage slows all replicas at once, and another leader would not
/// help then.
fn fastest_follower(lead: &Lead, facts: &impl Facts) -> Option<Duration> {
    let in_sync = lead.followers.iter().filter(|it| it.in_sync);
    in_sync.filter_map(|it| facts.flush_delay(it.id)).min()
}

/// What the high watermark waits for. `None` below `min.insync.replicas`, which is reported as such.
fn cause_of_wait(lead: &Lead) -> Option<Cause> {
    let followers = lead.followers.iter();
    if followers.clone().filter(|it| it.in_sync).count() + 1 < lead.min_isr {
        return None;
    }
    if lead.stored <= lead.high_watermark {
        return Some(Cause::Disk);
    }
    let behind = followers.filter(|it| it.log_end <= lead.high_watermark);
    // A follower that is proposed for the ISR holds the high watermark, too.
    let has_awaited = behind.clone().any(|it| it.is_awaited);
    let named = behind.filter(|it| it.is_awaited || !has_awaited);
    Some(Cause::Followers(named.map(|it| it.id).collect()))
}

impl Watched {
    fn is_settled(&self) -> bool {
        self.failure.is_none() && self.locked_since.is_none() && self.pending.is_none()
    }

    /// Whether a failing test shows the cause, and will thus show its end.
    fn is_tested(&self, finding: &Finding, facts: &impl Facts) -> bool {
        match &finding.cause {
            Some(Cause::Followers(ids)) => ids.iter().all(|id| facts.is_unreached(*id)),
            _ => self.failure.as_ref().is_some_and(|it| it.lacks_files),
        }
    }

    fn follow(&mut self, seen: &Observation, now: Mono, limits: Limits, facts: &impl Facts) {
        self.locked_since = None;
        self.follow_appends(seen, now, limits, facts);
        let before = self.pending.take();
        let lead = seen
            .lead
            .as_ref()
            .filter(|it| it.high_watermark < it.log_end);
        self.pending = lead.map(|lead| Pending::of(lead, before.as_ref(), now, facts));
    }

    fn follow_appends(
        &mut self,
        seen: &Observation,
        now: Mono,
        limits: Limits,
        facts: &impl Facts,
    ) {
        if let Some(error) = &seen.appends.failure {
            self.failure = Some(Failure {
                error: error.clone(),
                since: self.failure.as_ref().map_or(now, |it| it.since),
                last: now,
                has_succeeded: false,
                lacks_files: false,
            });
        }
        let Some(failure) = &mut self.failure else {
            return;
        };
        failure.has_succeeded |= seen.appends.has_succeeded;
        failure.lacks_files = seen
            .log_dir
            .as_ref()
            .is_some_and(|it| !facts.can_create_files(it));
        if failure.lacks_files {
            failure.last = now;
        }
        let ends_after = if failure.has_succeeded {
            limits.stall / 2
        } else {
            limits.stall * 2
        };
        if now.since(failure.last) >= ends_after {
            self.failure = None;
        }
    }
}

impl Pending {
    fn of(lead: &Lead, before: Option<&Self>, now: Mono, facts: &impl Facts) -> Self {
        let before = before.filter(|it| it.led_since == lead.led_since);
        let behind = lead.followers.iter().filter(|it| it.log_end < lead.stored);
        let followers = behind.filter_map(|&view| {
            let broker_epoch = facts.active_epoch(view.id)?;
            let mut known = before.into_iter().flat_map(|it| &it.followers);
            match known.find(|it| it.view.id == view.id && it.broker_epoch == broker_epoch) {
                Some(known) if !view.has_moved => Some(Awaited { view, ..*known }),
                _ => view.is_awaited.then_some(Awaited {
                    view,
                    broker_epoch,
                    since: now,
                    was_in_sync: view.in_sync,
                }),
            }
        });
        let in_sync = lead.followers.iter().filter(|it| it.in_sync);
        let confirmed = in_sync.map(|it| it.log_end).max();
        let disk = before.and_then(|it| it.disk).into_iter();
        let mut disk = disk.chain(confirmed.map(|offset| Standstill { offset, since: now }));
        let disk = disk.find(|it| lead.stored < it.offset && confirmed >= Some(it.offset));
        let committed = before.map(|it| it.high_watermark);
        let may_succeed = |it: &&FollowerView| match lead.successors[..] {
            [] => it.in_sync,
            ref successors => successors.contains(&it.id),
        };
        let copied = lead
            .followers
            .iter()
            .filter(may_succeed)
            .map(|it| it.log_end)
            .max();
        let uncopied = match (copied, before.and_then(|it| it.uncopied)) {
            (Some(copied), Some(earlier)) if copied < earlier.offset => Some(earlier),
            (Some(copied), _) if copied < lead.log_end => {
                Some(Standstill::at(lead.log_end, None, now))
            }
            _ => None,
        };
        Self {
            uncopied,
            led_since: lead.led_since,
            high_watermark: Standstill::at(lead.high_watermark, committed, now),
            disk,
            followers: followers.collect(),
        }
    }
}
