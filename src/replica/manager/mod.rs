//! The partitions that this broker hosts, by topic name and id.
//!
//! Invariants: each hosted topic has one name and one id. A deleted partition is no longer found,
//! though a request in progress may still hold it. A new log is created only if the partition
//! cannot have an existing one. If its log may exist but is unavailable, the partition is hosted
//! without a log: clients get an error instead of an empty partition, and no log is created in its
//! place. A partition whose log cannot be created for lack of space or file descriptors is not
//! hosted until there is room.

mod applying;
mod deletion;
mod hosted_topic;
mod losses;
mod opening;
mod progress;
mod renaming;
mod reports;
mod stopping;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use tracing::warn;

pub use self::applying::Applied;
pub use self::hosted_topic::HostedTopic;
pub use self::losses::PossibleLoss;
pub use self::progress::Surroundings;
use self::stopping::Stop;
pub use self::stopping::Uncopied;
use super::partition::Partition;
use super::uploaded::{Downloaded, ReadUploaded, UploadedRead};
use super::waiters::Signal;
use crate::disk_queues::DiskQueues;
use klamm_base::ErrorCode;
use klamm_base::hash;
use klamm_base::ids::{BrokerId, Offset, TopicId, TopicPartition};
use klamm_base::metrics::Metrics;
use klamm_base::topic_name::id_in_trash_name;
use klamm_storage::{Log, LogManager};

#[derive(Default)]
struct Hosted {
    by_name: hash::HashMap<Arc<str>, Arc<HostedTopic>>,
    by_id: hash::HashMap<TopicId, Arc<HostedTopic>>,
    /// Set at shutdown. No log is created or deleted afterwards, so that the clean-shutdown state
    /// of the directories stays correct.
    closed: bool,
}

/// Partitions hosted without their logs, by topic and number.
pub type OfflinePartitions = HashSet<(TopicId, i32)>;

pub struct ReplicaManager {
    broker_id: BrokerId,
    pub logs: LogManager,
    pub disk_queues: DiskQueues,
    /// The function must not keep the broker alive.
    pub bucket: OnceLock<Box<ReadUploaded>>,
    /// Raised when a read has met damage; see [`Self::take_suspicions`].
    pub read_has_failed: Arc<Signal>,
    pub(super) metrics: Arc<Metrics>,
    hosted: RwLock<Hosted>,
    /// Logs found at the start that do not belong to a topic of the metadata yet.
    found: Mutex<HashMap<TopicPartition, Log>>,
    /// The partitions whose logs are among those, because they could not be renamed.
    unrenamed: Mutex<HashSet<(TopicId, i32)>>,
    /// Topics with partitions that have no log for lack of space or file descriptors.
    unhosted: Mutex<BTreeSet<TopicId>>,
    /// Stored separately, because every Metadata response needs this set and it is usually empty.
    offline: Mutex<Arc<OfflinePartitions>>,
    /// Topics with replicated partitions that have no leader.
    leaderless: Mutex<BTreeSet<TopicId>>,
    losses: Mutex<BTreeMap<TopicPartition, PossibleLoss>>,
    shorter_logs: Mutex<BTreeMap<TopicPartition, PossibleLoss>>,
    stop: Stop,
}

impl ReplicaManager {
    /// `found` are the existing logs of the data directories.
    pub fn new(
        broker_id: BrokerId,
        logs: LogManager,
        found: Vec<Log>,
        metrics: Arc<Metrics>,
    ) -> Self {
        let found = found
            .into_iter()
            .map(|log| (log.partition().clone(), log))
            .collect();
        Self {
            broker_id,
            logs,
            disk_queues: DiskQueues::default(),
            bucket: OnceLock::new(),
            read_has_failed: Arc::default(),
            metrics,
            hosted: RwLock::default(),
            found: Mutex::new(found),
            unrenamed: Mutex::default(),
            unhosted: Mutex::default(),
            offline: Mutex::default(),
            leaderless: Mutex::default(),
            losses: Mutex::default(),
            shorter_logs: Mutex::default(),
            stop: Stop::default(),
        }
    }

    /// Finds no topic in the trash.
    pub fn topic(&self, name: &str) -> Option<Arc<HostedTopic>> {
        self.hosted.read().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<HostedTopic>> {
        self.hosted.read().by_id.get(&id).cloned()
    }

    /// For an id that a client has sent.
    pub fn live_topic(&self, id: TopicId) -> Option<Arc<HostedTopic>> {
        self.topic_by_id(id).filter(|topic| !topic.is_in_trash)
    }

    /// For a name that this broker has used itself. It may be a trash name.
    pub fn any_partition(&self, name: &TopicPartition) -> Option<Arc<Partition>> {
        let topic = match id_in_trash_name(&name.topic) {
            Some(id) => self.topic_by_id(id),
            None => self.topic(&name.topic),
        };
        topic?.partition(name.partition)
    }

    /// See [`ReadUploaded`].
    pub fn read_uploaded(
        &self,
        wanted: &UploadedRead,
        signal: Option<&Arc<Signal>>,
    ) -> Result<Downloaded, ErrorCode> {
        self.bucket.get().ok_or(ErrorCode::KafkaStorageError)?(wanted, signal)
    }

    /// Partitions that cannot be served here, because their logs are unavailable.
    pub fn offline(&self) -> Arc<OfflinePartitions> {
        self.offline.lock().clone()
    }

    pub fn topics(&self) -> Vec<Arc<HostedTopic>> {
        self.hosted.read().by_id.values().cloned().collect()
    }

    /// The partitions in which a read has met damage since the last call, with the lowest such offset.
    pub fn take_suspicions(&self) -> Vec<(Arc<Partition>, Offset)> {
        let mut found = Vec::new();
        for topic in self.topics() {
            let partitions = topic.partitions.read();
            let hosted = partitions.iter().flatten();
            found.extend(hosted.filter_map(|it| it.take_suspicion().map(|at| (it.clone(), at))));
        }
        found
    }

    pub fn partition(&self, topic: &str, number: i32) -> Option<Arc<Partition>> {
        self.topic(topic)?.partition(number)
    }

    /// See [`HostedTopic::partition_or_error`].
    pub fn partition_or_error(
        &self,
        topic: &str,
        number: i32,
    ) -> Result<Arc<Partition>, ErrorCode> {
        self.topic(topic)
            .ok_or(ErrorCode::UnknownTopicOrPartition)?
            .partition_or_error(number)
    }

    /// Topics with partitions that could not be hosted for lack of space or file descriptors. Apply
    /// them again later.
    pub fn unhosted(&self) -> Vec<TopicId> {
        self.unhosted.lock().iter().copied().collect()
    }

    /// Closes all logs cleanly. Call it after all appends, metadata changes and deletions have
    /// stopped. Returns whether all logs are clean.
    pub fn close(&self, broker_epoch: i64) -> bool {
        self.hosted.write().closed = true;
        let hosted = self
            .topics()
            .into_iter()
            .flat_map(|topic| topic.partitions())
            .flatten();
        let found = std::mem::take(&mut *self.found.lock()).into_values();
        let logs: Vec<_> = hosted
            .filter_map(|partition| partition.take_log())
            .chain(found)
            .map(Mutex::new)
            .collect();
        self.logs
            .shutdown(&logs, |log| log.lock().close(), Some(broker_epoch))
    }

    /// The directories of logs without a topic.
    pub fn strays(&self) -> Vec<PathBuf> {
        let mut strays: Vec<_> = self.found.lock().values().map(Log::dir).collect();
        strays.sort();
        strays
    }

    /// Logs a warning for each existing log without a topic. Nothing proves that the topic was
    /// deleted: its metadata may be lost. Such logs are kept until a topic with the same name is
    /// created.
    pub fn warn_about_strays(&self) {
        for (topic, number, path) in self.logs.logs_put_aside() {
            if let Some(partition) = self
                .topic_by_id(topic)
                .and_then(|topic| topic.partition(number))
                && !partition.is_offline()
            {
                warn!(partition = %partition.name(), path = %path.display(), "found a second, quarantined log of this partition; its records are not served");
            }
        }
        for log in self.found.lock().values() {
            warn!(partition = %log.partition(), path = %log.dir().display(), "no topic exists for this log; it is kept unchanged");
        }
        for (name, unopened) in self.logs.unopened_logs() {
            if self.any_partition(&name).is_none() {
                warn!(partition = %name, path = %unopened.dir().display(), "no topic exists for this log, which cannot be opened; it is kept unchanged");
            }
        }
    }
}
