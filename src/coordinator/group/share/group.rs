//! A share group and its records, byte for byte as Kafka writes them. Pure.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::group::record::Record;
use crate::group::shard::Group;
use crate::group::stored::{Kind, StoredGroup, StoredRecord};
use klamm_base::ids::Offset;
use klamm_base::time::Mono;
use klamm_protocol::fields::{ByTopic, fields};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Share;

pub type ShareGroup = StoredGroup<Share>;

impl Kind for Share {
    const NAME: &'static str = "share";
    const TYPES: [i16; 6] = [11, 15, 12, 10, 13, 14];
    type Group = GroupMetadata;
    type Topics = TopicsWithState;
    type Member = MemberMetadata;
    type Target = TargetAssignment;
    type Current = CurrentAssignment;
    type Live = Live;

    fn epoch(group: &mut GroupMetadata) -> &mut i32 {
        &mut group.epoch
    }

    fn record(record: StoredRecord<Self>) -> Record {
        Record::Share(Box::new(record))
    }

    fn wrap(group: ShareGroup) -> Group {
        Group::Share(Box::new(group))
    }

    fn of(group: &mut Group) -> Option<&mut ShareGroup> {
        match group {
            Group::Share(group) => Some(group),
            _ => None,
        }
    }
}

fields! {
    GroupMetadata {
        epoch: i32,
        /// Of the partitions that can be assigned.
        metadata_hash: i64,
    }

    /// The partitions that have a state at the share coordinator, or may have one.
    TopicsWithState {
        initializing_topics: Vec<NamedPartitions>,
        initialized_topics: Vec<NamedPartitions>,
        deleting_topics: Vec<NamedTopic>,
        /// Subscribed topics that did not exist, until they have a state. Sorted. Only klamm has it.
        [tag 10_000] awaited_topics: Vec<StrBytes>,
    }

    NamedPartitions {
        topic_id: Uuid,
        topic_name: StrBytes,
        partitions: Vec<i32>,
    }

    NamedTopic {
        topic_id: Uuid,
        topic_name: StrBytes,
    }

    MemberMetadata {
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        subscribed_topic_names: Vec<StrBytes>,
    }

    TargetAssignment {
        topic_partitions: Vec<ByTopic<i32>>,
    }

    CurrentAssignment {
        member_epoch: i32,
        previous_member_epoch: i32,
        state: i8,
        assigned_partitions: Vec<ByTopic<i32>>,
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Live {
    /// The metadata offset at which all subscribed partitions had a state.
    pub complete_at: Option<Offset>,
    /// A change at the share coordinator is running, at most until this time.
    pub busy_until: Mono,
}

impl ShareGroup {
    pub fn state(&self) -> &'static str {
        if self.members.is_empty() {
            "Empty"
        } else {
            "Stable"
        }
    }

    pub fn has_state(&self) -> bool {
        let topics = &self.topics;
        !(topics.initializing_topics.is_empty()
            && topics.initialized_topics.is_empty()
            && topics.deleting_topics.is_empty())
    }
}
