//! Finds consumer groups that commit the wrong offsets. Pure.

use std::time::Duration;

use super::habits::MIN_STALL_THRESHOLD;
use super::members::Reading;
use super::rules::{Backlog, LASTING};
use super::track::{Track, TrackedGroup, TrackedTopic};
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::time::Mono;
use klamm_coordinator::group::facts::Readers;

const COMMIT_NEXT: &str = "Commit the offset of the next record: that of the last one plus 1.";
/// The high watermark of a new leader is too low for a moment.
const AHEAD_FOR: Duration = Duration::from_secs(15);

pub(super) fn is_one_behind(track: &Track, now: Mono) -> bool {
    let since = track.stopping.one_behind_since;
    let has_lasted = since.is_some_and(|it| now.since(it) >= MIN_STALL_THRESHOLD);
    track.is_committed && has_lasted && !matches!(track.reading, Reading::Repeats(_))
}

/// Such a group always stops one record before the end. Its pauses would look like its rhythm.
pub(super) fn last_offset(backlog: &Backlog<'_>) -> Option<Finding> {
    let Backlog {
        group, topic, now, ..
    } = *backlog;
    if group.members == 0 || group.readers == Readers::Share || topic.has_caught_up {
        return None;
    }
    let tracks = backlog.tracks.iter();
    let one_behind = tracks.clone().filter(|it| is_one_behind(it, now)).count();
    let mut others = tracks.filter(|it| !is_one_behind(it, now));
    let is_habit = one_behind >= 2 || (one_behind == 1 && topic.advances >= 2);
    let ready_for = group.habits.ready_for(now);
    if !is_habit || ready_for < MIN_STALL_THRESHOLD || !others.all(|it| it.reading.is_cause()) {
        return None;
    }
    let cause = format!(
        "The group always stops one record before the end of {}, so it seems to commit the offset of the last record that it has processed. It gets that record again after each restart.",
        topic.name
    );
    let finding = Finding::new(Kind::CommitsLastOffset, cause, COMMIT_NEXT);
    let severity = Severity::note_if(ready_for >= LASTING);
    Some(finding.severity(severity).count(one_behind as i64))
}

pub(super) fn ahead(group: &TrackedGroup, topic: &TrackedTopic, now: Mono) -> Option<Finding> {
    if !topic.is_wanted || group.readers == Readers::Share {
        return None;
    }
    let known = topic.committed().filter(|it| it.lag.is_some());
    let all = known.filter_map(|it| Some((it.partition, it.stopping.ahead?)));
    let mut lasting = all.filter(|(_, it)| now.since(it.since) >= AHEAD_FOR);
    let (partition, first) = lasting.next()?;
    let cause = format!(
        "The group has committed offset {} in partition {partition} of {}, which ends at {}. After a restart or a rebalance, it skips records.",
        first.offset, topic.name, first.end
    );
    let advice = format!(
        "{COMMIT_NEXT} If the consumers already do that, the partition has lost records, or the offsets are those of another topic or cluster: stop the members, and use `klamm group reset-offsets`."
    );
    let finding = Finding::new(Kind::CommitsAhead, cause, advice);
    let severity = Severity::note_if(group.habits.is_abandoned(now));
    Some(finding.severity(severity).count(1 + lasting.count() as i64))
}
