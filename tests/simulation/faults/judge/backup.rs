//! The promises of docs/backup.md.

use std::collections::BTreeMap;

use super::Judge;
use super::table::Row;
use crate::faults::history::{
    Event, History, Outcome, RecordId, Register, Restore, RestorePoint, Span, Time, UndoneDeletion,
};
use crate::faults::plan::Topic;
use crate::faults::restore_points::LASTING;

/// The records of each transaction, and those without one.
type Transfers = BTreeMap<Option<usize>, Vec<RecordId>>;

impl Judge<'_> {
    /// The records that were seen to be uploaded, and when that was first known.
    pub(super) fn uploaded(&self) -> BTreeMap<RecordId, Time> {
        let (history, mut uploaded) = (self.history, BTreeMap::new());
        for (id, write) in history.writes.iter().enumerate() {
            let Some((offset, confirmed)) = self.confirmed(id) else {
                continue;
            };
            let mut uploads = history.uploads.iter();
            let Some(upload) = uploads.find(|it| {
                it.partition == write.partition && it.end > offset && it.asked > confirmed
            }) else {
                continue;
            };
            let span = Span {
                from: write.span.from,
                until: Some(confirmed),
            };
            // Otherwise, another record may have got its offset.
            let before = history.events_before(upload.answered);
            if !Row::of_records(self.plan).may_lose(span, before) {
                uploaded.insert(id, upload.answered);
            }
        }
        uploaded
    }

    /// The events that can excuse the loss of a record. After its upload, those are only losses of the
    /// metadata. A compacted topic is not read from the bucket, so only a restore helps it.
    pub(super) fn events_for(&self, id: RecordId) -> Vec<(Time, Event)> {
        let (write, mut events) = (&self.history.writes[id], self.history.events.clone());
        let Some(&uploaded) = self.uploaded.get(&id).filter(|_| !self.is_left_out(id)) else {
            return events;
        };
        events.retain(|(time, event)| *time < uploaded || *event != Event::Restored);
        let commit = Span {
            from: write.span.from,
            until: Some(uploaded),
        };
        let may_be_forgotten = Row::of_metadata(self.plan).may_lose(commit, &events);
        if write.partition.0 != Topic::Compacted && !may_be_forgotten {
            events.retain(|(time, _)| *time < uploaded);
        }
        events
    }

    /// A restore has nothing that was written after its restore point.
    fn is_left_out(&self, id: RecordId) -> bool {
        let (history, write) = (self.history, &self.history.writes[id]);
        let Some((offset, confirmed)) = self.confirmed(id) else {
            return false;
        };
        history.restores.iter().any(|restore| {
            let is_later = confirmed >= restore.complete && write.span.from < restore.time;
            is_later
                && restore
                    .ends
                    .get(&write.partition)
                    .is_some_and(|end| offset >= *end)
        })
    }

    /// A restore aborts what was committed after its restore point.
    pub(super) fn may_be_undone(&self, transaction: usize) -> bool {
        let begun = self.history.transactions[transaction].span.from;
        let mut restores = self.history.restores.iter();
        restores.any(|it| begun < it.time && self.commits[transaction] >= Some(it.complete))
    }

    pub(super) fn restore_points(&mut self) {
        let history = self.history;
        // The records that the cluster itself has kept, by their transactions.
        let mut transfers = Transfers::new();
        for (id, write) in history.writes.iter().enumerate() {
            let is_kept = !Row::of_records(self.plan).may_lose(write.span, &history.events);
            if LASTING.contains(&write.partition.0)
                && write.offset.is_some()
                && is_kept
                && !self.history.has_expired(id)
            {
                transfers.entry(write.transaction).or_default().push(id);
            }
        }
        transfers.retain(|transaction, _| self.is_committed(*transaction).is_some());
        // A restore point leaves out what is in the trash.
        let points = history.restore_points.iter();
        for point in points.filter(|it| !history.has_mistake_in(it.complete, it.written)) {
            let found = (self.unbalanced(point, &transfers))
                .or_else(|| self.group_ahead(point, &transfers))
                .or_else(|| self.later_record(point));
            let found = found.map(|what| format!("{}: {what}", point.name));
            self.violations.extend(found);
        }
    }

    fn later_record(&self, point: &RestorePoint) -> Option<String> {
        let is_later = |id: &&RecordId| self.history.writes[**id].span.from > point.written;
        let id = point.committed.iter().find(is_later)?;
        Some(format!("record {id} was sent after this restore point"))
    }

    /// A transfer has all its records or none. It has all if it was acknowledged in time.
    fn unbalanced(&self, point: &RestorePoint, transfers: &Transfers) -> Option<String> {
        let has = |id: &&RecordId| point.committed.contains(id);
        transfers.iter().find_map(|(transaction, ids)| {
            let Some(n) = *transaction else {
                let is_due =
                    |id: &&RecordId| self.history.writes[**id].span.until < Some(point.complete);
                let id = ids.iter().filter(is_due).find(|id| !has(id))?;
                return Some(format!(
                    "record {id} is missing, although it was acknowledged before"
                ));
            };
            let is_aborted = self.history.transactions[n].outcome == Outcome::Aborted;
            let is_due = self.commits[n].is_some_and(|at| at < point.complete);
            match (ids.iter().find(has), ids.iter().find(|id| !has(id))) {
                (Some(id), _) if is_aborted => Some(format!("aborted record {id} is committed")),
                (Some(id), Some(other)) => Some(format!(
                    "transaction {n} is torn: it has record {id} without {other}"
                )),
                (None, Some(_)) if is_due => Some(format!(
                    "transaction {n} is missing, although it was committed before"
                )),
                _ => None,
            }
        })
    }

    /// A group is not ahead of its output, and its offset belongs to its transaction.
    fn group_ahead(&self, point: &RestorePoint, transfers: &Transfers) -> Option<String> {
        let history = self.history;
        point.offsets.iter().find_map(|&(register, offset)| {
            if register == Register::ProcessedOffset {
                let kept = transfers.get(&None).filter(|_| !point.is_partial)?;
                let mut outputs = history.outputs.iter();
                let (_, id) = outputs.find(|(input, id)| {
                    *input < offset && kept.contains(id) && !point.committed.contains(id)
                })?;
                return Some(format!("{register:?} is {offset}, without its output {id}"));
            }
            let mut updates = history.updates.iter().filter(|it| it.register == register);
            updates.find_map(|update| {
                let id = transfers.get(&update.transaction)?.first()?;
                let is_wrong = match point.committed.contains(id) {
                    true => offset < update.value.min(point.input_end),
                    false => offset == update.value && offset < point.input_end,
                };
                let n = update.value;
                is_wrong.then(|| format!("transaction {n} is torn: {register:?} is {offset}"))
            })
        })
    }

    /// Even if the metadata went back, because they may be the only copy.
    pub(super) fn objects_stay(&mut self) {
        let Some(in_bucket) = &self.history.in_bucket else {
            return;
        };
        for id in self.uploaded.keys().filter(|id| !in_bucket.contains(id)) {
            let partition = self.history.writes[*id].partition;
            if !matches!(partition.0, Topic::Compacted | Topic::Trimmed)
                && !self.history.has_expired(*id)
            {
                let what =
                    format!("{partition}: record {id} was uploaded, and has left the bucket");
                self.violations.push(what);
            }
        }
    }

    /// A deleted topic returns with exactly its committed records, and those of the topic that it replaces.
    pub(super) fn undone_deletions(&mut self) {
        for UndoneDeletion {
            acknowledged,
            appended,
            restored,
        } in &self.history.undone_deletions
        {
            // After skipped days, retention may delete records at any moment.
            let may_expire = self.history.skipped_to > Time::ZERO;
            let mut expected = acknowledged.clone();
            expected.retain(|(offset, _)| !may_expire || *offset >= restored.start);
            // The appended records keep their order and their distances.
            let first = restored.committed.get(expected.len()).zip(appended.first());
            let shift = first.map_or(0, |(found, own)| found.0 - own.0);
            expected.extend(appended.iter().map(|(offset, id)| (offset + shift, *id)));
            if restored.committed != expected {
                self.violations.push(format!(
                    "{} was restored with {} committed records instead of {}",
                    restored.partition,
                    restored.committed.len(),
                    expected.len()
                ));
            }
        }
    }

    /// A restored cluster is one moment of the original: it has all of its restore point, and nothing later.
    pub(super) fn rehearsals(&mut self) {
        for rehearsal in &self.history.rehearsals {
            let mut history = History {
                readings: rehearsal.readings.clone(),
                ..self.history.clone()
            };
            history.uploads.retain(|it| it.answered < rehearsal.begun);
            history.events.push((Time::MAX, Event::Restored));
            history.restores.push(Restore {
                time: Time::MAX,
                ..rehearsal.restore.clone()
            });
            let mut judge = Judge::new(self.plan, &history);
            judge.commits = self.commits.clone();
            for reading in &history.readings {
                judge.presence(reading);
                judge.isolation(reading);
                judge.keys(reading);
                let end = rehearsal.restore.ends.get(&reading.partition);
                let last = reading.uncommitted.last();
                if let Some((_, (_, id))) = end.zip(last).filter(|(end, (offset, _))| offset >= end)
                {
                    judge
                        .violations
                        .push(format!("record {id} is later than the restore point"));
                }
            }
            let labelled = judge.violations.iter().map(|it| format!("restored: {it}"));
            self.violations.extend(labelled);
        }
    }
}
