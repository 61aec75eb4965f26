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
//! - locks are not stored. After an error or a new leader, all incomplete records are delivered again.

pub mod deliveries;
pub mod acknowledgements;
mod rewind;
pub mod partition;
pub mod sessions;
pub mod state;
pub mod dead_letters;
mod task;
pub mod fetch;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use uuid::Uuid;

use self::partition::SharePartition;
use self::sessions::{MemberKey, Sessions};
use crate::base::ErrorCode;
use crate::base::cluster_clock::ClusterClock;
use crate::base::ids::TopicId;
use crate::base::time::Mono;
use crate::broker::Broker;
use crate::config::{BrokerConfig, ShareGroupConfig};
use crate::coordinator::shards::Shards;
use crate::coordinator::share::record::ShareKey;
use crate::coordinator::share::shard::ShareShard;
use crate::metrics::share::SharePartitionGauges;

pub struct Shares {
    /// The share coordinator of this broker.
    pub coordinator: Shards<ShareShard>,
    pub sessions: Mutex<Sessions>,
    partitions: Mutex<BTreeMap<ShareKey, Arc<SharePartition>>>,
}

impl Shares {
    pub fn new(config: &BrokerConfig, clock: ClusterClock) -> Self {
        Self {
            coordinator: Shards::new(config.share.state_topic_num_partitions, clock),
            sessions: Mutex::default(),
            partitions: Mutex::default(),
        }
    }

    pub fn shutdown(&self) {
        self.coordinator.shutdown();
        for partition in self.partitions.lock().values() {
            partition.close(ErrorCode::NotLeaderOrFollower);
        }
    }

    /// Makes all records of a member available to the others.
    pub fn release(&self, member: &MemberKey, now: Mono) {
        let first = ShareKey::new(&member.group, (TopicId::nil(), 0));
        let partitions = self.partitions.lock();
        for (_, partition) in partitions
            .range(first..)
            .take_while(|(key, _)| key.group == member.group)
        {
            partition.change(|deliveries| deliveries.release(&member.id, now));
        }
    }

    /// Ends the sessions of a connection that was closed.
    pub fn disconnected(&self, connection: Uuid, now: Mono) {
        let members = self.sessions.lock().disconnect(connection);
        for member in members {
            self.release(&member, now);
        }
    }

    pub fn gauges(&self) -> Vec<SharePartitionGauges> {
        let partitions: Vec<_> = self.partitions.lock().values().cloned().collect();
        partitions.iter().filter_map(|it| it.gauges()).collect()
    }
}

impl Broker {
    /// A partition that this broker leads. Begins to load its state if necessary.
    pub fn share_partition(
        self: &Arc<Self>,
        key: ShareKey,
        config: &Arc<ShareGroupConfig>,
    ) -> Result<Arc<SharePartition>, ErrorCode> {
        let topic = self
            .replicas
            .topic_by_id(key.topic_id)
            .ok_or(ErrorCode::UnknownTopicId)?;
        let log = topic.partition_or_error(key.partition)?;
        let led_since = log.led_since()?;
        let mut partitions = self.shares.partitions.lock();
        if let Some(known) = partitions.get(&key) {
            if known.led_since == led_since && known.use_with(config, self.clock.mono()) {
                return Ok(known.clone());
            }
            known.close(ErrorCode::NotLeaderOrFollower);
        }
        let partition = Arc::new(SharePartition::new(
            key.clone(),
            log,
            led_since,
            self.clock.mono(),
        ));
        partitions.insert(key, partition.clone());
        tokio::spawn(task::run(self.clone(), partition.clone(), config.clone()));
        Ok(partition)
    }
}
