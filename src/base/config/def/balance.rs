//! How partitions are spread over the nodes of a cluster.

use super::keys;

pub const AUTO_BALANCE: &str = "auto.balance.enable";
pub const CORDONED_LOG_DIRS: &str = "cordoned.log.dirs";

keys! {
    /// How partitions are spread over the nodes of a cluster.
    pub struct BalanceConfig "Balancing" {
        /// Reassign existing partitions to a new node automatically. Also limit reassignments to 100 MiB per
        /// second unless `reassignment.throttled.rate` is set. On by default, unless the cluster was created by
        /// a release that lacked this config. If nodes have different values, `false` applies.
        "auto.balance.enable" = null => auto_balance_enable: Option<bool> { cluster_wide, example("true") }

        /// Time for which all nodes must have run, without a start or stop, before klamm reassigns partitions
        /// to new nodes.
        "auto.balance.delay.ms" = "300000" => auto_balance_delay_ms: i32 { millis, at_least(0), cluster_wide }

        /// Maximum number of partitions that a partition rebalance copies from or to one node at a time.
        "reassignment.max.moves.per.node" = "8" => max_moves_per_node: i32 { at_least(1), cluster_wide }

        /// With `*`, the node gets no new replicas. Its existing replicas stay.
        "cordoned.log.dirs" = "": Vec<String> { form("empty, or * for all directories", check_cordoned), cluster_wide }
    }
}

impl BalanceConfig {
    pub fn is_automatic(&self) -> bool {
        self.auto_balance_enable == Some(true)
    }
}

fn check_cordoned(text: &str) -> Result<(), String> {
    match text.trim() {
        "" | "*" => Ok(()),
        _ => Err("klamm cannot cordon single directories; use * for all of them".into()),
    }
}
