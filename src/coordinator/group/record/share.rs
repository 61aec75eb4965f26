//! The records of share groups. Pure.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::stored::Schema;
use klamm_protocol::fields::{ByTopic, fields};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Share;

impl Schema for Share {
    const TYPES: [i16; 6] = [11, 15, 12, 10, 13, 14];
    type Group = GroupMetadata;
    type Topics = TopicsWithState;
    type Member = MemberMetadata;
    type Target = TargetAssignment;
    type Current = CurrentAssignment;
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
