//! Streams groups (KIP-1071).

use super::group::same;
use super::keys;

keys! {
    /// Groups of Kafka Streams applications with `group.protocol=streams`.
    pub struct StreamsConfig "Streams groups" {
        /// Default of the group key `streams.heartbeat.interval.ms`.
        "group.streams.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Lowest value of `streams.heartbeat.interval.ms`.
        "group.streams.min.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Highest value of `streams.heartbeat.interval.ms`.
        "group.streams.max.heartbeat.interval.ms" = "15000": i32 { millis, at_least(1) }

        /// Default of the group key `streams.session.timeout.ms`.
        "group.streams.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1) }

        /// Lowest value of `streams.session.timeout.ms`.
        "group.streams.min.session.timeout.ms" = "45000": i32 { millis, at_least(1) }

        /// Highest value of `streams.session.timeout.ms`.
        "group.streams.max.session.timeout.ms" = "60000": i32 { millis, at_least(1) }

        /// Default of the group key `streams.initial.rebalance.delay.ms`.
        "group.streams.initial.rebalance.delay.ms" = "3000": i32 { millis, at_least(0) }

        /// Default of the group key `streams.num.standby.replicas`.
        "group.streams.num.standby.replicas" = "0": i32 { at_least(0) }

        /// Highest value of `streams.num.standby.replicas`.
        "group.streams.max.standby.replicas" = "2": i32 { at_least(0) }

        /// Maximum number of members in a streams group.
        "group.streams.max.size" = "2147483647" => max_size: i32 { at_least(1) }
    }
}

keys! {
    /// Keys of a single streams group.
    pub struct StreamsGroupConfig "Streams group" {
        /// Interval between the heartbeats of members.
        "streams.heartbeat.interval.ms" = "5000" => heartbeat_interval_ms: i32 { millis, at_least(1), synonyms(&[same("group.streams.heartbeat.interval.ms")]) }

        /// Time after which a silent member is removed from the group.
        "streams.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1), synonyms(&[same("group.streams.session.timeout.ms")]) }

        /// Time that an empty group waits for more members before it assigns tasks.
        "streams.initial.rebalance.delay.ms" = "3000" => initial_rebalance_delay_ms: i32 { millis, at_least(0), synonyms(&[same("group.streams.initial.rebalance.delay.ms")]) }

        /// Number of other processes that keep a copy of the state of each task.
        "streams.num.standby.replicas" = "0" => num_standby_replicas: i32 { at_least(0), synonyms(&[same("group.streams.num.standby.replicas")]) }
    }
}
