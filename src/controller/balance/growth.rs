//! Adds replicas to existing topics when the cluster has grown (decision 0006): to its own topics, to those whose
//! replication factor nobody has chosen, and to those that were restored on fewer nodes. The broker of the active
//! controller plans the moves (`broker/replication/balancing.rs`), and the controller queues them.
//!
//! Invariants:
//! - a partition only gains replicas
//! - what is left to do follows from the metadata, so a new controller needs no other state to continue

use std::collections::{BTreeMap, HashMap};

use super::stage::as_planned;
use crate::balance_notes::{move_record, state_record};
use crate::partitions::elr::{clear_elrs, has_isr};
use crate::{Controller, MIN_INSYNC_REPLICAS};
use klamm_base::config::balance::DEFAULT_RATE;
use klamm_base::config::replicas::SAFE_REPLICAS;
use klamm_base::config::{BrokerConfig, Settings};
use klamm_base::coordinator_topics::{CONSUMER_OFFSETS, SHARE_GROUP_STATE, TRANSACTION_STATE};
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::metadata::balance::MoveCause;
use klamm_base::metadata::features::KLAMM_VERSION_0_7;
use klamm_base::metadata::{
    ConfigResource, MetadataImage, MetadataRecord, ReplicaGoal, ResourceType, TopicImage,
};
use klamm_base::planner::{Goal, Node, Partition, Room, plan};
use klamm_protocol::balance::{Action, BalanceRequest, MAX_MOVES, RequestedMove};

type Sizes = HashMap<TopicPartition, u64>;
type Rooms = BTreeMap<BrokerId, Room>;

/// Finds the partitions of an image that should have more replicas.
pub struct Growth<'a> {
    image: &'a MetadataImage,
    config: &'a BrokerConfig,
    /// The replication factor of [`ReplicaGoal::Default`].
    default: usize,
    /// The number of brokers that run and are not leaving.
    active: usize,
}

impl<'a> Growth<'a> {
    pub fn new(image: &'a MetadataImage, settings: &Settings, config: &'a BrokerConfig) -> Self {
        Self {
            image,
            config,
            default: settings.grown_replication_factor(),
            active: image.staying_brokers().filter(|it| it.is_active()).count(),
        }
    }

    /// Whether a topic lacks the replicas to survive the loss of a node, and gets them without a command.
    pub fn makes_safe(&self, topic: &TopicImage) -> bool {
        let mut replicas = topic.partitions.iter().map(|it| it.settled_replicas());
        !topic.is_in_trash()
            && self.goal(topic) >= SAFE_REPLICAS
            && replicas.any(|count| count < SAFE_REPLICAS)
    }

    /// Whether a partition should get replicas now. The nodes may lack the space.
    pub fn is_due(&self) -> bool {
        self.image.topics().iter_by_id().any(|topic| {
            let wanted = self.wanted(topic);
            wanted > 1
                && topic
                    .iter()
                    .any(|(index, _)| self.lacks(topic, index, wanted))
        })
    }

    /// Plans the replicas for which the nodes have space. `rooms` has the nodes that have reported their
    /// `sizes`. This may take seconds.
    pub fn requests(&self, sizes: &Sizes, mut rooms: Rooms) -> Vec<BalanceRequest> {
        for planned in self.image.balance().moves().values() {
            reserve(&mut rooms, planned.added(), planned.bytes);
        }
        // The cluster's own topics get space first, and are spread evenly among themselves.
        let topics = self.image.topics().iter_by_id().map(|topic| &**topic);
        let (own, others): (Vec<_>, Vec<_>) = topics.partition(|it| self.own_factor(it).is_some());
        let mut moves = self.plan(&own, sizes, &rooms);
        for asked in &moves {
            let added = asked
                .replicas
                .iter()
                .filter(|id| !asked.before.contains(id));
            reserve(&mut rooms, added.copied(), asked.bytes);
        }
        moves.extend(self.plan(&others, sizes, &rooms));
        let request = |some: &[RequestedMove]| BalanceRequest {
            moves: some.to_vec(),
            ..BalanceRequest::of(Action::Grow)
        };
        moves.chunks(MAX_MOVES).map(request).collect()
    }

    /// The configured replication factor, if the topic is one of the cluster's own.
    fn own_factor(&self, topic: &TopicImage) -> Option<i16> {
        let BrokerConfig {
            group,
            http,
            share,
            transaction,
            ..
        } = self.config;
        let is_registry = http.has_registry && *topic.name == *http.registry_topic;
        match &*topic.name {
            TRANSACTION_STATE => Some(transaction.state_log_replication_factor),
            SHARE_GROUP_STATE => Some(share.state_topic_replication_factor),
            name if name == CONSUMER_OFFSETS || is_registry || topic.is_audit_log() => {
                Some(group.offsets_topic_replication_factor)
            }
            _ => None,
        }
    }

    /// The replicas that a topic gets in a cluster with enough nodes; 0 if it keeps its replication factor.
    fn goal(&self, topic: &TopicImage) -> usize {
        let own = self.own_factor(topic).map(ReplicaGoal::Count);
        match own.or_else(|| self.image.balance().replica_goal(topic.id)) {
            Some(ReplicaGoal::Default) => self.default,
            Some(ReplicaGoal::Count(count)) => count as usize,
            None => 0,
        }
    }

    /// The replicas that a topic gets with the nodes that run; 0 if it waits. Like a new topic, it gets no second
    /// replica while the cluster has only two nodes.
    fn wanted(&self, topic: &TopicImage) -> usize {
        let goal = self.goal(topic);
        let waits = self.active < goal.min(SAFE_REPLICAS)
            || self.image.is_being_restored(topic.id)
            || topic.is_in_trash();
        if waits { 0 } else { goal.min(self.active) }
    }

    /// Whether a partition has too few replicas, and can be copied. An earlier move comes first, and so does the
    /// removal of one of its nodes.
    fn lacks(&self, topic: &TopicImage, index: i32, wanted: usize) -> bool {
        let balance = self.image.balance();
        let stays = |id: &BrokerId| self.image.broker(*id).is_some() && !balance.is_leaving(*id);
        topic.partition(index).is_some_and(|partition| {
            partition.replicas.len() < wanted
                && partition.has_leader()
                && !partition.is_reassigning()
                && partition.replicas.iter().all(stays)
                && !balance.moves().contains_key(&(topic.id, index))
        })
    }

    /// Plans the new replicas of these topics, and spreads the preferred leaders of the changed partitions.
    fn plan(&self, topics: &[&TopicImage], sizes: &Sizes, rooms: &Rooms) -> Vec<RequestedMove> {
        let (mut keys, mut partitions) = (Vec::new(), Vec::new());
        for (number, topic) in topics.iter().enumerate() {
            let wanted = self.wanted(topic);
            for (index, partition) in topic.iter() {
                let size = sizes.get(&TopicPartition::new(topic.name.clone(), index));
                let has_size = rooms.contains_key(&partition.leader);
                let planned = self.image.balance().moves().get(&(topic.id, index));
                keys.push((topic.id, index, partition));
                partitions.push(Partition {
                    topic: number,
                    replicas: planned
                        .map_or(&partition.replicas, |it| &it.replicas)
                        .clone(),
                    bytes: size.copied().unwrap_or(0),
                    is_movable: has_size && self.lacks(topic, index, wanted),
                    least_replicas: wanted,
                    ..Partition::default()
                });
            }
        }
        // The reserve of a disk is used only by a plan that leaves nothing to do. Otherwise each further plan
        // would take another part of it, until the disk is full.
        let mut nodes = self.nodes(rooms, |room| room.required);
        let mut changes = plan(&nodes, &partitions, Goal::Required);
        let complete = changes.iter();
        let complete = complete.filter(|(at, new)| new.len() == partitions[*at].least_replicas);
        if complete.count() < partitions.iter().filter(|it| it.is_movable).count() {
            nodes = self.nodes(rooms, |room| room.optional);
            changes = plan(&nodes, &partitions, Goal::Required);
        }
        if changes.is_empty() {
            return Vec::new();
        }
        partitions.iter_mut().for_each(|it| it.is_movable = false);
        for (at, replicas) in changes {
            (partitions[at].replicas, partitions[at].is_movable) = (replicas, true);
        }
        for (at, replicas) in plan(&nodes, &partitions, Goal::Leaders) {
            partitions[at].replicas = replicas;
        }
        let changed = keys
            .into_iter()
            .zip(partitions)
            .filter(|(_, it)| it.is_movable);
        let moves = changed.map(|((topic_id, partition, present), planned)| RequestedMove {
            topic_id,
            partition,
            before: present.replicas.to_vec(),
            replicas: planned.replicas.to_vec(),
            bytes: planned.bytes as i64,
        });
        moves.collect()
    }

    /// A drained node gets replicas, as it does those of a new topic.
    fn nodes(&self, rooms: &Rooms, usable: fn(&Room) -> u64) -> Vec<Node> {
        let nodes = self.image.staying_brokers().map(|broker| {
            let is_open = broker.is_active() && !self.image.is_cordoned(broker.id);
            let room = rooms.get(&broker.id).filter(|_| is_open);
            Node {
                id: broker.id,
                rack: broker.rack.clone(),
                room: room.map_or(0, usable),
                directories: room.map_or(1, |it| it.directories),
                holds_partitions: true,
            }
        });
        nodes.collect()
    }
}

fn reserve(rooms: &mut Rooms, nodes: impl Iterator<Item = BrokerId>, bytes: i64) {
    for id in nodes {
        rooms.entry(id).and_modify(|room| room.reserve(bytes));
    }
}

impl Controller {
    /// Queues the moves that are still wanted. An operator may have chosen a factor while they were planned.
    pub(super) fn queue_growth(
        &self,
        draft: &MetadataImage,
        moves: &[RequestedMove],
    ) -> Vec<MetadataRecord> {
        let growth = Growth::new(draft, &self.settings, &self.config);
        let is_wanted = |asked: &&RequestedMove| {
            let Some(topic) = draft.topic_by_id(asked.topic_id) else {
                return false;
            };
            let (count, wanted) = (asked.replicas.len(), growth.wanted(topic));
            let min_isr = self.topic_rules(draft, &topic.name).min_insync_replicas;
            let is_full = |id: &BrokerId| {
                !asked.before.contains(id) && self.fitness.has_full_directory(draft, *id)
            };
            growth.lacks(topic, asked.partition, wanted)
                && topic.partitions[asked.partition as usize].replicas[..] == asked.before
                && asked.before.iter().all(|id| asked.replicas.contains(id))
                && !asked.replicas.iter().any(is_full)
                // With a part of its replicas, a partition must not need all of them for a write.
                && (count == wanted || (count < wanted && min_isr.required(count) < count))
        };
        // Only the cluster's own topics grow below level 5.
        let cause = match draft.klamm_version() >= KLAMM_VERSION_0_7 {
            true => MoveCause::Growth,
            false => MoveCause::Replicate,
        };
        let queued = moves.iter().filter(is_wanted).map(|asked| {
            move_record(
                (asked.topic_id, asked.partition),
                Some(as_planned(asked, cause)),
            )
        });
        let mut records: Vec<MetadataRecord> = queued.collect();
        if records.is_empty() {
            return records;
        }
        tracing::info!(
            partitions = records.len(),
            "adding replicas, because the cluster has enough nodes"
        );
        // Nobody has asked for these copies, so they are throttled even if other reassignments are not.
        if self.config.replication.reassignment_rate().is_none() {
            records.splice(
                ..0,
                state_record(draft, |state| state.rate = Some(DEFAULT_RATE)),
            );
        }
        records
    }

    /// Gives the topic of a coordinator its configured `min.insync.replicas` once all partitions have their
    /// replicas. The topic has a lower value if it was created on two nodes.
    pub(super) fn raise_min_isr(
        &self,
        draft: &MetadataImage,
        topic: &TopicImage,
        records: &mut Vec<MetadataRecord>,
    ) {
        let configured = match &*topic.name {
            TRANSACTION_STATE => self.config.transaction.state_log_min_isr.to_string(),
            SHARE_GROUP_STATE => self.config.share.state_topic_min_isr.to_string(),
            _ => return,
        };
        let goal = Growth::new(draft, &self.settings, &self.config).goal(topic);
        let mut replicas = topic.partitions.iter().map(|it| it.settled_replicas());
        let configs = draft.configs().get(ResourceType::Topic, &topic.name);
        if replicas.any(|count| count < goal.min(SAFE_REPLICAS))
            || configs.get(MIN_INSYNC_REPLICAS) == Some(&configured)
        {
            return;
        }
        // The ELRs depend on the old value.
        clear_elrs(std::iter::once(topic), has_isr, records);
        records.push(MetadataRecord::Config {
            resource: ConfigResource::topic(topic.name.clone()),
            key: MIN_INSYNC_REPLICAS.into(),
            value: Some(configured.as_str().into()),
        });
    }
}
