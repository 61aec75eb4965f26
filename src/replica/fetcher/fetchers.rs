//! The fetchers of a broker: `num.replica.fetchers` for each leader and class of durability. Partitions whose
//! acknowledgements wait for the disk have their own fetcher, so that their flushes do not delay the
//! others. So do those of each log directory.
//!
//! Invariants: a partition belongs to at most one fetcher, the one of its current leader. A fetcher
//! without partitions exists only until its task has ended.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use parking_lot::MutexGuard;

use super::{Fetcher, FetcherKey, PartitionId};
use crate::flushes::Flushes;
use crate::partition::commits_from_disk;
use crate::throttle::Marks;
use crate::waiters::Signal;
use klamm_base::config::topic::TopicConfig;
use klamm_base::hash::RandomState;
use klamm_base::ids::{BrokerId, NO_LEADER, TopicId, TopicPartition};
use klamm_base::metadata::{PartitionRegistration, TopicImage};
use klamm_base::tasks::DiskMutex;

/// A fetcher with what its task needs.
#[derive(Default)]
pub struct SharedFetcher {
    fetcher: DiskMutex<Fetcher>,
    has_task: AtomicBool,
    /// Raised when there is something new to request, or nothing left.
    pub changed: Signal,
    pub flushes: Arc<Flushes>,
}

impl SharedFetcher {
    pub fn lock(&self) -> MutexGuard<'_, Fetcher> {
        self.fetcher.lock()
    }
}

#[derive(Default)]
pub struct Fetchers {
    /// The fetchers of one leader and log directory, less one.
    last_number: u8,
    by_key: BTreeMap<FetcherKey, Arc<SharedFetcher>>,
    /// The fetchers of the followed partitions of each topic, by partition number.
    topics: HashMap<TopicId, BTreeMap<i32, FetcherKey>, RandomState>,
}

impl Fetchers {
    /// Returns whether the number is new. All topics must be followed again then.
    pub fn set_per_disk(&mut self, count: u8) -> bool {
        std::mem::replace(&mut self.last_number, count - 1) != count - 1
    }

    /// A leader often has every third partition, so the remainder of the number alone would not spread them.
    fn number_for(&self, id: PartitionId, disk: usize) -> u8 {
        let count = u64::from(self.last_number) + 1;
        (disk as u64 * count + foldhash::quality::FixedState::default().hash_one(id) % count) as u8
    }

    /// Follows the partitions of a topic that other brokers lead and `broker_id` has replicas of,
    /// and no others. Call it after the partitions have their new roles. Returns the fetchers that
    /// have something new to request, or no partitions left.
    pub fn follow(
        &mut self,
        broker_id: BrokerId,
        topic: &TopicImage,
        config: &TopicConfig,
    ) -> BTreeSet<FetcherKey> {
        self.follow_changed(
            broker_id,
            topic,
            0..topic.partitions.len() as i32,
            config,
            |_| 0,
        )
    }

    /// Like [`Self::follow`], if only these partitions have changed. `disk_of` numbers their log directories.
    pub fn follow_changed(
        &mut self,
        broker_id: BrokerId,
        topic: &TopicImage,
        numbers: impl Iterator<Item = i32>,
        config: &TopicConfig,
        disk_of: impl Fn(i32) -> usize,
    ) -> BTreeSet<FetcherKey> {
        let mut places = self.topics.remove(&topic.id).unwrap_or_default();
        let is_durable = commits_from_disk(config);
        let mut changed = BTreeSet::new();
        for (number, registration) in numbers.filter_map(|n| Some((n, topic.partition(n)?))) {
            let id: PartitionId = (topic.id, number);
            let leader = leader_of(broker_id, registration);
            let key = leader.map(|leader| FetcherKey {
                leader,
                is_durable,
                number: self.number_for(id, disk_of(number)),
            });
            if let Some(before) = places.get(&number).filter(|before| Some(**before) != key) {
                if self.leave(before, id) {
                    changed.insert(*before);
                }
                places.remove(&number);
            }
            let Some(key) = key else { continue };
            let fetcher = self.by_key.entry(key).or_default();
            let name = TopicPartition {
                topic: topic.name.clone(),
                partition: number,
            };
            let mut fetcher = fetcher.lock();
            let is_new = fetcher.follow(id, &name, registration.leader_epoch);
            let marks = marks_of(broker_id, number, registration, config);
            if fetcher.mark(id, marks) || is_new {
                changed.insert(key);
            }
            places.insert(number, key);
        }
        if !places.is_empty() {
            self.topics.insert(topic.id, places);
        }
        changed
    }

    /// No longer follows the partitions of a deleted topic. Returns the fetchers that have no
    /// partitions left.
    pub fn forget(&mut self, topic: TopicId) -> BTreeSet<FetcherKey> {
        let places = self.topics.remove(&topic).unwrap_or_default();
        let emptied = places
            .into_iter()
            .filter(|(number, key)| self.leave(key, (topic, *number)));
        emptied.map(|(_, key)| key).collect()
    }

    /// See [`Fetcher::report_start`]. Returns the fetcher of the partition.
    pub fn report_start(&self, id: PartitionId) -> Option<FetcherKey> {
        let key = *self.topics.get(&id.0)?.get(&id.1)?;
        self.by_key[&key].lock().report_start(id);
        Some(key)
    }

    /// Takes a partition from a fetcher. Returns whether it was the last one.
    fn leave(&self, key: &FetcherKey, id: PartitionId) -> bool {
        let mut fetcher = self.by_key[key].lock();
        fetcher.forget(id);
        fetcher.is_empty()
    }

    pub fn get(&self, key: FetcherKey) -> Option<&Arc<SharedFetcher>> {
        self.by_key.get(&key)
    }

    pub fn iter(&self) -> impl Iterator<Item = (FetcherKey, &Arc<SharedFetcher>)> {
        self.by_key.iter().map(|(key, fetcher)| (*key, fetcher))
    }

    /// The fetchers that need a task. Each is returned once.
    pub fn without_task(&mut self) -> Vec<(FetcherKey, Arc<SharedFetcher>)> {
        let fetchers = self.by_key.iter();
        fetchers
            .filter(|(_, fetcher)| !fetcher.has_task.swap(true, Ordering::Relaxed))
            .map(|(key, fetcher)| (*key, fetcher.clone()))
            .collect()
    }

    /// Removes a fetcher that has no partitions. Returns whether its task must end.
    pub fn retire(&mut self, key: FetcherKey) -> bool {
        let is_empty = self.by_key[&key].lock().is_empty();
        if is_empty {
            self.by_key.remove(&key);
        }
        is_empty
    }
}

/// The leader to fetch from, if this broker follows one.
fn leader_of(broker_id: BrokerId, registration: &PartitionRegistration) -> Option<BrokerId> {
    let leader = registration.leader;
    (leader != NO_LEADER && leader != broker_id && registration.replicas.contains(&broker_id))
        .then_some(leader)
}

/// Why the replica of this broker may be throttled.
fn marks_of(
    broker_id: BrokerId,
    number: i32,
    registration: &PartitionRegistration,
    config: &TopicConfig,
) -> Marks {
    if registration.isr.contains(&broker_id) {
        return Marks::default();
    }
    let listed = &config.follower_throttled_replicas;
    Marks {
        is_listed: listed.contains(number, broker_id),
        is_added: registration.adding().contains(&broker_id),
    }
}
