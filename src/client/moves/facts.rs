//! What a plan needs to know about a cluster. Pure.

use std::collections::BTreeMap;

use super::planned::Planned;
use crate::log_dirs::Dir;
use crate::metadata::{ClusterMetadata, Partition, Topic};
use crate::reassignments::Reassignment;
use klamm_base::ids::{BrokerId, TopicPartition};
use klamm_base::planner::Room;
use klamm_protocol::balance::BalancedNode;

#[derive(Default)]
pub struct Facts {
    /// False for Kafka, whose controller has no queue of moves.
    pub is_klamm: bool,
    /// The limit that the cluster applies to moves now.
    pub rate: Option<i64>,
    pub nodes: Vec<BalancedNode>,
    pub metadata: ClusterMetadata,
    /// The moves that wait or are under way.
    pub moving: BTreeMap<TopicPartition, Reassignment>,
    /// The facts include all changes up to this offset of the metadata log.
    pub(super) metadata_offset: i64,
    /// The cluster chooses its number of replicas, as for the internal topics.
    pub(super) registry_topic: String,
    /// For each partition, the size of its largest replica.
    pub(super) sizes: BTreeMap<TopicPartition, i64>,
    /// For each running node, the bytes that it may get in addition to the moves in `moving`.
    pub(super) rooms: BTreeMap<BrokerId, Room>,
}

/// A partition with the move that it may be making.
pub(super) struct Entry<'a> {
    pub topic: &'a Topic,
    /// The position of the topic in the metadata.
    pub number: usize,
    pub present: &'a Partition,
    pub name: TopicPartition,
    /// The replicas after a cancellation of the move.
    pub before: Vec<BrokerId>,
    /// The replicas after the move.
    pub target: Vec<BrokerId>,
    pub is_moving: bool,
    pub bytes: i64,
}

impl Entry<'_> {
    pub fn planned(&self, replicas: &[BrokerId]) -> Planned {
        Planned {
            topic: self.topic.name.clone(),
            partition: self.present.partition,
            replicas_before: self.before.clone(),
            replicas: replicas.to_vec(),
            size_bytes: self.bytes,
            topic_id: self.topic.id,
            leader: self.present.leader,
        }
    }
}

impl Facts {
    pub fn node(&self, id: BrokerId) -> Option<&BalancedNode> {
        self.nodes.iter().find(|node| node.id == id)
    }

    /// Takes the sizes and the free space from the log directories of the running nodes.
    pub(super) fn measure(&mut self, dirs: &BTreeMap<BrokerId, Vec<Dir>>) {
        let mut copied: BTreeMap<BrokerId, i64> = BTreeMap::new();
        for (&id, dirs) in dirs {
            let online = || dirs.iter().filter(|dir| dir.error.is_none());
            for (name, size) in online().flat_map(Dir::replicas) {
                if self
                    .moving
                    .get(&name)
                    .is_some_and(|it| it.adding.contains(&id))
                {
                    *copied.entry(id).or_default() += size;
                }
                let largest = self.sizes.entry(name).or_default();
                *largest = size.max(*largest);
            }
            let space = |dir: &Dir| {
                let free = if dir.full { 0 } else { dir.usable_bytes? };
                Some((dir.total_bytes?, free))
            };
            let spaces: Option<Vec<(i64, i64)>> =
                online().filter(|dir| !dir.cordoned).map(space).collect();
            // Kafka reports its free space only from 3.3 on.
            let spaces = spaces.unwrap_or_else(|| vec![(0, i64::MAX)]);
            self.rooms.insert(id, Room::of(spaces));
        }
        let mut expected: BTreeMap<BrokerId, i64> = BTreeMap::new();
        for (name, moving) in &self.moving {
            for id in &moving.adding {
                *expected.entry(*id).or_default() += self.sizes.get(name).copied().unwrap_or(0);
            }
        }
        for (id, bytes) in expected {
            let missing = bytes - copied.get(&id).copied().unwrap_or(0);
            if let Some(room) = self.rooms.get_mut(&id) {
                room.reserve(missing);
            }
        }
    }

    pub(super) fn room(&self, id: BrokerId) -> Room {
        self.rooms.get(&id).copied().unwrap_or_default()
    }

    pub(super) fn entries(&self) -> Vec<Entry<'_>> {
        let mut entries = Vec::new();
        for (number, topic) in self.metadata.topics.values().enumerate() {
            for present in &topic.partitions {
                let name = TopicPartition::new(topic.name.as_str(), present.partition);
                let moving = self.moving.get(&name);
                let mut before = moving.map_or(&present.replicas, |it| &it.replicas).clone();
                let mut target = before.clone();
                if let Some(moving) = moving {
                    before.retain(|id| !moving.adding.contains(id));
                    target.retain(|id| !moving.removing.contains(id));
                }
                entries.push(Entry {
                    topic,
                    number,
                    present,
                    before,
                    target,
                    is_moving: moving.is_some(),
                    bytes: self.sizes.get(&name).map_or(0, |size| (*size).max(0)),
                    name,
                });
            }
        }
        entries
    }
}
