//! The promises of docs/work-queues.md about order by key, delivery times, skips and the counts of jobs.

use std::collections::BTreeMap;

use super::Judge;
use super::table::Row;
use crate::faults::clients::groups::SHARE_GROUP;
use crate::faults::history::{Account, Delivery, Job, Span, Time};
use crate::faults::plan::Workload;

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
        by_record.retain(|(group, ..), _| *group == SHARE_GROUP);
        let jobs = Vec::from_iter(by_record.into_values());
        let accounts = self.history.accounts.iter();
        let wrong = accounts.filter_map(|it| self.miscounted(it, &jobs)).next();
        self.violations.extend(wrong);
    }

    /// Accepted, pending and counted jobs add up to those that were written.
    fn miscounted(&self, account: &Account, jobs: &[Vec<&Delivery>]) -> Option<String> {
        let history = self.history;
        if self.plan.link.is_some() || self.may_be_lost(Time::ZERO, account.answered) {
            return None;
        }
        let (mut least, mut most) = (0, 0);
        for deliveries in jobs {
            let (offset, id) = (deliveries[0].offset, deliveries[0].id);
            let accepted = deliveries.iter().filter(|it| !it.is_rejected);
            let mut acceptances = accepted.filter_map(|it| it.ended);
            most += i64::from(acceptances.clone().any(|it| it.from <= account.answered));
            // The acceptance of a job that has ended otherwise succeeds, too.
            let is_in_doubt = history.skips_of(offset).count() > 0
                || history.has_expired(id)
                || deliveries.iter().any(|it| it.is_rejected);
            let is_confirmed = acceptances.any(|it| it.until.is_some_and(|at| at < account.asked));
            // During the run, a coordinator that was replaced may answer.
            least += i64::from(is_confirmed && !is_in_doubt && account.asked >= history.finished);
        }
        let Account { ended, counted, .. } = *account;
        // A job that waits for its dead letter is counted, but has not ended.
        let waiting = if self.plan.has_dead_letters() {
            counted
        } else {
            0
        };
        (!(least - waiting..=most).contains(&(ended - counted))).then(|| {
            format!(
                "{ended} jobs had ended at {:?} and {counted} were counted, but {least} to {most} were accepted",
                account.answered
            )
        })
    }

    fn skips_of(&self, job: &Delivery) -> impl Iterator<Item = Span> {
        let skips = self.history.skips_of(job.offset).map(|it| it.span);
        let is_of_group = job.group == SHARE_GROUP;
        // An earlier skip was about a record that the log has lost.
        let written = self.history.writes[job.id].span.from;
        skips.filter(move |it| is_of_group && it.until.is_none_or(|until| until >= written))
    }

    fn repeated(&self, deliveries: &[&Delivery]) -> Option<String> {
        let confirmed = deliveries
            .iter()
            .filter_map(|it| it.ended)
            .chain(self.skips_of(deliveries[0]))
            .filter_map(|it| it.until)
            .min()?;
        let again = deliveries.iter().find(|it| it.asked >= confirmed)?;
        (!self.may_be_forgotten(again, again))
            .then(|| "again after its end was confirmed".to_owned())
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
            .filter_map(|it| it.ended)
            .chain(self.skips_of(last))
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
        self.may_be_lost(self.history.writes[job.id].span.from, before.received)
    }

    /// Whether a record or a state from this time on may have been lost before the other time.
    pub(super) fn may_be_lost(&self, from: Time, before: Time) -> bool {
        let span = Span::begun(from);
        let events = self.history.events_before(before);
        [Row::of_records(self.plan), Row::of_coordinators(self.plan)]
            .iter()
            .any(|row| row.may_lose(span, events))
    }
}
