//! Elects the replica with the best log when none is in the ISR or ELR (the unclean recovery of
//! KIP-966). Brokers report the logs of their partitions without a leader; the reports are soft state.
//!
//! A replica is elected if
//! - all replicas that are not known to be lost have reported, so that no better log exists; or
//! - one of them is in the ELR or in the last known ELR, which proves that it has every committed record; or
//! - an unclean election is allowed or requested.
//!
//! In the last two cases, the election waits a moment for further reports. A disk that was set back to
//! a snapshot, or a log that lost whole batches after a crash, looks complete. Only another log shows that
//! it is not. After a clean stop, it also waits for [the last leader](crate::brokers::restarts).
//!
//! Invariant: if a replica has a proof, the winner has all its records, or shows that the proof is false (test
//! `log_of_a_later_epoch_does_not_replace_committed_records`).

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
    logs: SmallVec<(BrokerId, i64, ReportedLog), 3>,
}

/// What a comparison has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Elect(Elected),
    /// Wait for further reports, at most until this time.
    WaitUntil(Mono),
    /// Wait for a stopped replica, for the end of that wait, or for a request.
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
        let known = reports.logs.iter().position(|(id, ..)| *id == broker.id);
        let known = known.map(|at| reports.logs.swap_remove(at));
        if known.is_none_or(|(_, epoch, _)| epoch != broker.epoch) {
            // Nodes that return together need a moment each.
            reports.patient_until = now + TIMEOUT;
        }
        reports.logs.push((broker.id, broker.epoch, log.clone()));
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
        let log_of = |id: BrokerId| {
            let epoch = scope.draft.broker(id)?.epoch;
            let found = reports.logs.iter().find(|it| (it.0, it.1) == (id, epoch))?;
            scope.is_usable(partition, id).then_some((id, &found.2))
        };
        let reported = || partition.replicas.iter().filter_map(|id| log_of(*id));
        let compared = if has_bug(Bug::ElectionIgnoresLogs) {
            1
        } else {
            usize::MAX
        };
        let has_proof = |(id, _): &(BrokerId, _)| {
            partition.elr().contains(id) || partition.last_known_elr().contains(id)
        };
        let proven = best(reported().filter(has_proof));
        let is_complete = |(_, log): &(_, &ReportedLog)| {
            proven.is_none_or(|(_, proven)| may_replace(log, proven))
                || has_bug(Bug::StaleLogWins)
                || has_bug(Bug::ElectionIgnoresLogs)
        };
        let Some((leader, _)) = best(reported().filter(is_complete).take(compared)) else {
            return Verdict::Wait;
        };
        let is_proven = proven.is_some();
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
        let awaits_leader = |(id, _): (BrokerId, _)| {
            let awaited = scope.awaited_by(index, partition, id);
            awaited.iter().any(|other| log_of(*other).is_none())
        };
        if !may_lose && reported().filter(has_proof).any(awaits_leader) {
            return Verdict::Wait;
        }
        let will_report = |id: &BrokerId| {
            let is_starting = |b: &BrokerRegistration| b.fenced && b.last_served_epoch.is_some();
            let broker = scope.draft.broker(*id);
            log_of(*id).is_none() && broker.is_some_and(|b| b.is_active() || is_starting(b))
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

fn best<'a>(
    logs: impl Iterator<Item = (BrokerId, &'a ReportedLog)>,
) -> Option<(BrokerId, &'a ReportedLog)> {
    let ends = logs.map(|(id, log)| {
        let end = LogEnd {
            last_epoch: log.last_epoch,
            offset: log.end_offset,
            is_damaged: log.is_damaged,
        };
        ((id, log), end)
    });
    LogEnd::best(ends).map(|(best, _)| best)
}

/// Whether no committed record is lost if `log` wins against the best one that has a proof.
///
/// A later epoch is not enough. Its leader may have been replaced before anybody copied its records, and the
/// next leader may have committed older ones without writing any (figure 8 of the Raft paper).
fn may_replace(log: &ReportedLog, proven: &ReportedLog) -> bool {
    if log.last_epoch <= proven.last_epoch || proven.last_epoch < 0 {
        // It wins only if it is longer, without a later epoch in the place of the proven records.
        return true;
    }
    let (earlier, later) = (log.epochs).split_at(
        log.epochs
            .partition_point(|it| it.epoch <= proven.last_epoch),
    );
    let later_from = later.first().map_or(proven.end_offset, |it| it.offset);
    let continues = earlier
        .last()
        .is_some_and(|it| it.epoch == proven.last_epoch)
        && later_from >= proven.end_offset;
    let disproves = log.high_watermark > later_from.min(proven.end_offset);
    continues || disproves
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
