//! What the planner needs to know about a cluster.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::ids::BrokerId;
use crate::metadata::Replicas;

/// Moves leave one part in this many of each disk free.
const RESERVED_PART: i64 = 10;
/// Required moves may always take one part in this many of the free space. Otherwise a large disk that is
/// nearly full would refuse even an empty replica.
const SMALL_PART: i64 = 10;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Node {
    pub id: BrokerId,
    pub rack: Option<Arc<str>>,
    /// Bytes that the node may get. With 0, it gets no replica.
    pub room: u64,
    /// The number of log directories that share `room` evenly. A replica must fit into one.
    pub directories: usize,
    /// If not, its replicas move to other nodes.
    pub holds_partitions: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Partition {
    /// A small number that identifies the topic.
    pub topic: usize,
    pub replicas: Replicas,
    /// The size of one replica.
    pub bytes: u64,
    /// If not, the partition only counts as load of its nodes.
    pub is_movable: bool,
    /// The partition gets more replicas if it has fewer.
    pub least_replicas: usize,
    /// With [`Goal::Required`], the partition gives up replicas if it has more.
    pub most_replicas: Option<usize>,
    /// Replicas on a stopped node or a failed disk.
    pub offline: Replicas,
    /// Replicas that are not in sync.
    pub lagging: Replicas,
}

#[derive(Clone, Copy, Debug)]
pub enum Goal<'a> {
    /// Even out everything.
    Even,
    /// Only these nodes get replicas and leads, and no more than the average.
    Share(&'a BTreeSet<BrokerId>),
    /// Only give the partitions their numbers of replicas, on nodes that hold partitions. Replicas that
    /// can stay do stay, and a replacement gets the place of its predecessor in the list.
    Required,
    /// Only reorder replicas.
    Leaders,
}

/// The bytes that a node may get.
#[derive(Clone, Copy, Debug, Default)]
pub struct Room {
    /// For moves that only balance.
    pub optional: u64,
    pub required: u64,
    /// The number of log directories that share these bytes.
    pub directories: usize,
}

impl Room {
    /// `spaces` are the total and the free bytes of each directory.
    pub fn of(spaces: Vec<(i64, i64)>) -> Self {
        let small = room_of(spaces.iter().map(|(_, free)| (0, free / SMALL_PART)));
        let directories = spaces.len();
        let optional = room_of(spaces);
        Self {
            directories,
            optional,
            required: optional.max(small),
        }
    }

    /// Subtracts bytes that the node has yet to copy.
    pub fn reserve(&mut self, bytes: i64) {
        self.optional = self.optional.saturating_sub(bytes.max(0) as u64);
        self.required = self.required.saturating_sub(bytes.max(0) as u64);
    }
}

/// The room of a node whose log directories have these total and free bytes. The node chooses the
/// directory of a replica, so the fullest one counts for all.
pub(super) fn room_of(directories: impl IntoIterator<Item = (i64, i64)>) -> u64 {
    let room = |(total, free): (i64, i64)| (free - total / RESERVED_PART).max(0) as u64;
    let rooms: Vec<u64> = directories.into_iter().map(room).collect();
    let least = rooms.iter().min().copied().unwrap_or(0);
    least.saturating_mul(rooms.len() as u64)
}
