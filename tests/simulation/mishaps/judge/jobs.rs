//! The promises of docs/work-queues.md about order by key and delivery times.

use std::collections::BTreeMap;

use super::Judge;
use super::table::Row;
use crate::mishaps::history::{Delivery, Job, Span};
use crate::mishaps::plan::Workload;

impl Judge<'_> {
    pub(super) fn jobs(&mut self) {
        if !self.plan.has(Workload::Jobs) {
            return;
        }
        let mut by_record: BTreeMap<_, Vec<&Delivery>> = BTreeMap::new();
        for it in &self.history.deliveries {
            by_record
                .entry((it.group, it.offset, it.id))
                .or_default()
                .push(it);
        }
        let mut last_of_key = BTreeMap::new();
        for (&(group, offset, id), deliveries) in &by_record {
            let of_job = match Job::of(id) {
                Job::DelayMs(delay) => self.early(deliveries[0], delay),
                Job::Key(key) => last_of_key
                    .insert((group, key), deliveries)
                    .and_then(|earlier| self.out_of_order(earlier, deliveries[0])),
            };
            for how in of_job.into_iter().chain(self.repeated(deliveries)) {
                self.violations
                    .push(format!("{group} got job {id} at {offset} {how}"));
            }
        }
    }

    fn repeated(&self, deliveries: &[&Delivery]) -> Option<String> {
        let confirmed = deliveries
            .iter()
            .filter_map(|it| it.accepted?.until)
            .min()?;
        let again = deliveries.iter().find(|it| it.asked >= confirmed)?;
        (!self.may_be_forgotten(again, again))
            .then(|| "again after its acceptance was confirmed".to_owned())
    }

    fn early(&self, delivery: &Delivery, delay_ms: i64) -> Option<String> {
        let waited = delivery.received - self.history.writes[delivery.id].span.from;
        // The header is rounded down to milliseconds.
        let ms = delay_ms - 1 - waited.as_millis() as i64;
        let knows_time = self.plan.has_right_clocks() || self.plan.nodes > 1;
        (ms > 0 && knows_time).then(|| format!("{ms} ms early"))
    }

    /// Compares the first delivery of a job with those of the job before it.
    fn out_of_order(&self, earlier: &[&Delivery], job: &Delivery) -> Option<String> {
        let last = earlier.last()?;
        let is_accepted = earlier
            .iter()
            .filter_map(|it| it.accepted)
            .any(|it| it.from <= job.received);
        let (how, noticed) = match earlier.iter().find(|it| it.asked >= job.received) {
            Some(again) => ("and then the earlier one", *again),
            None if is_accepted || self.history.has_expired(last.id) => return None,
            None => ("before it had accepted the one", job),
        };
        let is_excused =
            self.may_be_forgotten(last, noticed) || self.may_be_forgotten(job, noticed);
        (!is_excused).then(|| format!("{how} of its key at {}", last.offset))
    }

    /// Whether the record of `job`, or its acceptance, may have been lost before the other delivery.
    fn may_be_forgotten(&self, job: &Delivery, before: &Delivery) -> bool {
        let span = Span::begun(self.history.writes[job.id].span.from);
        let events = self.history.events_before(before.received);
        [Row::of_records(self.plan), Row::of_coordinators(self.plan)]
            .iter()
            .any(|row| row.may_lose(span, events))
    }
}
