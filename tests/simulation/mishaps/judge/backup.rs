//! The promises of docs/backup.md.

use std::collections::BTreeMap;

use super::Judge;
use super::table::Row;
use crate::mishaps::history::{Event, History, RecordId, Span, Time};
use crate::mishaps::plan::Topic;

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
        let Some(&uploaded) = self.uploaded.get(&id) else {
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

    /// Even if the metadata went back, because they may be the only copy.
    pub(super) fn objects_stay(&mut self) {
        let Some(in_bucket) = &self.history.in_bucket else {
            return;
        };
        for id in self.uploaded.keys().filter(|id| !in_bucket.contains(id)) {
            let partition = self.history.writes[*id].partition;
            if !matches!(partition.0, Topic::Compacted | Topic::Trimmed) {
                let what =
                    format!("{partition}: record {id} was uploaded, and has left the bucket");
                self.violations.push(what);
            }
        }
    }

    /// A restored cluster has all that was uploaded before the restore.
    pub(super) fn rehearsals(&mut self) {
        for rehearsal in &self.history.rehearsals {
            let mut history = History {
                readings: rehearsal.readings.clone(),
                ..self.history.clone()
            };
            history.uploads.retain(|it| it.answered < rehearsal.begun);
            history.events.push((Time::MAX, Event::Restored));
            let mut judge = Judge::new(self.plan, &history);
            judge.commits = self.commits.clone();
            for reading in &history.readings {
                judge.presence(reading);
                judge.isolation(reading);
                judge.keys(reading);
            }
            let labelled = judge.violations.iter().map(|it| format!("restored: {it}"));
            self.violations.extend(labelled);
        }
    }
}
