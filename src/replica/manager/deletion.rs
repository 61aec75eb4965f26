//! Deletes the logs of partitions that this broker no longer hosts.

use std::collections::HashSet;
use std::sync::Arc;

use tracing::{info, warn};

use super::{HostedTopic, ReplicaManager};
use crate::partition::Partition;
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};
use klamm_storage::Log;

impl ReplicaManager {
    /// Stops hosting deleted topics. Their files are deleted after `file.delete.delay.ms`, unless
    /// the logs are closed. Returns how many of the topics were hosted.
    pub fn delete(&self, ids: &[TopicId], now: TimestampMs) -> usize {
        let topics: Vec<_> = ids.iter().filter_map(|id| self.stop_hosting(*id)).collect();
        let partitions = topics.iter().flat_map(|topic| {
            let delay_ms = topic.config().file_delete_delay_ms;
            let partitions = topic.partitions().into_iter().flatten();
            partitions.map(move |partition| (partition, delay_ms))
        });
        self.delete_logs_of(partitions, now);
        if !self.unrenamed.lock().is_empty() {
            self.unrenamed.lock().retain(|(id, _)| !ids.contains(id));
            self.delete_found_topics(|id| ids.contains(&id), now);
        }
        topics.len()
    }

    /// Like [`Self::delete`], but sets the records aside. That includes logs that were found at the start.
    pub fn delete_replaced(&self, ids: &HashSet<TopicId>, now: TimestampMs) {
        let is_replaced = |log: &Log| log.topic_id().is_some_and(|id| ids.contains(&id));
        let mut logs: Vec<Log> = (self.found.lock().extract_if(|_, log| is_replaced(log)))
            .map(|(_, log)| log)
            .collect();
        for topic in ids.iter().filter_map(|id| self.stop_hosting(*id)) {
            logs.extend(
                topic
                    .partitions()
                    .into_iter()
                    .flatten()
                    .filter_map(|it| it.take_log()),
            );
            // Their files are renamed when the new topic needs the names.
            Arc::make_mut(&mut self.offline.lock()).retain(|(id, _)| *id != topic.id);
        }
        let mut saved = Vec::new();
        for log in logs {
            match log.set_segments_aside(now) {
                Ok(()) => saved.push(log),
                Err(error) => {
                    warn!(partition = %log.partition(), %error, "cannot quarantine the records of a replaced topic; keeping its directory");
                    self.found.lock().insert(log.partition().clone(), log);
                }
            }
        }
        self.delete_logs(saved, now);
    }

    pub(super) fn stop_hosting(&self, id: TopicId) -> Option<Arc<HostedTopic>> {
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
        Some(topic)
    }

    /// Deletes the logs of partitions that have moved to other brokers. Each call writes the
    /// checkpoints of all logs, so pass the partitions of all topics at once.
    pub fn delete_partitions(&self, partitions: Vec<Arc<Partition>>, now: TimestampMs) {
        let delayed = partitions.into_iter().map(|partition| {
            let topic = self.topic_by_id(partition.topic_id());
            let delay_ms = topic.map_or(0, |topic| topic.config().file_delete_delay_ms);
            (partition, delay_ms)
        });
        self.delete_logs_of(delayed, now);
    }

    /// Each partition comes with `file.delete.delay.ms` of its topic.
    fn delete_logs_of(
        &self,
        partitions: impl Iterator<Item = (Arc<Partition>, i64)>,
        now: TimestampMs,
    ) {
        let mut logs = Vec::new();
        for (partition, delay_ms) in partitions {
            let is_offline = partition.is_offline();
            match partition.take_log() {
                Some(log) => logs.push(log),
                None if is_offline => {
                    self.delete_offline(partition.name(), delay_ms, now);
                    let id = (partition.topic_id(), partition.name().partition);
                    Arc::make_mut(&mut self.offline.lock()).remove(&id);
                }
                None => {}
            }
        }
        self.delete_logs(logs, now);
    }

    fn delete_logs(&self, logs: Vec<Log>, now: TimestampMs) {
        if logs.is_empty() {
            return;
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
        self.delete_logs(logs, now);
    }

    /// The log that was found at the start for a partition that has moved to other brokers meanwhile.
    /// The caller deletes it. Its records are set aside: the move may have ended after an unclean
    /// election, for example while this disk was not mounted.
    pub(super) fn take_moved(
        &self,
        topic: &HostedTopic,
        number: i32,
        now: TimestampMs,
    ) -> Option<Arc<Partition>> {
        let mut found = self.found.lock();
        if found.is_empty() {
            return None;
        }
        let name = TopicPartition::new(topic.name.clone(), number);
        if found.get(&name)?.topic_id() != Some(topic.id) {
            return None;
        }
        let mut log = found.remove(&name)?;
        drop(found);
        log.set_config(topic.config.load_full());
        info!(partition = %name, path = %log.dir().display(), "the partition was reassigned to other brokers; deleting its log here");
        if let Err(error) = log.set_all_aside(now) {
            warn!(partition = %name, %error, "cannot quarantine the records of a reassigned partition");
        }
        Some(Partition::new(
            name,
            topic.id,
            log,
            topic.metrics.clone(),
            self.read_has_failed.clone(),
        ))
    }

    /// Deletes the remaining files of a partition that is hosted without its log.
    fn delete_offline(&self, name: &TopicPartition, delay_ms: i64, now: TimestampMs) {
        match self.logs.unopened(name) {
            None => {
                warn!(partition = %name, "files of a deleted partition may remain in quarantine or in an unavailable log directory")
            }
            Some(unopened) => {
                if let Err(error) = self.logs.delete_unopened(name, &unopened, delay_ms, now) {
                    warn!(partition = %name, path = %unopened.dir().display(), %error, "cannot delete the files of a partition");
                }
            }
        }
    }
}
