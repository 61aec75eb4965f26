//! A member of a consumer group, as its records say. Share groups and streams groups use the same
//! epochs and states. Pure.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kafka_protocol::protocol::StrBytes;

use klamm_base::ids::TopicId;
use klamm_protocol::fields::fields;

/// A partition of a topic.
pub type Partition = (TopicId, i32);
/// Partitions that a member owns, with the epoch at which it got each.
pub type Owned<P = Partition> = BTreeMap<P, i32>;

/// The epoch of a member that has no assignment record.
pub const NO_EPOCH: i32 = -1;
/// The epoch with which a member leaves.
pub const LEAVE: i32 = -1;
/// The epoch of a static member that has left for a while.
pub const AWAY: i32 = -2;

/// How far a member is on its way to its target assignment, with Kafka's numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(i8)]
pub enum MemberState {
    /// It has what it should have at its epoch.
    #[default]
    Stable = 0,
    /// It must revoke partitions before it can continue.
    UnrevokedPartitions = 1,
    /// Other members still have some of its partitions.
    UnreleasedPartitions = 2,
    /// Written by a newer version.
    Unknown = 127,
}

impl MemberState {
    pub fn from_code(code: i8) -> Self {
        match code {
            0 => Self::Stable,
            1 => Self::UnrevokedPartitions,
            2 => Self::UnreleasedPartitions,
            _ => Self::Unknown,
        }
    }
}

/// What a member has said about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Subscription {
    pub instance_id: Option<StrBytes>,
    pub rack_id: Option<StrBytes>,
    pub client_id: StrBytes,
    pub client_host: StrBytes,
    pub topics: BTreeSet<StrBytes>,
    /// Also subscribes to topics whose whole name matches.
    pub regex: Option<StrBytes>,
    pub rebalance_timeout_ms: i32,
    pub assignor: Option<StrBytes>,
    /// Set if the member still uses the classic protocol.
    pub classic: Option<ClassicMember>,
}

fields! {
    ClassicMember {
        session_timeout_ms: i32,
        supported_protocols: Vec<ClassicProtocol>,
    }

    ClassicProtocol {
        name: StrBytes,
        metadata: Bytes,
    }
}

/// What a member has at the moment: partitions, or the tasks of a streams group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Current<P = Partition> {
    pub epoch: i32,
    /// The epoch before. The response with the new one may have been lost.
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: Owned<P>,
    /// Partitions that it must revoke.
    pub revoking: Owned<P>,
}

impl Default for Current {
    fn default() -> Self {
        Self {
            epoch: NO_EPOCH,
            previous_epoch: NO_EPOCH,
            state: MemberState::Stable,
            assigned: Owned::new(),
            revoking: Owned::new(),
        }
    }
}

impl Current {
    /// A member that joins.
    pub fn joining() -> Self {
        Self {
            epoch: 0,
            previous_epoch: 0,
            ..Self::default()
        }
    }
}

impl<P: Ord> Current<P> {
    /// Whether the member may commit offsets with this epoch. An older epoch is valid if the member
    /// has had the partitions since then (KIP-1251).
    pub fn may_commit(&self, epoch: i32, mut partitions: impl Iterator<Item = Option<P>>) -> bool {
        let since = |it: P| self.assigned.get(&it).or_else(|| self.revoking.get(&it));
        epoch == self.epoch
            || epoch < self.epoch
                && partitions.all(|it| it.and_then(since).is_some_and(|since| epoch >= *since))
    }

    /// Everything that no other member may have.
    pub fn held(&self) -> impl Iterator<Item = &P> {
        self.assigned.keys().chain(self.revoking.keys())
    }

    pub fn is_reconciled_to(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    pub subscription: Subscription,
    pub current: Current,
}

/// Groups partitions by topic.
pub fn by_topic<'a>(
    partitions: impl IntoIterator<Item = &'a Partition>,
) -> BTreeMap<TopicId, Vec<i32>> {
    let mut topics: BTreeMap<TopicId, Vec<i32>> = BTreeMap::new();
    for (topic, partition) in partitions {
        topics.entry(*topic).or_default().push(*partition);
    }
    topics
}
