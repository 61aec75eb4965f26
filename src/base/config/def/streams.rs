//! Streams groups (KIP-1071).

use super::group::same;
use super::keys;

keys! {
    /// Groups of Kafka Streams applications with `group.protocol=streams`.
    pub struct StreamsConfig "Streams groups" {
        /// Default of the group config `streams.heartbeat.interval.ms`.
        "group.streams.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Lowest value of `streams.heartbeat.interval.ms`.
        "group.streams.min.heartbeat.interval.ms" = "5000": i32 { millis, at_least(1) }

        /// Highest value of `streams.heartbeat.interval.ms`.
        "group.streams.max.heartbeat.interval.ms" = "15000": i32 { millis, at_least(1) }

        /// Default of the group config `streams.session.timeout.ms`.
        "group.streams.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1) }

        /// Lowest value of `streams.session.timeout.ms`.
        "group.streams.min.session.timeout.ms" = "45000": i32 { millis, at_least(1) }

        /// Highest value of `streams.session.timeout.ms`.
        "group.streams.max.session.timeout.ms" = "60000": i32 { millis, at_least(1) }

        /// Default of the group config `streams.initial.rebalance.delay.ms`.
        "group.streams.initial.rebalance.delay.ms" = "3000": i32 { millis, at_least(0) }

        /// Default of the group config `streams.num.standby.replicas`.
        "group.streams.num.standby.replicas" = "0": i32 { at_least(0) }

        /// Highest value of `streams.num.standby.replicas`.
        "group.streams.max.standby.replicas" = "2": i32 { at_least(0) }

        /// Default of the group config `streams.num.warmup.replicas`.
        "group.streams.num.warmup.replicas" = "2": i32 { at_least(0) }

        /// Highest value of `streams.num.warmup.replicas`.
        "group.streams.max.warmup.replicas" = "20": i32 { at_least(0) }

        /// Default of the group config `streams.acceptable.recovery.lag`.
        "group.streams.acceptable.recovery.lag" = "10000": i64 { at_least(0) }

        /// Default of the group config `streams.task.offset.interval.ms`.
        "group.streams.task.offset.interval.ms" = "60000": i32 { millis, at_least(1) }

        /// Lowest value of `streams.task.offset.interval.ms`.
        "group.streams.min.task.offset.interval.ms" = "15000": i32 { millis, at_least(1) }

        /// Maximum number of members in a streams group.
        "group.streams.max.size" = "2147483647" => max_size: i32 { at_least(1) }
    }
}

keys! {
    /// Configs of a single streams group.
    pub struct StreamsGroupConfig "Streams group" {
        /// Interval between the heartbeats of members.
        "streams.heartbeat.interval.ms" = "5000" => heartbeat_interval_ms: i32 { millis, at_least(1), synonyms(&[same("group.streams.heartbeat.interval.ms")]) }

        /// Time without a heartbeat after which a member is removed from the group.
        "streams.session.timeout.ms" = "45000" => session_timeout_ms: i32 { millis, at_least(1), synonyms(&[same("group.streams.session.timeout.ms")]) }

        /// Time that an empty group waits for more members before it assigns tasks.
        "streams.initial.rebalance.delay.ms" = "3000" => initial_rebalance_delay_ms: i32 { millis, at_least(0), synonyms(&[same("group.streams.initial.rebalance.delay.ms")]) }

        /// Name of the task assignor.
        "streams.assignor.name" = "sticky": String { only("sticky", "klamm has no other task assignor") }

        /// Number of other processes that keep a copy of the state of each task.
        "streams.num.standby.replicas" = "0" => num_standby_replicas: i32 { at_least(0), synonyms(&[same("group.streams.num.standby.replicas")]) }

        /// Maximum number of tasks whose state is copied to another process at the same time, before the task moves there. With 0, tasks move at once and wait for their state.
        "streams.num.warmup.replicas" = "2" => num_warmup_replicas: i32 { at_least(0), synonyms(&[same("group.streams.num.warmup.replicas")]) }

        /// Number of changelog records that a warm-up task may still lack when it becomes active.
        "streams.acceptable.recovery.lag" = "10000" => acceptable_recovery_lag: i64 { at_least(0), synonyms(&[same("group.streams.acceptable.recovery.lag")]) }

        /// Interval at which members report how much state they have copied. A warm-up task that finds no records in one of its changelogs ends after this time.
        "streams.task.offset.interval.ms" = "60000" => task_offset_interval_ms: i32 { millis, at_least(1), synonyms(&[same("group.streams.task.offset.interval.ms")]) }
    }
}
