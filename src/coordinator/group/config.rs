//! Settings of the group coordinator, with Kafka's names and defaults (`GroupCoordinatorConfig`).
//! Durations are in milliseconds, sizes in bytes.

/// All settings except those of the topic can change while the broker runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupConfig {
    /// `group.min.session.timeout.ms`
    pub min_session_timeout_ms: i32,
    /// `group.max.session.timeout.ms`
    pub max_session_timeout_ms: i32,
    /// `group.initial.rebalance.delay.ms`: how long the first rebalance of an empty group waits for
    /// more members.
    pub initial_rebalance_delay_ms: i32,
    /// `group.max.size`: most members of a classic group.
    pub max_size: usize,
    /// Most bytes of metadata that a member may store: `message.max.bytes`, because a group is
    /// stored in one record. Kafka notices an oversized group only when it writes that record.
    pub member_metadata_max: usize,
    /// `group.consumer.session.timeout.ms`: the first session after a shard has moved. Heartbeats
    /// bring the session timeout of their group.
    pub consumer_session_timeout_ms: i32,
    /// `group.consumer.max.size`
    pub consumer_max_size: usize,
    /// `group.share.session.timeout.ms`, used in the same way.
    pub share_session_timeout_ms: i32,
    /// `group.share.max.size`
    pub share_max_size: usize,
    /// `group.streams.session.timeout.ms`, used in the same way.
    pub streams_session_timeout_ms: i32,
    /// `group.streams.max.size`
    pub streams_max_size: usize,
    /// The directions of `group.consumer.migration.policy`.
    pub upgrades: bool,
    pub downgrades: bool,
    /// `offset.metadata.max.bytes`, counted in Java characters.
    pub offset_metadata_max: usize,
    /// `offsets.retention.minutes`, in milliseconds.
    pub offsets_retention_ms: i64,
    /// `offsets.retention.check.interval.ms`
    pub offsets_retention_check_interval_ms: i64,
    /// `offsets.commit.timeout.ms`: how long a reply waits for its commit. Read when a shard
    /// starts.
    pub offsets_commit_timeout_ms: i32,
    /// `offsets.topic.num.partitions`, for creating the topic.
    pub offsets_topic_partitions: i32,
    /// `offsets.topic.replication.factor`, for creating the topic.
    pub offsets_topic_replication_factor: i16,
    /// `offsets.topic.segment.bytes`, for creating the topic.
    pub offsets_topic_segment_bytes: i32,
}

/// A member that does not know its id yet cannot send heartbeats. Its JoinGroup is dropped after
/// this time (`GroupCoordinatorConfig.CLASSIC_GROUP_NEW_MEMBER_JOIN_TIMEOUT_MS`).
pub const NEW_MEMBER_JOIN_TIMEOUT_MS: i32 = 5 * 60 * 1000;

impl Default for GroupConfig {
    fn default() -> Self {
        Self {
            min_session_timeout_ms: 6_000,
            max_session_timeout_ms: 1_800_000,
            initial_rebalance_delay_ms: 3_000,
            max_size: i32::MAX as usize,
            member_metadata_max: 1_048_588,
            consumer_session_timeout_ms: 45_000,
            consumer_max_size: i32::MAX as usize,
            share_session_timeout_ms: 45_000,
            share_max_size: 200,
            streams_session_timeout_ms: 45_000,
            streams_max_size: i32::MAX as usize,
            upgrades: true,
            downgrades: true,
            offset_metadata_max: 4096,
            offsets_retention_ms: 7 * 24 * 60 * 60 * 1000,
            offsets_retention_check_interval_ms: 600_000,
            offsets_commit_timeout_ms: 5_000,
            offsets_topic_partitions: 50,
            offsets_topic_replication_factor: 3,
            offsets_topic_segment_bytes: 104_857_600,
        }
    }
}
