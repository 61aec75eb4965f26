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
        let mut last_of_record = BTreeMap::new();
        let mut last_of_key = BTreeMap::new();
        for delivery in &self.history.deliveries {
            let &Delivery {
                group, id, offset, ..
            } = delivery;
            let of_job = match Job::of(id) {
                Job::DelayMs(delay) => self.early(delivery, delay),
                Job::Key(key) => last_of_key
                    .insert((group, key), delivery)
                    .and_then(|last| self.out_of_order(last, delivery)),
            };
            let confirmed = last_of_record
                .insert((group, id, offset), delivery)
                .filter(|last| last.accepted.is_some_and(|it| it.until.is_some()));
            let repeated = confirmed.filter(|_| !self.may_be_forgotten(delivery, delivery));
            let repeated = repeated.map(|_| "again after its acceptance was confirmed".to_owned());
            for how in of_job.into_iter().chain(repeated) {
                self.violations
                    .push(format!("{group} got job {id} at {offset} {how}"));
            }
        }
    }

    fn early(&self, delivery: &Delivery, delay_ms: i64) -> Option<String> {
        let waited = delivery.received - self.history.writes[delivery.id].span.from;
        // The header is rounded down to milliseconds.
        let ms = delay_ms - 1 - waited.as_millis() as i64;
        let knows_time = self.plan.has_right_clocks() || self.plan.nodes > 1;
        (ms > 0 && knows_time).then(|| format!("{ms} ms early"))
    }

    fn out_of_order(&self, last: &Delivery, next: &Delivery) -> Option<String> {
        let how = if next.offset < last.offset {
            "after the later one"
        } else if next.offset > last.offset
            && last.accepted.is_none()
            && !self.history.has_expired(last.id)
        {
            "before it had accepted the one"
        } else {
            return None;
        };
        let is_excused = self.may_be_forgotten(last, next) || self.may_be_forgotten(next, next);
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
