//! A topic with its partitions on this broker.

use std::sync::Arc;

use arc_swap::{ArcSwap, Guard};
use parking_lot::RwLock;

use crate::partition::Partition;
use klamm_base::ErrorCode;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::TopicId;
use klamm_base::metrics::TopicMetrics;

/// A topic of which this broker hosts partitions.
pub struct HostedTopic {
    pub(super) id: TopicId,
    pub(super) name: Arc<str>,
    pub(super) internal: bool,
    pub(super) is_in_trash: bool,
    pub(super) config: ArcSwap<TopicConfig>,
    /// By number; `None` if this broker has no replica of the partition.
    pub(super) partitions: RwLock<Vec<Option<Arc<Partition>>>>,
    pub(super) metrics: Arc<TopicMetrics>,
}

impl HostedTopic {
    pub fn id(&self) -> TopicId {
        self.id
    }

    pub fn name(&self) -> &Arc<str> {
        &self.name
    }

    pub fn metrics(&self) -> &TopicMetrics {
        &self.metrics
    }

    /// Whether only coordinators write to the topic.
    pub fn is_internal(&self) -> bool {
        self.internal
    }

    pub fn is_in_trash(&self) -> bool {
        self.is_in_trash
    }

    pub fn config(&self) -> Guard<Arc<TopicConfig>> {
        self.config.load()
    }

    pub fn partition(&self, number: i32) -> Option<Arc<Partition>> {
        self.partitions
            .read()
            .get(usize::try_from(number).ok()?)?
            .clone()
    }

    /// The partition for a request (`ReplicaManager.getPartitionOrError`). NOT_LEADER_OR_FOLLOWER
    /// if it exists but is not hosted here, or not yet, for lack of room.
    pub fn partition_or_error(&self, number: i32) -> Result<Arc<Partition>, ErrorCode> {
        let partitions = self.partitions.read();
        let hosted = usize::try_from(number)
            .ok()
            .and_then(|number| partitions.get(number));
        hosted
            .ok_or(ErrorCode::UnknownTopicOrPartition)?
            .clone()
            .ok_or(ErrorCode::NotLeaderOrFollower)
    }

    /// By number; `None` if this broker has no replica of the partition.
    pub fn partitions(&self) -> Vec<Option<Arc<Partition>>> {
        self.partitions.read().clone()
    }
}
