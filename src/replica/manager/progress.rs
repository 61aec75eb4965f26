//! Shows the active partitions to the [watch of progress](crate::progress).

use std::path::Path;
use std::time::Duration;

use super::ReplicaManager;
use crate::progress::{Cause, Facts, Finding, Limits, SlowFollowers, Watch};
use klamm_base::ids::{BrokerId, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;

/// What this broker knows about the other ones.
pub struct Surroundings<'a> {
    pub image: &'a MetadataImage,
    /// This broker hears no controller, so `image` may show dead brokers as active.
    pub is_cut_off: bool,
    /// Brokers that do not answer large messages.
    pub unreached: &'a [BrokerId],
    pub followers: &'a SlowFollowers,
}

impl ReplicaManager {
    /// The replicas in trouble, sorted. Expels stuck followers. May wait for the disk.
    pub fn review_progress(
        &self,
        watch: &mut Watch,
        limits: Limits,
        surroundings: &Surroundings<'_>,
        now: TimestampMs,
    ) -> Vec<((TopicId, i32), Finding)> {
        let mut active = Vec::new();
        for topic in self.topics() {
            let partitions = topic.partitions.read();
            active.extend(
                partitions
                    .iter()
                    .flatten()
                    .filter(|it| it.take_activity())
                    .cloned(),
            );
        }
        let observed = active
            .iter()
            .map(|it| ((it.topic_id(), it.name().partition), it.observe()));
        let observed: Vec<_> = observed.collect();
        let facts = BrokerFacts {
            manager: self,
            surroundings,
        };
        let findings = watch.review(&observed, limits, &facts);
        let mut found = self.missing_logs(surroundings.image);
        for ((partition, (key, seen)), finding) in active.iter().zip(observed).zip(findings) {
            if watch.watches(key) {
                partition.set_active();
            }
            if let Some(offset) = seen.and_then(|it| it.shorter_from) {
                self.note_shorter_log(partition.name(), offset, now);
            }
            if finding.transfers_leadership && finding.cause == Some(Cause::Disk) {
                partition.expect_replacement();
            }
            for follower in &finding.expelled {
                partition.expel(*follower);
            }
            if finding != Finding::default() {
                found.push((key, finding));
            }
        }
        found.sort_by_key(|(key, _)| *key);
        found
    }

    /// The replicas whose logs cannot be created.
    fn missing_logs(&self, image: &MetadataImage) -> Vec<((TopicId, i32), Finding)> {
        let mut found = Vec::new();
        for id in self.unhosted() {
            let Some((hosted, topic)) = self.topic_by_id(id).zip(image.topic_by_id(id)) else {
                continue;
            };
            for (number, partition) in topic.iter() {
                if partition.replicas.contains(&self.broker_id)
                    && hosted.partition(number).is_none()
                {
                    let finding = Finding {
                        cause: Some(Cause::Append("the log cannot be created".into())),
                        transfers_leadership: partition.leader == self.broker_id,
                        ..Finding::default()
                    };
                    found.push(((id, number), finding));
                }
            }
        }
        found
    }
}

struct BrokerFacts<'a> {
    manager: &'a ReplicaManager,
    surroundings: &'a Surroundings<'a>,
}

impl Facts for BrokerFacts<'_> {
    fn active_epoch(&self, id: BrokerId) -> Option<i64> {
        let broker = self.surroundings.image.broker(id)?;
        (broker.is_active() && !self.surroundings.is_cut_off).then_some(broker.epoch)
    }

    fn is_unreached(&self, id: BrokerId) -> bool {
        self.surroundings.unreached.contains(&id)
    }

    fn flush_delay(&self, id: BrokerId) -> Option<Duration> {
        self.surroundings.followers.flush_delay(id)
    }

    fn leads(&self, (topic, number): (TopicId, i32)) -> bool {
        let topic = self.surroundings.image.topic_by_id(topic);
        let partition = topic.and_then(|it| it.partition(number));
        partition.is_some_and(|it| it.leader == self.manager.broker_id)
    }

    fn can_create_files(&self, log_dir: &Path) -> bool {
        let mut directories = self.manager.logs.directories();
        directories.any(|it| log_dir.starts_with(it.path()) && it.can_create_files(log_dir))
    }
}
