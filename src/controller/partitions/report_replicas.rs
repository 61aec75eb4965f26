//! ReportReplicas: a broker tells which of its replicas are incomplete, where the logs of partitions
//! without a leader end, and which replicas make no progress.
//!
//! Invariant: a broker names its incomplete replicas before it asks to be unfenced. So an active broker
//! in the ELR or in the last known ELR has proven that it has every committed record.

use std::collections::HashMap;

use super::fitness::named;
use super::leader_and_isr::TopicScope;
use super::partition_change::LeaderState;
use crate::Controller;
use crate::decision::Decision;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionRegistration, Replicas};
use klamm_base::time::{Mono, millis};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{ReportReplicasRequest, ReportReplicasResponse, StalledLead};

impl Controller {
    pub fn report_replicas(
        &mut self,
        draft: &MetadataImage,
        now: Mono,
        request: &ReportReplicasRequest,
    ) -> Decision<ReportReplicasResponse> {
        let id = request.broker_id.0;
        let broker = match Self::check_broker_epoch(draft, id, request.broker_epoch) {
            Ok(broker) => broker,
            Err(error) => {
                let error_code = error.code.code();
                return Decision::reply(ReportReplicasResponse { error_code });
            }
        };
        if !self.fitness.accept(request, now) {
            return Decision::reply(ReportReplicasResponse::default());
        }
        for (topic_id, log) in ByTopic::each(&request.leaderless) {
            let topic = draft.topic_by_id(topic_id);
            let partition = topic.and_then(|topic| topic.partition(log.partition));
            if partition.is_some_and(|p| !p.has_leader() && p.leader_epoch == log.leader_epoch) {
                self.comparisons.add(topic_id, broker, log, now);
            }
        }
        let mut records = Vec::new();
        let is_full = !request.full_directories.is_empty();
        let has_trouble = is_full || !request.failing.is_empty() || !request.stalled.is_empty();
        if broker.fenced {
            if request.has_crashed {
                self.restarts.crashed(id);
            }
            self.because(format!("node {id} lost records while it was stopped"));
            let incomplete = named(&request.incomplete);
            self.change_each(draft, &mut records, |scope, index, partition| {
                let active = |id| draft.is_active(id);
                if incomplete.contains(&(scope.topic.id, index)) {
                    return scope.change(index, partition, active, |b| b.incomplete(Some(id)));
                }
                // The log may have lost whole batches unnoticed, so it must win a comparison.
                let is_eligible = partition.replicas.len() > 1 && partition.elr().contains(&id);
                (request.has_crashed && is_eligible).then_some(())?;
                scope.change(index, partition, active, |b| b.unclean_shutdown(Some(id)))
            });
        } else if has_trouble && !has_bug(Bug::FullLeaderStays) {
            self.because(if is_full {
                format!("a disk of node {id} is full")
            } else if request.stalled.is_empty() {
                format!("node {id} cannot append records")
            } else {
                format!("node {id} cannot commit records")
            });
            let refusing = named(&request.refusing);
            let stalled = ByTopic::each(&request.stalled);
            let stalled: HashMap<_, _> = stalled
                .map(|(topic, it)| ((topic, it.partition), it))
                .collect();
            self.change_each(draft, &mut records, |scope, index, partition| {
                let key = (scope.topic.id, index);
                if partition.leader != id {
                    refusing.contains(&key).then_some(())?;
                    return drop_follower(scope, index, partition, id);
                }
                let stall = stalled.get(&key).copied();
                let stall = stall.filter(|it| it.partition_epoch == partition.partition_epoch);
                (stall.is_some() || !scope.can_append(index, partition, id)).then_some(())?;
                self.replace_leader(scope, index, partition, stall, now)
            });
        }
        Decision::divisible(records, ReportReplicasResponse::default())
    }

    fn change_each(
        &self,
        draft: &MetadataImage,
        records: &mut Vec<MetadataRecord>,
        change: impl Fn(&TopicScope<'_>, i32, &PartitionRegistration) -> Option<MetadataRecord>,
    ) {
        for topic in draft.topics().iter_by_id() {
            let scope = self.scope(draft, topic);
            records.extend(topic.iter().filter_map(|(n, p)| change(&scope, n, p)));
        }
    }

    /// Replaces a leader that cannot commit with a complete replica that has reported no such trouble.
    /// Without a `stall`, the leader cannot append.
    fn replace_leader(
        &self,
        scope: &TopicScope<'_>,
        index: i32,
        partition: &PartitionRegistration,
        stall: Option<&StalledLead>,
        now: Mono,
    ) -> Option<MetadataRecord> {
        let min_isr = scope.min_isr(partition);
        let stuck = stall.map_or(&[][..], |it| &it.followers);
        let appends = |id: &&BrokerId| {
            scope.is_usable(partition, **id) && scope.can_append(index, partition, **id)
        };
        // A follower whose own fault has just ended is about to copy the records.
        let timeout = 2 * millis(self.config.replication.broker_session_timeout_ms);
        let recovers = |id: &BrokerId| self.fitness.has_recovered_within(*id, timeout, now);
        let is_futile = partition.replicas.iter().filter(appends).count() < min_isr;
        if !stuck.is_empty() && (is_futile || stuck.iter().any(recovers)) {
            return None;
        }
        let is_successor = |id| {
            let is_complete = partition.isr.contains(&id)
                || (partition.elr().contains(&id) && stuck.contains(&id));
            id != partition.leader
                && is_complete
                && scope.is_usable(partition, id)
                && scope.is_fit(index, partition, id)
        };
        partition.replicas.iter().find(|id| is_successor(**id))?;
        let isr = if !partition.isr.iter().any(|id| is_successor(*id)) {
            // Only a partition without an ISR elects from its ELR.
            Replicas::new()
        } else if stall.is_some() && partition.isr.len() > min_isr {
            isr_without(partition, partition.leader)
        } else {
            partition.isr.clone()
        };
        scope.change(index, partition, is_successor, |b| {
            // The leader runs, so no replica waits for it.
            let b = b.uncompared(Replicas::new());
            b.leader_state(LeaderState::Replaceable).isr(isr)
        })
    }
}

/// Removes a follower that refuses records from the ISR, unless writes need it there.
fn drop_follower(
    scope: &TopicScope<'_>,
    index: i32,
    partition: &PartitionRegistration,
    id: BrokerId,
) -> Option<MetadataRecord> {
    let is_spare = partition.isr.contains(&id) && partition.isr.len() > scope.min_isr(partition);
    if !is_spare || scope.can_append(index, partition, id) {
        return None;
    }
    let active = |id| scope.draft.is_active(id);
    scope.change(index, partition, active, |b| {
        b.isr(isr_without(partition, id))
    })
}

fn isr_without(partition: &PartitionRegistration, id: BrokerId) -> Replicas {
    partition.isr.iter().copied().filter(|r| *r != id).collect()
}
