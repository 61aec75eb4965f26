//! Says why a running group does not advance. Pure.

use std::collections::BTreeMap;
use std::time::Duration;

use super::commits;
use super::members::Reading;
use super::rules::{Backlog, STARTS_MIN};
use super::track::Track;
use klamm_base::findings::{Finding, Kind, Severity};
use klamm_base::ids::Offset;
use klamm_base::words::{argument, duration, plural};
use klamm_coordinator::group::facts::Readers;

pub(super) const NOT_FETCHED: &str = "not fetched";

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Cause {
    Restarts,
    Repeats,
    NotFetched,
    DeadLetters,
    Key,
    Locks,
    Unknown,
}

impl Cause {
    fn of(backlog: &Backlog<'_>, track: &Track, time: Duration) -> Self {
        let group = backlog.group;
        if group.readers == Readers::Share {
            return match &track.work {
                Some(work) if work.can_deliver && group.members > 0 => Self::NotFetched,
                Some(work) if work.archiving > 0 => Self::DeadLetters,
                Some(work) if work.is_full && track.waiting_for_key() > 0 => Self::Key,
                Some(work) if work.is_full => Self::Locks,
                _ => Self::Unknown,
            };
        }
        if track.starts >= STARTS_MIN && group.habits.ready_for(backlog.now) < time {
            return Self::Restarts;
        }
        match track.reading {
            Reading::Repeats(_) => Self::Repeats,
            Reading::NotFetched => Self::NotFetched,
            Reading::Follows | Reading::Unknown => Self::Unknown,
        }
    }
}

/// One finding for each cause, with the partition that has waited longest.
pub(super) fn findings(backlog: &Backlog<'_>) -> Vec<Finding> {
    let Backlog {
        group, topic, now, ..
    } = *backlog;
    let off_by_one = commits::last_offset(backlog);
    let mut by_cause = BTreeMap::<Cause, Standstill<'_>>::new();
    for track in backlog.tracks.iter().copied() {
        let is_explained = off_by_one.is_some() && commits::is_one_behind(track, now);
        let Some(time) = group.stuck_for(topic, track, now).filter(|_| !is_explained) else {
            continue;
        };
        let cause = Cause::of(backlog, track, time);
        let longest = by_cause.entry(cause).or_insert(Standstill {
            backlog,
            cause,
            track,
            time,
            partitions: 0,
        });
        longest.partitions += 1;
        if time > longest.time {
            (longest.track, longest.time) = (track, time);
        }
    }
    // A member that hangs in one partition also holds up its others.
    if by_cause.len() > 1
        && let Some(unexplained) = by_cause.remove(&Cause::Unknown)
        && let Some(first) = by_cause.values_mut().next()
    {
        first.partitions += unexplained.partitions;
    }
    let stuck = by_cause.into_values().map(|it| match group.readers {
        Readers::Share => it.of_workers(),
        _ => it.of_consumers(),
    });
    let stuck = stuck.map(|it| it.count(backlog.records));
    off_by_one.into_iter().chain(stuck).collect()
}

struct Standstill<'a> {
    backlog: &'a Backlog<'a>,
    cause: Cause,
    track: &'a Track,
    time: Duration,
    partitions: i64,
}

impl Standstill<'_> {
    fn stuck(&self, offset: Offset, why: &str, advice: &str) -> Finding {
        let others = match self.partitions - 1 {
            0 => String::new(),
            others => format!(", and in {}", plural(others, "other partition")),
        };
        let cause = format!(
            "The group has been stuck for {} at offset {offset} of partition {}{others}, with {}. {why}",
            duration(self.time.as_millis() as i64),
            self.track.partition,
            self.backlog.unread()
        );
        Finding::new(Kind::Stuck, cause.trim_end(), advice)
    }

    fn of_consumers(&self) -> Finding {
        let (Backlog { group, topic, .. }, track) = (self.backlog, self.track);
        let show = |offset: Offset| {
            format!(
                "`klamm consume {} --partition {} --offset {offset} --max-messages 1` shows the record.",
                argument(&topic.name, "TOPIC"),
                track.partition
            )
        };
        if self.cause == Cause::Restarts {
            let why = format!(
                "Its consumers have started {} times without committing a later offset.",
                track.starts
            );
            let advice = format!(
                "They may crash at that record or soon after it, or never commit: check their log. {}",
                show(track.next)
            );
            return self.stuck(track.next, &why, &advice).named("restarts");
        }
        match track.reading {
            Reading::Repeats(offset) => {
                let advice = format!(
                    "It probably fails at that record: check its log. {}",
                    show(offset)
                );
                let why = "A member repeatedly seeks back to that offset.";
                return self.stuck(offset, why, &advice).named("repeats");
            }
            Reading::NotFetched => {
                let advice = "A consumer has paused the partition and not resumed it, or it no longer polls. Check its log.";
                let why = "No member fetches that partition from its leader.";
                return self.stuck(track.next, why, advice).named(NOT_FETCHED);
            }
            Reading::Follows if topic.committed().next().is_none() => return self.never_commits(),
            Reading::Follows | Reading::Unknown => {}
        }
        let waiting = group
            .tracks()
            .filter_map(|it| it.lag)
            .fold(0, i64::saturating_add);
        if let Some(step) = group.habits.step().filter(|step| waiting < *step) {
            let why = format!("The consumer seems to commit after every {step} records.");
            let advice = "If the consumer crashes now, it receives these records again. Commit also when no new records arrive.";
            let finding = self.stuck(track.next, &why, advice).named("counts records");
            return finding.severity(Severity::Note);
        }
        let mut advice = format!(
            "A consumer may fail at that record, hang, or commit rarely: check its log. {}",
            show(track.next)
        );
        if track.lag == Some(1) && track.is_committed {
            advice += " If that record was already processed, the consumer has committed the offset of the last record instead of the next offset.";
        }
        self.stuck(track.next, "", &advice)
    }

    fn never_commits(&self) -> Finding {
        let cause = format!(
            "The group has fetched {} of {} for {}, but has never committed an offset. After a restart or a rebalance, it skips records or reads them again.",
            plural(self.backlog.records, "record"),
            self.backlog.topic.name,
            duration(self.time.as_millis() as i64)
        );
        let advice = format!(
            "Commit after processing, or set enable.auto.commit=true. If the consumer already does that, it hangs at its first record: offset {} of partition {}.",
            self.track.next, self.track.partition
        );
        // Some programs keep their offsets elsewhere.
        Finding::new(Kind::NeverCommits, cause, advice).severity(Severity::Note)
    }

    fn of_workers(&self) -> Finding {
        let queue = self.track.queue.as_ref();
        let offset = queue
            .and_then(|it| it.blocking_offset)
            .unwrap_or(self.track.next);
        let pending = format!(
            "`klamm share pending {}` shows the jobs.",
            argument(&self.backlog.group.id, "GROUP")
        );
        let (name, why, advice) = match self.cause {
            Cause::NotFetched => (
                NOT_FETCHED,
                "No worker fetches the jobs.",
                "The workers hang, or lack a permission: check their logs.",
            ),
            Cause::DeadLetters => (
                "dead letters",
                "Dead letters cannot be written.",
                "The log of the partition's leader says why.",
            ),
            Cause::Key => (
                "key",
                "So many jobs wait behind a failed job with the same key that jobs with other keys are also blocked.",
                "Remove the cause of the failure.",
            ),
            Cause::Locks => (
                "locks",
                "Failed jobs that wait for a retry have reached the limit share.partition.max.record.locks.",
                "Remove the cause of the failures.",
            ),
            _ => ("", "", "The workers may fail or hang: check their logs."),
        };
        self.stuck(offset, why, &format!("{advice} {pending}"))
            .named(name)
    }
}
