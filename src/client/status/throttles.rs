//! Finds Kafka's throttles that apply to replicas which are not in sync.

use std::collections::{BTreeMap, BTreeSet};

use crate::configs::{ConfigResource, ConfigSource};
use crate::metadata::Partition;
use crate::{Client, ClusterMetadata};
use klamm_base::config::throttled_replicas::ThrottledReplicas;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::tasks::join_all;

/// The role in which a node is throttled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Side {
    Leader,
    Follower,
}

impl Side {
    /// The broker key with the rate.
    pub fn rate_key(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.rate",
            Self::Follower => "follower.replication.throttled.rate",
        }
    }

    /// The topic key with the replicas.
    pub fn replicas_key(self) -> &'static str {
        match self {
            Self::Leader => "leader.replication.throttled.replicas",
            Self::Follower => "follower.replication.throttled.replicas",
        }
    }
}

/// A throttle of a node that slows replicas now.
#[derive(Clone, Debug)]
pub struct Throttle {
    pub node: BrokerId,
    pub side: Side,
    /// Bytes per second.
    pub rate: i64,
    /// Where the rate is set.
    pub source: ConfigSource,
    /// Never empty.
    pub partitions: Vec<TopicPartition>,
}

/// The throttles of one side. Configurations that the user may not read count as not set.
pub(super) async fn collect(
    client: &Client,
    metadata: &ClusterMetadata,
    side: Side,
) -> Vec<Throttle> {
    let mut copied = Vec::new();
    for topic in metadata.topics.values() {
        for partition in &topic.partitions {
            let nodes = copying_nodes(metadata, partition, side).into_iter();
            copied.extend(nodes.map(|node| (topic.name.as_str(), partition.partition, node)));
        }
    }
    if copied.is_empty() {
        return Vec::new();
    }
    let topics: BTreeSet<&str> = copied.iter().map(|(topic, ..)| *topic).collect();
    let entries = client
        .describe_key(side.replicas_key(), topics.into_iter())
        .await;
    let mut lists = BTreeMap::new();
    for (topic, entry) in entries.unwrap_or_default() {
        if let Some(list) = entry.value.as_deref().and_then(ThrottledReplicas::parse) {
            lists.insert(topic, list);
        }
    }
    let mut listed: BTreeMap<BrokerId, Vec<TopicPartition>> = BTreeMap::new();
    for (topic, partition, node) in copied {
        if lists
            .get(topic)
            .is_some_and(|it| it.contains(partition, node))
        {
            let partitions = listed.entry(node).or_default();
            partitions.push(TopicPartition::new(topic, partition));
        }
    }
    let mut asked = Vec::new();
    for (node, partitions) in listed {
        asked.push(throttle_of(client, node, side, partitions));
    }
    join_all(asked).await.into_iter().flatten().collect()
}

/// The nodes on one side of the copying to running replicas that are not in sync.
fn copying_nodes(metadata: &ClusterMetadata, partition: &Partition, side: Side) -> Vec<BrokerId> {
    let is_behind =
        |id: &BrokerId| !partition.isr.contains(id) && metadata.brokers.contains_key(id);
    let mut behind = partition.replicas.iter().copied().filter(is_behind);
    match (partition.leader, side) {
        (None, _) => Vec::new(),
        (Some(leader), Side::Leader) => Vec::from_iter(behind.next().map(|_| leader)),
        (Some(_), Side::Follower) => behind.collect(),
    }
}

/// `None` if the node has no rate.
async fn throttle_of(
    client: &Client,
    node: BrokerId,
    side: Side,
    partitions: Vec<TopicPartition>,
) -> Option<Throttle> {
    let resource = ConfigResource::Broker(node);
    let entries = client.describe_configs(&resource, false).await.ok()?;
    let entry = entries.into_iter().find(|it| it.name == side.rate_key())?;
    let rate: i64 = entry.value?.parse().ok()?;
    (rate < i64::MAX).then_some(Throttle {
        node,
        side,
        rate,
        source: entry.source,
        partitions,
    })
}
