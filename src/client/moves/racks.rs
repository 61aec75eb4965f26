//! Finds the moves that leave a partition in fewer racks than it could have. Pure.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use super::error::MoveError;
use super::planned::Planned;
use crate::words::{list, plural};
use klamm_base::ids::BrokerId;
use klamm_protocol::balance::BalancedNode;

#[derive(Debug, Default, Serialize)]
pub struct RackLoss {
    /// They lose a rack, or get another replica in a rack that has one.
    pub partitions: Vec<String>,
    /// Nodes in the missing racks that do not run.
    pub stopped_nodes: BTreeSet<BrokerId>,
}

impl RackLoss {
    /// `leaving` are the nodes that leave with these moves.
    pub(super) fn of(nodes: &[BalancedNode], leaving: &[BrokerId], moves: &[Planned]) -> Self {
        let by_id: BTreeMap<BrokerId, Option<&str>> =
            nodes.iter().map(|it| (it.id, it.rack.as_deref())).collect();
        let racks_of = |ids: &[BrokerId]| -> BTreeSet<Option<&str>> {
            ids.iter().filter_map(|id| by_id.get(id).copied()).collect()
        };
        let stays = |node: &&BalancedNode| {
            node.holds_partitions && !node.is_leaving && !leaving.contains(&node.id)
        };
        let staying = || nodes.iter().filter(stays);
        let usable = racks_of(&Vec::from_iter(staying().map(|node| node.id)));
        let stopped: Vec<&BalancedNode> = staying()
            .filter(|it| !it.is_active && !it.is_cordoned)
            .collect();
        let mut loss = Self::default();
        for planned in moves {
            let before = racks_of(&planned.replicas_before);
            let after = racks_of(&planned.replicas);
            let more = planned
                .replicas
                .len()
                .saturating_sub(planned.replicas_before.len());
            let possible = usable.len() + before.difference(&usable).count();
            if after.len()
                < (before.len() + more)
                    .min(possible)
                    .min(planned.replicas.len())
            {
                loss.partitions.push(planned.name().to_string());
                let missed = stopped
                    .iter()
                    .filter(|node| !after.contains(&node.rack.as_deref()));
                loss.stopped_nodes.extend(missed.map(|node| node.id));
            }
        }
        loss
    }

    /// What the operator must know before the moves start.
    pub fn warning(&self) -> Option<String> {
        Some(format!(
            "the plan puts several replicas of {} into one rack, for example of {}",
            plural(self.partitions.len() as i64, "partition"),
            self.partitions.first()?
        ))
    }

    /// Fails if the loss is due to stopped nodes. They may only be restarting, and the loss would stay.
    pub fn check_stopped_nodes(&self) -> Result<(), MoveError> {
        let Some(warning) = self.warning().filter(|_| !self.stopped_nodes.is_empty()) else {
            return Ok(());
        };
        Err(MoveError::refused(
            format!(
                "{warning}, because node {} is down",
                list(&self.stopped_nodes)
            ),
            "run the command again when the node is back; if it is permanently lost, --force accepts fewer racks",
        ))
    }
}
