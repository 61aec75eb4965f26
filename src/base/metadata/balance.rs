//! The state of balancing: drained and leaving nodes, new nodes that wait for their share, the moves
//! that the controller has yet to make (decision 0033), and the topics that grow with the cluster (decision 0006).

use std::collections::BTreeSet;
use std::sync::Arc;

use super::partition::Replicas;
use super::replica_goal::ReplicaGoal;
use super::sorted_map::SortedMap;
use crate::ids::{BrokerId, TopicId};

/// In [`BalanceRecord::AssignedByHand`]: all partitions of the topic.
pub const ALL_PARTITIONS: i32 = -1;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceState {
    /// The default of `auto.balance.enable`. False in clusters that an older release has created.
    pub is_automatic_by_default: bool,
    /// Nodes that lead a partition only if no other replica can.
    pub drained: BTreeSet<BrokerId>,
    /// Nodes that have joined a cluster with partitions, and have not got their share yet.
    pub newcomers: BTreeSet<BrokerId>,
    /// Replaces `reassignment.throttled.rate` until the last planned move has ended.
    pub rate: Option<i64>,
    /// Nodes that get no replicas and give up those that they have (decision 0043).
    pub leaving: BTreeSet<BrokerId>,
    /// The leaving nodes that are empty and about to stop. They give up their votes, too.
    pub retired: BTreeSet<BrokerId>,
}

/// Why a move was planned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum MoveCause {
    /// A new node gets its share automatically.
    NewNode = 0,
    /// `klamm cluster rebalance`.
    Rebalance = 1,
    /// `klamm topic reassign`.
    Reassign = 2,
    /// `klamm cluster remove`.
    Remove = 3,
    /// `klamm topic replicate`.
    Replicate = 4,
    /// The cluster has enough nodes for more replicas. Needs level 5 of `klamm.version`.
    Growth = 5,
}

impl MoveCause {
    /// Whether the move only makes the cluster more even, and can wait until all its nodes are healthy.
    pub fn is_balancing(self) -> bool {
        matches!(self, Self::NewNode | Self::Rebalance)
    }
}

/// A move that waits or is under way. The state of its partition shows which of the two.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlannedMove {
    pub cause: MoveCause,
    /// The replicas that the plan has assumed.
    pub before: Replicas,
    pub replicas: Replicas,
    /// The size of one replica when the move was planned.
    pub bytes: i64,
}

impl PlannedMove {
    /// The nodes that must copy the partition.
    pub fn added(&self) -> impl Iterator<Item = BrokerId> {
        let ids = self.replicas.iter().copied();
        ids.filter(|id| !self.before.contains(id))
    }

    /// The nodes that give up their replicas.
    pub fn dropped(&self) -> impl Iterator<Item = BrokerId> {
        let ids = self.before.iter().copied();
        ids.filter(|id| !self.replicas.contains(id))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BalanceRecord {
    State(Arc<BalanceState>),
    /// `None` removes the move.
    Move {
        topic_id: TopicId,
        partition: i32,
        planned: Option<Arc<PlannedMove>>,
    },
    /// An operator has chosen the replicas while a new node waits for its share. The mark ends when
    /// no node waits any more.
    AssignedByHand {
        topic_id: TopicId,
        partition: i32,
    },
    /// `None`: somebody has chosen the replication factor. Needs level 5 of `klamm.version`.
    ReplicaGoal {
        topic_id: TopicId,
        goal: Option<ReplicaGoal>,
    },
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BalanceImage {
    state: Arc<BalanceState>,
    moves: SortedMap<(TopicId, i32), Arc<PlannedMove>>,
    by_hand: SortedMap<TopicId, Arc<BTreeSet<i32>>>,
    replica_goals: SortedMap<TopicId, ReplicaGoal>,
}

impl BalanceImage {
    pub fn state(&self) -> &BalanceState {
        &self.state
    }

    pub fn is_drained(&self, id: BrokerId) -> bool {
        self.state.drained.contains(&id)
    }

    pub fn is_leaving(&self, id: BrokerId) -> bool {
        self.state.leaving.contains(&id)
    }

    /// By topic and partition.
    pub fn moves(&self) -> &SortedMap<(TopicId, i32), Arc<PlannedMove>> {
        &self.moves
    }

    pub fn is_assigned_by_hand(&self, topic_id: TopicId, partition: i32) -> bool {
        let marked = self.by_hand.get(&topic_id);
        marked.is_some_and(|all| all.contains(&partition) || all.contains(&ALL_PARTITIONS))
    }

    /// `None` if the topic keeps its replication factor.
    pub fn replica_goal(&self, topic_id: TopicId) -> Option<ReplicaGoal> {
        self.replica_goals.get(&topic_id).copied()
    }

    pub(super) fn replay(&mut self, record: &BalanceRecord) {
        match record {
            BalanceRecord::State(state) => self.set_state(state.clone()),
            BalanceRecord::Move {
                topic_id,
                partition,
                planned,
            } => {
                let key = (*topic_id, *partition);
                match planned {
                    Some(planned) => self.moves.insert(key, planned.clone()),
                    None => self.moves.remove(&key),
                };
            }
            BalanceRecord::AssignedByHand {
                topic_id,
                partition,
            } => {
                let mut marked = self.by_hand.remove(topic_id).unwrap_or_default();
                Arc::make_mut(&mut marked).insert(*partition);
                self.by_hand.insert(*topic_id, marked);
            }
            BalanceRecord::ReplicaGoal { topic_id, goal } => {
                match goal {
                    Some(goal) => self.replica_goals.insert(*topic_id, *goal),
                    None => self.replica_goals.remove(topic_id),
                };
            }
        }
    }

    /// Another node may get the id of an unregistered one.
    pub(super) fn forget_node(&mut self, id: BrokerId) {
        let mut state = BalanceState::clone(&self.state);
        state.drained.remove(&id);
        state.newcomers.remove(&id);
        state.leaving.remove(&id);
        state.retired.remove(&id);
        self.set_state(Arc::new(state));
    }

    pub(super) fn forget_topic(&mut self, topic_id: TopicId) {
        self.by_hand.remove(&topic_id);
        self.replica_goals.remove(&topic_id);
    }

    fn set_state(&mut self, state: Arc<BalanceState>) {
        if state.newcomers.is_empty() {
            self.by_hand = SortedMap::default();
        }
        self.state = state;
    }

    /// The records that recreate this image. There are none if balancing was never used.
    pub(super) fn records(&self) -> impl Iterator<Item = BalanceRecord> {
        let is_set = *self.state != BalanceState::default();
        let state = is_set.then(|| BalanceRecord::State(self.state.clone()));
        let moves = self.moves.iter();
        let moves = moves.map(|(&(topic_id, partition), planned)| BalanceRecord::Move {
            topic_id,
            partition,
            planned: Some(planned.clone()),
        });
        let by_hand = self.by_hand.iter().flat_map(|(&topic_id, marked)| {
            let record = move |&partition| BalanceRecord::AssignedByHand {
                topic_id,
                partition,
            };
            marked.iter().map(record)
        });
        let goals = self.replica_goals.iter();
        let goals = goals.map(|(&topic_id, &goal)| BalanceRecord::ReplicaGoal {
            topic_id,
            goal: Some(goal),
        });
        state.into_iter().chain(moves).chain(by_hand).chain(goals)
    }
}
