//! The state of each record of a partition for one share group. Pure.
//!
//! ```text
//! new ──▶ Acquired ── accepted ────────────────────────────────────────────▶ complete
//!          ▲   │ └─── rejected, skipped, or failed too often ──▶ Archiving ──┘
//!          │   └───── released, or lock expired ──▶ Delayed ─┐
//!          └─────────────────── Available ◀──────────────────┘
//! ```
//!
//! Records from `end` on are new. Earlier ones are complete unless they are in a run. So work and
//! memory depend on the number of runs, not on the number of records. With order by key or delivery times,
//! members get only the records that [`admission`] has made available.
//!
//! Invariants, which debug builds assert after each change:
//! - runs end at or before `end`;
//! - a locked record has been delivered at least once;
//! - changes for the share coordinator concern no new record.
//!
//! Each record that ends without being accepted is counted once, with its reason. Markers and aborted records
//! are no jobs, and are not counted.

pub(super) mod admission;
pub(super) mod jobs;

use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::messages::share_fetch_response::AcquiredRecords;
use kafka_protocol::protocol::StrBytes;

use self::admission::Admission;
use super::demand::Demand;
use super::runs::{Class, Run, Runs, State};
use super::tally::Tally;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::config::ShareGroupConfig;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::time::{Mono, millis};
use klamm_base::unaccepted::Reason;
use klamm_coordinator::group::refusal::refuse;
use klamm_coordinator::share_state::batches::combine;
use klamm_protocol::share::{GAP, REJECT, RELEASE, RENEW};
use klamm_protocol::share_state::{PartitionState, StateBatch};

/// Neither a large batch nor a busy key makes more records incomplete, so that their state fits into one record.
const INCOMPLETE_MAX: i64 = 20_000;

/// The delay before the third delivery, unless the group has its own. With the next two, five deliveries span 70 s.
const DEFAULT_BACKOFF: Duration = Duration::from_secs(10);

/// Records that wait for their dead letters.
#[derive(Clone, Debug, PartialEq)]
pub struct GivenUp {
    pub offsets: Range<Offset>,
    pub count: i16,
    pub reason: Reason,
    /// They were skipped before their first scheduled delivery.
    pub is_cancelled: bool,
}

#[derive(Debug)]
pub struct Deliveries {
    pub config: Arc<ShareGroupConfig>,
    runs: Runs,
    end: Offset,
    /// What the share coordinator does not know yet.
    changes: Vec<StateBatch>,
    tally: Tally,
    /// Records that were skipped while they were locked. Their members may still acknowledge them.
    taken_back: BTreeMap<Offset, StrBytes>,
    admission: Option<Box<Admission>>,
}

impl Deliveries {
    /// The stored batches are sorted and have no overlaps. Delays are not stored, so they begin again.
    pub fn load(config: Arc<ShareGroupConfig>, stored: &PartitionState, now: Mono) -> Self {
        let mut this = Self {
            config,
            runs: Runs::default(),
            end: stored.start_offset,
            admission: None,
            changes: Vec::new(),
            tally: Tally::load(&stored.unaccepted),
            taken_back: BTreeMap::new(),
        };
        for batch in &stored.batches {
            this.extend(batch.first_offset, 0, State::Available);
            let (end, count) = (batch.last_offset + 1, batch.delivery_count);
            if batch.is_complete() {
                this.end = this.end.max(end);
            } else {
                this.extend(end, count, this.stored_state(batch, now));
            }
        }
        this.assert_invariants();
        this
    }

    fn stored_state(&self, batch: &StateBatch, now: Mono) -> State {
        let count = batch.delivery_count;
        let reason = match batch.delivery_state {
            StateBatch::SKIPPING => Reason::Skipped,
            StateBatch::ARCHIVING if self.is_last(count) => Reason::DeliveryLimit,
            StateBatch::ARCHIVING => Reason::Rejected,
            _ => return self.delayed(count, now),
        };
        State::Archiving { reason }
    }

    pub fn assert_invariants(&self) {
        if !cfg!(debug_assertions) {
            return;
        }
        self.runs.assert_invariants(self.end);
        let is_delivered = |change: &StateBatch| change.last_offset < self.end;
        assert!(self.changes.iter().all(is_delivered), "{self:?}");
    }

    /// All earlier records are complete.
    pub fn start(&self) -> Offset {
        let in_run = self.runs.iter().next().map_or(self.end, |(first, _)| first);
        in_run.min(self.first_scheduled().unwrap_or(self.end))
    }

    pub fn first_scheduled(&self) -> Option<Offset> {
        self.admission.as_ref()?.first_scheduled()
    }

    /// The first new record.
    pub fn end(&self) -> Offset {
        self.end
    }

    /// Records that can be delivered, without new ones.
    pub fn available(&self) -> i64 {
        self.runs.records_in(Class::Available)
    }

    /// Incomplete records that were delivered.
    pub fn in_flight(&self) -> i64 {
        let delivered = self.runs.iter().filter(|(_, run)| run.count > 0);
        delivered.map(|(first, run)| run.end - first).sum()
    }

    pub fn has_changes(&self) -> bool {
        !self.changes.is_empty()
            || self.tally.has_changes()
            || self.admission.as_ref().is_some_and(|it| it.needs_write())
    }

    /// Begins a write. The caller adds its epochs.
    pub fn take_changes(&mut self, now: TimestampMs) -> PartitionState {
        self.assert_invariants();
        PartitionState {
            start_offset: self.start(),
            batches: combine(self.start(), std::mem::take(&mut self.changes).iter()),
            queue: self.take_queue_state(),
            unaccepted: self.tally.take(now),
            ..PartitionState::default()
        }
    }

    /// The number of free locks.
    fn room(&self) -> i64 {
        let used = [Class::Available, Class::Expiring, Class::Archiving]
            .map(|it| self.runs.records_in(it));
        let kept = self
            .admission
            .as_ref()
            .map_or(0, |it| it.uncommitted_keys());
        i64::from(self.config.partition_max_record_locks) - used.iter().sum::<i64>() - kept
    }

    fn delivers_new(&self) -> bool {
        self.admission.is_none() && self.room() > 0
    }

    /// Where a fetch must read. `None` while no record can be delivered.
    pub fn next_offset(&self) -> Option<Offset> {
        self.next_available(0)
            .or(self.delivers_new().then_some(self.end))
    }

    /// Like `next_offset`, but from an offset on and without new records.
    pub fn next_available(&self, from: Offset) -> Option<Offset> {
        self.runs
            .next_in(Class::Available, from)
            .map(|(offset, _)| offset)
    }

    /// Completes offsets that have nothing to deliver. Without a reason, they are markers or aborted records.
    pub fn pass(&mut self, offsets: Range<Offset>, reason: Option<Reason>) {
        if offsets.is_empty() || offsets.start > self.end {
            return;
        }
        for first in self.runs.isolate(offsets.clone()) {
            let run = self.runs.get(first);
            if matches!(run.state, State::Acquired { .. } | State::Archiving { .. }) {
                continue;
            }
            if let Some(reason) = reason {
                self.tally.add_range(reason, first..run.end);
            }
            self.set(first, None);
        }
        if let Some(reason) = reason {
            self.tally.add_range(reason, self.end..offsets.end);
        }
        self.complete_new(offsets.end);
    }

    /// Completes the records before the start of the log.
    pub fn pass_deleted(&mut self, log_start: Offset) {
        self.pass(0..log_start, Some(Reason::Deleted));
    }

    fn complete_new(&mut self, end: Offset) {
        if end > self.end {
            add_change(&mut self.changes, self.end..end, StateBatch::ARCHIVED, 0);
            self.end = end;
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
        let mut next = batch.start;
        while demand.records > 0
            && let Some((first, run)) = self.runs.next_in(Class::Available, next)
            && first < batch.end
        {
            let count = run.count;
            let mut records = (run.end.min(batch.end) - first).min(demand.records);
            let careful = self.careful_limit(count, run.end - first);
            if careful.is_some() && demand.has_records {
                break;
            }
            records = careful.map_or(records, |limit| records.min(limit));
            let run = self.runs.cut(first..first + records);
            self.runs.insert(
                first,
                Run {
                    count: count.saturating_add(1),
                    state: lock.clone(),
                    ..run
                },
            );
            demand.take(first..first + records, count.saturating_add(1), acquired);
            if careful.is_some() {
                demand.records = 0;
            }
            next = first + records;
        }
        if demand.records > 0 && self.delivers_new() && batch.contains(&self.end) {
            let most = match demand.is_strict {
                true => demand.records.min(self.room()),
                false => INCOMPLETE_MAX - self.runs.records(),
            };
            let end = batch.end.min(self.end + most);
            demand.take(self.end..end, 1, acquired);
            self.extend(end, 1, lock);
        }
        demand.records != before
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
                .runs
                .overlapping(offsets.clone())
                .filter(|(_, run)| run.holder() == Some(member));
            let held: i64 = own
                .map(|(first, run)| run.end.min(offsets.end) - offsets.start.max(first))
                .sum();
            let skipped = self.taken_back.range(offsets.start..);
            let skipped = skipped.filter(|(at, by)| offsets.contains(at) && *by == member);
            if held + (skipped.count() as i64) < offsets.end - offsets.start {
                return Err(not_held());
            }
        }
        for (offsets, kind) in acknowledgements {
            for first in self.runs.isolate(offsets.clone()) {
                let run = self.runs.get(first);
                if run.holder() != Some(member) {
                    continue;
                }
                match *kind {
                    RELEASE => self.fail(first, self.delayed(run.count, now)),
                    REJECT => self.give_up(first, Reason::Rejected),
                    RENEW => self.set(first, Some(self.lock(member, now))),
                    GAP => {
                        self.tally.add_range(Reason::Compacted, first..run.end);
                        self.set(first, None);
                    }
                    _ => self.set(first, None),
                }
            }
        }
        Ok(())
    }

    /// Members have gone. Their records have not failed, so they are not delayed.
    pub fn release(&mut self, members: &HashSet<StrBytes>) {
        for first in self.firsts(|run| run.holder().is_some_and(|it| members.contains(it))) {
            self.fail(first, State::Available);
        }
    }

    pub fn has_locks(&self, members: &HashSet<StrBytes>) -> bool {
        let mut holders = self
            .runs
            .of(Class::Expiring)
            .filter_map(|(_, run)| run.holder());
        holders.any(|it| members.contains(it))
    }

    /// Stops the clock of these members' locks for a pause in which they cannot acknowledge.
    pub fn extend_locks(&mut self, members: &HashSet<StrBytes>, pause: Duration) {
        for first in self.firsts(|run| run.holder().is_some_and(|it| members.contains(it))) {
            let mut run = self.runs.remove(first);
            if let State::Acquired { until, .. } = &mut run.state {
                *until = *until + pause;
            }
            self.runs.insert(first, run);
        }
    }

    fn next_expiring(&self) -> Option<(Offset, &Run)> {
        self.runs.of(Class::Expiring).next()
    }

    pub fn next_deadline(&self) -> Option<Mono> {
        let expiry = self.next_expiring().and_then(|(_, run)| run.deadline());
        expiry.into_iter().chain(self.next_review()).min()
    }

    /// Whether no record waits for a time or for its dead letter.
    pub fn is_at_rest(&self) -> bool {
        self.next_expiring().is_none()
            && self.archiving().next().is_none()
            && self.first_scheduled().is_none()
    }

    /// Ends the locks and delays that have expired.
    pub fn expire(&mut self, now: Mono) {
        while let Some((first, run)) = self.next_expiring()
            && run.deadline() <= Some(now)
        {
            match run.state {
                State::Delayed { .. } => self.set(first, Some(State::Available)),
                // The lock's duration has delayed the record enough, and its worker may be dead.
                _ if self.config.retry_backoff_ms.is_none() => self.fail(first, State::Available),
                _ => self.fail(first, self.delayed(run.count, now)),
            }
        }
    }

    pub fn archiving(&self) -> impl Iterator<Item = GivenUp> {
        self.runs
            .of(Class::Archiving)
            .filter_map(|(first, run)| match run.state {
                State::Archiving { reason } => Some(GivenUp {
                    offsets: first..run.end,
                    count: run.count,
                    reason,
                    is_cancelled: run.count == 0 && run.due_at.is_some(),
                }),
                _ => None,
            })
    }

    /// The dead letters of these records are committed.
    pub fn archived(&mut self, offsets: Range<Offset>) {
        for first in self.runs.isolate(offsets) {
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

    /// The state of a record after `count` failed deliveries.
    fn delayed(&self, count: i16, now: Mono) -> State {
        let (first, delayed_failures) = match self.config.retry_backoff_ms {
            Some(ms) => (millis(ms), count),
            None => (DEFAULT_BACKOFF, count - 1),
        };
        let delay = first * (1 << (delayed_failures.clamp(1, 31) - 1));
        match delay.min(millis(self.config.retry_backoff_max_ms)) {
            delay if delayed_failures > 0 && !delay.is_zero() => {
                State::Delayed { until: now + delay }
            }
            _ => State::Available,
        }
    }

    /// A delivery of a run has failed. `next` is its state if that was not the last one.
    fn fail(&mut self, first: Offset, next: State) {
        if self.is_last(self.runs.get(first).count) {
            self.give_up(first, Reason::DeliveryLimit);
        } else {
            self.set(first, Some(next));
        }
    }

    fn give_up(&mut self, first: Offset, reason: Reason) {
        self.tally
            .add_range(reason, first..self.runs.get(first).end);
        let has_dead_letters = self.config.has_dead_letters();
        self.set(
            first,
            has_dead_letters.then_some(State::Archiving { reason }),
        );
    }

    /// Changes the state of a run; `None` completes it.
    fn set(&mut self, first: Offset, next: Option<State>) {
        let run = self.runs.remove(first);
        let stored = match (&run.state, &next) {
            (_, None) => Some(StateBatch::ACKNOWLEDGED),
            (_, Some(State::Archiving { reason })) if *reason == Reason::Skipped => {
                Some(StateBatch::SKIPPING)
            }
            (_, Some(State::Archiving { .. })) => Some(StateBatch::ARCHIVING),
            (State::Delayed { .. }, _) | (_, Some(State::Acquired { .. })) => None,
            _ => Some(StateBatch::AVAILABLE),
        };
        if let Some(state) = stored {
            self.note(first, &run, state);
        }
        if let Some(state) = next {
            self.runs.insert(first, Run { state, ..run });
        }
    }

    fn note(&mut self, first: Offset, run: &Run, state: i8) {
        if let Some(admission) = &mut self.admission {
            if state != StateBatch::AVAILABLE {
                admission.note_end(first..run.end);
            }
            if run.due_at.is_some() {
                return admission.note_open(first..run.end, state, run.count);
            }
        }
        add_change(&mut self.changes, first..run.end, state, run.count);
    }

    /// Gives the new records before `end` a state.
    fn extend(&mut self, end: Offset, count: i16, state: State) {
        if end > self.end {
            self.runs.join(
                self.end,
                Run {
                    end,
                    count,
                    state,
                    due_at: None,
                },
            );
            self.end = end;
        }
    }

    fn firsts(&self, is_meant: impl Fn(&Run) -> bool) -> Vec<Offset> {
        self.runs
            .iter()
            .filter(|(_, run)| is_meant(run))
            .map(|(first, _)| first)
            .collect()
    }
}

fn add_change(changes: &mut Vec<StateBatch>, offsets: Range<Offset>, state: i8, count: i16) {
    match changes.last_mut() {
        Some(last)
            if (
                last.last_offset + 1,
                last.delivery_state,
                last.delivery_count,
            ) == (offsets.start, state, count) =>
        {
            last.last_offset = offsets.end - 1
        }
        _ => changes.push(StateBatch {
            first_offset: offsets.start,
            last_offset: offsets.end - 1,
            delivery_state: state,
            delivery_count: count,
        }),
    }
}

pub fn not_held() -> ApiError {
    let message = "The member does not hold these records. Its lock has expired, or the partition has a new leader.";
    ApiError::new(ErrorCode::InvalidRecordState, message)
}
