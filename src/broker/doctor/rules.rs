//! Judges the progress of a group. A problem is a change for the worse, and a lasting state is a note. Pure.

use std::time::Duration;

use super::members::Reading;
use super::stops::NO_MEMBERS;
use super::track::{REMINDED_FOR, Track, TrackedGroup, TrackedTopic};
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::lag::Age;
use klamm_base::time::Mono;
use klamm_base::words::{argument, duration, plural};
use klamm_coordinator::group::facts::Readers;

/// Members that restart are back within this time.
const RESTART: Duration = Duration::from_secs(5);
/// Consumers that have come this often without passing a record probably crash at it.
pub(super) const STARTS_MIN: u32 = 3;
/// A state that a program may be meant to have becomes a note after this time.
pub(super) const LASTING: Duration = Duration::from_secs(900);
/// The warning comes when the unread records have used this much of `retention.bytes`, or half of `retention.ms`.
const SIZE_PERCENT: u8 = 75;

impl TrackedGroup {
    /// Consumers that assign their partitions themselves are no members, but their group moves.
    fn is_running(&self, now: Mono) -> bool {
        let habits = &self.habits;
        let has_moved =
            (habits.absent_for(now)).is_some_and(|time| time < 2 * habits.stall_threshold(now));
        let is_unseen = self.readers == Readers::Unmanaged && habits.is_established();
        self.members > 0 || (is_unseen && has_moved)
    }

    pub fn stuck_for(&self, topic: &TrackedTopic, track: &Track, now: Mono) -> Option<Duration> {
        let habits = &self.habits;
        if !topic.is_wanted || !track.is_waiting() {
            return None;
        }
        let mut time = track.still_for(now);
        let is_crashing = track.starts >= STARTS_MIN && habits.absent_for(now) < Some(REMINDED_FOR);
        let waits_for_letters = track.work.as_ref().is_some_and(|it| it.archiving > 0);
        if !is_crashing && !waits_for_letters {
            if !self.is_running(now) {
                return None;
            }
            time = time.min(habits.ready_for(now));
        }
        // A member works off the backlog of one partition before it turns to its next one.
        let is_repeating = matches!(track.reading, Reading::Repeats(_));
        if self.members < self.tracks().count() && !is_repeating {
            time = time.min(habits.free_for(now));
        }
        (time >= habits.stall_threshold(now)).then_some(time)
    }
}

/// The records of one topic that wait for a group.
pub(super) struct Backlog<'a> {
    pub group: &'a TrackedGroup,
    pub topic: &'a TrackedTopic,
    pub now: Mono,
    /// Those without a commit count only if they are stuck.
    pub tracks: Vec<&'a Track>,
    pub records: i64,
    age: Age,
    delay: Duration,
}

impl<'a> Backlog<'a> {
    pub fn of(group: &'a TrackedGroup, topic: &'a TrackedTopic, now: Mono) -> Option<Self> {
        if !topic.is_wanted {
            return None;
        }
        let counts =
            |track: &&Track| track.is_committed || group.stuck_for(topic, track, now).is_some();
        let all = topic.tracks.iter().filter(counts);
        let tracks = Vec::from_iter(all.clone().filter(|it| it.is_waiting()));
        Some(Self {
            group,
            topic,
            now,
            delay: tracks.iter().map(|it| it.delay(now)).max()?,
            records: (tracks.iter().filter_map(|it| it.lag)).fold(0, i64::saturating_add),
            age: all.map(|it| it.age).reduce(Age::oldest)?,
            tracks,
        })
    }

    fn age_ms(&self) -> i64 {
        self.age.least_ms().unwrap_or(self.delay.as_millis() as i64)
    }

    /// `3 unread records of orders`.
    pub fn unread(&self) -> String {
        let is_partial = self.topic.committed().any(|it| it.lag.is_none());
        let at_least = if is_partial { "at least " } else { "" };
        format!(
            "{at_least}{} of {}",
            plural(self.records, "unread record"),
            self.topic.name
        )
    }

    /// `The group is behind by 3 unread records of orders. The oldest is 2 minutes old.`
    fn finding(&self, beginning: &str, advice: &str) -> Finding {
        let at_least = if self.age.is_known() { "" } else { "at least " };
        let age = duration(self.age_ms());
        let cause = format!(
            "{beginning} {}. The oldest is {at_least}{age} old.",
            self.unread()
        );
        Finding::new(Kind::Lagging, cause, advice).count(self.records)
    }

    pub fn lagging(&self, is_working: bool) -> Option<Finding> {
        if !self.group.is_running(self.now) {
            return self.without_members();
        }
        let habits = &self.group.habits;
        let limit = habits.delay_limit(self.now);
        let delay = self.delay.min(habits.ready_for(self.now));
        if delay < limit || self.age_ms() < limit.as_millis() as i64 {
            return None;
        }
        let is_held = |track: &&Track| track.is_held && track.delay(self.now) >= limit;
        if self.tracks.iter().any(is_held) {
            let advice = "`klamm transaction list --state ongoing` shows the transaction. If it is not listed, run `klamm transaction find-hanging`.";
            let finding = self.finding("The group waits for an open transaction, with", advice);
            return Some(finding.named("transaction"));
        }
        let group = argument(&self.group.id, "GROUP");
        let is_blocked = |track: &&Track| {
            let has_no_work = track
                .work
                .as_ref()
                .is_some_and(|it| it.is_full && !it.can_deliver);
            track.waiting_for_key() > 0
                && (has_no_work || Some(2 * track.waiting_for_key()) > track.lag)
        };
        if self.tracks.iter().any(is_blocked) {
            let advice = format!(
                "The jobs of one key run one at a time, so more workers do not help. Make these jobs faster, or spread them over more keys, or move them to a separate topic. `klamm share pending {group}` shows which jobs block others."
            );
            let finding = self.finding(
                "Jobs wait for earlier jobs with the same key, so the group is behind by",
                &advice,
            );
            return Some(finding.named("key"));
        }
        let advice = format!(
            "Add members, or make them faster. `klamm group describe {group}` shows whether a few partitions have most of the lag."
        );
        // One long job is no change for the worse.
        let has_advanced = self
            .tracks
            .iter()
            .any(|it| it.still_for(self.now) < limit / 2);
        let is_long_job = is_working && !has_advanced && delay < LASTING;
        let finding = self.finding("The group is behind by", &advice);
        Some(finding.severity(Severity::note_if(is_long_job)))
    }

    fn without_members(&self) -> Option<Finding> {
        let habits = &self.group.habits;
        let (stall_threshold, is_abandoned) = (
            habits.stall_threshold(self.now),
            habits.is_abandoned(self.now),
        );
        let is_old = is_abandoned && self.age_ms() >= stall_threshold.as_millis() as i64;
        let is_restarting = habits.absent_for(self.now).is_some_and(|it| it < RESTART);
        if !is_old && (self.delay < stall_threshold || is_restarting) {
            return None;
        }
        let advice = if is_abandoned {
            &format!(
                "Start its consumers. If the group is no longer used, run `klamm group delete {}`.",
                argument(&self.group.id, "GROUP")
            )
        } else {
            "Its consumers have stopped for longer than usual. Start them, or look at their log."
        };
        let finding = self.finding("The group has no members, and", advice);
        Some(
            finding
                .named(NO_MEMBERS)
                .severity(Severity::note_if(is_abandoned)),
        )
    }

    pub fn expiry(&self) -> Option<Finding> {
        let half = self
            .topic
            .retention_ms
            .map_or(Duration::MAX, |ms| Duration::from_millis(ms as u64 / 2));
        // Records that are read but not committed yet are not in danger.
        let stall_threshold = self.group.habits.stall_threshold(self.now);
        let uncommitted = stall_threshold.min(half.max(stall_threshold / 3));
        if self.group.is_running(self.now) && self.delay < uncommitted {
            return None;
        }
        let committed = self.tracks.iter().filter(|it| it.is_committed);
        let percent = committed.map(|it| it.size_percent).max()?;
        let (config, when) = match self.topic.retention_ms.map(|ms| ms - self.age_ms()) {
            Some(..1000) => ("retention.ms", "at any moment".to_owned()),
            Some(left) if left <= self.age_ms() => {
                ("retention.ms", format!("in {}", duration(left)))
            }
            _ if percent >= SIZE_PERCENT => (
                "retention.bytes",
                format!("soon: they take {} % of retention.bytes", percent.min(100)),
            ),
            _ => return None,
        };
        let cause = format!(
            "Retention can begin to delete the group's {} {when}.",
            self.unread()
        );
        let advice = format!(
            "Let the group catch up, or keep the records for longer: `klamm topic alter {} --config {config}=VALUE`.",
            argument(&self.topic.name, "TOPIC")
        );
        let severity = Severity::note_if(self.group.habits.is_abandoned(self.now));
        let finding = Finding::new(Kind::ExpiresUnread, cause, advice);
        Some(finding.severity(severity).count(self.records))
    }
}
