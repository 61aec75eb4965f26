//! What this broker reports to the controller about its replicas.

use std::sync::Arc;

use super::ReplicaManager;
use crate::partition::{LeaderlessLog, Partition};
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::TopicId;
use klamm_base::metadata::{BrokerRegistration, MetadataImage, PartitionRegistration, TopicImage};
use klamm_protocol::fields::ByTopic;
use klamm_protocol::replicas::{ReportReplicasRequest, ReportedLog};

impl ReplicaManager {
    /// The report between the registration and the first heartbeat. `image` has been applied.
    pub fn first_report(
        &self,
        image: &MetadataImage,
        registration: &BrokerRegistration,
    ) -> ReportReplicasRequest {
        // A disk that was set back to an earlier start finds nothing wrong with its logs.
        let epochs = registration.complete_epochs();
        let is_current = self.logs.last_epoch().is_some_and(|e| epochs.contains(&e));
        let is_complete = |topic: TopicId, number: i32| {
            let partition = self.topic_by_id(topic).and_then(|t| t.partition(number));
            let verdict = partition.and_then(|p| p.with_log(|log| log.is_complete()));
            (is_current && verdict == Some(true))
                || has_bug(Bug::MissingLogIsComplete)
                || has_bug(Bug::UncleanReplicaInSync)
        };
        let is_eligible = |p: &PartitionRegistration| {
            let id = &self.broker_id;
            p.replicas.len() > 1 && (p.elr().contains(id) || p.last_known_elr().contains(id))
        };
        let mut incomplete = Vec::new();
        for topic in image.topics().iter_by_id() {
            let eligible = topic.iter().filter(|(_, p)| is_eligible(p));
            let failed = eligible.filter(|(number, _)| !is_complete(topic.id, *number));
            incomplete.extend(failed.map(|(number, _)| (topic.id, number)));
        }
        let mut partitions = image.topics().iter_by_id().flat_map(|topic| topic.iter());
        let is_eligible_anywhere = partitions.any(|(_, p)| is_eligible(p));
        ReportReplicasRequest {
            incomplete: ByTopic::group(incomplete),
            has_crashed: is_eligible_anywhere && self.logs.has_crashed(),
            ..self.report(registration.epoch)
        }
    }

    /// The durable logs of partitions without a leader, and the full directories.
    pub fn report(&self, broker_epoch: i64) -> ReportReplicasRequest {
        let leaderless = self.leaderless_logs().into_iter();
        let leaderless = leaderless
            .filter(|(_, log)| log.is_durable)
            .map(|(partition, log)| {
                let reported = ReportedLog {
                    partition: partition.name().partition,
                    leader_epoch: log.leader_epoch,
                    last_epoch: log.end.last_epoch,
                    end_offset: log.end.offset,
                    is_damaged: log.end.is_damaged,
                    high_watermark: log.high_watermark,
                    epochs: log.epochs,
                };
                (partition.topic_id(), reported)
            });
        let full = self.logs.directories().filter(|it| it.is_full());
        let full_directories: Vec<_> = full.map(|directory| directory.id()).collect();
        let mut refusing = Vec::new();
        if !full_directories.is_empty() {
            let all = self.topics().into_iter().flat_map(|t| t.partitions());
            let all = all.flatten().filter(|partition| partition.take_refusal());
            refusing.extend(all.map(|p| (p.topic_id(), p.name().partition)));
            for topic in self
                .unhosted()
                .into_iter()
                .filter_map(|id| self.topic_by_id(id))
            {
                let without_log = (0..).zip(topic.partitions()).filter(|(_, p)| p.is_none());
                refusing.extend(without_log.map(|(number, _)| (topic.id(), number)));
            }
        }
        ReportReplicasRequest {
            broker_id: self.broker_id.into(),
            broker_epoch,
            leaderless: ByTopic::group(leaderless),
            full_directories,
            refusing: ByTopic::group(refusing),
            ..ReportReplicasRequest::default()
        }
    }

    /// The replicated partitions without a leader whose logs are available here.
    pub fn leaderless_logs(&self) -> Vec<(Arc<Partition>, LeaderlessLog)> {
        let topics: Vec<TopicId> = self.leaderless.lock().iter().copied().collect();
        let topics = topics.into_iter().filter_map(|id| self.topic_by_id(id));
        let partitions = topics.flat_map(|topic| topic.partitions()).flatten();
        let logs = partitions.filter_map(|p| p.leaderless_log().map(|log| (p, log)));
        logs.collect()
    }

    /// Notes whether the topic has partitions whose logs must be reported, after some have changed.
    pub(super) fn note_leaderless(&self, topic: &TopicImage, changed: impl Iterator<Item = i32>) {
        let is_reported = |p: &PartitionRegistration| {
            !p.has_leader() && p.replicas.len() > 1 && p.replicas.contains(&self.broker_id)
        };
        let mut leaderless = self.leaderless.lock();
        let mut changed = changed.filter_map(|number| topic.partition(number));
        if changed.any(|p| is_reported(p)) {
            leaderless.insert(topic.id);
        } else if leaderless.contains(&topic.id) && !topic.iter().any(|(_, p)| is_reported(p)) {
            leaderless.remove(&topic.id);
        }
    }
}
