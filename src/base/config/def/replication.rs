//! How followers copy partitions, and how brokers and the controller check that brokers and replicas
//! are alive.

use super::keys;
use crate::config::value::words;

words! {
    /// `replica.selector.class`.
    pub enum ReplicaSelector {
        RackAware = "org.apache.kafka.common.replica.RackAwareReplicaSelector",
    }
}

keys! {
    /// How followers copy partitions, and how the cluster detects that a broker or replica is alive.
    pub struct ReplicationConfig "Replication" {
        /// Time after which a leader removes a follower from the in-sync replicas if it has not
        /// caught up. A follower that copies nothing leaves after twice `broker.session.timeout.ms`, if
        /// enough others remain.
        "replica.lag.time.max.ms" = "30000" => replica_lag_time_max_ms: i64 { millis, at_least(1) }

        /// Longest time that a leader sends nothing to a follower while there are no new records.
        "replica.fetch.wait.max.ms" = "500" => replica_fetch_wait_max_ms: i32 { millis, at_least(0) }

        /// Has no effect, because a leader sends new records to its followers at once. klamm warns if it is set
        /// to another value than the default.
        "replica.fetch.min.bytes" = "1": i32
            { bytes, at_least(0), effective_only("1", "a leader sends new records to its followers at once") }

        /// Maximum bytes of one partition in a message to a follower. A larger first batch is sent
        /// whole. Up to four times as much can be in flight per partition.
        "replica.fetch.max.bytes" = "1048576" => replica_fetch_max_bytes: i32 { bytes, at_least(0) }

        /// Maximum bytes in flight on one connection from a leader to a follower. Replicas outside
        /// the ISR have a separate limit of the same size. A node with little memory uses less.
        "replica.fetch.response.max.bytes" = "10485760" => replica_fetch_response_max_bytes: i32 { bytes, at_least(0) }

        /// Connections over which a follower copies from each leader, at most 16. By default, one for every
        /// four CPU cores. Each log directory gets at least one.
        "num.replica.fetchers" = null => num_replica_fetchers: Option<i32> { at_least(1), cluster_wide, example("4") }

        /// Pause of a follower before it fetches a partition again after an error.
        "replica.fetch.backoff.ms" = "1000" => replica_fetch_backoff_ms: i32 { millis, at_least(0) }

        /// Longest time that a follower waits for a message of its leader. It connects again earlier if the
        /// leader's heartbeats are missing for a few seconds.
        "replica.socket.timeout.ms" = "30000" => replica_socket_timeout_ms: i32 { millis, at_least(1) }

        /// Bytes per second that a node sends from the replicas in the topic config
        /// `leader.replication.throttled.replicas`. Only followers that are not in sync are slowed.
        "leader.replication.throttled.rate" = "9223372036854775807" => leader_throttled_rate: i64
            { bytes, at_least(0), cluster_wide }

        /// Bytes per second that a node copies into the replicas in the topic config
        /// `follower.replication.throttled.replicas`. Only replicas that are not in sync are
        /// slowed.
        "follower.replication.throttled.rate" = "9223372036854775807" => follower_throttled_rate: i64
            { bytes, at_least(0), cluster_wide }

        /// Bytes per second into, and out of, each node for replicas that a reassignment adds, until they are
        /// in sync. Records that are produced during the reassignment do not count.
        "reassignment.throttled.rate" = null => reassignment_throttled_rate: Option<i64>
            { bytes, at_least(1), cluster_wide, example("104857600") }

        /// Bytes per second that a node copies between its own log directories.
        "replica.alter.log.dirs.io.max.bytes.per.second" = "9223372036854775807" => alter_log_dirs_throttled_rate: i64
            { bytes, at_least(0), cluster_wide }

        /// Send consumers to an in-sync replica whose `broker.rack` is their `client.rack`. By default,
        /// consumers read from leaders.
        "replica.selector.class" = null => replica_selector: Option<ReplicaSelector>
            { one_of(ReplicaSelector::WORDS), cluster_wide, example(ReplicaSelector::WORDS[0]) }

        /// Interval at which klamm saves the high watermarks.
        "replica.high.watermark.checkpoint.interval.ms" = "5000" => replica_high_watermark_checkpoint_interval_ms: i64
            { millis, at_least(1) }

        /// Transfer the leadership of each partition back to its preferred replica, the first one in its list,
        /// every `leader.imbalance.check.interval.seconds`.
        "auto.leader.rebalance.enable" = "true" => auto_leader_rebalance_enable: bool

        /// Interval of the checks for `auto.leader.rebalance.enable`.
        "leader.imbalance.check.interval.seconds" = "300" => leader_imbalance_check_interval_seconds: i64 { at_least(1) }

        /// Interval of a broker's heartbeats to the controller.
        "broker.heartbeat.interval.ms" = "500" => broker_heartbeat_interval_ms: i32 { millis, at_least(1) }

        /// Time without a heartbeat after which the controller fences a broker. If the broker's process has
        /// ended, it is fenced at once. A leader that cannot advance its high watermark transfers its
        /// leadership after twice this time.
        "broker.session.timeout.ms" = "3000" => broker_session_timeout_ms: i32 { millis, at_least(1) }

        /// Time that a disk operation may hang before the node resigns as active controller and as
        /// partition leader. It does so only if the disks of most voters are at least four times as
        /// fast.
        "disk.timeout.ms" = "10000" => disk_timeout_ms: i32 { millis, at_least(100) }

        /// Longest time that a starting broker waits for its registration by the controller.
        "initial.broker.registration.timeout.ms" = "60000" => initial_broker_registration_timeout_ms: i32 { millis, at_least(1) }
    }
}

impl ReplicationConfig {
    /// The effective `num.replica.fetchers`.
    pub fn fetchers(&self, processors: usize) -> u8 {
        let configured = self.num_replica_fetchers.map(|count| count as usize);
        configured.unwrap_or(processors / 4).clamp(1, 16) as u8
    }

    /// The limit for replicas that a reassignment adds, in bytes per second. `None`: no limit.
    pub fn reassignment_rate(&self) -> Option<i64> {
        self.reassignment_throttled_rate
    }
}
