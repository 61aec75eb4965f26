//! The brokers and topics of a cluster, from the response to a metadata request.

use std::collections::BTreeMap;

use kafka_protocol::error::ParseResponseErrorCode;
use kafka_protocol::messages::MetadataResponse;
use kafka_protocol::messages::metadata_response::{
    MetadataResponsePartition, MetadataResponseTopic,
};

use klamm_base::ErrorCode;
use klamm_base::ids::{BrokerId, LeaderEpoch, NO_LEADER, TopicId};
use klamm_base::metadata::is_under_replicated;
use klamm_network::connection::Address;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterMetadata {
    pub cluster_id: Option<String>,
    /// The broker that receives administrative requests.
    pub controller: Option<BrokerId>,
    pub brokers: BTreeMap<BrokerId, Broker>,
    pub topics: BTreeMap<String, Topic>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broker {
    pub address: Address,
    pub rack: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Topic {
    pub name: String,
    /// Nil if the broker is too old for topic ids.
    pub id: TopicId,
    pub internal: bool,
    pub error: Option<ErrorCode>,
    /// By partition number.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    pub partition: i32,
    pub error: Option<ErrorCode>,
    pub leader: Option<BrokerId>,
    pub leader_epoch: LeaderEpoch,
    pub replicas: Vec<BrokerId>,
    pub isr: Vec<BrokerId>,
    pub offline: Vec<BrokerId>,
    /// Replicas that a reassignment adds. Metadata responses lack them:
    /// [`Client::add_reassignments`](crate::Client::add_reassignments) fills them in.
    pub adding: Vec<BrokerId>,
    /// Replicas that it removes, from the same source.
    pub removing: Vec<BrokerId>,
}

impl Partition {
    /// The number of replicas, without those in `adding`.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding.len())
    }

    pub fn is_under_replicated(&self) -> bool {
        is_under_replicated(self.isr.len(), self.replication_factor())
    }
}

impl ClusterMetadata {
    pub fn new(response: MetadataResponse) -> Self {
        let broker =
            |b: &kafka_protocol::messages::metadata_response::MetadataResponseBroker| Broker {
                // An invalid port becomes 0. The later connection attempt reports it.
                address: Address::new(&*b.host, u16::try_from(b.port).unwrap_or(0)),
                rack: b.rack.as_ref().map(|rack| rack.to_string()),
            };
        Self {
            cluster_id: response.cluster_id.map(|id| id.to_string()),
            controller: Some(response.controller_id.0).filter(|id| *id != NO_LEADER),
            brokers: response
                .brokers
                .iter()
                .map(|b| (b.node_id.0, broker(b)))
                .collect(),
            topics: response
                .topics
                .into_iter()
                .map(Topic::new)
                .map(|topic| (topic.name.clone(), topic))
                .collect(),
        }
    }
}

impl Topic {
    pub fn partition(&self, number: i32) -> Option<&Partition> {
        let at = self
            .partitions
            .binary_search_by_key(&number, |it| it.partition);
        at.ok().map(|at| &self.partitions[at])
    }

    fn new(topic: MetadataResponseTopic) -> Self {
        let mut partitions: Vec<_> = topic.partitions.into_iter().map(Partition::new).collect();
        partitions.sort_by_key(|partition| partition.partition);
        Self {
            name: topic
                .name
                .map(|name| name.0.to_string())
                .unwrap_or_default(),
            id: topic.topic_id,
            internal: topic.is_internal,
            error: topic.error_code.err(),
            partitions,
        }
    }
}

impl Partition {
    fn new(partition: MetadataResponsePartition) -> Self {
        let ids =
            |ids: Vec<kafka_protocol::messages::BrokerId>| ids.into_iter().map(|id| id.0).collect();
        Self {
            partition: partition.partition_index,
            error: partition.error_code.err(),
            leader: Some(partition.leader_id.0).filter(|id| *id != NO_LEADER),
            leader_epoch: partition.leader_epoch,
            replicas: ids(partition.replica_nodes),
            isr: ids(partition.isr_nodes),
            offline: ids(partition.offline_replicas),
            adding: Vec::new(),
            removing: Vec::new(),
        }
    }
}
