//! Applies the metadata of a topic to its partitions on this broker. A change of some partitions
//! takes no time for the others.

use std::collections::BTreeSet;
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::RwLock;
use tracing::{error, info, warn};

use super::opening::NoLog;
use super::{HostedTopic, OfflinePartitions, ReplicaManager};
use crate::partition::{Partition, RoleChange};
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{LeaderEpoch, TimestampMs, TopicPartition};
use klamm_base::metadata::{DIRECTORY_UNASSIGNED, PartitionRegistration, TopicImage};
use klamm_storage::LogError;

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

/// A change of one topic while it is applied.
struct Applying<'a> {
    manager: &'a ReplicaManager,
    hosted: &'a HostedTopic,
    config: Arc<TopicConfig>,
    is_new: bool,
    now: TimestampMs,
    lacked_room: bool,
    lacks_room: bool,
    applied: Applied,
    /// Partitions that are hosted from now on, or no longer.
    replaced: Vec<(i32, Option<Arc<Partition>>)>,
    /// Partitions that are hosted without a log.
    offline: Vec<i32>,
    /// Those of them whose logs may be in an unavailable directory.
    missing: Vec<i32>,
    /// Partitions that begin empty, because their log directory is gone, and have other replicas.
    emptied: Vec<i32>,
}

impl ReplicaManager {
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
        hosted.config.store(config);
        self.apply_to(
            &hosted,
            topic,
            0..topic.partitions.len() as i32,
            is_new,
            now,
        )
    }

    /// Like [`Self::apply`], if only the `changed` partitions are new or different. Returns `None`
    /// without a change if the whole topic must be applied.
    pub fn apply_changed(
        &self,
        topic: &TopicImage,
        changed: &BTreeSet<i32>,
        now: TimestampMs,
    ) -> Option<Applied> {
        let hosted = self.topic_by_id(topic.id)?;
        if self.hosted.read().closed || self.unhosted.lock().contains(&topic.id) {
            return None;
        }
        Some(self.apply_to(&hosted, topic, changed.iter().copied(), true, now))
    }

    fn apply_to(
        &self,
        hosted: &HostedTopic,
        topic: &TopicImage,
        numbers: impl Iterator<Item = i32> + Clone,
        is_new: bool,
        now: TimestampMs,
    ) -> Applied {
        let mut applying = Applying {
            manager: self,
            hosted,
            config: hosted.config.load_full(),
            is_new,
            now,
            lacked_room: self.unhosted.lock().contains(&topic.id),
            lacks_room: false,
            applied: Applied::default(),
            replaced: Vec::new(),
            offline: Vec::new(),
            missing: Vec::new(),
            emptied: Vec::new(),
        };
        for number in numbers.clone() {
            if let Some(registration) = topic.partition(number) {
                applying.partition(number, registration);
            }
        }
        let applied = applying.finish(topic.partitions.len());
        self.note_leaderless(topic, numbers);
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
            is_in_trash: topic.is_in_trash(),
            config: ArcSwap::new(config.clone()),
            partitions: RwLock::default(),
            metrics: match topic.is_in_trash() {
                true => Arc::default(),
                false => self.metrics.topics.open(&topic.name),
            },
        });
        if !new.is_in_trash {
            hosted.by_name.insert(topic.name.clone(), new.clone());
        }
        hosted.by_id.insert(topic.id, new.clone());
        Some(new)
    }
}

impl Applying<'_> {
    fn partition(&mut self, number: i32, registration: &PartitionRegistration) {
        let manager = self.manager;
        let is_replica = registration.replicas.contains(&manager.broker_id);
        let partition = match (self.hosted.partition(number), is_replica) {
            (Some(partition), true) => partition,
            (Some(partition), false) => {
                self.replaced.push((number, None));
                self.applied.stopped.push(partition.clone());
                partition
            }
            (None, true) => {
                let Some(partition) = self.open(number, registration) else {
                    return;
                };
                self.replaced.push((number, Some(partition.clone())));
                partition
            }
            (None, false) => {
                let moved = manager.take_moved(self.hosted, number, self.now);
                return self.applied.stopped.extend(moved);
            }
        };
        match partition.apply(manager.broker_id, registration, &self.config, self.now) {
            RoleChange::Elected => {
                manager.note_election(&partition, registration, self.now);
                self.applied
                    .elected
                    .push((number, registration.leader_epoch));
            }
            RoleChange::Resigned => {
                manager.note_resignation(&partition);
                self.applied.resigned.push(number);
            }
            RoleChange::None => {}
        }
    }

    /// `None` if the partition cannot be hosted.
    fn open(
        &mut self,
        number: i32,
        registration: &PartitionRegistration,
    ) -> Option<Arc<Partition>> {
        let (manager, id, metrics) = (self.manager, self.hosted.id, self.hosted.metrics.clone());
        let name = TopicPartition::new(self.hosted.name.clone(), number);
        let directory = registration.directory_of(manager.broker_id);
        let is_gone = !self.is_new && manager.is_gone(&name, directory);
        match manager.open(&name, id, directory, &self.config, self.is_new, self.now) {
            Ok(log) => {
                if is_gone && registration.replicas.len() == 1 {
                    let uploaded = registration
                        .uploads()
                        .and_then(|it| it.served(registration.deleted_before));
                    manager.note_loss(&name, uploaded.map_or(0, |it| it.end), self.now);
                } else if is_gone && directory.is_some_and(|id| id != DIRECTORY_UNASSIGNED) {
                    self.emptied.push(number);
                }
                let partition =
                    Partition::new(name, id, log, metrics, manager.read_has_failed.clone());
                if !self.is_new && manager.logs.has_crashed() {
                    partition.doubt_log_end();
                }
                Some(partition)
            }
            Err(NoLog::Failed(error)) => {
                let passes = matches!(error, LogError::Refused { .. });
                self.lacks_room |= passes;
                // The broker retries this regularly, so log it only once.
                if !(passes && self.lacked_room) {
                    error!(partition = %name, %error, "cannot host a partition");
                }
                None
            }
            Err(absent) => {
                self.missing
                    .extend(matches!(absent, NoLog::Missing).then_some(number));
                self.offline.push(number);
                Some(Partition::offline(name, id, metrics))
            }
        }
    }

    /// Makes the result visible to requests. The topic has `count` partitions.
    fn finish(self, count: usize) -> Applied {
        let (manager, id, name) = (self.manager, self.hosted.id, &self.hosted.name);
        if !self.missing.is_empty() {
            let unusable = manager.logs.unusable_directories().iter();
            let unusable: Vec<_> = unusable.map(|it| it.path.display().to_string()).collect();
            error!(
                topic = %name, partitions = ?self.missing, directories = ?unusable,
                "partitions are not served, because their logs may be in an unavailable log directory. Repair the directory and restart, or remove it from log.dirs to create these partitions again, empty"
            );
        }
        if !self.emptied.is_empty() {
            warn!(
                topic = %name, partitions = ?self.emptied,
                "replicas begin empty, because their log directory is new or no longer in log.dirs; they copy their records from other nodes"
            );
        }
        let mut partitions = self.hosted.partitions.write();
        partitions.resize(count, None);
        for (number, partition) in self.replaced {
            partitions[number as usize] = partition;
        }
        drop(partitions);
        if self.lacks_room {
            manager.unhosted.lock().insert(id);
        } else if self.lacked_room {
            manager.unhosted.lock().remove(&id);
            info!(topic = %name, "all partitions of the topic are hosted again");
        }
        if !self.offline.is_empty() {
            let new = self.offline.iter().map(|number| (id, *number));
            let mut offline = manager.offline.lock();
            Arc::<OfflinePartitions>::make_mut(&mut offline).extend(new);
        }
        self.applied
    }
}
