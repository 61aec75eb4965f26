//! Elects the replica with the best log when none is in the ISR or ELR (the unclean recovery of
//! KIP-966). Brokers report the logs of their partitions without a leader; the reports are soft state.
//!
//! The best of the reported logs is elected if
//! - all replicas that are not known to be lost have reported, so that no better log exists; or
//! - one of them is in the last known ELR. It has every committed record, and so has a better log; or
//! - an unclean election is allowed or requested.
//!
//! In the last two cases, the election waits a moment for further reports. A disk that was set back to
//! a snapshot, or a log that lost whole batches after a crash, looks complete. Only another log shows that
//! it is not.

use std::collections::BTreeMap;
use std::time::Duration;

use smallvec::SmallVec;

use super::leader_and_isr::TopicScope;
use super::partition_change::Elected;
use crate::Controller;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, LeaderEpoch, TopicId};
use klamm_base::metadata::{
    BrokerRegistration, DIRECTORY_LOST, LogEnd, MetadataImage, MetadataRecord,
    PartitionRegistration,
};
use klamm_base::time::Mono;
use klamm_protocol::replicas::ReportedLog;

/// Longest wait for reports that are not needed, counted from the first report.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Comparisons {
    reports: BTreeMap<(TopicId, i32), Reports>,
    /// When an election may have become possible.
    pub due: Option<Mono>,
}

/// The reports about one partition in one leader epoch.
#[derive(Debug)]
struct Reports {
    leader_epoch: LeaderEpoch,
    patient_until: Mono,
    /// With the epoch of the broker, because its next start may find a shorter log.
    logs: SmallVec<(BrokerId, i64, LogEnd), 3>,
}

/// What a comparison has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Elect(Elected),
    /// Wait for further reports, at most until this time.
    WaitUntil(Mono),
    /// Wait for a stopped replica, or for a request.
    Wait,
}

impl Comparisons {
    pub(super) fn add(
        &mut self,
        topic: TopicId,
        broker: &BrokerRegistration,
        log: &ReportedLog,
        now: Mono,
    ) {
        let new = || Reports {
            leader_epoch: log.leader_epoch,
            patient_until: now + TIMEOUT,
            logs: SmallVec::new(),
        };
        let reports = self
            .reports
            .entry((topic, log.partition))
            .or_insert_with(new);
        if reports.leader_epoch != log.leader_epoch {
            *reports = new();
        }
        let end = LogEnd {
            last_epoch: log.last_epoch,
            offset: log.end_offset,
            is_damaged: log.is_damaged,
        };
        let known = reports.logs.iter().position(|(id, ..)| *id == broker.id);
        let known = known.map(|at| reports.logs.swap_remove(at));
        if known.is_none_or(|(_, epoch, _)| epoch != broker.epoch) {
            // Nodes that return together need a moment each.
            reports.patient_until = now + TIMEOUT;
        }
        reports.logs.push((broker.id, broker.epoch, end));
        self.due = Some(now);
    }

    /// Call this after every change of brokers, partitions or configurations.
    pub fn reconsider(&mut self, now: Mono) {
        self.due = (!self.reports.is_empty()).then_some(now);
    }

    pub(super) fn judge(
        &self,
        scope: &TopicScope<'_>,
        index: i32,
        partition: &PartitionRegistration,
        may_lose: bool,
        now: Mono,
    ) -> Verdict {
        let reports = self.reports.get(&(scope.topic.id, index));
        let Some(reports) = reports.filter(|it| it.leader_epoch == partition.leader_epoch) else {
            return Verdict::Wait;
        };
        let end_of = |id: BrokerId| {
            let epoch = scope.draft.broker(id)?.epoch;
            let found = reports.logs.iter().find(|it| (it.0, it.1) == (id, epoch))?;
            scope.is_usable(partition, id).then_some((id, found.2))
        };
        let reported = || partition.replicas.iter().filter_map(|id| end_of(*id));
        let compared = if has_bug(Bug::ElectionIgnoresLogs) {
            1
        } else {
            usize::MAX
        };
        let Some((leader, _)) = LogEnd::best(reported().take(compared)) else {
            return Verdict::Wait;
        };
        let is_proven = reported().any(|(id, _)| partition.last_known_elr().contains(&id));
        let elected = Verdict::Elect(Elected {
            leader,
            unclean: !is_proven,
        });
        let remaining = partition
            .directories
            .iter()
            .filter(|id| **id != DIRECTORY_LOST);
        if reported().count() == remaining.count() {
            return elected;
        }
        if !is_proven && !may_lose {
            return Verdict::Wait;
        }
        let will_report = |id: &BrokerId| {
            let is_starting = |b: &BrokerRegistration| b.fenced && b.last_served_epoch.is_some();
            let broker = scope.draft.broker(*id);
            end_of(*id).is_none() && broker.is_some_and(|b| b.is_active() || is_starting(b))
        };
        let are_too_few = !may_lose && reported().count() < scope.min_isr(partition).max(2);
        match now < reports.patient_until
            && (are_too_few || partition.replicas.iter().any(will_report))
        {
            true => Verdict::WaitUntil(reports.patient_until),
            false => elected,
        }
    }
}

impl Controller {
    /// Holds the elections that the reports allow, and forgets outdated reports.
    pub(crate) fn compare_logs(&mut self, draft: &MetadataImage, now: Mono) -> Vec<MetadataRecord> {
        let find = |(id, index): (TopicId, i32)| {
            let topic = draft.topic_by_id(id)?;
            Some((topic, topic.partition(index)?))
        };
        self.comparisons.reports.retain(|key, reports| {
            find(*key).is_some_and(|(_, p)| p.leader_epoch == reports.leader_epoch)
        });
        let (mut records, mut due) = (Vec::new(), None::<Mono>);
        for key @ (_, index) in self.comparisons.reports.keys() {
            let (topic, partition) = find(*key).expect("others were removed above");
            let scope = self.scope(draft, topic);
            let may_lose = scope.is_unclean_allowed();
            match self
                .comparisons
                .judge(&scope, *index, partition, may_lose, now)
            {
                Verdict::Elect(best) => {
                    let active = |id| draft.is_active(id);
                    records.extend(scope.change(*index, partition, active, |b| b.compared(best)));
                }
                Verdict::WaitUntil(at) => due = Some(due.map_or(at, |due| due.min(at))),
                Verdict::Wait => {}
            }
        }
        self.comparisons.due = due;
        records
    }
}
