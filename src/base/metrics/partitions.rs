//! Metrics of the partitions on this broker: number, size and replication.
//!
//! A broker may host ten thousand partitions, so there is one series per topic, unless
//! `http.metrics.per.partition` is enabled. Queries that sum by topic work with both.

use std::collections::HashMap;
use std::sync::Arc;

use super::def::{Metric, metrics};
use super::replication::WAITING;
use super::samples::Samples;

metrics! {
    /// Partitions with a replica on this broker. Series with the label `topic` are sums over the
    /// topic's partitions here. With `http.metrics.per.partition`, there is one series per
    /// partition instead, with the label `partition`.
    area "Partitions";

    /// Partitions with a replica on this broker.
    pub PARTITIONS = gauge "kafka_server_replicamanager_partitioncount" [];

    /// Partitions that this broker leads.
    pub LEADERS = gauge "kafka_server_replicamanager_leadercount" [];

    /// Led partitions with a replica that is not in sync.
    pub UNDER_REPLICATED = gauge "kafka_server_replicamanager_underreplicatedpartitions" [];

    /// Led partitions with fewer in-sync replicas than `min.insync.replicas`. They reject
    /// `acks=all`.
    pub UNDER_MIN_ISR = gauge "kafka_server_replicamanager_underminisrpartitioncount" [];

    /// Led partitions with exactly `min.insync.replicas` in-sync replicas. After one more failure
    /// they reject `acks=all`.
    pub AT_MIN_ISR = gauge "kafka_server_replicamanager_atminisrpartitioncount" [];

    /// Replicas whose log directory has failed or whose log cannot be opened.
    pub OFFLINE_REPLICAS = gauge "kafka_server_replicamanager_offlinereplicacount" [];

    /// Led partitions with a transaction that is open for five minutes longer than any producer can
    /// request. Consumers at `read_committed` wait for it. `klamm transaction find-hanging` names
    /// it.
    pub LATE_TRANSACTIONS = gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" [];

    /// Bytes of segments.
    pub SIZE = gauge "kafka_log_log_size" ["topic", "partition"];

    /// Number of segments, including the active ones.
    pub SEGMENTS = gauge "kafka_log_log_numlogsegments" ["topic", "partition"];

    /// Log start offset.
    pub START_OFFSET = gauge "kafka_log_log_logstartoffset" ["topic", "partition"];

    /// Log end offset.
    pub END_OFFSET = gauge "kafka_log_log_logendoffset" ["topic", "partition"];
}

/// The current state of a partition.
#[derive(Clone, Copy, Debug)]
pub struct PartitionGauges<'a> {
    pub topic: &'a Arc<str>,
    pub partition: i32,
    pub offline: bool,
    /// `None` on a follower.
    pub leader: Option<LeaderGauges>,
    /// `None` if the log could not be opened.
    pub log: Option<LogGauges>,
    /// Produce requests that wait for this partition.
    pub waiting_produces: usize,
    /// Fetch requests that wait for this partition.
    pub waiting_fetches: usize,
}

/// The current state of a partition's log.
#[derive(Clone, Copy, Debug)]
pub struct LogGauges {
    /// Size of the segments in bytes.
    pub size: u64,
    pub segments: u64,
    pub start_offset: i64,
    pub end_offset: i64,
}

/// The state of a partition that only its leader knows.
#[derive(Clone, Copy, Debug)]
pub struct LeaderGauges {
    pub replicas: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, at most the number of replicas.
    pub min_in_sync: usize,
    /// The oldest open transaction has exceeded every allowed timeout.
    pub late_transaction: bool,
}

const OF_LOG: [&Metric; 4] = [&SIZE, &SEGMENTS, &START_OFFSET, &END_OFFSET];

impl Samples {
    /// All partitions on this broker.
    pub fn partitions<'a>(&mut self, partitions: impl IntoIterator<Item = PartitionGauges<'a>>) {
        let mut sums: HashMap<&Arc<str>, [i64; OF_LOG.len()]> = HashMap::new();
        let [
            mut all,
            mut led,
            mut under_replicated,
            mut under_min,
            mut at_min,
            mut offline,
            mut late,
        ] = [0i64; 7];
        let (mut produces, mut fetches) = (0, 0);
        for partition in partitions {
            all += 1;
            offline += i64::from(partition.offline);
            produces += partition.waiting_produces;
            fetches += partition.waiting_fetches;
            if let Some(LeaderGauges {
                replicas,
                in_sync,
                min_in_sync,
                late_transaction,
            }) = partition.leader
            {
                led += 1;
                under_replicated += i64::from(in_sync < replicas);
                under_min += i64::from(in_sync < min_in_sync);
                at_min += i64::from(in_sync == min_in_sync && replicas > 1);
                late += i64::from(late_transaction);
            }
            let Some(LogGauges {
                size,
                segments,
                start_offset,
                end_offset,
            }) = partition.log
            else {
                continue;
            };
            let values = [
                size.cast_signed(),
                segments.cast_signed(),
                start_offset,
                end_offset,
            ];
            if self.per_partition {
                for (metric, value) in OF_LOG.into_iter().zip(values) {
                    self.add(
                        metric,
                        &[partition.topic.into(), partition.partition.into()],
                        value,
                    );
                }
            } else {
                let sums = sums.entry(partition.topic).or_default();
                for (sum, value) in sums.iter_mut().zip(values) {
                    *sum = sum.saturating_add(value);
                }
            }
        }
        for (topic, sums) in sums {
            for (metric, sum) in OF_LOG.into_iter().zip(sums) {
                self.add(metric, &[topic.into()], sum);
            }
        }
        let gauges = [
            (&PARTITIONS, all),
            (&LEADERS, led),
            (&UNDER_REPLICATED, under_replicated),
            (&UNDER_MIN_ISR, under_min),
            (&AT_MIN_ISR, at_min),
            (&OFFLINE_REPLICAS, offline),
            (&LATE_TRANSACTIONS, late),
        ];
        for (metric, value) in gauges {
            self.add(metric, &[], value);
        }
        self.add(&WAITING, &["Produce".into()], produces);
        self.add(&WAITING, &["Fetch".into()], fetches);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::Mono;

    fn text(per_partition: bool) -> String {
        let (orders, rates): (Arc<str>, Arc<str>) = ("orders".into(), "rates".into());
        let leader = |in_sync| {
            Some(LeaderGauges {
                replicas: 3,
                in_sync,
                min_in_sync: 2,
                late_transaction: in_sync == 1,
            })
        };
        let partition = |topic, partition, leader| PartitionGauges {
            topic,
            partition,
            offline: partition >= 7,
            leader,
            log: (partition != 8).then_some(LogGauges {
                size: 100,
                segments: 2,
                start_offset: 5,
                end_offset: 15,
            }),
            waiting_produces: 1,
            waiting_fetches: 2,
        };
        let mut out = Samples::new(Mono::ZERO, per_partition);
        out.partitions([
            partition(&orders, 0, leader(3)),
            partition(&orders, 1, leader(2)),
            partition(&orders, 2, leader(1)),
            partition(&rates, 7, None),
            partition(&rates, 8, None),
        ]);
        out.render(crate::metrics::Format::OpenMetrics)
    }

    #[test]
    fn series_are_sums_per_topic_unless_enabled_per_partition() {
        let sums = text(false);
        assert!(
            sums.contains("kafka_log_log_size{topic=\"orders\"} 300\n"),
            "{sums}"
        );
        assert!(sums.contains("kafka_log_log_logendoffset{topic=\"rates\"} 15\n"));
        assert!(!sums.contains("partition="));
        let each = text(true);
        assert!(
            each.contains("kafka_log_log_size{topic=\"orders\",partition=\"2\"} 100\n"),
            "{each}"
        );
        assert!(!each.contains("kafka_log_log_size{topic=\"orders\"} "));
        assert!(
            !each.contains("partition=\"8\""),
            "a log that could not be opened has no size"
        );
    }

    #[test]
    fn missing_replicas_are_counted() {
        let text = text(false);
        for line in [
            "kafka_server_replicamanager_partitioncount 5\n",
            "kafka_server_replicamanager_leadercount 3\n",
            "kafka_server_replicamanager_underreplicatedpartitions 2\n",
            "kafka_server_replicamanager_underminisrpartitioncount 1\n",
            "kafka_server_replicamanager_atminisrpartitioncount 1\n",
            "kafka_server_replicamanager_offlinereplicacount 2\n",
            "kafka_server_replicamanager_partitionswithlatetransactionscount 1\n",
            "kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation=\"Fetch\"} 10\n",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
