//! Deletes the logs of partitions that this broker no longer hosts.

use std::collections::HashSet;
use std::collections::hash_map::Entry;
use std::sync::Arc;

use tracing::{info, warn};

use super::{HostedTopic, OfflinePartitions, ReplicaManager};
use crate::partition::Partition;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::TopicImage;

impl ReplicaManager {
    /// Stops hosting a deleted topic. Its files are deleted after `file.delete.delay.ms`, unless
    /// the logs are closed.
    pub fn delete(&self, id: TopicId, now: TimestampMs) -> Option<Arc<HostedTopic>> {
        let mut hosted = self.hosted.write();
        if hosted.closed {
            return None;
        }
        let topic = hosted.by_id.remove(&id)?;
        if hosted.by_name.get(&topic.name).is_some_and(|t| t.id == id) {
            hosted.by_name.remove(&topic.name);
        }
        drop(hosted);
        self.unhosted.lock().remove(&id);
        self.leaderless.lock().remove(&id);
        let partitions = topic.partitions().into_iter().flatten().collect();
        self.delete_partitions(partitions, topic.config().file_delete_delay_ms, now);
        Some(topic)
    }

    /// Deletes the logs of partitions that are no longer hosted. `delay_ms` is
    /// `file.delete.delay.ms` of their topic.
    pub fn delete_partitions(
        &self,
        partitions: Vec<Arc<Partition>>,
        delay_ms: i64,
        now: TimestampMs,
    ) {
        if partitions.is_empty() {
            return;
        }
        let mut logs = Vec::new();
        let mut offline = HashSet::new();
        for partition in partitions {
            let is_offline = partition.is_offline();
            match partition.take_log() {
                Some(log) => logs.push(log),
                None if is_offline => {
                    offline.insert((partition.topic_id(), partition.name().partition));
                    self.delete_offline(partition.name(), delay_ms, now);
                }
                None => {}
            }
        }
        if !offline.is_empty() {
            self.offline.rcu(|known| {
                known
                    .difference(&offline)
                    .copied()
                    .collect::<OfflinePartitions>()
            });
        }
        for (partition, error) in self.logs.delete_logs(logs, now) {
            warn!(%partition, %error, "cannot delete the files of a partition");
        }
    }

    /// Deletes the logs that were found at the start if their topic `was_deleted` meanwhile.
    pub fn delete_found_topics(&self, was_deleted: impl Fn(TopicId) -> bool, now: TimestampMs) {
        let mut found = self.found.lock();
        let deleted = found.extract_if(|_, log| log.topic_id().is_some_and(&was_deleted));
        let logs: Vec<_> = deleted.map(|(_, log)| log).collect();
        drop(found);
        if logs.is_empty() {
            return;
        }
        info!(
            logs = logs.len(),
            "topics were deleted while this broker was stopped; deleting their logs"
        );
        for (partition, error) in self.logs.delete_logs(logs, now) {
            warn!(%partition, %error, "cannot delete the files of a partition");
        }
    }

    /// Deletes a log that was found at the start if its partition has moved to other brokers
    /// meanwhile.
    pub(super) fn delete_found(
        &self,
        topic: &TopicImage,
        number: i32,
        config: &Arc<TopicConfig>,
        now: TimestampMs,
    ) {
        let mut found = self.found.lock();
        if found.is_empty() {
            return;
        }
        let name = TopicPartition::new(topic.name.clone(), number);
        let Entry::Occupied(entry) = found.entry(name) else {
            return;
        };
        if entry.get().topic_id() != Some(topic.id) {
            return;
        }
        let mut log = entry.remove();
        drop(found);
        log.set_config(config.clone());
        info!(partition = %log.partition(), path = %log.dir().display(), "the partition has moved to other brokers; deleting its log here");
        for (partition, error) in self.logs.delete_logs(vec![log], now) {
            warn!(%partition, %error, "cannot delete the files of a partition");
        }
    }

    /// Deletes the remaining files of a partition that is hosted without its log.
    fn delete_offline(&self, name: &TopicPartition, delay_ms: i64, now: TimestampMs) {
        match self.logs.unopened(name) {
            None => {
                warn!(partition = %name, "files of a deleted partition may remain, set aside or in an unavailable log directory")
            }
            Some(unopened) => {
                if let Err(error) = self.logs.delete_unopened(name, &unopened, delay_ms, now) {
                    warn!(partition = %name, path = %unopened.dir().display(), %error, "cannot delete the files of a partition");
                }
            }
        }
    }
}
