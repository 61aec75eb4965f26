//! The state of a streams group. Pure.

use std::collections::BTreeMap;

use kafka_protocol::protocol::StrBytes;

use super::progress::Progress;
use super::topology::{Configured, inputs};
use crate::group::record::Record;
use crate::group::record::stored::StoredRecord;
use crate::group::record::streams::{GroupMetadata, Streams};
use crate::group::stored::{Kind, StoredGroup};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;

pub type StreamsGroup = StoredGroup<Streams>;

impl Kind for Streams {
    const NAME: &'static str = "streams";
    type Live = Live;

    fn epoch(group: &mut GroupMetadata) -> &mut i32 {
        &mut group.epoch
    }

    fn record(record: StoredRecord<Self>) -> Record {
        Record::Streams(Box::new(record))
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
