//! Judges the progress of a group. Pure.

use std::time::Duration;

use super::losses;
use super::track::{Track, TrackedGroup, TrackedTopic};
use klamm_base::findings::{Finding, Kind};
use klamm_base::lag::Age;
use klamm_base::time::Mono;
use klamm_base::words::{argument, duration, plural};
use klamm_coordinator::group::facts::Readers;

/// Consumers commit every five seconds by default, so shorter pauses mean nothing.
const PATIENCE: Duration = Duration::from_secs(30);
const PATIENCE_WITH_FRAMEWORKS: Duration = Duration::from_secs(150);
const PATIENCE_MAX: Duration = Duration::from_secs(900);
/// Members that restart are back within this time.
const RESTART_MS: i64 = 5000;
/// A group that has never had members may be running unseen, so its records must be older.
const UNMANAGED_MS: i64 = 60_000;
/// The warning comes when the unread records have used this much of `retention.bytes`, or half of `retention.ms`.
const SIZE_PERCENT: u8 = 75;

impl TrackedGroup {
    /// Consumers that assign their partitions themselves are no members, but their group moves.
    fn is_running(&self, now: Mono) -> bool {
        let has_moved = self
            .moved_at
            .is_some_and(|at| now.since(at) < 2 * self.patience());
        self.members > 0 || (self.readers == Readers::Unmanaged && has_moved)
    }

    /// The time without a commit that is normal for this group.
    fn patience(&self) -> Duration {
        let least = match self.readers {
            Readers::Framework => PATIENCE_WITH_FRAMEWORKS,
            _ => PATIENCE,
        };
        (2 * self.pause).clamp(least, PATIENCE_MAX)
    }

    pub fn stuck_for(&self, topic: &TrackedTopic, track: &Track, now: Mono) -> Option<Duration> {
        let time = track.still_for(now);
        let is_stuck = topic.is_wanted && track.is_waiting() && time >= self.patience();
        (is_stuck && self.is_running(now)).then_some(time)
    }

    pub fn findings(&self, now: Mono) -> impl Iterator<Item = Finding> {
        self.topics.iter().flat_map(move |topic| {
            let backlog = Backlog::of(self, topic, now);
            let expiry = backlog.as_ref().and_then(Backlog::expiry);
            let slowness = backlog.and_then(|it| it.stuck().or_else(|| it.lagging()));
            let loss = topic
                .loss
                .map(|(count, _)| losses::finding(&topic.name, count, ""));
            let all = [loss, expiry, slowness].into_iter().flatten();
            all.map(|it| it.group(&self.id).topic(&topic.name))
        })
    }
}

/// The records of one topic that wait for a group.
struct Backlog<'a> {
    group: &'a TrackedGroup,
    topic: &'a TrackedTopic,
    now: Mono,
    records: i64,
    age: Age,
    delay: Duration,
}

impl<'a> Backlog<'a> {
    fn of(group: &'a TrackedGroup, topic: &'a TrackedTopic, now: Mono) -> Option<Self> {
        let waiting = topic
            .tracks
            .iter()
            .filter(|it| topic.is_wanted && it.is_waiting());
        Some(Self {
            group,
            topic,
            now,
            delay: waiting.clone().map(|it| it.delay(now)).max()?,
            records: waiting.filter_map(|it| it.lag).fold(0, i64::saturating_add),
            age: topic.tracks.iter().map(|it| it.age).reduce(Age::oldest)?,
        })
    }

    fn age_ms(&self) -> i64 {
        self.age.least_ms().unwrap_or(self.delay.as_millis() as i64)
    }

    /// `3 unread records of orders`.
    fn unread(&self) -> String {
        let is_partial = self.topic.tracks.iter().any(|it| it.lag.is_none());
        let at_least = if is_partial { "at least " } else { "" };
        format!(
            "{at_least}{} of {}",
            plural(self.records, "unread record"),
            self.topic.name
        )
    }

    fn oldest(&self) -> String {
        let at_least = if self.age.is_known() { "" } else { "at least " };
        format!("The oldest is {at_least}{} old.", duration(self.age_ms()))
    }

    fn stuck(&self) -> Option<Finding> {
        let tracks = self.topic.tracks.iter();
        let stuck =
            tracks.filter_map(|it| Some((self.group.stuck_for(self.topic, it, self.now)?, it)));
        let count = stuck.clone().count() as i64;
        let (time, track) = stuck.rev().max_by_key(|(time, _)| *time)?;
        let others = match count - 1 {
            0 => String::new(),
            others => format!(", and in {}", plural(others, "other partition")),
        };
        let offset = track
            .queue
            .as_ref()
            .and_then(|it| it.blocking_offset)
            .unwrap_or(track.next);
        let cause = format!(
            "The group has been stuck for {} at offset {} of partition {}{others}, with {}.",
            duration(time.as_millis() as i64),
            offset,
            track.partition,
            self.unread()
        );
        let advice = format!(
            "A consumer may fail at that record, hang, or commit rarely or never: check its log. `klamm consume {} --partition {} --offset {} --max-messages 1` shows the record.",
            argument(&self.topic.name, "TOPIC"),
            track.partition,
            offset
        );
        Some(Finding::new(Kind::Stuck, cause, advice).count(self.records))
    }

    fn lagging(&self) -> Option<Finding> {
        let group = self.group;
        let (beginning, advice) = if group.is_running(self.now) {
            let limit = 2 * group.patience();
            if self.delay < limit || self.age_ms() < limit.as_millis() as i64 {
                return None;
            }
            let is_held = |track: &Track| track.is_held && track.delay(self.now) >= limit;
            if self.topic.tracks.iter().any(is_held) {
                let advice = "`klamm transaction list --state ongoing` shows it. If not, run `klamm transaction find-hanging`.";
                (
                    "The group waits for an open transaction, with",
                    advice.to_owned(),
                )
            } else {
                let advice = format!(
                    "Add members, or make them faster. `klamm group describe {}` shows whether a few partitions have most of the lag.",
                    argument(&group.id, "GROUP")
                );
                ("The group is behind by", advice)
            }
        } else {
            let limit_ms = match group.readers {
                Readers::Unmanaged => UNMANAGED_MS,
                _ => RESTART_MS,
            };
            if self.age_ms().max(self.delay.as_millis() as i64) < limit_ms {
                return None;
            }
            let advice = format!(
                "Start its consumers. If the group is no longer used, run `klamm group delete {}`.",
                argument(&group.id, "GROUP")
            );
            ("The group has no members, and", advice)
        };
        let cause = format!("{beginning} {}. {}", self.unread(), self.oldest());
        Some(Finding::new(Kind::Lagging, cause, advice).count(self.records))
    }

    fn expiry(&self) -> Option<Finding> {
        let half = self
            .topic
            .retention_ms
            .map_or(Duration::MAX, |ms| Duration::from_millis(ms as u64 / 2));
        // Records that are read but not committed yet are not in danger.
        let uncommitted = self
            .group
            .patience()
            .min(half.max(self.group.patience() / 3));
        if self.group.is_running(self.now) && self.delay < uncommitted {
            return None;
        }
        let percent = self.topic.tracks.iter().map(|it| it.size_percent).max()?;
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
        Some(Finding::new(Kind::ExpiresUnread, cause, advice).count(self.records))
    }
}
