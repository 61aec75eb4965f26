//! Records that were deleted unread. An event keeps the finding when its coordinator restarts or moves. Pure.

use std::collections::HashSet;
use std::sync::Arc;

use super::track::LOSS_KEPT;
use klamm_base::events::{self, Event};
use klamm_base::findings::{Finding, Kind};
use klamm_base::ids::TimestampMs;
use klamm_base::metadata::MetadataImage;
use klamm_base::words::{argument, plural};

/// `bound` precedes the number.
pub fn finding(topic: &str, count: i64, bound: &str) -> Finding {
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
                .group(group)
                .at(event.time),
        )
    });
    losses.collect()
}
