//! Follows a group in each of its partitions, from one survey to the next. Pure.
//!
//! Waiting times are measured here, and not taken from records. Their timestamps may be the times of old events.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::lag::{Age, lag};
use klamm_base::metrics::groups::{CommittedOffset, GroupGauges, GroupState, TopicOffsets};
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::{GroupFacts, Position, Readers, TopicPositions};
use klamm_protocol::doctor::{LogFacts, NextRecord};
use klamm_protocol::share_state::QueueSummary;

/// A member may have read deleted records, and commits them within this time.
const COMMIT_TIME: Duration = Duration::from_secs(6);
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
    /// When a survey last saw an offset advance.
    pub moved_at: Option<Mono>,
    /// The longest time for which it has let records wait between two commits.
    pub pause: Duration,
    pub topics: Vec<TrackedTopic>,
}

#[derive(Clone, Debug)]
pub struct TrackedTopic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub is_wanted: bool,
    /// `None` if nothing is deleted for its age.
    pub retention_ms: Option<i64>,
    /// Records that were deleted unread, and when that was last seen.
    pub loss: Option<(i64, Mono)>,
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
        let has_started = facts.members > 0 && previous.as_ref().is_some_and(|it| it.members == 0);
        let (mut moved_at, mut pause, mut topics) = previous
            .map(|it| (it.moved_at, it.pause, it.topics))
            .unwrap_or_default();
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
            align(
                &mut topic.tracks,
                &new.positions,
                |it| it.partition,
                |it| it.partition,
                Track::new,
            );
            for (track, position) in topic.tracks.iter_mut().zip(&new.positions) {
                // New members are not to blame for the time before them.
                if has_started {
                    track.stop_waiting();
                }
                if let Some(waited) = track.move_to(position, now) {
                    moved_at = Some(now);
                    pause = pause.max(waited);
                }
            }
        }
        Self {
            id: facts.id.clone(),
            state: facts.state,
            members: facts.members,
            readers: facts.readers,
            moved_at,
            pause: if has_started { Duration::ZERO } else { pause },
            topics,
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
        let topics = self.topics.iter().map(|topic| TopicOffsets {
            topic: topic.name.clone(),
            partitions: topic.tracks.iter().map(committed).collect(),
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
            is_share: self.readers == Readers::Share,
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
        let mut old = BTreeMap::from_iter(items.drain(..).map(|it| (key(&it), it)));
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
            tracks: Vec::new(),
        }
    }

    /// Applies the answer of a leader to one track. Returns whether its next record must be looked up again.
    pub fn observe(
        &mut self,
        track: usize,
        log: &LogFacts,
        found: Option<&NextRecord>,
        has_members: bool,
        now: Now,
    ) -> bool {
        let track = &mut self.tracks[track];
        if !track.has_position {
            return false;
        }
        self.retention_ms = Some(log.retention_ms).filter(|ms| *ms >= 0);
        let is_outdated = track.locate(log, found);
        track.measure(log, now);
        track.add_due_records(now.wall_ms);
        let patience = if has_members {
            COMMIT_TIME
        } else {
            Duration::ZERO
        };
        let lost = track.take_loss(log.start_offset, patience, now.mono);
        if lost > 0 && self.is_wanted {
            let before = self.loss.map_or(0, |(count, _)| count);
            self.loss = Some((before.saturating_add(lost), now.mono));
        }
        is_outdated
    }
}

impl Track {
    fn new(position: &Position) -> Self {
        let offset = position.offset.unwrap_or(0);
        Self {
            partition: position.partition,
            position: offset,
            completed: position.completed,
            has_position: position.offset.is_some(),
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
            lag: None,
            age: Age::Unknown,
            is_held: false,
            size_percent: 0,
        }
    }

    pub fn is_at(&self, position: &Position) -> bool {
        self.has_position
            && (self.partition, Some(self.position), self.completed)
                == (position.partition, position.offset, position.completed)
    }

    /// If the group has advanced, returns for how long records had waited.
    fn move_to(&mut self, position: &Position, now: Mono) -> Option<Duration> {
        self.has_position = position.offset.is_some();
        self.queue.clone_from(&position.queue);
        self.lag = None;
        self.age = Age::Unknown;
        let new = (position.offset?, position.completed);
        let old = (self.position, self.completed);
        if new == old {
            return None;
        }
        let pause = self.still_for(now);
        *self = Self {
            counted_to: self.counted_to,
            goal: self.goal,
            last_delay: self.last_delay,
            ..Self::new(position)
        };
        (new > old).then_some(pause)
    }

    /// The offset whose next record the leader must look up. That of an open transaction may still be aborted.
    pub fn wanted_offset(&self) -> Option<Offset> {
        (self.has_position && (self.timestamp.is_none() || self.is_held)).then_some(self.next)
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
        if let Some((_, since)) = self.goal.take_if(|(goal, _)| self.next >= *goal) {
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
    fn take_loss(&mut self, start: Offset, patience: Duration, now: Mono) -> i64 {
        let from = self
            .first_unread
            .saturating_add(self.completed.into())
            .max(self.counted_to);
        if from >= start || now.since(*self.gap_since.get_or_insert(now)) < patience {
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
