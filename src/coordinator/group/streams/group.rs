//! A streams group and its records, byte for byte as Kafka writes them. Pure.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;

use super::progress::Progress;
use super::tasks::CurrentAssignment;
use super::topology::{Configured, inputs};
use crate::group::record::Record;
use crate::group::shard::Group;
use crate::group::stored::{Kind, StoredGroup, StoredRecord};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::fields::fields;
use klamm_protocol::streams::{Assignment, Endpoint, KeyValue, Topology};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Streams;

pub type StreamsGroup = StoredGroup<Streams>;

impl Kind for Streams {
    const NAME: &'static str = "streams";
    const TYPES: [i16; 6] = [17, 23, 20, 19, 21, 22];
    type Group = GroupMetadata;
    type Topics = Topology;
    type Member = MemberMetadata;
    type Target = Assignment;
    type Current = CurrentAssignment;
    type Live = Live;

    fn epoch(group: &mut GroupMetadata) -> &mut i32 {
        &mut group.epoch
    }

    fn record(record: StoredRecord<Self>) -> Record {
        Record::Streams(Box::new(record))
    }

    fn wrap(group: StreamsGroup) -> Group {
        Group::Streams(Box::new(group))
    }

    fn of(group: &mut Group) -> Option<&mut StreamsGroup> {
        match group {
            Group::Streams(group) => Some(group),
            _ => None,
        }
    }
}

fields! {
    GroupMetadata {
        epoch: i32,
        metadata_hash: i64,
        /// −1 while topics are missing or wrong.
        [tag 0] validated_topology_epoch: i32 = -1,
        [tag 1] last_assignment_configs: Option<Vec<KeyValue>>,
    }

    MemberMetadata {
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        rebalance_timeout_ms: i32,
        topology_epoch: i32,
        process_id: StrBytes,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Live {
    pub configured: Configured,
    /// The metadata offset of `configured`.
    pub configured_at: Option<Offset>,
    /// The end of the initial rebalance delay.
    pub assign_from: Mono,
    /// The member that has asked all others to stop.
    pub shutdown_by: Option<StrBytes>,
    /// Of the members that report it.
    pub progress: BTreeMap<StrBytes, Progress>,
}

impl StreamsGroup {
    pub fn state(&self) -> &'static str {
        let epoch = self.target.assignment_epoch;
        if self.members.is_empty() {
            "Empty"
        } else if self.metadata.validated_topology_epoch != self.topics.epoch {
            "NotReady"
        } else if self.metadata.epoch > epoch {
            "Assigning"
        } else if self
            .members
            .values()
            .all(|it| it.current.read().is_reconciled_to(epoch))
        {
            "Stable"
        } else {
            "Reconciling"
        }
    }

    /// The first subtopology that consumes each topic.
    pub fn readers(&self) -> BTreeMap<&StrBytes, &StrBytes> {
        let parts = self.topics.subtopologies.iter().rev();
        parts
            .flat_map(|part| inputs(part).map(|topic| (topic, &part.subtopology_id)))
            .collect()
    }

    pub fn is_subscribed_to(&self, topic: &StrBytes) -> bool {
        let mut topics = self.topics.subtopologies.iter().flat_map(inputs);
        !self.members.is_empty() && topics.any(|it| it == topic)
    }
}
