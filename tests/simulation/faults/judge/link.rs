//! Compares the histories of linked clusters with docs/links.md.
//!
//! A promotion passes the promises of the source to the target, as if the target had acknowledged the
//! records then. So the rules of a single cluster find what a promotion loses or repeats, replicas of a
//! mirror that differ, and a commit that the link has replaced. Mirrors that have caught up count alike.

use std::collections::BTreeSet;

use super::table::Row;
use super::{Judge, judge};
use crate::faults::history::{Ending, Event, History, LinkHistory, Loss, Outcome, Reading};
use crate::faults::history::{RecordId, Register, Span, Time, Update};
use crate::faults::network::foreign::REMOVED_TOMBSTONE;
use crate::faults::plan::{Partition, Plan, Topic};
use klamm_base::ids::Offset;

/// The target of each link is the source of the next one. `last` belongs to the last target.
pub fn judge_links(links: &[LinkHistory], last_plan: &Plan, last: &History) -> Vec<String> {
    let Some(first) = links.first() else {
        return judge(last_plan, last);
    };
    let mut source = first.source.clone();
    // The target may have stored these itself.
    for write in &mut source.writes {
        if write.partition.0 == Topic::Forwarded && write.span.until >= Some(first.span.from) {
            (write.offset, write.span.until) = (None, None);
        }
    }
    let labelled = |label: &str, violations: Vec<String>| -> Vec<String> {
        violations
            .iter()
            .map(|it| format!("{label}: {it}"))
            .collect()
    };
    let mut violations = labelled("source", judge(&first.source_plan, &source));
    for (n, link) in links.iter().enumerate() {
        let next = links.get(n + 1);
        let (plan, own) = next.map_or((last_plan, last), |it| (&it.source_plan, &it.source));
        let rules = Rules {
            link,
            source: Judge::new(&link.source_plan, &source),
            plan,
        };
        let target = rules.inherit(own);
        let found = [rules.violations(&target), judge(plan, &target)].concat();
        violations.extend(labelled(
            &format!("link {}, {:?}", n + 1, link.ending),
            found,
        ));
        source = target;
    }
    violations
}

/// Whether the faults of a cluster could destroy any acknowledged record or offset.
fn may_have_lost(plan: &Plan, history: &History) -> bool {
    let rows = [Row::of_records(plan), Row::of_coordinators(plan)];
    (rows.iter()).any(|row| row.may_lose(Span::begun(Time::ZERO), &history.events))
}

struct Rules<'a> {
    link: &'a LinkHistory,
    source: Judge<'a>,
    /// Of the target.
    plan: &'a Plan,
}

impl Rules<'_> {
    fn source_may_have_lost(&self) -> bool {
        may_have_lost(self.source.plan, self.source.history)
    }

    fn has_stopped(&self, partition: Partition) -> bool {
        self.source.history.stops.contains_key(&partition)
    }

    /// Whether the target was to get all records of the source.
    fn is_complete(&self, partition: Partition) -> bool {
        match self.link.ending {
            Ending::Mirroring => !self.has_stopped(partition),
            _ => !self.link.forced.contains(&partition.0),
        }
    }

    /// The history of the target, with the promises that it has taken over.
    fn inherit(&self, own: &History) -> History {
        let (source, span, mut target) = (self.source.history, self.link.span, own.clone());
        for (id, write) in target
            .writes
            .iter_mut()
            .enumerate()
            .take(source.writes.len())
        {
            let promised = source.writes[id]
                .offset
                .and(self.source.promised_offset(id));
            // A mirror may get any of these tombstones, or none.
            let may_be_hidden = write.key == Some(REMOVED_TOMBSTONE);
            if promised.is_some() && !may_be_hidden && self.is_complete(write.partition) {
                write.span = span;
            } else if write.partition.0 != Topic::Forwarded || self.link.ending == Ending::Mirroring
            {
                // The target has acknowledged forwarded records itself.
                (write.offset, write.span.until) = (None, None);
            }
        }
        for (n, transaction) in target
            .transactions
            .iter_mut()
            .enumerate()
            .take(source.transactions.len())
        {
            transaction.span = span;
            transaction.outcome = match self.source.is_committed(Some(n)) {
                Some(true) => Outcome::Committed(span.from),
                Some(false) => Outcome::Aborted,
                None => Outcome::Uncertain,
            };
        }
        target.updates.extend(
            source
                .updates
                .iter()
                .filter_map(|it| self.inherit_update(it)),
        );
        // "A source that has lost records is not noticed if it has also deleted or compacted away the
        // mirror's last batch."
        if self.source_may_have_lost() {
            (target.readings)
                .retain(|it| !matches!(it.partition.0, Topic::Trimmed | Topic::Compacted));
        }
        // Nothing is known about the copies of such a partition either.
        let is_known = |partition| source.readings.iter().any(|it| it.partition == partition);
        target.readings.retain(|it| is_known(it.partition));
        target
    }

    /// Other offsets are only counters, which the link limits to the end of their partition.
    fn inherit_update(&self, update: &Update) -> Option<Update> {
        let has_offsets = self.link.ending == Ending::Promoted && !self.source_may_have_lost();
        let span = match update.register {
            Register::ProcessedOffset if has_offsets && update.span.until.is_some() => {
                self.link.span
            }
            // It explains missing records. The mirror may follow it later.
            Register::LogStartOffset => Span::begun(update.span.from),
            _ => return None,
        };
        Some(Update {
            span,
            ..update.clone()
        })
    }

    fn violations(&self, target: &History) -> Vec<String> {
        let mut violations = Vec::new();
        for reading in &target.readings {
            let found = [
                self.foreign_record(reading),
                self.skipped_input(reading, target),
            ];
            let Reading {
                partition, node, ..
            } = reading;
            violations.extend(
                found
                    .iter()
                    .flatten()
                    .map(|it| format!("{partition} on node {node}: {it}")),
            );
        }
        violations.extend(self.deleted_input(target));
        violations.extend(self.needless_stops());
        violations.extend(self.needless_refusals(target));
        // A cluster that has lost metadata may assign a producer id again.
        if !Row::of_metadata(self.plan).may_lose(Span::begun(Time::ZERO), &target.events) {
            let rejected = target.rejected_producers.iter();
            violations.extend(
                rejected.map(|it| format!("{it}: a new producer has the id of a copied one")),
            );
        }
        violations
    }

    /// Each record of a mirror was at its offset in the source. If the source has lost one, the mirror
    /// stops, and never continues with the source's new records.
    fn foreign_record(&self, reading: &Reading) -> Option<String> {
        let (source, partition) = (self.source.history, reading.partition);
        let original = source
            .readings
            .iter()
            .rfind(|it| it.partition == partition)?;
        let originals: BTreeSet<(Offset, RecordId)> =
            original.uncommitted.iter().copied().collect();
        let is_harm = |(_, event): &&(Time, Event)| matches!(event, Event::Harm(..));
        let last_harm = source.events.iter().rfind(is_harm).map(|(time, _)| *time);
        let earlier = source
            .events
            .partition_point(|(time, _)| *time < self.link.span.from);
        let (row, mut lost) = (Row::of_records(self.source.plan), None);
        let copied = reading
            .uncommitted
            .iter()
            .filter(|(_, id)| *id < source.writes.len());
        for &(offset, id) in copied {
            let write = &source.writes[id];
            if partition.0 == Topic::Recreated && source.recreated.is_some() {
                if self.source.may_be_in_deleted_topic(id) {
                    continue;
                }
                return Some(format!("record {id} at {offset} is from the new topic"));
            }
            if originals.contains(&(offset, id)) {
                match lost {
                    // A retry has restored the last batch, so the comparison cannot notice the loss.
                    Some(_) if Some(write.span.from) < last_harm => return None,
                    Some(lost) => {
                        return Some(format!(
                            "record {id} at {offset} follows one at {lost} that the source has lost"
                        ));
                    }
                    None => continue,
                }
            }
            // It may be gone at the source, or have arrived after the source was read.
            let is_plausible = match write.offset {
                _ if partition.0 == Topic::Compacted || offset < original.start => {
                    write.offset.is_none_or(|it| it == offset)
                }
                Some(_) => false,
                None => offset >= original.end || partition.0 == Topic::Forwarded,
            };
            if is_plausible {
                continue;
            }
            if !row.may_lose(write.span, &source.events) {
                return Some(format!("record {id} was never at {offset} in the source"));
            }
            if row.may_lose(write.span, &source.events[..earlier]) {
                lost = lost.or(Some(offset));
            }
        }
        let is_unnoticed = self.link.ending != Ending::SourceLost && self.is_complete(partition);
        let lost = lost.filter(|_| is_unnoticed)?;
        Some(format!(
            "the source has lost the record at {lost}, but the mirror has not stopped"
        ))
    }

    /// After a forced promotion, the target has the output of all input that its groups skip.
    fn skipped_input(&self, reading: &Reading, target: &History) -> Option<String> {
        let (source, partition) = (self.source.history, reading.partition);
        // A stopped partition holds back no offsets, and a stop may have gone unseen.
        let may_have_stopped = self.has_stopped(partition)
            || partition.0 == Topic::Compacted
            || self.source_may_have_lost();
        let copying = Span {
            from: self.link.caught_up,
            ..self.link.span
        };
        if may_have_stopped || Row::of_records(self.plan).may_lose(copying, &target.events) {
            return None;
        }
        let present: BTreeSet<RecordId> = reading.committed.iter().map(|(_, id)| *id).collect();
        self.link.offsets.iter().find_map(|&(register, offset)| {
            let is_missing =
                |id: &RecordId| source.writes[*id].partition == partition && !present.contains(id);
            let id = self
                .outputs_below(register, offset)
                .into_iter()
                .find(is_missing)?;
            Some(format!(
                "{register:?} is {offset}, but record {id} of its output is missing"
            ))
        })
    }

    /// After a forced promotion, the application finds the input from its offset on.
    fn deleted_input(&self, target: &History) -> Option<String> {
        let (_, offset) = self
            .link
            .offsets
            .iter()
            .find(|(it, _)| *it == Register::ProcessedOffset)?;
        let deleted = &self.link.deleted;
        let has_loss = self.source_may_have_lost() || may_have_lost(self.plan, target);
        (!has_loss && deleted.start.max(*offset) < deleted.end).then(|| {
            format!(
                "ProcessedOffset is {offset}, but its input is deleted up to {}",
                deleted.end
            )
        })
    }

    /// The committed records that a group has written before it committed this offset, or with it.
    fn outputs_below(&self, register: Register, offset: Offset) -> Vec<RecordId> {
        let source = self.source.history;
        if register == Register::ProcessedOffset {
            let outputs = source.outputs.iter().filter(|(input, _)| *input < offset);
            return outputs.map(|(_, id)| *id).collect();
        }
        let transactions: BTreeSet<Option<usize>> = (source.updates.iter())
            .filter(|it| it.register == register && it.value <= offset)
            .map(|it| it.transaction)
            .filter(|it| self.source.is_committed(*it) == Some(true))
            .collect();
        let ids = 0..source.writes.len();
        ids.filter(|id| transactions.contains(&source.writes[*id].transaction))
            .collect()
    }

    /// A partition stops only if the source has lost, damaged, compacted or deleted records.
    fn needless_stops(&self) -> Vec<String> {
        let source = self.source.history;
        let is_needless = |partition: Partition, at: Time, why: &str| {
            let events = &source.events[..source.events.partition_point(|(time, _)| *time < at)];
            let is_damage =
                |(_, event): &(Time, Event)| matches!(event, Event::Harm(_, Loss::Unnoticed));
            let is_deleted = partition.0 == Topic::Recreated && source.recreated.is_some();
            let is_compacted =
                partition.0 == Topic::Compacted && why.contains("delete.retention.ms");
            let is_lost =
                Row::of_records(self.source.plan).may_lose(Span::begun(Time::ZERO), events);
            !(is_lost || is_deleted || is_compacted || events.iter().any(is_damage))
        };
        (source.stops.iter())
            .filter(|(partition, (at, why))| is_needless(**partition, *at, why))
            .map(|(partition, (at, why))| {
                format!("{partition} has stopped at {at:.3?} without a loss: {why}")
            })
            .collect()
    }

    /// After an ordinary promotion, the source has no record that the target lacks.
    fn needless_refusals(&self, target: &History) -> Vec<String> {
        let has_loss = self.source_may_have_lost() || may_have_lost(self.plan, target);
        // The target may have deleted or compacted the last common records, and a forwarded one may have arrived late.
        let is_needless = |topic: &Topic| {
            !has_loss
                && !self.link.forced.contains(topic)
                && !matches!(topic, Topic::Trimmed | Topic::Compacted | Topic::Forwarded)
        };
        (self.link.not_adopted.iter())
            .filter(|(topic, _)| is_needless(topic))
            .map(|(topic, why)| format!("{} was not adopted: {why}", topic.name()))
            .collect()
    }
}
