//! Turns what a cluster says about itself into the planner's input, and its result into moves. Pure.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::error::{CliError, Result};
use crate::moves::Move;
use crate::planned::Planned;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_client::ClusterMetadata;
use klamm_client::balance::Disks;
use klamm_client::metadata::Topic;
use klamm_client::reassignments::Reassignment;
use klamm_client::words::plural;
use klamm_controller::balance::planner::{Goal, Node, Partition, plan, room_of};
use klamm_protocol::balance::BalancedNode;

pub struct Facts {
    pub nodes: Vec<BalancedNode>,
    pub metadata: ClusterMetadata,
    pub ongoing: BTreeMap<TopicPartition, Reassignment>,
    pub disks: Disks,
}

#[derive(Default, Serialize)]
pub struct Plan {
    pub nodes: Vec<Change>,
    pub moves: Vec<Planned>,
    /// Partitions that stay as they are, because they are being moved or a replica is not in sync.
    pub skipped_partitions: usize,
}

#[derive(Serialize)]
pub struct Change {
    pub id: BrokerId,
    pub rack: Option<String>,
    /// Why the node gets no replicas: `controller`, `drained`, `cordoned` or `nearly full`.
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

/// Where a partition of the planner comes from.
struct Origin<'a> {
    topic: &'a Topic,
    partition: i32,
    leader: Option<BrokerId>,
}

impl Facts {
    /// `raise` is the least number of replicas. The cluster chooses that of internal topics itself.
    pub fn plan(&self, raise: usize) -> Result<Plan> {
        let node = |node: &BalancedNode| Node {
            id: node.id,
            rack: node.rack.as_deref().map(Into::into),
            room: self.closed(node).map_or_else(|| self.room(node.id), |_| 0),
            holds_partitions: node.holds_partitions,
        };
        let nodes: Vec<Node> = self.nodes.iter().map(node).collect();
        let (origins, partitions) = self.partitions(raise);
        let mut changes = BTreeMap::from_iter(plan(&nodes, &partitions, Goal::Even));
        let mut loads: BTreeMap<BrokerId, [Load; 2]> = BTreeMap::new();
        let topics = self.metadata.topics.values();
        let mut plan = Plan {
            skipped_partitions: topics.map(|it| it.partitions.len()).sum::<usize>()
                - partitions.len(),
            ..Plan::default()
        };
        for (at, (origin, partition)) in origins.iter().zip(&partitions).enumerate() {
            let replicas = changes.remove(&at).unwrap_or(partition.replicas.clone());
            if partition.is_movable && replicas.len() < partition.least_replicas {
                return Err(too_few_nodes(origin, raise, &nodes));
            }
            let leader = match partition.is_movable {
                true => self.next_leader(&replicas, origin.leader),
                false => origin.leader,
            };
            let states = [(&partition.replicas, origin.leader), (&replicas, leader)];
            for (when, (ids, leader)) in states.into_iter().enumerate() {
                for id in ids {
                    let load = &mut loads.entry(*id).or_default()[when];
                    load.replicas += 1;
                    load.leads += usize::from(leader == Some(*id));
                    load.bytes += partition.bytes as i64;
                }
            }
            plan.skipped_partitions += usize::from(!partition.is_movable);
            if replicas != partition.replicas || leader != origin.leader {
                plan.moves
                    .push(origin.planned(partition, replicas.to_vec()));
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
        plan.nodes = self.nodes.iter().map(change).collect();
        Ok(plan)
    }

    fn partitions(&self, raise: usize) -> (Vec<Origin<'_>>, Vec<Partition>) {
        let topics = &self.metadata.topics;
        // After a cluster has grown, it adds replicas to its internal topics one after the other, and
        // spreads them. Until then, they say nothing about the load of a node.
        let is_growing = self.ongoing.iter().any(|(name, it)| {
            it.removing.is_empty() && topics.get(&*name.topic).is_some_and(|it| it.internal)
        });
        let (mut origins, mut partitions) = (Vec::new(), Vec::new());
        let counted = topics.values().filter(|it| !(it.internal && is_growing));
        for (number, topic) in counted.enumerate() {
            for p in &topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), p.partition);
                let ongoing = self.ongoing.get(&name);
                let stays = |id: &BrokerId| ongoing.is_none_or(|it| !it.removing.contains(id));
                origins.push(Origin {
                    topic,
                    partition: p.partition,
                    leader: p.leader,
                });
                partitions.push(Partition {
                    topic: number,
                    replicas: p.replicas.iter().copied().filter(stays).collect(),
                    bytes: self
                        .disks
                        .sizes
                        .get(&name)
                        .map_or(0, |it| (*it).max(0) as u64),
                    is_movable: ongoing.is_none() && !p.is_under_replicated(),
                    least_replicas: if topic.internal { 0 } else { raise },
                });
            }
        }
        (origins, partitions)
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

    fn room(&self, id: BrokerId) -> u64 {
        room_of(self.disks.spaces.get(&id).into_iter().flatten().copied())
    }

    fn closed(&self, node: &BalancedNode) -> Option<&'static str> {
        let reasons = [
            (!node.holds_partitions, "controller"),
            (node.is_drained, "drained"),
            (node.is_cordoned, "cordoned"),
            (self.room(node.id) == 0, "nearly full"),
        ];
        reasons
            .into_iter()
            .find_map(|(applies, reason)| applies.then_some(reason))
    }
}

impl Origin<'_> {
    fn planned(&self, partition: &Partition, replicas: Vec<BrokerId>) -> Planned {
        Planned {
            change: Move {
                topic: self.topic.name.clone(),
                partition: self.partition,
                replicas_before: partition.replicas.to_vec(),
                replicas,
            },
            size_bytes: partition.bytes as i64,
            topic_id: self.topic.id,
            leader: self.leader,
        }
    }
}

fn too_few_nodes(origin: &Origin<'_>, raise: usize, nodes: &[Node]) -> CliError {
    let holders = nodes.iter().filter(|it| it.holds_partitions).count();
    let problem = format!(
        "partition {}-{} cannot get {raise} replicas",
        origin.topic.name, origin.partition
    );
    match holders < raise {
        true => CliError::failed_with_tip(
            format!(
                "{problem}: the cluster has {}",
                plural(holders as i64, "node")
            ),
            "'klamm cluster token' shows how to add a node",
        ),
        false => CliError::failed_with_tip(
            format!(
                "{problem}: the other nodes are drained, cordoned, or have too little free space"
            ),
            "'klamm cluster rebalance --plan' shows the nodes; moves leave a tenth of each disk free",
        ),
    }
}
