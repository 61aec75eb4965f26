//! The heartbeat of streams groups (KIP-1071).
//!
//! The group coordinator stores the topology, the endpoints and the tasks in its records, so these
//! structs need the [`Field`](super::fields::Field) encoding. The kafka-protocol crate has separate
//! copies of them for the request and the response, which would need a conversion in each heartbeat.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

api!(88, 0..=1, StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse);

fields! {
    /// `None` in a field means that it has not changed.
    StreamsGroupHeartbeatRequest {
        group_id: StrBytes,
        member_id: StrBytes,
        member_epoch: i32,
        endpoint_information_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        rebalance_timeout_ms: i32 = -1,
        topology: Option<Topology>,
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        process_id: Option<StrBytes>,
        user_endpoint: Option<Endpoint>,
        client_tags: Option<Vec<KeyValue>>,
        task_offsets: Option<Vec<TaskOffset>>,
        task_end_offsets: Option<Vec<TaskOffset>>,
        shutdown_application: bool,
    }

    Topology {
        epoch: i32,
        subtopologies: Vec<Subtopology>,
    }

    Subtopology {
        subtopology_id: StrBytes,
        source_topics: Vec<StrBytes>,
        source_topic_regex: Vec<StrBytes>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_sink_topics: Vec<StrBytes>,
        repartition_source_topics: Vec<TopicInfo>,
        copartition_groups: Vec<CopartitionGroup>,
    }

    /// Topics that need the same number of partitions, as indexes into the lists of a subtopology.
    CopartitionGroup {
        source_topics: Vec<i16>,
        source_topic_regex: Vec<i16>,
        repartition_source_topics: Vec<i16>,
    }

    /// An internal topic. The broker chooses the numbers that are 0.
    TopicInfo {
        name: StrBytes,
        partitions: i32,
        replication_factor: i16,
        topic_configs: Vec<KeyValue>,
    }

    KeyValue {
        key: StrBytes,
        value: StrBytes,
    }

    Endpoint {
        host: StrBytes,
        port: u16,
    }

    TaskOffset {
        subtopology_id: StrBytes,
        partition: i32,
        offset: i64,
    }

    TaskIds {
        subtopology_id: StrBytes,
        partitions: Vec<i32>,
    }

    StreamsGroupHeartbeatResponse {
        throttle_time_ms: i32,
        error_code: i16,
        error_message: Option<StrBytes>,
        member_id: StrBytes,
        member_epoch: i32,
        heartbeat_interval_ms: i32,
        /// No broker sets it.
        [until 0] acceptable_recovery_lag_legacy: i32,
        task_offset_interval_ms: i32,
        [since 1] acceptable_recovery_lag: i64 = -1,
        status: Option<Vec<Status>> = Some(Vec::new()),
        active_tasks: Option<Vec<TaskIds>>,
        standby_tasks: Option<Vec<TaskIds>>,
        warmup_tasks: Option<Vec<TaskIds>>,
        /// klamm does not store descriptions of topologies (KIP-1331), so it never asks for one.
        [since 1] topology_description_required: bool,
        endpoint_information_epoch: i32,
        partitions_by_user_endpoint: Option<Vec<EndpointPartitions>>,
    }

    Status {
        status_code: i8,
        status_detail: StrBytes,
    }

    EndpointPartitions {
        user_endpoint: Endpoint,
        active_partitions: Vec<TopicPartitions>,
        standby_partitions: Vec<TopicPartitions>,
    }

    TopicPartitions {
        topic: StrBytes,
        partitions: Vec<i32>,
    }

    Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}
