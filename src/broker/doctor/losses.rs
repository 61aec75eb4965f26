//! Records that a group will never process. The state of a share group has their counts. For a consumer group, an
//! event keeps the finding when its coordinator restarts or moves. Pure.

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use super::track::{LOSS_KEPT, Now, TrackedGroup, TrackedTopic};
use klamm_base::events::{self, Event};
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;
use klamm_base::unaccepted::Reason;
use klamm_base::words::{argument, duration, plural};

/// A loss is a problem for this time after it has last grown, and then a note.
const NEW: Duration = Duration::from_secs(3600);

pub(super) fn age_of(time: TimestampMs, now: TimestampMs) -> Duration {
    Duration::from_millis(now.saturating_sub(time).max(0) as u64)
}

pub(super) fn of_topic(
    group: &TrackedGroup,
    topic: &TrackedTopic,
    has_dead_letters: bool,
    now: Now,
) -> Vec<Finding> {
    let deleted = |count: i64, age: Duration| {
        let is_lasting = age >= NEW || group.habits.is_abandoned(now.mono);
        finding(&topic.name, count, "").severity(Severity::note_if(is_lasting))
    };
    let mut findings = Vec::from_iter(
        topic
            .loss
            .map(|(count, at)| deleted(count, now.mono.since(at))),
    );
    for reason in Reason::ALL {
        let counts = topic.unaccepted().filter(|it| it.reason == reason as i8);
        let ages = counts.map(|it| (age_of(it.last_time, now.wall_ms), it.recent));
        let Some((age, _)) = ages.clone().min().filter(|(age, _)| *age < LOSS_KEPT) else {
            continue;
        };
        let recent = ages.filter(|(other, _)| *other < age + NEW);
        let count = recent.map(|(_, count)| count).fold(0, i64::saturating_add);
        match reason {
            Reason::Deleted => findings.push(deleted(count, age)),
            // The operator knows.
            Reason::Skipped => {}
            _ => findings.push(given_up(group, topic, reason, count, age, has_dead_letters)),
        }
    }
    findings
}

fn given_up(
    group: &TrackedGroup,
    topic: &TrackedTopic,
    reason: Reason,
    count: i64,
    age: Duration,
    has_dead_letters: bool,
) -> Finding {
    let cause = format!(
        "In {}, {}. The last one ended {} ago.",
        topic.name,
        reason.sentence(count),
        duration(age.as_millis() as i64)
    );
    let name = argument(&group.id, "GROUP");
    let advice = match reason {
        Reason::Compacted => {
            "Compaction removes jobs that have not run. Give a queue cleanup.policy=delete."
                .to_owned()
        }
        _ if has_dead_letters => format!("`klamm share redrive {name}` counts their dead letters."),
        _ => format!(
            "The group keeps no dead letters, because its errors.deadletterqueue.topic.name is empty. To keep such jobs, run `klamm config alter --group {name} --delete-config errors.deadletterqueue.topic.name`."
        ),
    };
    // Dead letters have their own finding.
    Finding::new(Kind::GivenUp, cause, advice)
        .named(reason.name())
        .severity(Severity::Note)
        .count(count)
}

/// `bound` precedes the number.
fn finding(topic: &str, count: i64, bound: &str) -> Finding {
    let cause = format!(
        "Retention or a user deleted {bound}{} of {topic} before this group had read {}.",
        plural(count, "record"),
        if count == 1 { "it" } else { "them" }
    );
    let advice = format!(
        "Keep records for longer than the group can fall behind: raise retention.ms or retention.bytes. `klamm cluster events --topic {}` shows changes and deletions by users.",
        argument(topic, "TOPIC")
    );
    Finding::new(Kind::DeletedUnread, cause, advice)
        .topic(topic)
        .count(count)
}

pub fn event_of(finding: &Finding) -> Option<Event> {
    if finding.kind != Kind::DeletedUnread {
        return None;
    }
    Some(Event::deleted_unread(
        finding.group.as_deref()?,
        finding.topic.as_deref()?,
        finding.count,
    ))
}

/// The losses in these events, which begin with the newest. An event has only the first part of a loss.
pub fn recorded(all: &[Arc<Event>], metadata: &MetadataImage, now: TimestampMs) -> Vec<Finding> {
    let since = now - LOSS_KEPT.as_millis() as i64;
    let mut deleted = HashSet::new();
    let recent = all.iter().take_while(|it| it.time > since);
    let losses = recent.filter_map(|event| {
        let group = event.group.as_deref()?;
        if event.kind == events::Kind::GroupDeleted {
            deleted.insert(group);
        }
        if event.kind != events::Kind::DeletedUnread || deleted.contains(group) {
            return None;
        }
        let topic = metadata.topic(&event.topics.named.first()?.name)?;
        Some(
            finding(&topic.name, event.records?, "at least ")
                .severity(Severity::note_if(age_of(event.time, now) >= NEW))
                .group(group)
                .at(event.time),
        )
    });
    losses.collect()
}
