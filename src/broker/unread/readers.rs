//! Asks the coordinators of all groups how far these have read some partitions.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::holds::READERS_MAX;
use crate::Broker;
use klamm_base::ErrorCode;
use klamm_base::config::group::dead_letter_topic;
use klamm_base::coordinator_topics::CONSUMER_OFFSETS;
use klamm_base::ids::{BrokerId, Offset, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::progress_groups::is_progress_group;
use klamm_base::tasks::join_all;
use klamm_coordinator::group::facts::{GroupFacts, Readers, ReadersInquiry};
use klamm_coordinator::group::record::owned;
use klamm_protocol::fields::ByTopic;
use klamm_protocol::peer::{Purpose, VERSION};
use klamm_protocol::readers::{
    AwaitedQueue, FindReadersRequest, FindReadersResponse, PartitionReaders, Reader,
};
use klamm_replica::fetcher::PartitionId;

/// A coordinator waits for its shards, and then for the share coordinators.
const TIMEOUT: Duration = Duration::from_secs(6);

pub(super) struct Found {
    /// A partition has an entry for each node with readers.
    pub partitions: Vec<(PartitionId, PartitionReaders)>,
    pub queues: Vec<AwaitedQueue>,
    /// Whether the groups of all partitions of `__consumer_offsets` are known.
    pub is_complete: bool,
}

impl Broker {
    /// Whether any group has passed `offset` in the partition. In a cluster that is being upgraded, it counts as read.
    pub(crate) async fn was_read(
        self: &Arc<Self>,
        partition: PartitionId,
        offset: Offset,
    ) -> Result<bool, ErrorCode> {
        if !self.can_wait_for_groups() {
            return Ok(true);
        }
        let found = self.find_readers([partition].into_iter()).await;
        let was_read = found.partitions.iter().any(|(_, it)| it.read_to > offset);
        match was_read || found.is_complete {
            true => Ok(was_read),
            false => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    pub(super) async fn find_readers(
        self: &Arc<Self>,
        partitions: impl Iterator<Item = PartitionId>,
    ) -> Found {
        let request = FindReadersRequest {
            topics: ByTopic::group(partitions),
        };
        let image = self.metadata.image().clone();
        let (mut missing, mut nodes) = (BTreeSet::new(), BTreeSet::new());
        for (shard, partition) in image
            .topic(CONSUMER_OFFSETS)
            .iter()
            .flat_map(|it| it.iter())
        {
            missing.insert(shard);
            nodes.extend(partition.has_leader().then_some(partition.leader));
        }
        let asking = nodes
            .into_iter()
            .map(|node| timeout(TIMEOUT, self.ask_for_readers(node, &request)));
        let (mut partitions, mut queues) = (Vec::new(), Vec::new());
        for response in join_all(asking).await.into_iter().flatten().flatten() {
            missing.retain(|shard| !response.shards.contains(shard));
            let rows = ByTopic::each(&response.topics);
            partitions.extend(rows.map(|(topic, it)| ((topic, it.partition), it.clone())));
            queues.extend(response.queues);
        }
        Found {
            partitions,
            queues,
            is_complete: missing.is_empty(),
        }
    }

    async fn ask_for_readers(
        self: &Arc<Self>,
        node: BrokerId,
        request: &FindReadersRequest,
    ) -> Option<FindReadersResponse> {
        if node == self.id {
            return Some(self.own_readers(request).await);
        }
        let connection = self.peers.connection(node, Purpose::Lag).await.ok()?;
        connection.send_version(request, VERSION).await.ok()
    }

    /// Answers for the groups that this broker coordinates.
    pub(crate) async fn own_readers(&self, request: &FindReadersRequest) -> FindReadersResponse {
        let metadata = self.metadata.image().clone();
        let mut asked = BTreeMap::<TopicId, BTreeSet<i32>>::new();
        for (topic, partition) in ByTopic::each(&request.topics) {
            asked.entry(topic).or_default().insert(*partition);
        }
        let inquiry = ReadersInquiry {
            partitions: Arc::new(asked),
            metadata,
        };
        let mut census = self.groups.readers(inquiry.clone()).await;
        self.add_share_positions(&mut census.groups).await;
        let topics = census.groups.iter().flat_map(|it| &it.topics);
        let mut positions = topics.flat_map(|it| &it.positions);
        // The next coordinator may have newer groups, and this one may not know a new topic yet.
        let knows_topics =
            (inquiry.partitions.keys()).all(|id| inquiry.metadata.live_topic(*id).is_some());
        if self.may_be_replaced() || !knows_topics || positions.any(|it| it.offset.is_none()) {
            census.shards.clear();
        }
        let queues = census.groups.iter();
        let queues =
            queues.flat_map(|it| self.awaited_queues(it, &inquiry.metadata, &inquiry.partitions));
        FindReadersResponse {
            topics: ByTopic::group(by_partition(&census.groups)),
            queues: queues.collect(),
            shards: census.shards,
        }
    }

    /// Letters may still wait in the default topic after the group has got another one.
    fn awaited_queues(
        &self,
        group: &GroupFacts,
        image: &MetadataImage,
        asked: &BTreeMap<TopicId, BTreeSet<i32>>,
    ) -> Vec<AwaitedQueue> {
        if group.readers != Readers::Share || group.topics.iter().any(|it| !it.is_wanted) {
            return Vec::new();
        }
        let config = self.effective.share_group(image, &group.id);
        let default = dead_letter_topic(&group.id, None);
        let names = config
            .chosen_dead_letter_topic()
            .into_iter()
            .chain(default.as_deref());
        let topics = names.filter_map(|name| image.topic(name));
        let topics = topics.filter(|it| asked.contains_key(&it.id) || !group.topics.is_empty());
        let queues = topics.map(|letters| AwaitedQueue {
            group: owned(&group.id),
            dead_letter_topic: owned(&letters.name),
            topics: group.topics.iter().map(|it| it.id).collect(),
        });
        queues.collect()
    }
}

fn by_partition(groups: &[GroupFacts]) -> Vec<(TopicId, PartitionReaders)> {
    let mut all = BTreeMap::<PartitionId, PartitionReaders>::new();
    for group in groups {
        for topic in &group.topics {
            for position in &topic.positions {
                let Some(offset) = position.offset else {
                    continue;
                };
                let readers = all.entry((topic.id, position.partition)).or_default();
                readers.partition = position.partition;
                // A command that copies records does not process them.
                if !is_progress_group(&group.id) {
                    readers.read_to = readers.read_to.max(offset);
                }
                let offset = position.share.as_ref().map_or(offset, |it| it.start_offset);
                let at = readers.awaited.partition_point(|it| it.offset <= offset);
                if topic.is_wanted && at < READERS_MAX {
                    let group = owned(&group.id);
                    readers.awaited.insert(at, Reader { group, offset });
                    readers.awaited.truncate(READERS_MAX);
                }
            }
        }
    }
    all.into_iter().map(|(id, it)| (id.0, it)).collect()
}
