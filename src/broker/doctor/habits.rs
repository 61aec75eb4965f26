//! What is normal for a group: when it runs, how long it pauses, and how it commits. Pure.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Duration;

use super::rhythm::{Pause, Rhythm};
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::{GroupFacts, Readers};

/// Consumers commit every five seconds by default, so shorter pauses mean nothing.
pub(super) const MIN_STALL_THRESHOLD: Duration = Duration::from_secs(30);
const MIN_STALL_THRESHOLD_WITH_FRAMEWORKS: Duration = Duration::from_secs(150);
/// A group that has run for less was a trial, and nobody misses it.
const ESTABLISHED_AFTER: Duration = Duration::from_secs(60);
/// A group is abandoned after this time without members, or after five times as long as it has run.
const ABANDONED_AFTER: Duration = Duration::from_secs(86_400);
/// Smaller steps are common by chance.
const STEP_MIN: i64 = 10;
const STEPS_KEPT: usize = 4;

/// What a group has done since the last survey, in all its partitions.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub records: i64,
    /// The longest time for which any of them had waited.
    pub waited: Duration,
    /// Whether it was far behind in one of these partitions.
    pub is_of_backlog: bool,
    /// Whether it was far behind in a partition in which it had not paused.
    pub is_busy: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Habits {
    rhythm: Rhythm,
    /// How far it was behind in each backlog that it has worked off.
    backlogs: Rhythm,
    /// The same for its present backlog.
    worst_delay: Duration,
    /// Zero before the first survey.
    min_stall_threshold: Duration,
    has_members: bool,
    /// From the first to the last time at which it had members or advanced, without an unusual gap.
    active: Option<Range<Mono>>,
    /// It ran before this coordinator knew it, and counts as established until this time.
    established_until: Mono,
    /// Its members are not to blame for the time before.
    ready_since: Mono,
    /// When it has last advanced in a partition in which it was far behind.
    worked_off_at: Mono,
    /// When it has last done so without a pause.
    busy_at: Mono,
    /// For how long it was away before its next progress.
    absence: Duration,
    /// The records of its last advances.
    steps: VecDeque<i64>,
}

impl Habits {
    /// For a group that is known to have stopped this long ago, before its coordinator changed.
    pub fn of_stopped(age: Duration, now: Mono) -> Self {
        Self {
            established_until: now + ABANDONED_AFTER.saturating_sub(age),
            ..Self::default()
        }
    }

    /// Whether the group has members again.
    pub fn has_started(&self, facts: &GroupFacts) -> bool {
        facts.members > 0 && !self.has_members
    }

    pub fn follow(&mut self, facts: &GroupFacts, progress: Option<Progress>, now: Mono) {
        let is_first_survey = self.min_stall_threshold.is_zero();
        self.min_stall_threshold = match facts.readers {
            Readers::Framework => MIN_STALL_THRESHOLD_WITH_FRAMEWORKS,
            _ => MIN_STALL_THRESHOLD,
        };
        if self.has_started(facts) || facts.is_restarting {
            self.ready_since = now;
        }
        if facts.is_inherited && facts.members > 0 && is_first_survey {
            self.established_until = now + ABANDONED_AFTER;
        }
        if facts.members > 0 || progress.is_some() {
            self.note_activity(now);
        }
        self.has_members = facts.members > 0;
        if let Some(progress) = progress {
            self.learn(progress, now);
        }
    }

    fn note_activity(&mut self, now: Mono) {
        let mut since = self.active.as_ref().map_or(now, |it| it.start);
        if !self.has_members {
            let gap = self.absent_for(now).unwrap_or_default();
            self.absence = self.absence.max(gap);
            if gap > self.stall_threshold(now) {
                since = now;
            }
        }
        self.active = Some(since..now);
    }

    fn learn(&mut self, progress: Progress, now: Mono) {
        let absence = std::mem::take(&mut self.absence);
        if progress.is_busy {
            self.busy_at = now;
        }
        // Records that wait behind the backlog of another partition are no pause of the group.
        let length = progress.waited.min(now.since(self.busy_at)).max(absence);
        if 2 * length > MIN_STALL_THRESHOLD {
            self.rhythm.learn(Pause {
                length,
                ended: now,
                is_absence: !absence.is_zero(),
            });
        }
        if progress.is_of_backlog {
            self.worked_off_at = now;
        }
        self.steps.truncate(STEPS_KEPT - 1);
        self.steps.push_front(progress.records);
    }

    /// `delay` is the time that the group now takes to reach a new record.
    pub fn follow_backlog(&mut self, delay: Duration, now: Mono) {
        if delay >= MIN_STALL_THRESHOLD / 2 {
            self.worst_delay = self.worst_delay.max(delay.min(self.ready_for(now)));
        } else if !self.worst_delay.is_zero() {
            self.backlogs.learn(Pause {
                length: std::mem::take(&mut self.worst_delay),
                ended: now,
                is_absence: false,
            });
        }
    }

    /// A group is lagging if it takes this long to reach a new record.
    pub fn delay_limit(&self, now: Mono) -> Duration {
        self.backlogs
            .stall_threshold(now)
            .max(2 * self.stall_threshold(now))
    }

    /// The time without progress that is normal for this group, with or without members.
    pub fn stall_threshold(&self, now: Mono) -> Duration {
        self.rhythm
            .stall_threshold(now)
            .max(self.min_stall_threshold)
    }

    pub fn ready_for(&self, now: Mono) -> Duration {
        now.since(self.ready_since)
    }

    /// Since it has last worked on a backlog.
    pub fn free_for(&self, now: Mono) -> Duration {
        now.since(self.worked_off_at)
    }

    /// `None` if it was never seen running.
    pub fn absent_for(&self, now: Mono) -> Option<Duration> {
        self.active.as_ref().map(|it| now.since(it.end))
    }

    pub fn was_seen_running(&self) -> bool {
        self.active.is_some()
    }

    fn has_run_for(&self) -> Duration {
        let active = self.active.as_ref();
        active.map_or(Duration::ZERO, |it| it.end.since(it.start))
    }

    pub fn is_established(&self) -> bool {
        self.has_run_for() >= ESTABLISHED_AFTER
    }

    pub fn is_abandoned(&self, now: Mono) -> bool {
        if self.has_members || now < self.established_until {
            return false;
        }
        let missed_for = self.stall_threshold(now) + ABANDONED_AFTER.min(5 * self.has_run_for());
        !self.is_established() || self.absent_for(now) > Some(missed_for)
    }

    /// The number of records after which the group commits, if it counts them.
    pub fn step(&self) -> Option<i64> {
        let step = self.steps.iter().copied().reduce(common_divisor)?;
        (self.steps.len() >= 2 && step >= STEP_MIN).then_some(step)
    }
}

fn common_divisor(a: i64, b: i64) -> i64 {
    if b == 0 { a } else { common_divisor(b, a % b) }
}
