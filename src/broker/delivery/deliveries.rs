//! The state of each record of a partition for one share group. Pure.
//!
//! ```text
//! new ──▶ Acquired ── accepted ─────────────────────────────────────────▶ complete
//!          ▲   │ └─── rejected, or last delivery failed ──▶ Archiving ───────┘
//!          │   └───── released, or lock expired ──▶ Delayed ─┐
//!          └─────────────────── Available ◀──────────────────┘
//! ```
//!
//! Records from `end` on are new. Earlier ones are complete unless they are in a run. So work and
//! memory depend on the number of runs, not on the number of records.
//!
//! Invariants, which debug builds assert after each change:
//! - runs are not empty, do not overlap, and end at or before `end`;
//! - `incomplete` is the number of records in runs;
//! - a locked record has been delivered at least once;
//! - changes for the share coordinator concern no new record.

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;

use super::demand::Demand;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::ShareGroupConfig;
use klamm_base::ids::Offset;
use klamm_base::time::{Mono, millis};
use klamm_coordinator::group::refusal::refuse;
use klamm_coordinator::share_state::batches::combine;
use klamm_protocol::share::AcquiredRecords;
use klamm_protocol::share::{REJECT, RELEASE, RENEW};
use klamm_protocol::share_state::StateBatch;

/// Not even a large batch makes more records incomplete, so that their state fits into one record.
const INCOMPLETE_MAX: i64 = 20_000;

#[derive(Clone, Debug, PartialEq)]
enum State {
    Available,
    Delayed { until: Mono },
    Acquired { member: StrBytes, until: Mono },
    Archiving { is_rejected: bool },
}

/// Consecutive incomplete records with the same state and delivery count.
#[derive(Clone, Debug)]
struct Run {
    end: Offset,
    count: i16,
    state: State,
}

/// Records that wait for their dead letters.
#[derive(Clone, Debug, PartialEq)]
pub struct GivenUp {
    pub offsets: Range<Offset>,
    pub count: i16,
    pub is_rejected: bool,
}

#[derive(Debug)]
pub struct Deliveries {
    pub config: Arc<ShareGroupConfig>,
    /// By their first offset.
    runs: BTreeMap<Offset, Run>,
    end: Offset,
    /// The number of records in all runs.
    incomplete: i64,
    /// What the share coordinator does not know yet.
    changes: Vec<StateBatch>,
}

impl Deliveries {
    /// `stored` is sorted and has no overlaps. Delays are not stored, so they begin again.
    pub fn load(
        config: Arc<ShareGroupConfig>,
        start: Offset,
        stored: &[StateBatch],
        now: Mono,
    ) -> Self {
        let mut this = Self {
            config,
            runs: BTreeMap::new(),
            end: start,
            incomplete: 0,
            changes: Vec::new(),
        };
        for batch in stored {
            this.extend(batch.first_offset, 0, State::Available);
            let (end, count) = (batch.last_offset + 1, batch.delivery_count);
            if batch.is_complete() {
                this.end = this.end.max(end);
            } else if batch.delivery_state == StateBatch::ARCHIVING {
                this.extend(
                    end,
                    count,
                    State::Archiving {
                        is_rejected: !this.is_last(count),
                    },
                );
            } else {
                this.extend(end, count, this.delayed(count, now));
            }
        }
        this.assert_invariants();
        this
    }

    pub fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (mut previous_end, mut records) = (Offset::MIN, 0);
        for (first, run) in &self.runs {
            assert!(previous_end <= *first && *first < run.end, "{self:?}");
            let is_locked = matches!(run.state, State::Acquired { .. });
            assert!(!is_locked || run.count > 0, "{self:?}");
            (previous_end, records) = (run.end, records + run.end - first);
        }
        assert!(previous_end <= self.end, "{self:?}");
        assert_eq!(records, self.incomplete, "{self:?}");
        let is_delivered = |change: &StateBatch| change.last_offset < self.end;
        assert!(self.changes.iter().all(is_delivered), "{self:?}");
    }

    /// All earlier records are complete.
    pub fn start(&self) -> Offset {
        self.runs.keys().next().copied().unwrap_or(self.end)
    }

    /// The first record that was never delivered.
    pub fn end(&self) -> Offset {
        self.end
    }

    pub fn incomplete(&self) -> i64 {
        self.incomplete
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
    }

    pub fn take_changes(&mut self) -> Vec<StateBatch> {
        self.assert_invariants();
        combine(self.start(), std::mem::take(&mut self.changes).iter())
    }

    /// How many new records may be delivered.
    fn room(&self) -> i64 {
        i64::from(self.config.partition_max_record_locks) - self.incomplete
    }

    /// Where a fetch must read. `None` while no record can be delivered.
    pub fn next_offset(&self) -> Option<Offset> {
        let available = self
            .runs
            .iter()
            .find(|(_, run)| run.state == State::Available);
        available
            .map(|(first, _)| *first)
            .or((self.room() > 0).then_some(self.end))
    }

    /// Completes offsets without deliverable records: deleted, compacted or aborted ones, and markers.
    pub fn skip(&mut self, offsets: Range<Offset>) {
        if offsets.is_empty() || offsets.start > self.end {
            return;
        }
        for first in self.isolate(offsets.clone()) {
            if matches!(
                self.runs[&first].state,
                State::Available | State::Delayed { .. }
            ) {
                self.set(first, None);
            }
        }
        if offsets.end > self.end {
            self.note(self.end..offsets.end, StateBatch::ARCHIVED, 0);
            self.end = offsets.end;
        }
    }

    /// Locks records of one batch for a member and adds them to `acquired`. Returns whether there
    /// were any.
    pub fn acquire(
        &mut self,
        batch: Range<Offset>,
        demand: &mut Demand,
        now: Mono,
        acquired: &mut Vec<AcquiredRecords>,
    ) -> bool {
        let before = demand.records;
        let lock = self.lock(&demand.member, now);
        let mut rest = batch.clone();
        while demand.records > 0
            && let Some((first, run)) = self.first_available(&rest)
        {
            let count = run.count;
            let mut records = (run.end.min(batch.end) - first).min(demand.records);
            let careful = self.careful_limit(count, run.end - first);
            if careful.is_some() && demand.has_records {
                break;
            }
            records = careful.map_or(records, |limit| records.min(limit));
            self.isolate(first..first + records);
            self.runs.insert(
                first,
                Run {
                    end: first + records,
                    count: count.saturating_add(1),
                    state: lock.clone(),
                },
            );
            demand.take(first..first + records, count.saturating_add(1), acquired);
            if careful.is_some() {
                demand.records = 0;
            }
            rest.start = first + records;
        }
        if demand.records > 0 && self.room() > 0 && batch.contains(&self.end) {
            let most = match demand.is_strict {
                true => demand.records.min(self.room()),
                false => INCOMPLETE_MAX - self.incomplete,
            };
            let end = batch.end.min(self.end + most);
            demand.take(self.end..end, 1, acquired);
            self.extend(end, 1, lock);
        }
        demand.records != before
    }

    fn first_available(&self, batch: &Range<Offset>) -> Option<(Offset, &Run)> {
        let mut runs = self.overlapping(batch.clone());
        let (first, run) = runs.find(|(_, run)| run.state == State::Available)?;
        (!batch.is_empty()).then_some((batch.start.max(*first), run))
    }

    /// Records that have failed often are delivered in smaller portions, and alone for the last time.
    /// Otherwise a record that crashes its consumer would take its neighbours with it.
    fn careful_limit(&self, count: i16, records: i64) -> Option<i64> {
        let is_suspect = i32::from(count) >= ((self.config.delivery_count_limit + 1) / 2).max(2);
        is_suspect.then(|| match self.is_last(count.saturating_add(1)) {
            true => 1,
            false => (records + 1) / 2,
        })
    }

    /// Applies all acknowledgements, or none.
    pub fn acknowledge(
        &mut self,
        member: &StrBytes,
        acknowledgements: &[(Range<Offset>, i8)],
        now: Mono,
    ) -> Result<(), ApiError> {
        for (offsets, kind) in acknowledgements {
            if offsets.end > self.end {
                return refuse(
                    ErrorCode::InvalidRequest,
                    "These records were not delivered.",
                );
            }
            if *kind == RENEW && !self.config.renew_enable {
                return refuse(
                    ErrorCode::InvalidRecordState,
                    "The group has share.renew.acknowledge.enable=false.",
                );
            }
            // As in Kafka, records before the start offset are ignored.
            let offsets = offsets.start.max(self.start())..offsets.end;
            let own = self
                .overlapping(offsets.clone())
                .filter(|(_, run)| run.holder() == Some(member));
            let held: i64 = own
                .map(|(first, run)| run.end.min(offsets.end) - offsets.start.max(*first))
                .sum();
            if held < offsets.end - offsets.start {
                return Err(not_held());
            }
        }
        for (offsets, kind) in acknowledgements {
            for first in self.isolate(offsets.clone()) {
                let next = match *kind {
                    RELEASE => self.failed(self.runs[&first].count, now),
                    REJECT => self.given_up(true),
                    RENEW => Some(self.lock(member, now)),
                    _ => None,
                };
                self.set(first, next);
            }
        }
        Ok(())
    }

    /// Members have gone. Their records have not failed, so they are not delayed.
    pub fn release(&mut self, members: &HashSet<StrBytes>, now: Mono) {
        for first in self.firsts(|run| run.holder().is_some_and(|it| members.contains(it))) {
            let next = match self.failed(self.runs[&first].count, now) {
                Some(State::Delayed { .. }) => Some(State::Available),
                other => other,
            };
            self.set(first, next);
        }
    }

    pub fn has_locks(&self, members: &HashSet<StrBytes>) -> bool {
        let mut holders = self.runs.values().filter_map(Run::holder);
        holders.any(|it| members.contains(it))
    }

    /// Stops the clock of these members' locks for a pause in which they cannot acknowledge.
    pub fn extend_locks(&mut self, members: &HashSet<StrBytes>, pause: Duration) {
        for run in self.runs.values_mut() {
            if let State::Acquired { member, until } = &mut run.state
                && members.contains(&*member)
            {
                *until = *until + pause;
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        self.runs.values().filter_map(Run::deadline).min()
    }

    /// Ends the locks and delays that have expired.
    pub fn expire(&mut self, now: Mono) {
        for first in self.firsts(|run| run.deadline().is_some_and(|at| at <= now)) {
            let run = &self.runs[&first];
            let next = match run.state {
                State::Delayed { .. } => Some(State::Available),
                _ => self.failed(run.count, now),
            };
            self.set(first, next);
        }
    }

    pub fn archiving(&self) -> impl Iterator<Item = GivenUp> {
        self.runs.iter().filter_map(|(first, run)| match run.state {
            State::Archiving { is_rejected } => Some(GivenUp {
                offsets: *first..run.end,
                count: run.count,
                is_rejected,
            }),
            _ => None,
        })
    }

    /// The dead letters of these records are committed.
    pub fn archived(&mut self, offsets: Range<Offset>) {
        for first in self.isolate(offsets) {
            self.set(first, None);
        }
    }

    fn is_last(&self, count: i16) -> bool {
        i32::from(count) >= self.config.delivery_count_limit
    }

    fn lock(&self, member: &StrBytes, now: Mono) -> State {
        State::Acquired {
            member: member.clone(),
            until: now + millis(self.config.record_lock_duration_ms),
        }
    }

    fn delayed(&self, count: i16, now: Mono) -> State {
        let delay = millis(self.config.retry_backoff_ms) * (1 << (count.clamp(1, 31) - 1));
        match delay.min(millis(self.config.retry_backoff_max_ms)) {
            Duration::ZERO => State::Available,
            delay => State::Delayed { until: now + delay },
        }
    }

    /// The state after a failed delivery; `None` is complete.
    fn failed(&self, count: i16, now: Mono) -> Option<State> {
        match self.is_last(count) {
            true => self.given_up(false),
            false => Some(self.delayed(count, now)),
        }
    }

    fn given_up(&self, is_rejected: bool) -> Option<State> {
        (!self.config.dead_letter_topic.is_empty()).then_some(State::Archiving { is_rejected })
    }

    /// Changes the state of a run; `None` completes it.
    fn set(&mut self, first: Offset, next: Option<State>) {
        let Run { end, count, state } = self.runs.remove(&first).expect("callers name a run");
        match (&state, &next) {
            (_, None) => self.note(first..end, StateBatch::ACKNOWLEDGED, count),
            (_, Some(State::Archiving { .. })) => {
                self.note(first..end, StateBatch::ARCHIVING, count)
            }
            (State::Delayed { .. }, _) | (_, Some(State::Acquired { .. })) => {}
            _ => self.note(first..end, StateBatch::AVAILABLE, count),
        }
        match next {
            Some(state) => drop(self.runs.insert(first, Run { end, count, state })),
            None => self.incomplete -= end - first,
        }
    }

    fn note(&mut self, offsets: Range<Offset>, delivery_state: i8, delivery_count: i16) {
        self.changes.push(StateBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            delivery_state,
            delivery_count,
        });
    }

    /// Gives the new records before `end` a state.
    fn extend(&mut self, end: Offset, count: i16, state: State) {
        if end <= self.end {
            return;
        }
        match self.runs.values_mut().next_back() {
            Some(last) if (last.end, last.count, &last.state) == (self.end, count, &state) => {
                last.end = end
            }
            _ => drop(self.runs.insert(self.end, Run { end, count, state })),
        }
        self.incomplete += end - self.end;
        self.end = end;
    }

    fn firsts(&self, is_meant: impl Fn(&Run) -> bool) -> Vec<Offset> {
        self.runs
            .iter()
            .filter(|(_, run)| is_meant(run))
            .map(|(first, _)| *first)
            .collect()
    }

    fn overlapping(&self, offsets: Range<Offset>) -> impl Iterator<Item = (&Offset, &Run)> {
        let before = self
            .runs
            .range(..offsets.start)
            .next_back()
            .filter(|(_, run)| run.end > offsets.start);
        before
            .into_iter()
            .chain(self.runs.range(offsets.start..))
            .take_while(move |(first, _)| **first < offsets.end)
    }

    /// Splits runs at both ends of a range, and returns the first offsets of those within it.
    fn isolate(&mut self, offsets: Range<Offset>) -> Vec<Offset> {
        for at in [offsets.start, offsets.end] {
            if let Some((_, run)) = self.runs.range_mut(..at).next_back()
                && run.end > at
            {
                let rest = run.clone();
                run.end = at;
                self.runs.insert(at, rest);
            }
        }
        self.runs.range(offsets).map(|(first, _)| *first).collect()
    }
}

impl Run {
    fn holder(&self) -> Option<&StrBytes> {
        match &self.state {
            State::Acquired { member, .. } => Some(member),
            _ => None,
        }
    }

    fn deadline(&self) -> Option<Mono> {
        match self.state {
            State::Acquired { until, .. } | State::Delayed { until } => Some(until),
            _ => None,
        }
    }
}

pub fn not_held() -> ApiError {
    let message = "The member does not hold these records. Its lock has expired, or the partition has a new leader.";
    ApiError::new(ErrorCode::InvalidRecordState, message)
}
