//! What this broker copies from one leader as a follower: where each partition continues, and what to
//! do with each part that the leader sends in the [`stream`]. Pure.
//!
//! Invariants:
//! - only partitions whose position or permit has changed are named to the leader, so the work follows the
//!   traffic and not the number of partitions
//! - a partition has one piece of [`Work`] at a time, and its position is not named until that has
//!   ended. Other partitions are copied in the meantime
//! - after a failure, a partition pauses, and the leader does not read it until it is named again

mod fetchers;
mod obstacles;
mod perform;
mod position;
mod results;
mod stream;
#[cfg(test)]
mod tests;
mod throttling;

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

pub use self::fetchers::{Fetchers, SharedFetcher};
pub use self::obstacles::Hindered;
pub use self::perform::{Performed, perform};
use self::stream::Stream;
use super::partition::{FetchPosition, FetchedRecords};
use super::throttle::{Lines, Marks, Permit};
use klamm_base::hash::HashMap;
use klamm_base::ids::{BrokerId, LeaderEpoch, Offset, TopicId, TopicPartition};
use klamm_base::time::Mono;
use klamm_protocol::replication::Number;
use klamm_storage::leader_epochs::EpochEnd;

/// Identifies a fetcher, and with it a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FetcherKey {
    pub leader: BrokerId,
    /// The partitions are confirmed only after a flush.
    pub is_durable: bool,
    /// The number among `num.replica.fetchers`.
    pub number: u8,
}

/// A partition of a topic.
pub type PartitionId = (TopicId, i32);

/// The settings of a stream that are the same for all partitions.
#[derive(Clone, Copy, Debug)]
pub struct FetchOptions {
    /// The epoch of this broker.
    pub replica_epoch: i64,
    pub max_wait: Duration,
    /// `replica.fetch.response.max.bytes`
    pub max_bytes: i32,
    /// `replica.fetch.max.bytes`
    pub partition_max_bytes: i32,
    /// Longest pause after failures.
    pub max_pause: Duration,
}

/// What to do with a part that the leader has sent.
#[derive(Clone, Debug)]
pub struct Work {
    pub partition: PartitionId,
    pub leader_epoch: LeaderEpoch,
    /// The step applies only to a log that ends here.
    pub offset: Offset,
    pub step: Step,
    /// Further records to append, each with its offset.
    pub later: Vec<(Offset, FetchedRecords)>,
    /// The replica is outside of the ISR. Its backlog must not delay the other partitions.
    pub is_joining: bool,
}

impl Work {
    /// Bytes of records to write. A truncation waits for the disk, so it counts as a long write.
    pub fn bytes(&self) -> usize {
        let of_append = |fetched: &FetchedRecords| match fetched.purged_to {
            None => fetched.records.len(),
            Some(_) => fetched.records.len().max(1 << 20),
        };
        let first = match &self.step {
            Step::Append(fetched) => of_append(fetched),
            Step::Truncate(_) | Step::RestartAt(..) => 1 << 20,
        };
        let later = self.later.iter().map(|(_, fetched)| of_append(fetched));
        first + later.sum::<usize>()
    }
}

#[derive(Clone, Debug)]
pub enum Step {
    Append(FetchedRecords),
    /// The logs diverge: the largest common epoch and its end at the leader.
    Truncate(EpochEnd),
    /// The leader no longer has the offset. The copy starts here, with the producers of uploaded records.
    RestartAt(Offset, Bytes),
}

/// What keeps a follower from copying a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Obstacle {
    Unreachable,
    /// The leader cannot read the next records, or sends invalid ones.
    DamagedLeader,
    /// See [`FollowError::LacksCommitted`](super::partition::FollowError::LacksCommitted).
    LeaderLacksRecords,
    NoRoom,
    SlowDisk,
    /// The log on this broker is missing or offline.
    UnusableLog,
    Other,
}

/// The failures of a partition since its last progress.
#[derive(Debug)]
struct Trouble {
    obstacle: Obstacle,
    reason: String,
    since: Mono,
    last: Mono,
}

#[derive(Debug)]
pub struct Fetcher {
    /// Boxed, because half of a table can be empty.
    followed: HashMap<PartitionId, Box<Followed>>,
    /// Partitions that may have to be named to the leader.
    changed: BTreeSet<PartitionId>,
    /// Partitions with unfinished [`Work`].
    busy: BTreeSet<PartitionId>,
    /// Partitions with records that they cannot confirm yet, and when their last flush ended.
    flushing: BTreeMap<PartitionId, Mono>,
    /// Partitions that pause, by the end of the pause.
    pauses: BTreeSet<(Mono, PartitionId)>,
    troubles: BTreeMap<PartitionId, Trouble>,
    /// Throttled partitions that wait for a permit.
    lines: Lines<PartitionId>,
    stream: Stream,
    /// Failures of connections in a row.
    failures: u32,
    failing_since: Option<Mono>,
    retry_at: Option<Mono>,
    /// Longest pause after failures.
    max_pause: Duration,
}

impl Default for Fetcher {
    fn default() -> Self {
        Self {
            followed: HashMap::default(),
            changed: BTreeSet::new(),
            busy: BTreeSet::new(),
            flushing: BTreeMap::new(),
            pauses: BTreeSet::new(),
            troubles: BTreeMap::new(),
            lines: Lines::default(),
            stream: Stream::default(),
            failures: 0,
            failing_since: None,
            retry_at: None,
            max_pause: Duration::from_secs(1),
        }
    }
}

#[derive(Debug)]
struct Followed {
    name: TopicPartition,
    leader_epoch: LeaderEpoch,
    state: State,
    /// The position that the leader knows.
    named: Option<Named>,
    /// Its number in the stream.
    number: Option<Number>,
    failures: u32,
    /// The leader's high watermark, as far as known.
    high_watermark: Offset,
    /// The offset that was named last.
    offset: Offset,
    /// When its last [`Work`] began.
    busy_since: Mono,
    /// The bytes of that work.
    busy_bytes: usize,
    /// Empty while the replica is in sync.
    marks: Marks,
    permit: Option<Box<Permit>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Fetching,
    /// Its [`Work`] is being applied.
    Busy,
    /// Retries after a failure.
    Pausing(Mono),
    /// Waits for a new leader epoch: this replica cannot follow in the current one.
    Stopped,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Named {
    /// Without [`FetchPosition::read_to`] and the log end, which alone are not worth a message.
    position: FetchPosition,
    max_bytes: i32,
}

impl Named {
    fn new(at: FetchPosition, max_bytes: i32) -> Self {
        let position = FetchPosition {
            read_to: None,
            log_end: at.offset,
            ..at
        };
        Self {
            position,
            max_bytes,
        }
    }
}

impl Fetcher {
    /// Whether no partition is followed.
    pub fn is_empty(&self) -> bool {
        self.followed.is_empty()
    }

    pub fn len(&self) -> usize {
        self.followed.len()
    }

    /// Committed records that the partition furthest behind had not copied at its last confirmation.
    pub fn max_lag(&self) -> i64 {
        let lag = |followed: &Followed| {
            let copied = followed.named?.position.offset;
            Some(followed.high_watermark - copied)
        };
        let lags = self.followed.values().filter_map(|it| lag(it));
        lags.max().unwrap_or(0).max(0)
    }

    /// Follows a partition, or continues in a new leader epoch. Returns whether anything changed.
    pub fn follow(
        &mut self,
        id: PartitionId,
        name: &TopicPartition,
        leader_epoch: LeaderEpoch,
    ) -> bool {
        let followed = match self.followed.entry(id) {
            Entry::Vacant(place) => place.insert(Box::new(Followed {
                name: name.clone(),
                leader_epoch,
                state: State::Fetching,
                named: None,
                number: None,
                failures: 0,
                high_watermark: 0,
                offset: 0,
                busy_since: Mono::ZERO,
                busy_bytes: 0,
                marks: Marks::default(),
                permit: None,
            })),
            Entry::Occupied(known) => {
                let known = known.into_mut();
                // What stopped a partition may be over, for example a full disk.
                if known.leader_epoch == leader_epoch && known.state != State::Stopped {
                    return false;
                }
                known
            }
        };
        if let State::Pausing(until) = followed.state {
            self.pauses.remove(&(until, id));
        }
        self.busy.remove(&id);
        // Such a replica stays stopped in a new epoch, and only the first failure knows why.
        let is_lasting = |it: &Trouble| it.obstacle == Obstacle::LeaderLacksRecords;
        if !self.troubles.get(&id).is_some_and(is_lasting) {
            self.troubles.remove(&id);
        }
        followed.leader_epoch = leader_epoch;
        followed.state = State::Fetching;
        followed.named = None;
        followed.failures = 0;
        self.changed.insert(id);
        true
    }

    /// Tells the leader about a log start offset that has changed without a message of the leader.
    pub fn report_start(&mut self, id: PartitionId) {
        if self.followed.contains_key(&id) {
            self.changed.insert(id);
        }
    }

    /// Takes a partition from [`Flushes`](crate::flushes::Flushes).
    pub fn flushed(&mut self, id: PartitionId) {
        if self.flushing.remove(&id).is_some() {
            self.changed.insert(id);
        }
    }

    /// No longer follows a partition. Returns whether it did.
    pub fn forget(&mut self, id: PartitionId) -> bool {
        let Some(mut followed) = self.followed.remove(&id) else {
            return false;
        };
        if let State::Pausing(until) = followed.state {
            self.pauses.remove(&(until, id));
        }
        self.stream.end(&mut followed.number);
        self.changed.remove(&id);
        self.lines.leave(id);
        self.busy.remove(&id);
        self.flushing.remove(&id);
        self.troubles.remove(&id);
        true
    }
}
