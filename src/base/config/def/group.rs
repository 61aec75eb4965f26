//! The group coordinator: consumer groups and committed offsets.

use super::keys;
use crate::config::key::Synonym;
use crate::config::value::words;

keys! {
    /// Consumer groups and committed offsets.
    pub struct GroupCoordinatorConfig "Groups and offsets" {
        /// Shortest session timeout that a member can request.
        "group.min.session.timeout.ms" = "6000" => group_min_session_timeout_ms: i32 { millis, at_least(0) }

        /// Longest session timeout that a member can request.
        "group.max.session.timeout.ms" = "1800000" => group_max_session_timeout_ms: i32 { millis, at_least(0) }

        /// Time that a new group waits for more members before its first rebalance.
        "group.initial.rebalance.delay.ms" = "3000" => group_initial_rebalance_delay_ms: i32 { millis, at_least(0) }

        /// Maximum number of members in a group.
        "group.max.size" = "2147483647" => group_max_size: i32 { at_least(1) }

        /// Time without a heartbeat after which a member of the consumer protocol (`group.protocol=consumer`)
        /// is removed from its group.
        "group.consumer.session.timeout.ms" = "45000" => group_consumer_session_timeout_ms: i32 { millis, at_least(1) }

        /// Interval between the heartbeats of members of the consumer protocol.
        "group.consumer.heartbeat.interval.ms" = "5000" => group_consumer_heartbeat_interval_ms: i32 { millis, at_least(1) }

        /// Shortest session timeout that a group can have with `consumer.session.timeout.ms`.
        "group.consumer.min.session.timeout.ms" = "45000" => group_consumer_min_session_timeout_ms: i32 { millis, at_least(1) }

        /// Longest session timeout that a group can have with `consumer.session.timeout.ms`.
        "group.consumer.max.session.timeout.ms" = "60000" => group_consumer_max_session_timeout_ms: i32 { millis, at_least(1) }

        /// Shortest interval that a group can have with `consumer.heartbeat.interval.ms`.
        "group.consumer.min.heartbeat.interval.ms" = "5000" => group_consumer_min_heartbeat_interval_ms: i32 { millis, at_least(1) }

        /// Longest interval that a group can have with `consumer.heartbeat.interval.ms`.
        "group.consumer.max.heartbeat.interval.ms" = "15000" => group_consumer_max_heartbeat_interval_ms: i32 { millis, at_least(1) }

        /// Maximum number of members in a group of the consumer protocol.
        "group.consumer.max.size" = "2147483647" => group_consumer_max_size: i32 { at_least(1) }

        /// In which directions a group with members may change between the classic and the consumer
        /// protocol.
        "group.consumer.migration.policy" = "bidirectional" => group_consumer_migration_policy: MigrationPolicy { one_of(MigrationPolicy::WORDS) }

        /// Maximum bytes of metadata that a client can store with a committed offset.
        "offset.metadata.max.bytes" = "4096" => offset_metadata_max_bytes: i32 { bytes, at_least(0) }

        /// Time that committed offsets are kept after the group's last member has left, or for
        /// standalone consumers after the last commit. By default, they stay as long as their topic.
        "offsets.retention.minutes" = "2147483647" => offsets_retention_minutes: i32 { minutes, at_least(1) }

        /// Interval at which klamm looks for expired offsets.
        "offsets.retention.check.interval.ms" = "600000" => offsets_retention_check_interval_ms: i64 { millis, at_least(1) }

        /// Longest time that a commit waits for the replicas of the offsets topic.
        "offsets.commit.timeout.ms" = "5000" => offsets_commit_timeout_ms: i32 { millis, at_least(1) }

        /// Partitions of the offsets topic. Used when it is created; do not change it later.
        "offsets.topic.num.partitions" = "50" => offsets_topic_num_partitions: i32 { at_least(1) }

        /// Replicas of the offsets topic, or the number of brokers if that is less when it is
        /// created.
        "offsets.topic.replication.factor" = "3" => offsets_topic_replication_factor: i16 { at_least(1) }

        /// Segment size of the offsets topic. Small segments are compacted earlier and load faster.
        "offsets.topic.segment.bytes" = "104857600" => offsets_topic_segment_bytes: i32 { bytes, at_least(1) }
    }
}

pub(super) const fn same(name: &'static str) -> Synonym {
    Synonym { name, factor: 1 }
}

keys! {
    /// Configs of a single group whose members use `group.protocol=consumer`. If a config is not
    /// set, the broker config in the last column applies.
    pub struct ConsumerGroupConfig "Group" {
        /// Interval between the heartbeats of members.
        "consumer.heartbeat.interval.ms" = "5000" => heartbeat_interval_ms: i32
            { millis, at_least(1), synonyms(&[same("group.consumer.heartbeat.interval.ms")]) }

        /// Time without a heartbeat after which a member is removed from the group.
        "consumer.session.timeout.ms" = "45000" => session_timeout_ms: i32
            { millis, at_least(1), synonyms(&[same("group.consumer.session.timeout.ms")]) }
    }
}

words! {
    pub enum MigrationPolicy {
        Bidirectional = "bidirectional",
        Upgrade = "upgrade",
        Downgrade = "downgrade",
        Disabled = "disabled",
    }
}
