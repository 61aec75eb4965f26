//! ReportReplicas: a broker tells which of its replicas are incomplete, where the logs of partitions
//! without a leader end, and which disks are full.
//!
//! Invariant: a broker names its incomplete replicas before it asks to be unfenced. So an active broker
//! in the ELR or in the last known ELR has proven that it has every committed record.

use std::collections::HashSet;

use super::leader_and_isr::TopicScope;
use crate::Controller;
use crate::decision::Decision;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{BrokerId, TopicId};
use klamm_base::metadata::{MetadataImage, MetadataRecord, PartitionRegistration};
use klamm_base::time::Mono;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{ReportReplicasRequest, ReportReplicasResponse};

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
        for (topic_id, log) in ByTopic::each(&request.leaderless) {
            let topic = draft.topic_by_id(topic_id);
            let partition = topic.and_then(|topic| topic.partition(log.partition));
            if partition.is_some_and(|p| !p.has_leader() && p.leader_epoch == log.leader_epoch) {
                self.comparisons.add(topic_id, broker, log, now);
            }
        }
        let full = request.full_directories.clone();
        self.full_directories.set(id, broker.epoch, full);
        let mut records = Vec::new();
        if broker.fenced {
            self.because(format!("node {id} lost records while it was stopped"));
            let incomplete = named(&request.incomplete);
            self.change_each(draft, &mut records, |scope, index, partition| {
                incomplete
                    .contains(&(scope.topic.id, index))
                    .then_some(())?;
                let active = |id| draft.is_active(id);
                scope.change(index, partition, active, |b| b.incomplete(Some(id)))
            });
        } else if !request.full_directories.is_empty() && !has_bug(Bug::FullLeaderStays) {
            self.because(format!("a disk of node {id} is full"));
            let refusing = named(&request.refusing);
            self.change_each(draft, &mut records, |scope, index, partition| {
                let refuses = refusing.contains(&(scope.topic.id, index));
                self.relieve(scope, index, partition, id, refuses)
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

    /// Lets the partition work without a replica whose disk is full. A leader hands over to an in-sync
    /// replica with room. A follower that `refuses` records leaves the ISR, because writes wait for it.
    fn relieve(
        &self,
        scope: &TopicScope<'_>,
        index: i32,
        partition: &PartitionRegistration,
        id: BrokerId,
        refuses: bool,
    ) -> Option<MetadataRecord> {
        let is_full = |id| self.full_directories.has(scope.draft, partition, id);
        if !partition.isr.contains(&id) || !is_full(id) {
            return None;
        }
        if partition.leader == id {
            let has_room = |id| scope.is_usable(partition, id) && !is_full(id);
            partition.isr.iter().find(|id| has_room(**id))?;
            return scope.change(index, partition, has_room, |b| b);
        }
        if !refuses || partition.isr.len() <= scope.min_isr(partition) {
            return None;
        }
        let isr = partition.isr.iter().copied().filter(|r| *r != id).collect();
        let active = |id| scope.draft.is_active(id);
        scope.change(index, partition, active, |b| b.isr(isr))
    }
}

fn named(topics: &[ByTopic<i32>]) -> HashSet<(TopicId, i32)> {
    ByTopic::each(topics).map(|(id, n)| (id, *n)).collect()
}
