//! Plans the moves that an operator requires: away from leaving nodes, to another number of replicas, or
//! to chosen nodes. Pure.

use std::collections::{BTreeMap, BTreeSet};

use super::error::MoveError;
use super::facts::{Entry, Facts};
use super::planned::Planned;
use super::racks::RackLoss;
use crate::words::{list, plural, size};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::Replicas;
use klamm_base::planner::{Goal, Node, Partition, plan};

const ADD_NODE: &str = "'klamm cluster token' shows how to add a node";
const FREE_SPACE: &str = "large reassignments leave a tenth of each disk free, and count earlier reassignments; 'klamm cluster log-dirs' shows the disks";

#[derive(Debug, Default)]
pub struct Plan {
    pub moves: Vec<Planned>,
    /// Earlier moves that already lead to the goal.
    pub under_way: Vec<Planned>,
    pub racks: RackLoss,
}

/// The partitions for which the planner has found no nodes.
struct Shortage {
    first: Planned,
    count: usize,
    /// The number of replicas that the first one needs.
    factor: usize,
    /// The running nodes that stay.
    running: usize,
    /// Some of them have no replica of the first one, but are cordoned or lack the space.
    lacks_room: bool,
}

impl Shortage {
    fn partitions(&self) -> String {
        match self.count {
            1 => format!("partition {}", self.first.name()),
            count => format!("{count} partitions such as {}", self.first.name()),
        }
    }

    fn without_room(&self, refusal: &str) -> MoveError {
        MoveError::refused(
            format!(
                "{refusal}: the other nodes have too little free space for {} ({}), or are cordoned",
                self.partitions(),
                size(self.first.size_bytes)
            ),
            format!("free some space or add a node; {FREE_SPACE}"),
        )
    }
}

impl Facts {
    /// Gives the partitions of these topics `factor` replicas, and spreads their leaders.
    pub fn plan_replication(
        &self,
        topics: &BTreeSet<&str>,
        factor: usize,
    ) -> Result<Plan, MoveError> {
        let entries = self.entries();
        let is_chosen = |entry: &Entry<'_>| topics.contains(entry.topic.name.as_str());
        let registered: BTreeSet<BrokerId> = self.nodes.iter().map(|node| node.id).collect();
        let needs_move = |entry: &Entry<'_>| {
            entry.target.len() != factor || entry.target.iter().any(|id| !registered.contains(id))
        };
        let factor_of =
            |entry: &Entry<'_>| (is_chosen(entry) && needs_move(entry)).then_some(factor);
        let moves = self
            .place(&entries, &[], factor_of, true)
            .map_err(|shortage| {
                let replicas = plural(factor as i64, "replica");
                if shortage.lacks_room && shortage.running >= factor {
                    return shortage.without_room(&format!("cannot create {replicas}"));
                }
                let running = shortage.running;
                if let Some(leaving) = self.nodes.iter().find(|node| node.is_leaving) {
                    let id = leaving.id;
                    return MoveError::refused(
                        format!("{replicas} need {factor} running nodes that stay; there are {running}, and node {id} is leaving"),
                        format!("'klamm cluster remove {id} --cancel' lets it stay; {ADD_NODE}"),
                    );
                }
                MoveError::refused(
                    format!("{replicas} need {factor} running nodes; there are {running}"),
                    ADD_NODE,
                )
            })?;
        let under_way = entries
            .iter()
            .filter(|it| is_chosen(it) && !needs_move(it) && it.before.len() != factor);
        Ok(Plan {
            racks: RackLoss::of(&self.nodes, &[], &moves),
            under_way: under_way.map(|it| it.planned(&it.target)).collect(),
            moves,
        })
    }

    /// Takes all replicas from these nodes. Topics keep their number of replicas, except those for which the
    /// cluster chooses it: they get fewer if too few nodes stay.
    pub(super) fn plan_removal(&self, nodes: &[BrokerId]) -> Result<Plan, MoveError> {
        let refusal = refusal_of(nodes);
        let holders = self
            .planner_nodes(nodes)
            .into_iter()
            .filter(|it| it.holds_partitions);
        let staying = holders.count();
        if staying == 0 {
            let message = format!("{refusal}: no other node would hold partitions");
            return Err(MoveError::refused(message, ADD_NODE));
        }
        let entries = self.entries();
        let has_any = |ids: &[BrokerId]| ids.iter().any(|id| nodes.contains(id));
        let factor_of = |entry: &Entry<'_>| {
            let may_shrink = entry.topic.internal || entry.topic.name == self.registry_topic;
            let most = if may_shrink { staying } else { usize::MAX };
            has_any(&entry.target).then_some(entry.target.len().min(most))
        };
        let moves = self.place(&entries, nodes, factor_of, false);
        let moves = moves.map_err(|shortage| self.removal_error(&refusal, &shortage, staying))?;
        let is_under_way = |it: &&Entry<'_>| {
            !has_any(&it.target) && (has_any(&it.before) || has_any(&it.present.replicas))
        };
        Ok(Plan {
            racks: RackLoss::of(&self.nodes, nodes, &moves),
            under_way: entries
                .iter()
                .filter(is_under_way)
                .map(|it| it.planned(&it.target))
                .collect(),
            moves,
        })
    }

    fn removal_error(&self, refusal: &str, shortage: &Shortage, staying: usize) -> MoveError {
        if shortage.lacks_room && staying >= shortage.factor {
            return shortage.without_room(refusal);
        }
        let have = if shortage.count == 1 { "has" } else { "have" };
        let running = match shortage.running {
            1 => "one other node is running".to_owned(),
            count => format!("{count} other nodes are running"),
        };
        let mut message = format!(
            "{refusal}: {} {have} {} replicas, but only {running}",
            shortage.partitions(),
            shortage.factor
        );
        let leaving = self.nodes.iter().filter(|node| node.is_leaving);
        let leaving: Vec<BrokerId> = leaving.map(|node| node.id).collect();
        if !leaving.is_empty() {
            message += &format!(" (node {} is leaving)", list(leaving));
        }
        let tip = if staying >= shortage.factor {
            "start the stopped nodes; if they are permanently lost, add them to this command"
                .to_owned()
        } else {
            format!(
                "add a node first ('klamm cluster token' shows how), or keep fewer replicas: 'klamm topic replicate {} -r {staying}'",
                shortage.first.topic
            )
        };
        MoveError::refused(message, tip)
    }

    /// Gives partitions the replicas that the operator has chosen.
    pub fn plan_reassignment(
        &self,
        partitions: &BTreeSet<TopicPartition>,
        replicas: &[BrokerId],
    ) -> Plan {
        let chosen = self
            .entries()
            .into_iter()
            .filter(|entry| partitions.contains(&entry.name));
        let moves: Vec<Planned> = chosen.map(|entry| entry.planned(replicas)).collect();
        Plan {
            racks: RackLoss::of(&self.nodes, &[], &moves),
            under_way: Vec::new(),
            moves,
        }
    }

    /// Fails if a running node has no room for moves that the planner has not chosen.
    pub fn check_room(&self, moves: &[Planned]) -> Result<(), MoveError> {
        // For each node, the sum and the largest replica.
        let mut needed: BTreeMap<BrokerId, (i64, i64)> = BTreeMap::new();
        for planned in moves {
            let earlier = self.moving.get(&planned.name());
            let is_counted = |id: &BrokerId| earlier.is_some_and(|it| it.adding.contains(id));
            for id in planned.added().filter(|id| !is_counted(id)) {
                let (sum, largest) = needed.entry(id).or_default();
                *sum += planned.size_bytes;
                *largest = planned.size_bytes.max(*largest);
            }
        }
        for (id, (sum, largest)) in needed {
            // The controller has a better message for a cordoned node.
            let is_cordoned = self.node(id).is_some_and(|node| node.is_cordoned);
            let Some(room) = self.rooms.get(&id).filter(|_| !is_cordoned) else {
                continue;
            };
            let in_one = room.required / room.directories.max(1) as u64;
            let (bytes, room, place) = if room.required < sum as u64 {
                (sum, room.required, "")
            } else if in_one < largest as u64 {
                (largest, in_one, " in one log directory")
            } else {
                continue;
            };
            return Err(MoveError::refused(
                format!(
                    "node {id} has too little free space: it would get {}{place}, and has room for {}",
                    size(bytes),
                    size(room as i64)
                ),
                format!("{FREE_SPACE}; --force starts the reassignments anyway"),
            ));
        }
        Ok(())
    }

    fn planner_nodes(&self, leaving: &[BrokerId]) -> Vec<Node> {
        let nodes = self.nodes.iter().map(|node| Node {
            id: node.id,
            rack: node.rack.as_deref().map(Into::into),
            room: if node.is_cordoned {
                0
            } else {
                self.room(node.id).required
            },
            directories: self.room(node.id).directories,
            holds_partitions: node.holds_partitions
                && !node.is_leaving
                && !leaving.contains(&node.id),
        });
        nodes.collect()
    }

    /// Plans the partitions for which `factor_of` returns a number of replicas.
    fn place(
        &self,
        entries: &[Entry<'_>],
        leaving: &[BrokerId],
        factor_of: impl Fn(&Entry<'_>) -> Option<usize>,
        spreads_leaders: bool,
    ) -> Result<Vec<Planned>, Box<Shortage>> {
        let nodes = self.planner_nodes(leaving);
        let staying: BTreeSet<BrokerId> = nodes
            .iter()
            .filter(|it| it.holds_partitions)
            .map(|it| it.id)
            .collect();
        let active: BTreeSet<BrokerId> = self
            .nodes
            .iter()
            .filter(|it| it.is_active)
            .map(|it| it.id)
            .collect();
        let input = entries.iter().map(|entry| {
            let factor = factor_of(entry);
            let ids = || entry.target.iter().copied();
            let is_offline =
                |id: &BrokerId| !active.contains(id) || entry.present.offline.contains(id);
            Partition {
                topic: entry.number,
                replicas: ids().collect(),
                bytes: entry.bytes as u64,
                is_movable: factor.is_some(),
                least_replicas: factor.unwrap_or(0),
                most_replicas: factor,
                offline: ids().filter(is_offline).collect(),
                lagging: ids().filter(|id| !entry.present.isr.contains(id)).collect(),
            }
        });
        let mut partitions: Vec<Partition> = input.collect();
        let goals = [Goal::Required]
            .into_iter()
            .chain(spreads_leaders.then_some(Goal::Leaders));
        for goal in goals {
            for (at, replicas) in plan(&nodes, &partitions, goal) {
                partitions[at].replicas = replicas;
            }
        }
        let changed = || {
            entries
                .iter()
                .zip(&partitions)
                .filter(|(_, it)| it.is_movable)
        };
        let kept = |replicas: &Replicas| replicas.iter().filter(|id| staying.contains(id)).count();
        let mut unplaced = changed().filter(|(_, it)| kept(&it.replicas) < it.least_replicas);
        if let Some((entry, partition)) = unplaced.next() {
            let running = || staying.intersection(&active);
            return Err(Box::new(Shortage {
                first: entry.planned(&partition.replicas),
                count: 1 + unplaced.count(),
                factor: partition.least_replicas,
                running: running().count(),
                lacks_room: running().any(|id| !partition.replicas.contains(id)),
            }));
        }
        Ok(changed()
            .map(|(entry, it)| entry.planned(&it.replicas))
            .collect())
    }
}

/// The beginning of every error of a removal.
pub(super) fn refusal_of(nodes: &[BrokerId]) -> String {
    let noun = if nodes.len() == 1 { "node" } else { "nodes" };
    format!("{noun} {} cannot be removed", list(nodes))
}
