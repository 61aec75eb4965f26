//! Messages of streams groups (KIP-1071), which the kafka-protocol crate lacks.

use kafka_protocol::protocol::StrBytes;

use super::fields::{api, fields};

api!(88, 0..=1, StreamsGroupHeartbeatRequest => StreamsGroupHeartbeatResponse);
api!(89, 0..=1, StreamsGroupDescribeRequest => StreamsGroupDescribeResponse);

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

    StreamsGroupDescribeRequest {
        group_ids: Vec<StrBytes>,
        include_authorized_operations: bool,
        [since 1] include_topology_description: bool,
    }

    StreamsGroupDescribeResponse {
        throttle_time_ms: i32,
        groups: Vec<DescribedGroup>,
    }

    DescribedGroup {
        error_code: i16,
        error_message: Option<StrBytes>,
        group_id: StrBytes,
        group_state: StrBytes,
        group_epoch: i32,
        assignment_epoch: i32,
        topology: Option<DescribedTopology>,
        members: Vec<DescribedMember>,
        authorized_operations: i32 = i32::MIN,
        /// klamm stores no descriptions, so it always sends null.
        [since 1] topology_description: Option<TopologyDescription>,
        [since 1] topology_description_status: i8,
        [since 1] assignor_name: Option<StrBytes>,
    }

    /// The processors of an application (KIP-1331).
    TopologyDescription {
        subtopologies: Vec<ProcessorGraph>,
        global_stores: Vec<GlobalStore>,
    }

    ProcessorGraph {
        subtopology_id: StrBytes,
        nodes: Vec<Processor>,
    }

    GlobalStore {
        source: Processor,
        processor: Processor,
    }

    Processor {
        name: StrBytes,
        node_type: i8,
        source_topics: Vec<StrBytes>,
        sink_topic: Option<StrBytes>,
        stores: Vec<StrBytes>,
        successors: Vec<StrBytes>,
    }

    DescribedTopology {
        epoch: i32,
        subtopologies: Option<Vec<DescribedSubtopology>>,
    }

    DescribedSubtopology {
        subtopology_id: StrBytes,
        source_topics: Vec<StrBytes>,
        repartition_sink_topics: Vec<StrBytes>,
        state_changelog_topics: Vec<TopicInfo>,
        repartition_source_topics: Vec<TopicInfo>,
    }

    DescribedMember {
        member_id: StrBytes,
        member_epoch: i32,
        instance_id: Option<StrBytes>,
        rack_id: Option<StrBytes>,
        client_id: StrBytes,
        client_host: StrBytes,
        topology_epoch: i32,
        process_id: StrBytes,
        user_endpoint: Option<Endpoint>,
        client_tags: Vec<KeyValue>,
        task_offsets: Vec<TaskOffset>,
        task_end_offsets: Vec<TaskOffset>,
        assignment: Assignment,
        target_assignment: Assignment,
        is_classic: bool,
    }

    Assignment {
        active_tasks: Vec<TaskIds>,
        standby_tasks: Vec<TaskIds>,
        warmup_tasks: Vec<TaskIds>,
    }
}
