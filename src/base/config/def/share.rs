//! Share groups (KIP-932) and their dead-letter topics (KIP-1191).

use std::time::Duration;

use jiff::{Span, SpanRelativeTo};

use super::group::same;
use super::keys;
use crate::config::key::Type;
use crate::config::value::{Value, words};

keys! {
    /// Share groups: work queues whose members acknowledge single records.
    pub struct ShareConfig "Share groups" {
        /// Default of the group config `share.heartbeat.interval.ms`.
        "group.share.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Lowest value of `share.heartbeat.interval.ms`.
        "group.share.min.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Highest value of `share.heartbeat.interval.ms`.
        "group.share.max.heartbeat.interval.ms" = "15000": i32 { millis, at_least(1) }

        /// Default of the group config `share.session.timeout.ms`.
        "group.share.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1) }

        /// Lowest value of `share.session.timeout.ms`.
        "group.share.min.session.timeout.ms" = "45000": i32 { millis, at_least(1) }

        /// Highest value of `share.session.timeout.ms`.
        "group.share.max.session.timeout.ms" = "60000": i32 { millis, at_least(1) }

        /// Default of the group config `share.record.lock.duration.ms`.
        "group.share.record.lock.duration.ms" = "30000": i32 { millis, between(1000, 3_600_000) }

        /// Lowest value of `share.record.lock.duration.ms`.
        "group.share.min.record.lock.duration.ms" = "15000": i32 { millis, between(1000, 3_600_000) }

        /// Highest value of `share.record.lock.duration.ms`.
        "group.share.max.record.lock.duration.ms" = "60000": i32 { millis, between(1000, 3_600_000) }

        /// Default of the group config `share.delivery.count.limit`.
        "group.share.delivery.count.limit" = "5": i32 { between(2, 25) }

        /// Lowest value of `share.delivery.count.limit`.
        "group.share.min.delivery.count.limit" = "2": i32 { between(2, 25) }

        /// Highest value of `share.delivery.count.limit`.
        "group.share.max.delivery.count.limit" = "10": i32 { between(2, 25) }

        /// Default of the group config `share.partition.max.record.locks`.
        "group.share.partition.max.record.locks" = "2000": i32 { between(100, 10_000) }

        /// Lowest value of `share.partition.max.record.locks`.
        "group.share.min.partition.max.record.locks" = "100": i32 { between(100, 10_000) }

        /// Highest value of `share.partition.max.record.locks`.
        "group.share.max.partition.max.record.locks" = "4000": i32 { between(100, 10_000) }

        /// Maximum number of members in a share group.
        "group.share.max.size" = "200" => max_size: i32 { between(1, 1000) }

        /// Maximum number of share consumers that fetch from this broker.
        "group.share.max.share.sessions" = "2000" => max_share_sessions: i32 { at_least(1) }

        /// Partitions of the topic `__share_group_state`. Used when it is created.
        "share.coordinator.state.topic.num.partitions" = "50" => state_topic_num_partitions: i32 { at_least(1) }

        /// Replicas of `__share_group_state`, or the number of brokers while that is less.
        "share.coordinator.state.topic.replication.factor" = "3" => state_topic_replication_factor: i16 { at_least(1) }

        /// `min.insync.replicas` of `__share_group_state`.
        "share.coordinator.state.topic.min.isr" = "2" => state_topic_min_isr: i16 { at_least(1) }

        /// Segment size of `__share_group_state`.
        "share.coordinator.state.topic.segment.bytes" = "104857600" => state_topic_segment_bytes: i32 { bytes, at_least(1) }

        /// Longest time that an acknowledgement waits until it is stored.
        "share.coordinator.write.timeout.ms" = "5000" => write_timeout_ms: i32 { millis, at_least(1) }

        /// The names of dead-letter topics must begin with this prefix.
        "errors.deadletterqueue.topic.name.prefix" = "dlq." => dead_letter_prefix: String { cluster_wide }

        /// Whether klamm creates a missing dead-letter topic.
        "errors.deadletterqueue.auto.create.topics.enable" = "false" => creates_dead_letter_topics: bool { cluster_wide }
    }
}

keys! {
    /// Configs of a single share group.
    pub struct ShareGroupConfig "Share group" {
        /// Interval between the heartbeats of members.
        "share.heartbeat.interval.ms" = "5000" => heartbeat_interval_ms: i32 { millis, at_least(1), synonyms(&[same("group.share.heartbeat.interval.ms")]) }

        /// Time without a heartbeat after which a member is removed from the group.
        "share.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1), synonyms(&[same("group.share.session.timeout.ms")]) }

        /// Time that a member has to acknowledge a record. After that, the record is delivered
        /// again.
        "share.record.lock.duration.ms" = "30000" => record_lock_duration_ms: i32 { millis, between(1000, 3_600_000), synonyms(&[same("group.share.record.lock.duration.ms")]) }

        /// Maximum number of delivery attempts for a record.
        "share.delivery.count.limit" = "5" => delivery_count_limit: i32 { between(2, 25), synonyms(&[same("group.share.delivery.count.limit")]) }

        /// Maximum number of in-flight records per partition: delivered, but not yet accepted or
        /// archived. The last batch may exceed it.
        "share.partition.max.record.locks" = "2000" => partition_max_record_locks: i32 { between(100, 10_000), synonyms(&[same("group.share.partition.max.record.locks")]) }

        /// Where the group begins in a topic that it has not read yet. If not set, the group begins at the
        /// first record of a partition that no other group has read. In all other partitions, it begins at the
        /// end. Partitions that are added later are always read from their first record.
        "share.auto.offset.reset" = null => auto_offset_reset: Option<OffsetReset> { form("latest, earliest, or by_duration: and an ISO 8601 duration", OffsetReset::check), example("earliest") }

        /// With `read_committed`, records of a transaction are delivered only if it was committed.
        "share.isolation.level" = "read_committed" => isolation_level: IsolationLevel { one_of(IsolationLevel::WORDS) }

        /// Whether members may renew their locks.
        "share.renew.acknowledge.enable" = "true" => renew_enable: bool

        /// With `key`, a partition delivers one record of each key at a time, in offset order.
        "share.delivery.order" = "none" => order: DeliveryOrder { one_of(DeliveryOrder::WORDS) }

        /// Delay before the second delivery of a record that was released, or whose lock expired.
        /// It doubles with each further delivery. If not set, a released record is delivered again
        /// at once, and then after 10, 20 and 40 seconds, and so on.
        "share.retry.backoff.ms" = null => retry_backoff_ms: Option<i32> { millis, at_least(0), example("5000") }

        /// Upper limit of the delay between two deliveries of a record.
        "share.retry.backoff.max.ms" = "900000" => retry_backoff_max_ms: i32 { millis, at_least(0) }

        /// Topic for records that were rejected or delivered too often. If not set, klamm creates
        /// a topic for the group's dead letters. If empty, the group keeps none.
        "errors.deadletterqueue.topic.name" = null => dead_letter_topic: Option<String>

        /// Whether dead letters have the key, value and headers of their records. Otherwise they
        /// only say where the record is. Needs `errors.deadletterqueue.topic.name`.
        "errors.deadletterqueue.copy.record.enable" = "false" => copies_dead_letters: bool

        /// The principal that configured the dead-letter topic. The ACLs of this principal apply when the
        /// broker writes dead letters. Allow ACLs of its groups do not count, but deny ACLs do. Only the broker
        /// sets this config. It is empty for a super user, and without an authorizer.
        "errors.deadletterqueue.owner" = "" => dead_letter_owner: String
    }
}

words! {
    pub enum IsolationLevel {
        ReadUncommitted = "read_uncommitted",
        ReadCommitted = "read_committed",
    }
}

words! {
    pub enum DeliveryOrder {
        None = "none",
        Key = "key",
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OffsetReset {
    Latest,
    Earliest,
    /// The first record that is not older than this.
    ByDuration(Duration),
}

impl OffsetReset {
    fn check(text: &str) -> Result<(), String> {
        let expected = "expected latest, earliest, or a duration like by_duration:PT1H";
        Self::read(Some(text))
            .map(drop)
            .ok_or_else(|| expected.into())
    }
}

impl Value for OffsetReset {
    const TYPE: Type = Type::String;

    fn read(text: Option<&str>) -> Option<Self> {
        match text? {
            "latest" => Some(Self::Latest),
            "earliest" => Some(Self::Earliest),
            text => {
                let span: Span = text.strip_prefix("by_duration:")?.parse().ok()?;
                let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
                duration.try_into().ok().map(Self::ByDuration)
            }
        }
    }
}
