//! Follows a group in each of its partitions, from one survey to the next. Pure.
//!
//! Waiting times are measured here, and not taken from records. Their timestamps may be the times of old events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::habits::{Habits, MIN_STALL_THRESHOLD, Progress};
use super::members::{Beginning, Reading, own_readers};
use super::stopping::Stopping;
use klamm_base::findings::ClientName;
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::lag::{Age, lag};
use klamm_base::metrics::groups::{CommittedOffset, GroupGauges, GroupState, TopicOffsets};
use klamm_base::progress_groups::is_progress_group;
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::{
    GroupFacts, Position, Readers, SharePosition, TopicPositions, add_uncommitted,
};
use klamm_protocol::doctor::{LogFacts, NextRecord, QueueFacts};
use klamm_protocol::share_state::{QueueSummary, Unaccepted};

/// A member may have read deleted records, and commits them within this time.
const COMMIT_TIME: Duration = Duration::from_secs(6);
/// When records have waited for this time, their leader is asked why.
const ASK_AFTER: Duration = Duration::from_secs(6);
/// A consumer that crashes is started again within this time.
pub(super) const REMINDED_FOR: Duration = Duration::from_secs(900);
/// A loss is reported for this time after it has last grown.
pub const LOSS_KEPT: Duration = Duration::from_secs(86_400);

#[derive(Clone, Copy, Debug)]
pub struct Now {
    pub mono: Mono,
    pub wall_ms: TimestampMs,
}

#[derive(Clone, Debug)]
pub struct TrackedGroup {
    pub id: Arc<str>,
    pub state: GroupState,
    pub members: usize,
    pub readers: Readers,
    pub(super) habits: Habits,
    /// Those of its members, or of its last ones.
    pub(super) clients: Vec<ClientName>,
    pub topics: Vec<TrackedTopic>,
}

#[derive(Clone, Debug)]
pub struct TrackedTopic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub is_wanted: bool,
    /// `None` if nothing is deleted for its age.
    pub retention_ms: Option<i64>,
    /// Records that were deleted before a consumer group had read them, and when that was last seen.
    pub loss: Option<(i64, Mono)>,
    /// How often an offset has advanced since the members came, and whether one has ever reached the end.
    pub advances: u32,
    pub has_caught_up: bool,
    /// Sorted by partition.
    pub tracks: Vec<Track>,
}

/// Invariant: `position ≤ first_unread ≤ next`.
#[derive(Clone, Debug)]
pub struct Track {
    pub partition: i32,
    position: Offset,
    completed: i32,
    /// Whether this survey has the position. Otherwise it is that of an earlier one.
    has_position: bool,
    /// Without a commit, the position is where the members began to fetch.
    pub is_committed: bool,
    /// Set if the partition was first seen without a commit.
    pub(super) beginning: Option<Box<Beginning>>,
    pub(super) reading: Reading,
    /// How often members have come while records waited at this position.
    pub(super) starts: u32,
    pub(super) stopping: Stopping,
    /// Only markers and aborted records are between the position and this offset.
    first_unread: Offset,
    /// The same for the records that still exist.
    pub next: Offset,
    /// Of the record at `next`. It is looked up once.
    timestamp: Option<TimestampMs>,
    /// Whether a survey has seen the log since the position changed.
    has_seen_log: bool,
    /// Deleted records below this offset are counted in the loss.
    counted_to: Offset,
    /// Since when further records are missing.
    gap_since: Option<Mono>,
    /// Since when records wait at this position.
    waits_since: Option<Mono>,
    /// The end of the log at an earlier time, until the group reaches it.
    goal: Option<(Offset, Mono)>,
    /// The time that it took to the previous goal.
    last_delay: Duration,

    pub queue: Option<Box<QueueSummary>>,
    /// The last one that is known.
    pub share: Option<Box<SharePosition>>,
    /// What the leader has last said about the share group at this position.
    pub work: Option<Box<QueueFacts>>,
    /// The share group has not completed some records that are deleted.
    has_deleted: bool,
    pub lag: Option<i64>,
    pub age: Age,
    /// The next record is in or after an open transaction.
    pub is_held: bool,
    /// The unread records, in percent of `retention.bytes`.
    pub size_percent: u8,
}

impl TrackedGroup {
    /// Continues the previous survey with new positions, in its memory.
    pub fn new(facts: &GroupFacts, previous: Option<Self>, now: Mono) -> Self {
        let (mut habits, mut topics, mut clients) = previous
            .map(|it| (it.habits, it.topics, it.clients))
            .unwrap_or_default();
        if !facts.clients.is_empty() && clients != facts.clients {
            clients.clone_from(&facts.clients);
        }
        if facts.members > 0 {
            let delays = topics
                .iter()
                .flat_map(|it| &it.tracks)
                .map(|it| it.delay(now));
            habits.follow_backlog(delays.max().unwrap_or_default(), now);
        }
        let mut progress = None::<Progress>;
        align(
            &mut topics,
            &facts.topics,
            |it| it.id,
            |it| it.id,
            TrackedTopic::new,
        );
        for (topic, new) in topics.iter_mut().zip(&facts.topics) {
            topic.is_wanted = new.is_wanted;
            topic.loss.take_if(|(_, at)| now.since(*at) >= LOSS_KEPT);
            // The program may have changed.
            if habits.has_started(facts) {
                topic.advances = 0;
                topic.has_caught_up = false;
            }
            align(
                &mut topic.tracks,
                &new.positions,
                |it| it.partition,
                |it| it.partition,
                |it| Track::new(it, now),
            );
            for (track, position) in topic.tracks.iter_mut().zip(&new.positions) {
                track.starts += u32::from(habits.has_started(facts) && track.waits_since.is_some());
                if let Some(step) = track.move_to(position, now) {
                    topic.advances = topic.advances.saturating_add(1);
                    let all = progress.get_or_insert_default();
                    all.records = all.records.saturating_add(step.records);
                    all.waited = all.waited.max(step.waited);
                    all.is_of_backlog |= step.is_of_backlog;
                    all.is_busy |= step.is_busy;
                }
            }
        }
        habits.follow(facts, progress, now);
        Self {
            id: facts.id.clone(),
            state: facts.state,
            members: facts.members,
            readers: facts.readers,
            habits,
            clients,
            topics,
        }
    }

    /// See [`Habits::of_stopped`].
    pub(super) fn stopped(facts: &GroupFacts, age: Duration, now: Mono) -> Self {
        Self {
            habits: Habits::of_stopped(age, now),
            ..Self::new(facts, None, now)
        }
    }

    /// A consumer that crashes at its first record leaves neither an offset nor a member. So the partitions
    /// without a commit and the clients are kept for some time.
    pub(super) fn remind(&self, facts: &mut GroupFacts, now: Mono) {
        if facts.members > 0
            || self
                .habits
                .absent_for(now)
                .is_none_or(|time| time > REMINDED_FOR)
        {
            return;
        }
        facts.clients.clone_from(&self.clients);
        for topic in &self.topics {
            let uncommitted = topic.tracks.iter().filter(|it| !it.is_committed);
            let partitions = Vec::from_iter(uncommitted.map(|it| it.partition));
            if !partitions.is_empty() {
                add_uncommitted(
                    &mut facts.topics,
                    topic.id,
                    &topic.name,
                    partitions.into_iter(),
                );
            }
        }
    }

    pub fn tracks(&self) -> impl Iterator<Item = &Track> {
        self.topics.iter().flat_map(|it| &it.tracks)
    }

    pub fn gauges(&self) -> GroupGauges {
        let committed = |track: &Track| CommittedOffset {
            partition: track.partition,
            offset: track.position,
            lag: track.lag,
            age: track.age,
        };
        let is_share = self.readers == Readers::Share;
        // A command that has ended is not behind, so its group has no series of offsets and lag.
        let topics = self.topics.iter().filter(|_| !is_progress_group(&self.id));
        let topics = topics.filter(|it| it.tracks.is_empty() || it.committed().next().is_some());
        let topics = topics.map(|topic| TopicOffsets {
            topic: topic.name.clone(),
            partitions: topic.committed().map(committed).collect(),
            unaccepted: (is_share && topic.tracks.iter().all(Track::knows_unaccepted))
                .then(|| Unaccepted::totals(topic.unaccepted())),
            held: topic
                .tracks
                .iter()
                .filter_map(|it| Some((it.partition, it.queue.as_ref()?.held())))
                .collect(),
        });
        GroupGauges {
            group: self.id.clone(),
            state: self.state,
            members: self.members,
            is_share,
            topics: topics.collect(),
        }
    }
}

/// Gives `items` the keys of `wanted`, in their order. They rarely differ.
fn align<T, W, K: Ord>(
    items: &mut Vec<T>,
    wanted: &[W],
    key: impl Fn(&T) -> K,
    wanted_key: impl Fn(&W) -> K,
    new: impl Fn(&W) -> T,
) {
    if !items.iter().map(&key).eq(wanted.iter().map(&wanted_key)) {
        let mut old = items
            .drain(..)
            .map(|it| (key(&it), it))
            .collect::<BTreeMap<_, _>>();
        *items = wanted
            .iter()
            .map(|it| old.remove(&wanted_key(it)).unwrap_or_else(|| new(it)))
            .collect();
    }
}

impl TrackedTopic {
    fn new(topic: &TopicPositions) -> Self {
        Self {
            id: topic.id,
            name: topic.name.clone(),
            is_wanted: topic.is_wanted,
            retention_ms: None,
            loss: None,
            advances: 0,
            has_caught_up: false,
            tracks: Vec::new(),
        }
    }

    /// The partitions that have a lag.
    pub fn committed(&self) -> impl Iterator<Item = &Track> + Clone {
        self.tracks.iter().filter(|it| it.is_committed)
    }

    pub fn unaccepted(&self) -> impl Iterator<Item = &Unaccepted> + Clone {
        let shares = self.tracks.iter().filter_map(|it| it.share.as_ref());
        shares.flat_map(|it| &it.unaccepted)
    }

    /// Applies the answer of a leader to one track. Returns whether its next record must be looked up again.
    pub fn observe(
        &mut self,
        track: usize,
        log: &LogFacts,
        found: Option<&NextRecord>,
        group: &GroupFacts,
        now: Now,
    ) -> bool {
        let track = &mut self.tracks[track];
        if track.follow_members(log, group, now.mono) {
            return true;
        }
        if !track.has_position {
            return false;
        }
        self.retention_ms = Some(log.retention_ms).filter(|ms| *ms >= 0);
        let is_outdated = track.locate(log, found);
        track.measure(log, now);
        track.add_due_records(now.wall_ms);
        self.has_caught_up |= track.is_committed && track.position > 0 && !track.is_waiting();
        if group.readers == Readers::Share {
            track.follow_workers(log, &group.id, now.mono);
        }
        // The leader counts the losses of a share group, once that has a state in the partition.
        if track.share.is_some() || !track.is_committed {
            return is_outdated;
        }
        let stall_threshold = if group.members > 0 {
            COMMIT_TIME
        } else {
            Duration::ZERO
        };
        let lost = track.take_loss(log.start_offset, stall_threshold, now.mono);
        if lost > 0 && self.is_wanted {
            let before = self.loss.map_or(0, |(count, _)| count);
            self.loss = Some((before.saturating_add(lost), now.mono));
        }
        is_outdated
    }
}

impl Track {
    fn new(position: &Position, now: Mono) -> Self {
        let offset = position.offset.unwrap_or(0);
        Self {
            partition: position.partition,
            position: offset,
            completed: position.completed,
            has_position: position.offset.is_some(),
            is_committed: !position.is_uncommitted,
            beginning: position
                .is_uncommitted
                .then(|| Box::new(Beginning::new(now))),
            reading: Reading::Unknown,
            starts: 0,
            stopping: Stopping::default(),
            first_unread: offset,
            next: offset,
            timestamp: None,
            has_seen_log: false,
            counted_to: 0,
            gap_since: None,
            waits_since: None,
            goal: None,
            last_delay: Duration::ZERO,
            queue: position.queue.clone(),
            share: position.share.clone(),
            work: None,
            has_deleted: false,
            lag: None,
            age: Age::Unknown,
            is_held: false,
            size_percent: 0,
        }
    }

    pub fn is_at(&self, position: &Position) -> bool {
        if !self.is_committed {
            return position.is_uncommitted;
        }
        self.has_position
            && (Some(self.position), self.completed) == (position.offset, position.completed)
    }

    /// A partition that was added after the workers stopped has no counts yet.
    fn knows_unaccepted(&self) -> bool {
        self.share.is_some() || self.has_position
    }

    /// `None` unless the group has advanced.
    fn move_to(&mut self, position: &Position, now: Mono) -> Option<Progress> {
        self.lag = None;
        self.age = Age::Unknown;
        if position.is_uncommitted {
            if self.is_committed {
                *self = Self::new(position, now);
            }
            return None;
        }
        let was_known = self.has_seen_log;
        if !std::mem::replace(&mut self.is_committed, true)
            && let Some(beginning) = &mut self.beginning
        {
            beginning.committed_at = Some(now);
        }
        self.has_position = position.offset.is_some();
        self.queue.clone_from(&position.queue);
        let new = (position.offset?, position.completed);
        self.share.clone_from(&position.share);
        let old = (self.position, self.completed);
        if new == old {
            return None;
        }
        let done = |(offset, completed): (Offset, i32)| offset.saturating_add(completed.into());
        let is_long = |time: Duration| time >= MIN_STALL_THRESHOLD / 2;
        let progress = Progress {
            records: done(new).saturating_sub(done(old)).max(0),
            waited: self.still_for(now),
            is_of_backlog: is_long(self.delay(now)),
            is_busy: is_long(self.delay(now)) && !is_long(self.still_for(now)),
        };
        *self = Self {
            counted_to: self.counted_to,
            goal: self.goal,
            last_delay: self.last_delay,
            stopping: self.stopping.after_commit(),
            beginning: self.beginning.take(),
            ..Self::new(position, now)
        };
        (new > old && was_known).then_some(progress)
    }

    /// Whether the leader should say who fetches the partition.
    pub fn wants_readers(&self, now: Mono) -> bool {
        self.still_for(now) >= ASK_AFTER || self.beginning.as_ref().is_some_and(|it| it.is_new(now))
    }

    /// Whether the leader should load the partition for the share group, and say what its records wait for.
    pub fn wants_work(&self, has_members: bool, now: Mono) -> bool {
        // Dead letters are written without workers, too.
        let has_given_up = (self.share.as_ref()).is_some_and(|it| !it.unaccepted.is_empty());
        let is_slow = (has_members || has_given_up) && self.delay(now) >= ASK_AFTER;
        self.share.is_some() && (is_slow || self.has_deleted)
    }

    /// Returns whether the position has changed, because the members have begun elsewhere.
    fn follow_members(&mut self, log: &LogFacts, group: &GroupFacts, now: Mono) -> bool {
        let readers = own_readers(log, &group.clients);
        if let Some(readers) = &readers {
            self.reading = Reading::of(readers, self.position);
        }
        let Some(beginning) = &mut self.beginning else {
            return false;
        };
        beginning.observe(log.high_watermark, &readers.unwrap_or_default(), now);
        // Its members may only have connected again.
        if group.is_inherited {
            beginning.forget_skipped();
        }
        let begun = Position {
            partition: self.partition,
            offset: beginning.offset,
            is_uncommitted: true,
            ..Position::default()
        };
        if self.is_committed || begun.offset == self.has_position.then_some(self.position) {
            return false;
        }
        *self = Self {
            beginning: self.beginning.take(),
            ..Self::new(&begun, now)
        };
        true
    }

    fn follow_workers(&mut self, log: &LogFacts, group: &str, now: Mono) {
        let start = self.share.as_ref().map(|it| it.start_offset);
        self.has_deleted = start.is_some_and(|start| start < log.start_offset);
        let Some(work) = log.queues.iter().find(|it| it.group.as_str() == group) else {
            return;
        };
        let needs_nobody = !work.can_deliver && !work.is_full && work.archiving == 0;
        let has_busy_key = self.waiting_for_key() > 0 && self.still_for(now) < ASK_AFTER;
        // The records are locked or in a backoff, or wait for such a one. That is what the group has asked for.
        if needs_nobody && !has_busy_key {
            self.stop_waiting();
        }
        self.work = Some(Box::new(work.clone()));
    }

    pub fn waiting_for_key(&self) -> i64 {
        self.queue.as_ref().map_or(0, |it| it.waiting_for_key)
    }

    /// The offset whose next record the leader must look up. That of an open transaction may still be aborted.
    pub fn wanted_offset(&self) -> Option<Offset> {
        (self.has_position && (self.timestamp.is_none() || self.is_held)).then_some(self.next)
    }

    /// The offset at which the leader should look for a second unread record. Only markers may follow the first.
    pub fn wanted_successor(&self, now: Mono) -> Option<Offset> {
        let is_near_end = self.lag.is_some_and(|lag| (2..=4).contains(&lag));
        let is_wanted = is_near_end && self.still_for(now) >= ASK_AFTER;
        self.unknown_successor().filter(|_| is_wanted)
    }

    fn unknown_successor(&self) -> Option<Offset> {
        let has_first = self.is_committed && self.share.is_none() && self.timestamp.is_some();
        (has_first && self.stopping.successor.is_none()).then(|| self.next + 1)
    }

    /// `answer` has the next record of each offset for which the leader was asked.
    pub fn note_successor(&mut self, answer: impl FnOnce(Offset) -> Option<Offset>) {
        if let Some(offset) = self.unknown_successor() {
            self.stopping.successor = answer(offset);
        }
    }

    /// Returns whether the known record is gone.
    fn locate(&mut self, log: &LogFacts, found: Option<&NextRecord>) -> bool {
        let was_wanted = self.wanted_offset().is_some();
        if !self.has_seen_log && self.first_unread == log.start_offset - 1 {
            // It may have been a marker, after which librdkafka does not commit.
            self.first_unread = log.start_offset;
        }
        self.has_seen_log = true;
        if let Some(found) = found.filter(|it| it.offset >= self.next) {
            if self.first_unread >= log.start_offset {
                self.first_unread = found.offset;
            }
            self.next = found.offset;
            self.timestamp = found.timestamp;
        }
        // Retention moves the start. A truncation moves the end, and new records then take the offsets.
        let next = self
            .next
            .min(log.high_watermark)
            .max(log.start_offset)
            .max(self.position);
        if next != self.next || next >= log.high_watermark {
            self.next = next;
            self.first_unread = self.first_unread.min(next);
            self.timestamp = None;
        }
        debug_assert!(self.position <= self.first_unread && self.first_unread <= self.next);
        !was_wanted && self.timestamp.is_none()
    }

    fn measure(&mut self, log: &LogFacts, now: Now) {
        let end = log.high_watermark;
        let unread = lag(
            self.position.saturating_add(self.completed.into()),
            log.start_offset,
            end,
        );
        self.lag = Some(unread);
        self.stopping.observe(self.position, unread, end, now.mono);
        if unread == 0 || self.next >= end {
            self.age = Age::NoRecord;
            self.is_held = false;
            self.size_percent = 0;
            return self.stop_waiting();
        }
        self.age = self.age_in(log, now.wall_ms);
        self.is_held = self.next >= log.last_stable_offset;
        let bytes = log.bytes as f64 * unread as f64 / (end - log.start_offset) as f64;
        // Without a limit, the quotient is negative, and becomes 0.
        self.size_percent = (100.0 * bytes / log.retention_bytes as f64) as u8;
        self.waits_since = self
            .waits_since
            .or(Some(now.mono))
            .filter(|_| !self.is_held);
        // One record in a backoff does not hold a share group back.
        let reached = self
            .next
            .max(self.position.saturating_add(self.completed.into()));
        if let Some((_, since)) = self.goal.take_if(|(goal, _)| reached >= *goal) {
            self.last_delay = now.mono.since(since);
        }
        self.goal.get_or_insert((end, now.mono));
    }

    /// A scheduled record is unread from its time on, and its age counts from then.
    fn add_due_records(&mut self, now: TimestampMs) {
        let Some(queue) = self.queue.as_ref().filter(|it| it.due > 0) else {
            return;
        };
        let late_ms = queue
            .due_since
            .map_or(0, |time| now.saturating_sub(time).max(0));
        self.lag = self.lag.map(|lag| lag.saturating_add(queue.due));
        self.age = self.age.oldest(Age::Exactly(late_ms));
        self.last_delay = self.last_delay.max(Duration::from_millis(late_ms as u64));
    }

    fn age_in(&self, log: &LogFacts, now: TimestampMs) -> Age {
        let age = |timestamp: TimestampMs| (timestamp >= 0).then(|| (now - timestamp).max(0));
        if let Some(timestamp) = self.timestamp {
            return age(timestamp).map_or(Age::Unknown, Age::Exactly);
        }
        let later = log
            .uploaded_times
            .iter()
            .filter(|it| self.next < it.offset.min(log.local_start_offset));
        let least = later.filter_map(|it| age(it.timestamp?)).max();
        least.map_or(Age::Unknown, Age::AtLeast)
    }

    fn stop_waiting(&mut self) {
        self.waits_since = None;
        self.goal = None;
        self.last_delay = Duration::ZERO;
    }

    /// The unread records below the log start offset that were not counted before.
    fn take_loss(&mut self, start: Offset, stall_threshold: Duration, now: Mono) -> i64 {
        let from = self.first_unread.max(self.counted_to);
        if from >= start || now.since(*self.gap_since.get_or_insert(now)) < stall_threshold {
            return 0;
        }
        self.gap_since = None;
        self.counted_to = start;
        start - from
    }

    /// Whether records are known to wait for the group.
    pub fn is_waiting(&self) -> bool {
        self.lag.is_some() && self.age != Age::NoRecord
    }

    /// For how long records have waited without any progress.
    pub fn still_for(&self, now: Mono) -> Duration {
        self.waits_since
            .map_or(Duration::ZERO, |since| now.since(since))
    }

    /// How long the group takes at least to reach a new record.
    pub fn delay(&self, now: Mono) -> Duration {
        self.goal
            .map_or(Duration::ZERO, |(_, since)| now.since(since))
            .max(self.last_delay)
    }
}
