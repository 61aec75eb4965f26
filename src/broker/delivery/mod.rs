//! Share groups at the leader of a partition (KIP-932): which member has which record.
//!
//! ```text
//! ShareFetch → session → acknowledge → acquire → wait until the acknowledgements are stored → response
//!                            │            │
//!                            └ deliveries ┘ ── task of the partition ──▶ share coordinator, dead-letter topic
//! ```
//!
//! Invariants:
//! - an acknowledgement is confirmed only after the share coordinator has committed it;
//! - a record that the group gives up is complete only after its dead letter is committed;
//! - a pause for a quota does not count towards a lock;
//! - locks are not stored. After an error or a new leader, all incomplete records are delivered again.

pub mod acknowledgements;
mod dead_letters;
mod decoding;
pub mod deliveries;
pub mod demand;
mod excerpt;
pub mod fetch;
mod labels;
pub mod letters;
mod losses;
mod operator;
mod order;
pub mod owner;
pub mod partition;
mod reports;
mod rewind;
mod runs;
mod scan;
mod schedule;
pub mod sessions;
pub mod state;
mod tally;
mod task;
#[cfg(test)]
mod tests;
mod wakeup_handle;
mod worker_locations;
mod worker_wakeup;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use kafka_protocol::protocol::StrBytes;
use parking_lot::Mutex;
use uuid::Uuid;

use self::decoding::Decoder;
use self::deliveries::Deliveries;
use self::deliveries::admission::{Now, Rules};
use self::partition::SharePartition;
use self::reports::Reports;
use self::schedule::Budget;
use self::sessions::{MemberKey, Members, Sessions};
use self::wakeup_handle::WakeupHandle;
use self::worker_locations::WorkerLocations;
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::cluster_clock::ClusterClock;
use klamm_base::config::def::share::DeliveryOrder;
use klamm_base::config::{BrokerConfig, ShareGroupConfig, TopicConfig};
use klamm_base::ids::TopicId;
use klamm_base::memory::Share;
use klamm_base::metrics::share::SharePartitionGauges;
use klamm_base::tasks::spawn_vital;
use klamm_coordinator::shards::Shards;
use klamm_coordinator::share_state::record::ShareKey;
use klamm_coordinator::share_state::shard::ShareShard;
use klamm_protocol::doctor::QueueFacts;

/// What a schedule may use when the memory for all of them is taken.
const SCHEDULE_BYTES_MIN: usize = 64 << 10;

pub struct Shares {
    /// The share coordinator of this broker.
    pub coordinator: Shards<ShareShard>,
    pub sessions: Mutex<Sessions>,
    partitions: Mutex<BTreeMap<ShareKey, Arc<SharePartition>>>,
    /// By group. Locked after `partitions`.
    wakeups: Mutex<HashMap<StrBytes, Arc<WakeupHandle>>>,
    /// Of the groups that this broker coordinates.
    pub(crate) worker_locations: Mutex<WorkerLocations>,
    reports: Mutex<Reports>,
    schedules: Arc<Budget>,
    decoder: Decoder,
    is_stopping: AtomicBool,
}

impl Shares {
    pub fn new(config: &BrokerConfig, clock: ClusterClock) -> Self {
        Self {
            coordinator: Shards::new(config.share.state_topic_num_partitions, clock),
            sessions: Mutex::default(),
            partitions: Mutex::default(),
            wakeups: Mutex::default(),
            worker_locations: Mutex::default(),
            reports: Mutex::default(),
            schedules: Budget::new(SCHEDULE_BYTES_MIN, Share::Schedules.bytes() as usize),
            decoder: Decoder::new(),
            is_stopping: AtomicBool::new(false),
        }
    }

    /// Call this before the broker closes its connections. Their deliveries then do not count as failed.
    pub fn begin_shutdown(&self) {
        self.is_stopping.store(true, Relaxed);
    }

    pub fn shutdown(&self) {
        self.coordinator.shutdown();
        for partition in self.partitions.lock().values() {
            partition.close(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Calls `change` for each partition of these members' groups, with the members of that group.
    fn for_members(
        &self,
        members: &Members,
        mut change: impl FnMut(&mut Deliveries, &HashSet<StrBytes>),
    ) {
        for (group, ids) in members {
            let partitions = partitions_of(&self.partitions.lock(), group);
            for partition in partitions {
                partition.change(|deliveries| change(deliveries, ids));
            }
        }
    }

    /// The partitions for the wakeup task of a group. Without any, it is removed.
    fn watched_partitions(&self, group: &StrBytes) -> Option<Vec<Arc<SharePartition>>> {
        let all = self.partitions.lock();
        let partitions = partitions_of(&all, group);
        if partitions.is_empty() {
            self.wakeups.lock().remove(group);
            return None;
        }
        Some(partitions)
    }

    /// Makes all records of a member available to the others.
    pub fn release(&self, member: &MemberKey) {
        let members = Members::from([(member.group.clone(), [member.id.clone()].into())]);
        self.for_members(&members, |deliveries, ids| deliveries.release(ids));
    }

    /// Ends the sessions of a connection that was closed.
    pub fn disconnected(&self, connection: Uuid) {
        let members = self.sessions.lock().disconnect(connection);
        if !self.is_stopping.load(Relaxed) {
            self.for_members(&members, |deliveries, ids| deliveries.release(ids));
        }
    }

    /// The broker does not read the requests of a connection for this time.
    pub fn muted(&self, connection: Uuid, pause: Duration) {
        let members = self.sessions.lock().members_of(connection);
        self.for_members(&members, |deliveries, ids| {
            deliveries.extend_locks(ids, pause)
        });
    }

    /// Whether a member of this connection has records to acknowledge.
    pub fn has_locks(&self, connection: Uuid) -> bool {
        let (members, mut has_locks) = (self.sessions.lock().members_of(connection), false);
        self.for_members(&members, |deliveries, ids| {
            has_locks |= deliveries.has_locks(ids)
        });
        has_locks
    }

    pub fn gauges(&self) -> Vec<SharePartitionGauges> {
        let partitions: Vec<_> = self.partitions.lock().values().cloned().collect();
        partitions.iter().filter_map(|it| it.gauges()).collect()
    }
}

fn partitions_of(
    all: &BTreeMap<ShareKey, Arc<SharePartition>>,
    group: &StrBytes,
) -> Vec<Arc<SharePartition>> {
    let first = ShareKey::new(group, (TopicId::nil(), 0));
    all.range(first..)
        .take_while(|(key, _)| key.group == *group)
        .map(|(_, partition)| partition.clone())
        .collect()
}

fn rules_of(group: &ShareGroupConfig, topic: &TopicConfig) -> Rules {
    Rules {
        by_key: group.order == DeliveryOrder::Key,
        by_time: topic.delivery_delay_max_ms > 0,
    }
}

impl Broker {
    fn delivery_now(&self) -> Now {
        Now {
            mono: self.clock.mono(),
            time: self.delivery_time(),
        }
    }

    /// Closes a partition whose rules have changed. Call it after a read: its records may be newer than the change.
    fn check_rules(&self, partition: &SharePartition) -> Result<(), ErrorCode> {
        let group = self
            .effective
            .share_group(&self.metadata.image(), &partition.key.group);
        let topic = self.replicas.live_topic(partition.key.topic_id);
        if topic.is_some_and(|it| rules_of(&group, &it.config()) == partition.rules) {
            return Ok(());
        }
        partition.close(ErrorCode::NotLeaderOrFollower);
        Err(ErrorCode::NotLeaderOrFollower)
    }

    /// A partition that this broker leads. Begins to load its state if necessary.
    pub fn share_partition(
        self: &Arc<Self>,
        key: ShareKey,
        config: &Arc<ShareGroupConfig>,
    ) -> Result<Arc<SharePartition>, ErrorCode> {
        let topic = self
            .replicas
            .live_topic(key.topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let log = topic.partition_or_error(key.partition)?;
        let led_since = log.led_since()?;
        let rules = rules_of(config, &topic.config());
        let mut partitions = self.shares.partitions.lock();
        if let Some(known) = partitions.get(&key) {
            if known.led_since == led_since
                && known.rules == rules
                && known.use_with(config, self.clock.mono())
            {
                return Ok(known.clone());
            }
            known.close(ErrorCode::NotLeaderOrFollower);
        }
        let mut wakeups = self.shares.wakeups.lock();
        let wakeup = wakeups.entry(key.group.clone()).or_insert_with(|| {
            let wakeup = Arc::new(WakeupHandle::default());
            let task = worker_wakeup::run(self.clone(), key.group.clone(), wakeup.clone());
            spawn_vital("share-worker-wakeup", task);
            wakeup
        });
        let partition = Arc::new(SharePartition::new(
            key.clone(),
            log,
            led_since,
            rules,
            wakeup.clone(),
            self.clock.mono(),
        ));
        partitions.insert(key, partition.clone());
        spawn_vital(
            "share-partition",
            task::run(self.clone(), partition.clone(), config.clone()),
        );
        Ok(partition)
    }

    /// For a partition that its group has begun to read. It is loaded if necessary, so that its deleted records are
    /// counted, and workers are called. `None` until then.
    pub(crate) fn queue_facts(self: &Arc<Self>, key: ShareKey) -> Option<QueueFacts> {
        let group = key.group.clone();
        let config = self.effective.share_group(&self.metadata.image(), &group);
        let partition = self.share_partition(key, &config).ok()?;
        partition.work.notify_one();
        let log_end = partition.log_end(&config);
        let facts = partition.inspect(|it| it.is_scanned(log_end).then(|| it.facts(log_end)));
        facts.ok()?.map(|facts| QueueFacts { group, ..facts })
    }
}
