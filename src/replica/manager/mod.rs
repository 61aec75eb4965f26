//! The partitions that this broker hosts, by topic name and id.
//!
//! Invariants: each hosted topic has one name and one id. A deleted partition is no longer found,
//! though a request in progress may still hold it. A new log is created only if the partition
//! cannot have an existing one. If its log may exist but is unavailable, the partition is hosted
//! without a log: clients get an error instead of an empty partition, and no log is created in its
//! place. A partition whose log cannot be created for lack of space or file descriptors is not
//! hosted until there is room.

mod deletion;
mod hosted_topic;
mod opening;
mod reports;
#[cfg(test)]
mod tests;
mod losses;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::PathBuf;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::{Mutex, RwLock};
use tracing::{error, info, warn};

pub use self::hosted_topic::HostedTopic;
pub use self::losses::PossibleLoss;
use self::opening::NoLog;
use super::partition::{Partition, RoleChange};
use klamm_base::ErrorCode;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{BrokerId, LeaderEpoch, TimestampMs, TopicId, TopicPartition};
use klamm_base::metadata::TopicImage;
use klamm_base::metrics::Metrics;
use klamm_storage::{Log, LogError, LogManager};

#[derive(Default)]
struct Hosted {
    by_name: HashMap<Arc<str>, Arc<HostedTopic>>,
    by_id: HashMap<TopicId, Arc<HostedTopic>>,
    /// Set at shutdown. No log is created or deleted afterwards, so that the clean-shutdown state
    /// of the directories stays correct.
    closed: bool,
}

/// Effects of a metadata change on the local partitions of a topic.
#[derive(Default)]
pub struct Applied {
    /// Partitions that this broker now leads, with their leader epochs.
    pub elected: Vec<(i32, LeaderEpoch)>,
    /// Partitions that this broker no longer leads.
    pub resigned: Vec<i32>,
    /// Partitions of which this broker is no replica any more. They are no longer hosted; delete
    /// their logs with [`ReplicaManager::delete_partitions`] once nothing uses them.
    pub stopped: Vec<Arc<Partition>>,
}

/// Partitions hosted without their logs, by topic and number.
pub type OfflinePartitions = HashSet<(TopicId, i32)>;

pub struct ReplicaManager {
    broker_id: BrokerId,
    pub logs: LogManager,
    pub(super) metrics: Arc<Metrics>,
    hosted: RwLock<Hosted>,
    /// Logs found at the start that do not belong to a topic of the metadata yet.
    found: Mutex<HashMap<TopicPartition, Log>>,
    /// Topics with partitions that have no log for lack of space or file descriptors.
    unhosted: Mutex<BTreeSet<TopicId>>,
    /// Stored separately, because every Metadata response needs this set and it is usually empty.
    offline: ArcSwap<OfflinePartitions>,
    /// Topics with replicated partitions that have no leader.
    leaderless: Mutex<BTreeSet<TopicId>>,
    losses: Mutex<BTreeMap<TopicPartition, PossibleLoss>>,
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
            metrics,
            hosted: RwLock::default(),
            found: Mutex::new(found),
            unhosted: Mutex::default(),
            offline: ArcSwap::default(),
            leaderless: Mutex::default(),
            losses: Mutex::default(),
        }
    }

    pub fn topic(&self, name: &str) -> Option<Arc<HostedTopic>> {
        self.hosted.read().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: TopicId) -> Option<Arc<HostedTopic>> {
        self.hosted.read().by_id.get(&id).cloned()
    }

    /// Partitions that cannot be served here, because their logs are unavailable.
    pub fn offline(&self) -> Arc<OfflinePartitions> {
        self.offline.load_full()
    }

    pub fn topics(&self) -> Vec<Arc<HostedTopic>> {
        self.hosted.read().by_id.values().cloned().collect()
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

    /// Applies the metadata of a topic: hosts the partitions that are assigned to this broker, with
    /// their roles. With `is_new`, partitions that are not hosted yet are new. Otherwise their logs
    /// may already exist (Kafka's `isNew`).
    pub fn apply(
        &self,
        topic: &TopicImage,
        internal: bool,
        config: TopicConfig,
        is_new: bool,
        now: TimestampMs,
    ) -> Applied {
        let config = Arc::new(config);
        let Some(hosted) = self.host(topic, internal, &config) else {
            return Applied::default();
        };
        hosted.config.store(config.clone());
        let mut partitions = hosted.partitions();
        partitions.resize(topic.partitions.len(), None);
        let mut applied = Applied::default();
        let (mut missing, mut offline) = (Vec::new(), Vec::new());
        let (mut lacks_room, lacked_room) = (false, self.unhosted.lock().contains(&topic.id));
        for (number, registration) in topic.iter() {
            let place = &mut partitions[number as usize];
            if !registration.replicas.contains(&self.broker_id) {
                match place.take() {
                    Some(partition) => {
                        let change = partition.apply(self.broker_id, registration, &config);
                        if change == RoleChange::Resigned {
                            applied.resigned.push(number);
                        }
                        applied.stopped.push(partition);
                    }
                    None => self.delete_found(topic, number, &config, now),
                }
                continue;
            }
            if place.is_none() {
                let name = TopicPartition {
                    topic: topic.name.clone(),
                    partition: number,
                };
                let directory = registration.directory_of(self.broker_id);
                let is_lost =
                    !is_new && registration.replicas.len() == 1 && self.is_gone(&name, directory);
                *place = match self.open(&name, topic.id, directory, &config, is_new, now) {
                    Ok(log) => {
                        if is_lost {
                            self.note_loss(&name, 0, now);
                        }
                        Some(Partition::new(name, topic.id, log, hosted.metrics.clone()))
                    }
                    Err(NoLog::Failed(error)) => {
                        let passes = matches!(error, LogError::Refused { .. });
                        lacks_room |= passes;
                        // The broker retries this regularly, so log it only once.
                        if !(passes && lacked_room) {
                            error!(partition = %name, %error, "cannot host a partition");
                        }
                        None
                    }
                    Err(absent) => {
                        missing.extend(matches!(absent, NoLog::Missing).then_some(number));
                        offline.push((topic.id, number));
                        Some(Partition::offline(name, topic.id, hosted.metrics.clone()))
                    }
                };
            }
            let Some(partition) = place else { continue };
            match partition.apply(self.broker_id, registration, &config) {
                RoleChange::Elected => {
                    self.note_election(partition, registration, now);
                    applied.elected.push((number, registration.leader_epoch));
                }
                RoleChange::Resigned => applied.resigned.push(number),
                RoleChange::None => {}
            }
        }
        if !missing.is_empty() {
            let unusable: Vec<_> = self
                .logs
                .unusable_directories()
                .iter()
                .map(|directory| directory.path.display().to_string())
                .collect();
            error!(
                topic = %topic.name, partitions = ?missing, directories = ?unusable,
                "partitions are not served, because their logs may be in an unavailable log directory. Repair the directory and restart, or remove it from log.dirs to create these partitions again, empty"
            );
        }
        *hosted.partitions.write() = partitions;
        self.note_leaderless(topic);
        match lacks_room {
            true => drop(self.unhosted.lock().insert(topic.id)),
            false => drop(self.unhosted.lock().remove(&topic.id)),
        }
        if lacked_room && !lacks_room {
            info!(topic = %topic.name, "all partitions of the topic are hosted again");
        }
        if !offline.is_empty() {
            self.offline.rcu(|known| {
                known
                    .iter()
                    .chain(&offline)
                    .copied()
                    .collect::<OfflinePartitions>()
            });
        }
        applied
    }

    /// `None` once the logs are closed.
    fn host(
        &self,
        topic: &TopicImage,
        internal: bool,
        config: &Arc<TopicConfig>,
    ) -> Option<Arc<HostedTopic>> {
        let mut hosted = self.hosted.write();
        if hosted.closed {
            return None;
        }
        if let Some(known) = hosted.by_id.get(&topic.id) {
            return Some(known.clone());
        }
        let new = Arc::new(HostedTopic {
            id: topic.id,
            name: topic.name.clone(),
            internal,
            config: ArcSwap::new(config.clone()),
            partitions: RwLock::default(),
            metrics: self.metrics.topics.open(&topic.name),
        });
        hosted.by_name.insert(topic.name.clone(), new.clone());
        hosted.by_id.insert(topic.id, new.clone());
        Some(new)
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
                warn!(partition = %partition.name(), path = %path.display(), "found a second, set-aside log of this partition; its records are not served");
            }
        }
        for log in self.found.lock().values() {
            warn!(partition = %log.partition(), path = %log.dir().display(), "no topic exists for this log; it is kept unchanged");
        }
        for (name, unopened) in self.logs.unopened_logs() {
            if self.partition(&name.topic, name.partition).is_none() {
                warn!(partition = %name, path = %unopened.dir().display(), "no topic exists for this log, which cannot be opened; it is kept unchanged");
            }
        }
    }
}
