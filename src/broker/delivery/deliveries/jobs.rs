//! What an operator can do with single records: list the unfinished ones, and skip one (decision 0068). Pure.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::admission::Now;
use super::{Deliveries, INCOMPLETE_MAX};
use crate::delivery::labels::Label;
use crate::delivery::runs::{Class, Run, State};
use crate::delivery::schedule::Pair;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::time::Mono;
use klamm_base::unaccepted::Reason;
use klamm_protocol::doctor::QueueFacts;
use klamm_protocol::jobs::{DescribeJobsResponse, Job, JobState};

/// The state of a partition must fit into one record, with its cancelled jobs.
pub(crate) const CANCELLED_MAX: usize = 5000;

/// Why a job was not skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NotSkipped {
    NoRecord,
    Complete,
    /// It waits for its dead letter.
    GivenUp,
    /// All locks are taken by earlier jobs.
    NotReached,
    TooManyCancelled,
    /// A scan must first read it, or the schedule.
    Scanning,
}

impl Deliveries {
    /// At most `limit` jobs in each list.
    pub(crate) fn describe(&self, limit: usize, log_end: Offset, now: Now) -> DescribeJobsResponse {
        let waiting = self.waiting_by_blocker();
        let begun = self.runs.iter().filter(|(_, run)| {
            run.count > 0 || matches!(run.state, State::Archiving { .. } | State::Early { .. })
        });
        let others = begun.flat_map(|(first, run)| first..run.end);
        let mut offsets = Vec::from_iter(waiting.keys().copied());
        offsets.sort_by_key(|offset| Reverse(waiting[offset]));
        offsets.extend(others.filter(|offset| !waiting.contains_key(offset)));
        let unfinished = offsets.iter().take(limit);
        let schedule = self.admission.as_ref().and_then(|it| it.schedule.as_ref());
        let scheduled = schedule.iter().flat_map(|it| it.earliest(limit));
        DescribeJobsResponse {
            unfinished: unfinished
                .filter_map(|offset| self.job(*offset, &waiting, now))
                .collect(),
            unfinished_count: offsets.len() as i64,
            scheduled: scheduled.map(scheduled_job).collect(),
            scheduled_count: schedule.map_or(0, |it| it.state().records),
            unreached_count: (log_end - self.end).max(0),
            is_partial: !self.is_scanned(log_end),
            ..DescribeJobsResponse::default()
        }
    }

    fn waiting_by_blocker(&self) -> BTreeMap<Offset, usize> {
        let admission = self.admission.iter();
        admission.flat_map(|it| it.order.blockers()).collect()
    }

    fn job(&self, offset: Offset, waiting: &BTreeMap<Offset, usize>, now: Now) -> Option<Job> {
        let (_, run) = self.runs.containing(offset)?;
        let time_of = |at: Mono| now.time + at.since(now.mono).as_millis() as TimestampMs;
        let (state, until) = match run.state {
            State::Available | State::Unlabelled => (JobState::Ready, None),
            State::Delayed { until } => (JobState::Backoff, Some(time_of(until))),
            State::Acquired { until, .. } => (JobState::Locked, Some(time_of(until))),
            State::Archiving { .. } => (JobState::Archiving, None),
            State::WaitingForKey => (JobState::WaitingForKey, None),
            State::Early { time } => (JobState::Scheduled, Some(time)),
        };
        Some(Job {
            offset,
            state: state as i8,
            delivery_count: run.count,
            waiting: waiting.get(&offset).map_or(0, |count| *count as i64),
            until,
            member_id: run.holder().cloned(),
        })
    }

    /// Gives up a job, and returns it as it was. It has no label if the log no longer has its record.
    pub(crate) fn skip(
        &mut self,
        offset: Offset,
        label: Option<Label>,
        now: Now,
    ) -> Result<Job, NotSkipped> {
        if label.is_none() && self.runs.containing(offset).is_none() {
            return Err(NotSkipped::NoRecord);
        }
        if offset >= self.end && self.admission.is_none() && offset - self.end < self.room() {
            self.extend(offset + 1, 0, State::Available);
        }
        let job = match self.runs.containing(offset).map(|(_, run)| &run.state) {
            None if offset < self.end => self.cancel(offset, label.and_then(|it| it.time))?,
            None | Some(State::Unlabelled) if self.admission.is_none() || self.is_full() => {
                return Err(NotSkipped::NotReached);
            }
            None | Some(State::Unlabelled) => return Err(NotSkipped::Scanning),
            Some(State::Archiving { .. }) => return Err(NotSkipped::GivenUp),
            Some(_) => {
                (self.job(offset, &self.waiting_by_blocker(), now)).expect("the record is in a run")
            }
        };
        self.runs.isolate(offset..offset + 1);
        match self.runs.get(offset).state.clone() {
            State::Acquired { member, .. } => {
                self.taken_back = self.taken_back.split_off(&self.start());
                self.taken_back.insert(offset, member);
            }
            State::WaitingForKey => self.admission().order.withdraw(offset),
            _ => {}
        }
        self.give_up(offset, Reason::Skipped);
        Ok(job)
    }

    /// Takes a record out of the schedule, and gives it a run.
    fn cancel(&mut self, offset: Offset, time: Option<TimestampMs>) -> Result<Job, NotSkipped> {
        let (Some(admission), Some(time)) = (&mut self.admission, time) else {
            return Err(NotSkipped::Complete);
        };
        let pair = Pair { time, offset };
        let Some(schedule) = admission.schedule.as_mut().filter(|it| it.contains(pair)) else {
            return Err(NotSkipped::Complete);
        };
        if admission.cancelled.contains(&offset) {
            return Err(NotSkipped::Complete);
        }
        if admission.cancelled.len() >= CANCELLED_MAX {
            return Err(NotSkipped::TooManyCancelled);
        }
        if schedule.next_scan().is_some() {
            return Err(NotSkipped::Scanning);
        }
        schedule.cancel(pair, self.end);
        admission.schedule.take_if(|it| it.is_empty());
        admission.cancelled.insert(offset);
        let run = Run {
            end: offset + 1,
            count: 0,
            state: State::Available,
            due_at: Some(time),
        };
        self.runs.insert(offset, run);
        Ok(scheduled_job(pair))
    }

    /// Whether new records must wait until earlier ones are complete.
    fn is_full(&self) -> bool {
        self.room() <= 0 || self.runs.records() >= INCOMPLETE_MAX
    }

    pub(crate) fn can_deliver(&self, log_end: Offset) -> bool {
        self.next_offset().is_some_and(|offset| offset < log_end)
    }

    /// For `klamm doctor`. The caller adds the group.
    pub(crate) fn facts(&self, log_end: Offset) -> QueueFacts {
        let mut expiring = self.runs.of(Class::Expiring);
        QueueFacts {
            has_locks: expiring.any(|(_, run)| run.holder().is_some()),
            can_deliver: self.can_deliver(log_end),
            is_full: self.is_full() && self.end < log_end,
            archiving: self.runs.records_in(Class::Archiving),
            ..QueueFacts::default()
        }
    }
}

fn scheduled_job(pair: Pair) -> Job {
    Job {
        offset: pair.offset,
        state: JobState::Scheduled as i8,
        until: Some(pair.time),
        ..Job::default()
    }
}
