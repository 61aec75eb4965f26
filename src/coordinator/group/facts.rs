//! What a coordinator knows about its groups without asking other nodes. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kafka_protocol::protocol::StrBytes;

use klamm_base::findings::{ClientName, Finding};
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::metadata::MetadataImage;
use klamm_base::metrics::groups::{GroupState, IdleCounts};
use klamm_protocol::share_state::{QueueSummary, Unaccepted};

#[derive(Clone, Debug)]
pub struct Inquiry {
    /// `None` asks for all that are in use, and for the latest ones of the others.
    pub group: Option<StrBytes>,
    pub metadata: Arc<MetadataImage>,
    pub wants_findings: bool,
}

/// Asks for the groups that read some partitions. Their facts have only these, and a topic
/// [is wanted](TopicPositions::is_wanted) if its retention must wait for the group.
#[derive(Clone, Debug)]
pub struct ReadersInquiry {
    pub partitions: Arc<BTreeMap<TopicId, BTreeSet<i32>>>,
    pub metadata: Arc<MetadataImage>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Census {
    pub groups: Vec<GroupFacts>,
    pub left_out: IdleCounts,
    /// The partitions of the offsets topic whose shards have answered.
    pub shards: Vec<i32>,
    /// Some shards are loading, or have not answered.
    pub is_incomplete: bool,
}

/// A group that can expire for lack of memory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IdleGroup {
    pub since: TimestampMs,
    pub bytes: usize,
}

impl IdleGroup {
    /// The groups that are idle since this time or longer do not fit into `limit`. The latest group stays, whatever
    /// its size: its consumers may only be restarting.
    pub fn last_to_expire(mut groups: Vec<Self>, limit: usize) -> Option<TimestampMs> {
        groups.sort_unstable_by_key(|it| Reverse(it.since));
        let (latest, mut bytes) = (groups.first()?.since, 0);
        let first_over = groups.iter().find(|it| {
            bytes += it.bytes;
            bytes > limit && it.since < latest
        });
        first_over.map(|it| it.since)
    }
}

/// How a group reads, which decides what is normal for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readers {
    Consumers,
    /// Kafka Streams commits every 30 seconds by default, and Kafka Connect every minute.
    Framework,
    /// The group has never had members. Its consumers may assign their partitions themselves.
    Unmanaged,
    Share,
}

#[derive(Clone, Debug, PartialEq)]
pub struct GroupFacts {
    pub id: Arc<str>,
    pub state: GroupState,
    pub members: usize,
    pub readers: Readers,
    /// The group is older than this coordinator, which therefore does not know its past.
    pub is_inherited: bool,
    /// A static member is silent, and may come back within its session.
    pub is_restarting: bool,
    /// Those of the members of a consumer group, sorted. Only if the inquiry wants findings.
    pub clients: Vec<ClientName>,
    /// The existing topics with offsets or subscribers, sorted by name.
    pub topics: Vec<TopicPositions>,
    /// Only if the inquiry names the group.
    pub subscribed: Vec<StrBytes>,
    /// The problems of its members.
    pub findings: Vec<Finding>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TopicPositions {
    pub id: TopicId,
    pub name: Arc<str>,
    /// False if a lag is normal: the members read other topics now, or a link or a command keeps the offsets.
    pub is_wanted: bool,
    /// Sorted by partition.
    pub positions: Vec<Position>,
}

/// Adds those of these partitions that have no position yet.
pub fn add_uncommitted(
    topics: &mut Vec<TopicPositions>,
    id: TopicId,
    name: &Arc<str>,
    partitions: impl Iterator<Item = i32>,
) {
    let found = topics.binary_search_by(|it| it.name.cmp(name));
    let index = found.unwrap_or_else(|index| {
        let unread = TopicPositions {
            id,
            name: name.clone(),
            is_wanted: true,
            positions: Vec::new(),
        };
        topics.insert(index, unread);
        index
    });
    let positions = &mut topics[index].positions;
    let is_new = |number: &i32| {
        positions
            .binary_search_by_key(number, |it| it.partition)
            .is_err()
    };
    let new = Vec::from_iter(partitions.filter(is_new));
    positions.extend(new.into_iter().map(|partition| Position {
        partition,
        is_uncommitted: true,
        ..Position::default()
    }));
    positions.sort_by_key(|it| it.partition);
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub partition: i32,
    /// `None` until the share coordinator has answered, and without a commit.
    pub offset: Option<Offset>,
    /// Members subscribe to the partition, but have committed no offset for it.
    pub is_uncommitted: bool,
    /// Later records that a share group has completed.
    pub completed: i32,
    /// Of a share group with order by key or delivery times.
    pub queue: Option<Box<QueueSummary>>,
    /// `None` unless a share coordinator has the state of the partition.
    pub share: Option<Box<SharePosition>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SharePosition {
    /// It is below `offset` while earlier records are scheduled.
    pub start_offset: Offset,
    pub unaccepted: Vec<Unaccepted>,
}
