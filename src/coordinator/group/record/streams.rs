//! The records of streams groups. Pure.

use kafka_protocol::protocol::StrBytes;

use super::stored::Schema;
use klamm_protocol::fields::fields;
use klamm_protocol::streams::{Assignment, Endpoint, KeyValue, Topology};

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Streams;

impl Schema for Streams {
    const TYPES: [i16; 6] = [17, 23, 20, 19, 21, 22];
    type Group = GroupMetadata;
    type Topics = Topology;
    type Member = MemberMetadata;
    type Target = Assignment;
    type Current = CurrentAssignment;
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

    CurrentAssignment {
        member_epoch: i32,
        previous_member_epoch: i32,
        state: i8,
        active_tasks: Vec<OwnedTasks>,
        standby_tasks: Vec<OwnedTasks>,
        warmup_tasks: Vec<OwnedTasks>,
        active_tasks_pending_revocation: Vec<OwnedTasks>,
        standby_tasks_pending_revocation: Vec<OwnedTasks>,
        warmup_tasks_pending_revocation: Vec<OwnedTasks>,
    }

    OwnedTasks {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
        /// When the member got each active task.
        [tag 0] assignment_epochs: Option<Vec<i32>>,
    }
}
