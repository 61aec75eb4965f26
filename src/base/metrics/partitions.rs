//! Metrics of the partitions on this broker: number, size and replication.
//!
//! A broker may host ten thousand partitions, so there is one series per topic, unless
//! `http.metrics.per.partition` is enabled. Queries that sum by topic work with both.

use std::collections::HashMap;
use std::sync::Arc;

use super::def::{Metric, metrics};
use super::replication::WAITING;
use super::samples::Samples;
use crate::metadata::is_under_replicated;

metrics! {
    /// Partitions with a replica on this broker. Series with the label `topic` are sums over the
    /// topic's partitions here. With `http.metrics.per.partition`, there is one series per
    /// partition instead, with the label `partition`.
    area "Partitions";

    /// Partitions with a replica on this broker.
    pub PARTITIONS = gauge "kafka_server_replicamanager_partitioncount" [];

    /// Partitions that this broker leads.
    pub LEADERS = gauge "kafka_server_replicamanager_leadercount" [];

    /// Partitions led by this broker with fewer in-sync replicas than their replication factor. Replicas that a
    /// reassignment adds do not raise that factor.
    pub UNDER_REPLICATED = gauge "kafka_server_replicamanager_underreplicatedpartitions" [];

    /// Partitions led by this broker with fewer in-sync replicas than `min.insync.replicas`. They reject
    /// `acks=all`.
    pub UNDER_MIN_ISR = gauge "kafka_server_replicamanager_underminisrpartitioncount" [];

    /// Partitions led by this broker with exactly `min.insync.replicas` in-sync replicas. After one more
    /// failure they reject `acks=all`.
    pub AT_MIN_ISR = gauge "kafka_server_replicamanager_atminisrpartitioncount" [];

    /// Replicas whose log directory has failed, whose log cannot be opened, or whose write hangs for over a second.
    pub OFFLINE_REPLICAS = gauge "kafka_server_replicamanager_offlinereplicacount" [];

    /// Partitions led by this broker with a transaction that is open for five minutes longer than any producer
    /// can request. Consumers at `read_committed` wait for it. `klamm transaction find-hanging` lists it.
    pub LATE_TRANSACTIONS = gauge "kafka_server_replicamanager_partitionswithlatetransactionscount" [];

    /// 1 for a partition that is under-replicated. Only its leader exports this and the next four.
    pub IS_UNDER_REPLICATED = gauge "kafka_cluster_partition_underreplicated" ["topic", "partition"];

    /// 1 for a partition with fewer in-sync replicas than `min.insync.replicas`.
    pub IS_UNDER_MIN_ISR = gauge "kafka_cluster_partition_underminisr" ["topic", "partition"];

    /// 1 for a partition with several replicas, of which exactly `min.insync.replicas` are in sync.
    pub IS_AT_MIN_ISR = gauge "kafka_cluster_partition_atminisr" ["topic", "partition"];

    /// Replicas, without those that a reassignment adds.
    pub REPLICAS = gauge "kafka_cluster_partition_replicascount" ["topic", "partition"];

    /// In-sync replicas.
    pub IN_SYNC_REPLICAS = gauge "kafka_cluster_partition_insyncreplicascount" ["topic", "partition"];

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
    /// Without those that a reassignment adds.
    pub replicas: usize,
    pub in_sync: usize,
    /// `min.insync.replicas`, at most the number of replicas.
    pub min_in_sync: usize,
    /// The oldest open transaction has exceeded every allowed timeout.
    pub late_transaction: bool,
}

const OF_LOG: [&Metric; 4] = [&SIZE, &SEGMENTS, &START_OFFSET, &END_OFFSET];
const OF_LEADER: [&Metric; 5] = [
    &IS_UNDER_REPLICATED,
    &IS_UNDER_MIN_ISR,
    &IS_AT_MIN_ISR,
    &REPLICAS,
    &IN_SYNC_REPLICAS,
];

/// Metrics with a series for each partition, or with their sum for each topic.
struct ByTopic<'a, const N: usize> {
    metrics: [&'static Metric; N],
    sums: HashMap<&'a Arc<str>, [i64; N]>,
}

impl<'a, const N: usize> ByTopic<'a, N> {
    fn new(metrics: [&'static Metric; N]) -> Self {
        let sums = HashMap::new();
        Self { metrics, sums }
    }

    fn add(&mut self, out: &mut Samples, of: &PartitionGauges<'a>, values: [i64; N]) {
        if out.per_partition {
            for (metric, value) in self.metrics.into_iter().zip(values) {
                out.add(metric, &[of.topic.into(), of.partition.into()], value);
            }
        } else {
            let sums = self.sums.entry(of.topic).or_insert([0; N]);
            for (sum, value) in sums.iter_mut().zip(values) {
                *sum = sum.saturating_add(value);
            }
        }
    }

    fn finish(self, out: &mut Samples) {
        for (topic, sums) in self.sums {
            for (metric, sum) in self.metrics.into_iter().zip(sums) {
                out.add(metric, &[topic.into()], sum);
            }
        }
    }
}

impl Samples {
    /// All partitions on this broker.
    pub fn partitions<'a>(&mut self, partitions: impl IntoIterator<Item = PartitionGauges<'a>>) {
        let (mut of_log, mut of_leader) = (ByTopic::new(OF_LOG), ByTopic::new(OF_LEADER));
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
                let is_under = i64::from(is_under_replicated(in_sync, replicas));
                let is_under_min = i64::from(in_sync < min_in_sync);
                let is_at_min = i64::from(in_sync == min_in_sync && replicas > 1);
                led += 1;
                under_replicated += is_under;
                under_min += is_under_min;
                at_min += is_at_min;
                late += i64::from(late_transaction);
                let (replicas, in_sync) = (replicas as i64, in_sync as i64);
                let values = [is_under, is_under_min, is_at_min, replicas, in_sync];
                of_leader.add(self, &partition, values);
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
            of_log.add(self, &partition, values);
        }
        of_log.finish(self);
        of_leader.finish(self);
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
            "kafka_cluster_partition_underreplicated{topic=\"orders\"} 2\n",
            "kafka_cluster_partition_underminisr{topic=\"orders\"} 1\n",
            "kafka_cluster_partition_atminisr{topic=\"orders\"} 1\n",
            "kafka_cluster_partition_replicascount{topic=\"orders\"} 9\n",
            "kafka_cluster_partition_insyncreplicascount{topic=\"orders\"} 6\n",
            "kafka_server_replicamanager_partitionswithlatetransactionscount 1\n",
            "kafka_server_delayedoperationpurgatory_purgatorysize{delayedOperation=\"Fetch\"} 10\n",
        ] {
            assert!(text.contains(line), "{line} is missing in\n{text}");
        }
    }
}
