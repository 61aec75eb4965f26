//! With the default retention and room on the disks, a record stays until its groups have had it, and a job that
//! is rejected leaves a dead letter.

use super::Judge;
use crate::faults::clients::client::AWAITED;
use crate::faults::clients::groups::SHARE_GROUP;
use crate::faults::history::{DAY, Delivery, Event, History, RecordId, Time, WEEK};
use crate::faults::plan::{Plan, Step, Topic};
use klamm_base::ids::Offset;

/// A group without members and commits counts for this many days.
const DAYS_OF_A_GROUP: u32 = 35;

/// The offset of a rejected job whose dead letter is missing.
pub fn job_without_letter(plan: &Plan, history: &History) -> Option<Offset> {
    let judge = Judge::new(plan, history);
    let mut rejected =
        (history.deliveries.iter()).filter(|it| it.group == SHARE_GROUP && it.is_rejected);
    let job =
        rejected.find(|it| !history.dead_letters.contains(&it.offset) && judge.needs_letter(it));
    job.map(|it| it.offset)
}

impl Judge<'_> {
    fn needs_letter(&self, rejected: &Delivery) -> bool {
        let history = self.history;
        let Some(rejection) = rejected.ended.filter(|it| it.until.is_some()) else {
            return false;
        };
        let written = history.writes[rejected.id].span.from;
        // The rejection of a job that has ended otherwise succeeds, too.
        let is_acceptance =
            |it: &Delivery| it.id == rejected.id && !it.is_rejected && it.ended.is_some();
        let is_held = self.has_room() && !history.is_older(rejection.from, DAY * DAYS_OF_A_GROUP);
        !history.deliveries.iter().any(is_acceptance)
            && (is_held || !history.is_older(written, WEEK))
            && !self.may_be_lost(written, Time::MAX)
    }

    /// Whether a group still needs the record at the end of the run.
    pub(super) fn is_unread(&self, id: RecordId, offset: Offset) -> bool {
        let (history, steps) = (self.history, &self.plan.steps);
        let partition = history.writes[id].partition;
        let needed_since = if partition == AWAITED && !steps.contains(&Step::Expire) {
            history.fell_behind.map(|it| it.from)
        } else if partition.0 == Topic::Queue && history.deliveries.iter().all(|it| it.id != id) {
            // From its first delivery on, the share group is known to exist.
            let first = history.deliveries.first().map(|it| it.asked);
            first.filter(|_| history.skips_of(offset).count() == 0)
        } else {
            None
        };
        needed_since.is_some_and(|since| {
            // The group must have been there before the days were skipped.
            history.is_older(since, DAY)
                && !history.is_older(since, DAY * DAYS_OF_A_GROUP)
                && since < history.writes[id].span.from + DAY
                && self.has_room()
                && !self.may_have_lost_groups(since)
        })
    }

    fn has_room(&self) -> bool {
        !(self.plan.steps.iter()).any(|step| matches!(step, Step::Fill(..)))
    }

    fn may_have_lost_groups(&self, since: Time) -> bool {
        let mut events = self.history.events.iter();
        events.any(|(_, event)| *event == Event::Restored)
            || self.may_be_lost(since, self.history.finished)
    }
}
