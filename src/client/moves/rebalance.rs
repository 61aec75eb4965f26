//! Plans the moves that even out a cluster. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use super::error::MoveError;
use super::facts::{Entry, Facts};
use super::planned::Planned;
use super::racks::RackLoss;
use crate::words::plural;
use klamm_base::ids::BrokerId;
use klamm_base::planner::{Goal, Node, Partition, plan};
use klamm_protocol::balance::BalancedNode;

/// The beginning of errors.
pub const REFUSAL: &str = "the cluster cannot be rebalanced";

#[derive(Default, Serialize)]
pub struct Plan {
    pub nodes: Vec<Change>,
    pub moves: Vec<Planned>,
    /// Partitions that stay as they are, because they are being moved or a replica is not in sync.
    pub skipped_partitions: usize,
    pub fewer_racks: RackLoss,
}

#[derive(Serialize)]
pub struct Change {
    pub id: BrokerId,
    pub rack: Option<String>,
    /// Why the node gets no replicas: `controller`, `leaving`, `drained`, `cordoned` or `nearly full`.
    pub closed: Option<&'static str>,
    pub before: Load,
    pub after: Load,
}

#[derive(Clone, Copy, Default, Serialize)]
pub struct Load {
    pub replicas: usize,
    pub leads: usize,
    pub bytes: i64,
}

impl Facts {
    /// `raise` is the least number of replicas. The cluster chooses that of internal topics itself.
    pub fn plan_rebalance(&self, raise: usize) -> Result<Plan, MoveError> {
        self.require_running_nodes()?;
        let node = |node: &BalancedNode| Node {
            id: node.id,
            rack: node.rack.as_deref().map(Into::into),
            room: self
                .closed(node)
                .map_or_else(|| self.room(node.id).optional, |_| 0),
            directories: self.room(node.id).directories,
            holds_partitions: node.holds_partitions && !node.is_leaving,
        };
        let nodes: Vec<Node> = self.nodes.iter().map(node).collect();
        let (entries, partitions) = self.partitions(raise);
        let mut changes = plan(&nodes, &partitions, Goal::Even)
            .into_iter()
            .collect::<BTreeMap<_, _>>();
        let mut loads: BTreeMap<BrokerId, [Load; 2]> = BTreeMap::new();
        let topics = self.metadata.topics.values();
        let mut plan = Plan {
            skipped_partitions: topics.map(|it| it.partitions.len()).sum::<usize>()
                - partitions.len(),
            ..Plan::default()
        };
        for (at, (entry, partition)) in entries.iter().zip(&partitions).enumerate() {
            let replicas = changes.remove(&at).unwrap_or(partition.replicas.clone());
            if partition.is_movable && replicas.len() < partition.least_replicas {
                return Err(too_few_nodes(entry, raise, &nodes));
            }
            let leader = match partition.is_movable {
                true => self.next_leader(&replicas, entry.present.leader),
                false => entry.present.leader,
            };
            let states = [
                (&partition.replicas, entry.present.leader),
                (&replicas, leader),
            ];
            for (when, (ids, leader)) in states.into_iter().enumerate() {
                for id in ids {
                    let load = &mut loads.entry(*id).or_default()[when];
                    load.replicas += 1;
                    load.leads += usize::from(leader == Some(*id));
                    load.bytes += partition.bytes as i64;
                }
            }
            plan.skipped_partitions += usize::from(!partition.is_movable);
            if replicas != partition.replicas || leader != entry.present.leader {
                plan.moves.push(entry.planned(&replicas));
            }
        }
        let change = |node: &BalancedNode| {
            let [before, after] = loads.get(&node.id).copied().unwrap_or_default();
            Change {
                id: node.id,
                rack: node.rack.as_deref().map(Into::into),
                closed: self.closed(node),
                before,
                after,
            }
        };
        plan.fewer_racks = RackLoss::of(&self.nodes, &[], &plan.moves);
        plan.nodes = self.nodes.iter().map(change).collect();
        Ok(plan)
    }

    /// Fails while a node is down: it would seem to need no replicas, and all others would get its leads.
    fn require_running_nodes(&self) -> Result<(), MoveError> {
        let mut staying = self
            .nodes
            .iter()
            .filter(|it| it.holds_partitions && !it.is_leaving);
        let Some(id) = staying.find(|it| !it.is_active).map(|it| it.id) else {
            return Ok(());
        };
        Err(MoveError::refused(
            format!("{REFUSAL} while node {id} is down"),
            format!(
                "start it; if it is permanently lost, 'klamm cluster remove {id}' moves its replicas"
            ),
        ))
    }

    fn partitions(&self, raise: usize) -> (Vec<Entry<'_>>, Vec<Partition>) {
        let topics = &self.metadata.topics;
        // After a cluster has grown, it adds replicas to its internal topics one after the other, and
        // spreads them. Until then, they say nothing about the load of a node.
        let is_growing = self.moving.iter().any(|(name, it)| {
            it.removing.is_empty() && topics.get(&*name.topic).is_some_and(|it| it.internal)
        });
        let mut entries = self.entries();
        entries.retain(|entry| !(entry.topic.internal && is_growing));
        let partitions = entries.iter().map(|entry| Partition {
            topic: entry.number,
            replicas: entry.target.iter().copied().collect(),
            bytes: entry.bytes as u64,
            is_movable: !entry.is_moving && entry.present.isr.len() == entry.target.len(),
            least_replicas: if entry.topic.internal { 0 } else { raise },
            ..Partition::default()
        });
        let partitions = partitions.collect();
        (entries, partitions)
    }

    /// The leader after a move. A drained node is not elected.
    fn next_leader(&self, replicas: &[BrokerId], now: Option<BrokerId>) -> Option<BrokerId> {
        let is_drained = |id| self.nodes.iter().any(|it| it.id == id && it.is_drained);
        let stays = now.filter(|id| replicas.contains(id));
        let mut candidates = replicas
            .first()
            .copied()
            .into_iter()
            .chain(stays)
            .chain(replicas.iter().copied());
        candidates.find(|id| !is_drained(*id)).or(stays)
    }

    fn closed(&self, node: &BalancedNode) -> Option<&'static str> {
        let reasons = [
            (!node.holds_partitions, "controller"),
            (node.is_leaving, "leaving"),
            (node.is_drained, "drained"),
            (node.is_cordoned, "cordoned"),
            (self.room(node.id).optional == 0, "nearly full"),
        ];
        reasons
            .into_iter()
            .find_map(|(applies, reason)| applies.then_some(reason))
    }
}

fn too_few_nodes(entry: &Entry<'_>, raise: usize, nodes: &[Node]) -> MoveError {
    let holders = nodes.iter().filter(|it| it.holds_partitions).count();
    let problem = format!("partition {} cannot get {raise} replicas", entry.name);
    match holders < raise {
        true => MoveError::refused(
            format!(
                "{problem}: the cluster has {}",
                plural(holders as i64, "node")
            ),
            "'klamm cluster token' shows how to add a node",
        ),
        false => MoveError::refused(
            format!(
                "{problem}: the other nodes are drained, cordoned, or have too little free space"
            ),
            "'klamm cluster rebalance --dry-run' shows the nodes; reassignments leave a tenth of each disk free",
        ),
    }
}
