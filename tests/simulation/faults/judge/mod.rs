//! Compares a history with docs/guarantees.md. It uses no clock, socket or file, and knows nothing
//! about elections: only the faults of the run can excuse a loss ([`table`]).
//!
//! Each record is judged on its own, so an excused loss does not hide another one.

mod backup;
mod jobs;
pub mod link;
pub mod status;
mod table;
#[cfg(test)]
mod tests;
pub mod unread;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use self::table::Row;
use super::history::{DAY, Event, Fetch, Transaction, Update, WEEK, Write};
use super::history::{History, Key, Lookup, Outcome, Reading, RecordId, Register, Span, Time};
use super::network::foreign::{AFTER_GAP, REMOVED_TOMBSTONE};
use super::plan::{Flush, Plan, Topic};
use klamm_base::ids::Offset;

/// Returns a message for each violated guarantee.
pub fn judge(plan: &Plan, history: &History) -> Vec<String> {
    let mut judge = Judge::new(plan, history);
    for reading in &history.readings {
        judge.order(reading);
        judge.presence(reading);
        judge.isolation(reading);
        judge.keys(reading);
        judge.equality(reading);
        judge.deliveries(reading);
    }
    judge.jobs();
    judge.consumed();
    judge.objects_stay();
    judge.rehearsals();
    judge.restore_points();
    judge.undone_deletions();
    judge.fetches();
    for lookup in &history.lookups {
        judge.lookup(lookup);
    }
    judge.violations.extend(status::violation(history));
    judge.violations
}

/// For each transaction, since when it is known to be committed. One with an unknown outcome is
/// committed if a consumer got any of its records.
fn commits(history: &History) -> Vec<Option<Time>> {
    let read = history.readings.iter().flat_map(|it| &it.committed);
    let seen = read.map(|(_, id)| id).chain(history.consumed.keys());
    let seen: BTreeSet<usize> = seen
        .filter_map(|id| history.writes[*id].transaction)
        .collect();
    let transactions = history.transactions.iter().enumerate();
    transactions
        .map(|(n, transaction)| match transaction.outcome {
            Outcome::Committed(at) => Some(at),
            Outcome::Unknown if seen.contains(&n) => Some(history.finished),
            _ => None,
        })
        .collect()
}

struct Judge<'a> {
    plan: &'a Plan,
    history: &'a History,
    commits: Vec<Option<Time>>,
    uploaded: BTreeMap<RecordId, Time>,
    violations: Vec<String>,
}

impl<'a> Judge<'a> {
    fn new(plan: &'a Plan, history: &'a History) -> Self {
        let mut judge = Self {
            plan,
            history,
            commits: commits(history),
            uploaded: BTreeMap::new(),
            violations: Vec::new(),
        };
        judge.uploaded = judge.uploaded();
        judge
    }

    fn report(&mut self, reading: &Reading, what: String) {
        let Reading {
            partition, node, ..
        } = reading;
        self.violations
            .push(format!("{partition} on node {node}: {what}"));
    }

    /// The offset at which a record was acknowledged or else consumed, and when.
    fn confirmed(&self, id: RecordId) -> Option<(Offset, Time)> {
        let write = &self.history.writes[id];
        let acknowledged = write.offset.zip(write.span.until);
        acknowledged.or(self.history.consumed.get(&id).copied())
    }

    /// The offset of a confirmed record that must not be lost.
    fn promised_offset(&self, id: RecordId) -> Option<Offset> {
        let (offset, confirmed) = self.confirmed(id)?;
        // Without a failure, no acknowledged record is lost. With `acks=1`, that is the only promise.
        if self.history.writes[id].partition.0 == Topic::Quick
            && self.history.has_failure_near(confirmed)
        {
            return None;
        }
        let span = Span {
            from: self.history.writes[id].span.from,
            until: Some(confirmed),
        };
        let may_be_lost = Row::of_records(self.plan).may_lose(span, &self.events_for(id));
        let may_expire = self.history.has_expired(id) && !self.is_unread(id, offset);
        (!may_be_lost && !self.may_be_in_deleted_topic(id) && !may_expire).then_some(offset)
    }

    /// Whether a retry may have come after `producer.id.expiration.ms`.
    fn has_outlived_its_producer(&self, write: &Write) -> bool {
        let Span { from, until } = write.span;
        self.history.is_older(from, DAY) && until.is_none_or(|until| until >= from + DAY)
    }

    fn may_be_in_deleted_topic(&self, id: RecordId) -> bool {
        let write = &self.history.writes[id];
        write.partition.0 == Topic::Recreated && Some(write.span.from) < self.history.recreated
    }

    /// Whether the transaction of a record is committed; `None` if its outcome may be lost.
    fn is_committed(&self, transaction: Option<usize>) -> Option<bool> {
        self.is_committed_despite(transaction, &self.history.events)
    }

    /// The same, but an upload also has the outcomes of its records.
    fn is_record_committed(&self, id: RecordId) -> Option<bool> {
        let transaction = self.history.writes[id].transaction;
        let is_committed = self.is_committed_despite(transaction, &self.events_for(id));
        is_committed.filter(|_| !transaction.is_some_and(|n| self.may_be_undone(n)))
    }

    fn is_committed_despite(
        &self,
        transaction: Option<usize>,
        events: &[(Time, Event)],
    ) -> Option<bool> {
        let Some(n) = transaction else {
            return Some(true);
        };
        let Transaction { span, outcome } = self.history.transactions[n];
        let rows = [Row::of_records(self.plan), Row::of_coordinators(self.plan)];
        let may_be_lost = rows.iter().any(|row| row.may_lose(span, events));
        // Only its records could show an unknown outcome, and they may have expired unread.
        let is_unseen = outcome == Outcome::Unknown && self.commits[n].is_none();
        let is_uncertain =
            outcome == Outcome::Uncertain || (is_unseen && self.history.is_older(span.from, WEEK));
        (!may_be_lost && !is_uncertain).then(|| self.commits[n].is_some())
    }

    /// Each record is in the log once, and those of an idempotent producer are in order.
    fn order(&mut self, reading: &Reading) {
        let mut seen = BTreeSet::new();
        let mut last = None;
        for &(offset, id) in &reading.uncommitted {
            let write = &self.history.writes[id];
            // The bucket does not know the producers of the records that it brings back.
            let may_be_brought_back = self.plan.has_bucket()
                && Row::of_records(self.plan).may_lose(write.span, &self.history.events);
            let may_be_repeated = may_be_brought_back || self.has_outlived_its_producer(write);
            let is_repeated = !seen.insert(id);
            if (is_repeated && !may_be_repeated) || write.partition != reading.partition {
                self.report(reading, format!("record {id} is repeated at {offset}"));
            }
            let is_retry = is_repeated && may_be_repeated;
            // The operator writes these beside the partition's own producer.
            let is_of_operator = matches!(write.key, Some(AFTER_GAP | REMOVED_TOMBSTONE));
            let is_ordered = !is_retry
                && !is_of_operator
                && write.transaction.is_none()
                && write.offset.is_some();
            if is_ordered && last.replace(id).is_some_and(|last| last > id) {
                self.report(reading, format!("record {id} is out of order at {offset}"));
            }
        }
    }

    /// Acknowledged records are at their offsets, unless a client has deleted or replaced them.
    fn presence(&mut self, reading: &Reading) {
        let history = self.history;
        let deletions = history.updates.iter().filter(|update| {
            update.register == Register::LogStartOffset && reading.partition.0 == Topic::Trimmed
        });
        let deleted_below = deletions.map(|update| update.value).max().unwrap_or(0);
        let [uncommitted, committed] = [&reading.uncommitted, &reading.committed]
            .map(|records| records.iter().copied().collect::<BTreeSet<_>>());
        for (id, write) in writes_of(history, reading).filter(|(_, write)| write.key.is_none()) {
            let Some(offset) = self.promised_offset(id).filter(|at| *at >= deleted_below) else {
                continue;
            };
            let is_committed = self.is_record_committed(id) == Some(true);
            // Compaction removes aborted records.
            let is_kept = is_committed || reading.partition.0 != Topic::Compacted;
            let level = if is_kept && !uncommitted.contains(&(offset, id)) {
                "read_uncommitted"
            } else if is_committed && !committed.contains(&(offset, id)) {
                "read_committed"
            } else {
                continue;
            };
            let sent = write.span.from;
            let what = format!("record {id}, sent at {sent:.3?}, is missing at {offset} ({level})");
            self.report(reading, what);
        }
    }

    fn isolation(&mut self, reading: &Reading) {
        for &(offset, id) in &reading.committed {
            if self.is_record_committed(id) == Some(false) {
                let what = format!("aborted record {id} at {offset} is read as committed");
                self.report(reading, what);
            }
        }
    }

    /// A key has the value of its last acknowledged record, or of one that may have followed.
    fn keys(&mut self, reading: &Reading) {
        let history = self.history;
        let mut by_key = BTreeMap::<u64, Vec<(RecordId, &Write)>>::new();
        for (id, write) in writes_of(history, reading) {
            if let Some(key) = write.key {
                by_key.entry(key.number()).or_default().push((id, write));
            }
        }
        let latest = [&reading.uncommitted, &reading.committed].map(|records| {
            let key = |(_, id): &(Offset, RecordId)| Some((history.writes[*id].key?.number(), *id));
            records.iter().filter_map(key).collect::<BTreeMap<_, _>>()
        });
        for (key, writes) in by_key {
            let mut ids = writes.iter().map(|(id, _)| *id);
            let Some(last) = ids.rfind(|id| self.promised_offset(*id).is_some()) else {
                continue;
            };
            let may_be_last = |id: RecordId| id >= last || history.writes[id].offset.is_none();
            let is_deleted = |(id, write): &(RecordId, &Write)| {
                write.key == Some(Key::Deleted(key)) && may_be_last(*id)
            };
            let is_right = |latest: &BTreeMap<u64, RecordId>| match latest.get(&key) {
                Some(id) => may_be_last(*id),
                None => writes.iter().any(is_deleted),
            };
            // One of the two readers may have passed a value just before compaction removed it and
            // its tombstone.
            if !latest.iter().any(is_right) {
                let found = latest[1].get(&key);
                let what = format!("key {key} has record {found:?} instead of record {last}");
                self.report(reading, what);
            }
        }
    }

    /// Replicas give the same answers, also after an excused loss.
    fn equality(&mut self, reading: &Reading) {
        let history = self.history;
        let mut readings = history.readings.iter();
        let first = readings.find(|other| other.partition == reading.partition);
        let first = first.expect("it is among the readings");
        // A request that a client has given up may still append or delete.
        let common = first.start.max(reading.start)..first.end.min(reading.end);
        let lasting = |records: &[(Offset, RecordId)]| -> BTreeSet<(Offset, RecordId)> {
            let lasts = |(offset, id): &(Offset, RecordId)| {
                common.contains(offset) && history.writes[*id].key.is_none()
            };
            records.iter().copied().filter(lasts).collect()
        };
        let mut pairs = vec![(&first.committed, &reading.committed)];
        if reading.partition.0 != Topic::Compacted {
            pairs.push((&first.uncommitted, &reading.uncommitted));
        }
        for (theirs, ours) in pairs {
            if let Some((offset, _)) = lasting(theirs).symmetric_difference(&lasting(ours)).next() {
                let what = format!("differs from node {} at {offset}", first.node);
                self.report(reading, what);
            }
        }
    }

    fn deliveries(&mut self, reading: &Reading) {
        if reading.partition.0 != Topic::Queue {
            return;
        }
        for &(offset, id) in &reading.committed {
            if self.history.awaits_delivery(offset, id) {
                let what = format!("the share group never got record {id} at {offset}");
                self.report(reading, what);
            }
        }
    }

    fn consumed(&mut self) {
        for (&id, &(offset, at)) in &self.history.consumed {
            let write = &self.history.writes[id];
            let what = if self.is_committed(write.transaction) == Some(false) {
                "it is aborted"
            } else if self.promised_offset(id).is_some_and(|it| it != offset)
                && !self.has_outlived_its_producer(write)
            {
                "it was acknowledged at another offset"
            } else {
                continue;
            };
            self.violations.push(format!(
                "{}: a consumer got record {id} at {offset} after {at:.3?}, but {what}",
                write.partition
            ));
        }
    }

    /// A running consumer skips no committed record, and gets none at or above the high watermark.
    fn fetches(&mut self) {
        let history = self.history;
        let mut promised = BTreeSet::new();
        for (id, write) in history.writes.iter().enumerate() {
            if let Some(offset) = self.promised_offset(id)
                && self.is_committed(write.transaction) == Some(true)
            {
                promised.insert((write.partition, offset, id));
            }
        }
        for fetch in &history.fetches {
            let (partition, Range { start, end }) = (fetch.partition, fetch.offsets.clone());
            let passed = promised.range((partition, start, 0)..(partition, end, 0));
            let mut passed = passed.map(|&(_, offset, id)| (offset, id));
            let skipped = passed.find(|record| {
                !fetch.records.contains(record) && !self.may_replace_lost_batch(record.1, fetch)
            });
            let what = if let Some((offset, id)) = skipped {
                format!("skipped record {id} at {offset}")
            } else if end > fetch.high_watermark {
                format!(
                    "read up to {end}, above the high watermark {}",
                    fetch.high_watermark
                )
            } else {
                continue;
            };
            let asked = fetch.asked;
            let violation = format!("{partition}: a consumer {what}, in a fetch at {asked:.3?}");
            self.violations.push(violation);
        }
    }

    /// Whether a record may have got the offset of a batch that the fetch has read, and that an excused
    /// loss has removed. All replicas were equal when the cluster last settled, so only a later loss
    /// counts.
    fn may_replace_lost_batch(&self, id: RecordId, fetch: &Fetch) -> bool {
        let events = &self.history.events;
        let is_earlier =
            |(time, event): &&(Time, Event)| *event == Event::Settled && *time < fetch.asked;
        let settled = events
            .iter()
            .rfind(is_earlier)
            .map_or(Time::ZERO, |(time, _)| *time);
        let (_, confirmed) = self.confirmed(id).expect("it is promised");
        let before = self.history.events_before(confirmed);
        Row::of_records(self.plan).may_lose(Span::begun(settled), before)
    }

    /// When an update was acknowledged; `None` if it was not, or may be lost.
    fn promised_since(&self, update: &Update) -> Option<Time> {
        if let Some(n) = update.transaction {
            return self.is_committed(Some(n)).and(self.commits[n]);
        }
        let row = match update.register {
            Register::Setting => Row::of_metadata(self.plan),
            Register::LogStartOffset => Row {
                flush: Flush::OnAck,
                ..Row::of_records(self.plan)
            },
            _ => Row::of_coordinators(self.plan),
        };
        let may_be_lost = row.may_lose(update.span, &self.history.events);
        update.span.until.filter(|_| !may_be_lost)
    }

    /// Offsets, deletions and settings do not go back, and offsets of aborted transactions do not
    /// appear.
    fn lookup(&mut self, lookup: &Lookup) {
        let &Lookup {
            register,
            asked,
            value,
        } = lookup;
        let updates = self.history.updates.iter();
        let mut updates = updates.filter(|update| update.register == register);
        let source = updates.clone().find(|update| update.value == value);
        if source.is_some_and(|update| self.is_committed(update.transaction) == Some(false)) {
            let what = format!("{register:?} is {value} at {asked:.3?}, which is aborted");
            self.violations.push(what);
        }
        // A request without a response may take effect after later ones, and replace their values.
        let may_be_late = matches!(
            register,
            Register::CommittedOffset | Register::ProcessedOffset | Register::Setting
        ) && source.is_some_and(|update| update.span.until.is_none());
        let is_undone = |update: &&Update| {
            update.value > value && self.promised_since(update).is_some_and(|at| at <= asked)
        };
        if !may_be_late && let Some(undone) = updates.rfind(is_undone) {
            self.violations.push(format!(
                "{register:?} is {value} at {asked:.3?}, after {} was acknowledged",
                undone.value
            ));
        }
    }
}

fn writes_of<'a>(
    history: &'a History,
    reading: &Reading,
) -> impl Iterator<Item = (RecordId, &'a Write)> + use<'a> {
    let partition = reading.partition;
    let writes = history.writes.iter().enumerate();
    writes.filter(move |(_, write)| write.partition == partition)
}
