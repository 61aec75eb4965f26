//! Collects the findings about the progress of a group. Pure.

use std::collections::HashSet;
use std::time::Duration;

use super::losses::age_of;
use super::members::STARTING;
use super::rules::{Backlog, LASTING};
use super::track::{Now, Track, TrackedGroup, TrackedTopic};
use super::{commits, losses, standstill};
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::words::{argument, plural};
use klamm_coordinator::group::facts::Readers;
use klamm_protocol::share_state::Unaccepted;

/// Where a group has begun is told for this time.
const BEGINNING_KEPT: Duration = Duration::from_secs(3600);

impl TrackedGroup {
    pub fn findings(&self, has_dead_letters: bool, now: Now) -> Vec<Finding> {
        // A lock expires unless its worker renews it, so that worker is busy, and not stuck.
        let is_working = (self.tracks()).any(|it| it.work.as_ref().is_some_and(|it| it.has_locks));
        let mut findings = Vec::new();
        for topic in &self.topics {
            let mut of_topic = losses::of_topic(self, topic, has_dead_letters, now);
            of_topic.extend(self.began_at_end(topic, now));
            of_topic.extend(commits::ahead(self, topic, now.mono));
            if let Some(backlog) = Backlog::of(self, topic, now.mono) {
                of_topic.extend(backlog.expiry());
                let stuck = match is_working {
                    true => Vec::new(),
                    false => standstill::findings(&backlog),
                };
                if stuck.is_empty() {
                    of_topic.extend(backlog.lagging(is_working));
                }
                of_topic.extend(stuck);
            }
            findings.extend(
                of_topic
                    .into_iter()
                    .map(|it| it.group(&self.id).topic(&topic.name)),
            );
        }
        findings
    }

    fn began_at_end(&self, topic: &TrackedTopic, now: Now) -> Option<Finding> {
        let starts = topic.tracks.iter().filter_map(|it| Start::of(it, now));
        let at_end = starts.clone().filter(|it| it.skipped > 0);
        let age = at_end.clone().map(|it| it.age).min()?;
        if !(STARTING..BEGINNING_KEPT).contains(&age) {
            return None;
        }
        let skipped = at_end.map(|it| it.skipped).fold(0, i64::saturating_add);
        let (offsets, config) = match self.readers {
            Readers::Share => ("start offsets", "share.auto.offset.reset"),
            _ => ("committed offsets", "auto.offset.reset"),
        };
        let cause = format!(
            "The group had no {offsets}, and began at the end of {}. It has skipped {}.",
            topic.name,
            plural(skipped, "earlier record")
        );
        let advice = format!(
            "{config} sets where a group begins. To read the skipped records, stop the members, and run `klamm group reset-offsets {} --topic {} --to-earliest --execute`.",
            argument(&self.id, "GROUP"),
            argument(&topic.name, "TOPIC")
        );
        // A program that gets new records probably wants only those.
        let is_intended =
            age >= LASTING || self.members == 0 || starts.clone().any(|it| it.has_later_records);
        let finding = Finding::new(Kind::BeganAtEnd, cause, advice);
        Some(
            finding
                .severity(Severity::note_if(is_intended))
                .count(skipped),
        )
    }
}

/// How a group without offsets has begun to read a partition.
struct Start {
    age: Duration,
    skipped: i64,
    has_later_records: bool,
}

impl Start {
    fn of(track: &Track, now: Now) -> Option<Self> {
        if let Some(share) = &track.share {
            let mut counts = share.unaccepted.iter();
            let before = counts.find(|it| it.reason == Unaccepted::BEFORE_START);
            let start = before.map_or(0, |it| it.last_offset + 1);
            return Some(Self {
                age: before.map_or(Duration::ZERO, |it| age_of(it.last_time, now.wall_ms)),
                skipped: before.map_or(0, |it| it.total),
                has_later_records: track.next > start || track.lag.is_some_and(|lag| lag > 0),
            });
        }
        let beginning = track.beginning.as_ref()?;
        Some(Self {
            age: now.mono.since(beginning.seen_at),
            skipped: beginning.skipped(),
            has_later_records: beginning.has_later_records,
        })
    }
}

/// An unassigned partition has its own finding, so it is not also reported as paused.
pub(super) fn drop_effects(findings: &mut Vec<Finding>) {
    let subject = |finding: &Finding| (finding.group.clone(), finding.topic.clone());
    let unread = findings.iter().filter(|it| it.kind == Kind::UnreadTopic);
    let unread = HashSet::<_>::from_iter(unread.map(subject));
    findings.retain(|it| {
        it.cause_name.as_deref() != Some(standstill::NOT_FETCHED) || !unread.contains(&subject(it))
    });
}
