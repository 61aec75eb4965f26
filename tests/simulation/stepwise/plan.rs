//! What a seed decides before the run: the size and the settings of the cluster.

use std::sync::Arc;

use klamm_base::config::Settings;
use klamm_base::config::replicas::MinIsr;
use klamm_base::config::topic::{Flush, TopicConfig};
use klamm_base::random::Random;
use klamm_controller::testing::settings;

#[derive(Clone, Debug)]
pub struct Plan {
    pub nodes: usize,
    pub partitions: i32,
    pub replicas: usize,
    /// Eligible leader replicas (KIP-966).
    pub has_elr: bool,
    pub topic: TopicConfig,
    /// The largest part and the window of a follower's stream. Small ones hold a single batch.
    pub fetch_bytes: i32,
    /// Messages between nodes take 20 ms longer, so that windows are full.
    pub has_slow_links: bool,
    /// The settings of every controller.
    pub settings: Arc<Settings>,
    /// Machines lose power, not only processes.
    pub loses_power: bool,
    /// New metadata often overtakes responses to AlterPartition and the writes of followers.
    pub has_races: bool,
    /// The only faults are crashes of replicas, many in a row, and hardly any records arrive.
    pub is_storm: bool,
}

impl Plan {
    pub fn new(seed: u64, random: &mut Random) -> Self {
        let nodes = random.pick(&[1, 2, 3, 3, 3, 3, 4, 5]);
        let replicas = random.pick(&[1, 2, 3, 3, 3]).min(nodes);
        let min_insync_replicas = random.pick(&[1, 2, 2, 2]).min(replicas as i32);
        let flush = random.pick(&[Flush::Auto, Flush::Auto, Flush::Background, Flush::OnAck]);
        let plan = Self {
            nodes,
            partitions: random.pick(&[1, 1, 2]),
            replicas,
            has_elr: !random.chance(4),
            topic: TopicConfig {
                flush,
                min_insync_replicas: MinIsr::Set(min_insync_replicas),
                segment_bytes: random.pick(&[300, 1000, 4096]),
                index_interval_bytes: 200,
                flush_ms: random.pick(&[200, 1000, i64::MAX]),
                ..TopicConfig::default()
            },
            fetch_bytes: random.pick(&[1, 500, 1 << 20]),
            has_slow_links: seed % 3 == 2,
            settings: settings(
                "broker.session.timeout.ms = 1000\nbroker.heartbeat.interval.ms = 200",
            ),
            loses_power: random.chance(2),
            has_races: seed / 100 % 4 == 1,
            is_storm: seed % 20 == 19,
        };
        if !plan.is_storm {
            return plan;
        }
        // With five nodes, the quorum still elects while only one replica runs.
        Self {
            nodes: 5,
            partitions: 1,
            replicas: 3,
            has_elr: true,
            topic: TopicConfig {
                flush: Flush::Auto,
                min_insync_replicas: MinIsr::Set(2),
                ..plan.topic
            },
            ..plan
        }
    }
}
