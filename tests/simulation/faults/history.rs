//! What happened in a run, as the clients and the operator saw it. Nothing here comes from inside a
//! node.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use super::plan::{Partition, Plan, Topic};
use klamm_base::ids::{BrokerId, Offset};
use klamm_base::random::Random;

/// Since the start of the run.
pub type Time = Duration;
/// Like [`Time`], but without the days that the clocks have skipped.
pub type CountedTime = Duration;
/// The position of a record in [`History::writes`]. Each record has it in a header.
pub type RecordId = usize;

pub const DAY: Duration = Duration::from_hours(24);
/// The default retention of records and transactional ids.
pub const WEEK: Duration = Duration::from_hours(7 * 24);

/// The longest time until the followers of a healthy cluster have a record.
const COPY_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Debug, Default)]
pub struct History {
    pub writes: Vec<Write>,
    pub transactions: Vec<Transaction>,
    pub updates: Vec<Update>,
    pub lookups: Vec<Lookup>,
    /// Where a consumer at `read_committed` first got a record during the run, and when.
    pub consumed: BTreeMap<RecordId, (Offset, Time)>,
    /// The fetches of these consumers that moved their positions forward.
    pub fetches: Vec<Fetch>,
    /// The number of records that consumers got from followers.
    pub read_from_followers: usize,
    /// The records that the share group got.
    pub delivered: BTreeSet<RecordId>,
    /// To share groups, in the order of their times.
    pub deliveries: Vec<Delivery>,
    /// The skips of the operator that the leader has not refused.
    pub skips: Vec<Skip>,
    pub accounts: Vec<Account>,
    /// The offsets of the jobs that have a dead letter at the end of the run.
    pub dead_letters: BTreeSet<Offset>,
    /// In the order of their times.
    pub events: Vec<(Time, Event)>,
    /// From each failure until the cluster had healed, if it has.
    pub failures: Vec<Span>,
    /// From each deletion by mistake until it was undone, if it was.
    pub mistakes: Vec<Span>,
    /// When the clients had stopped and all transactions had ended.
    pub finished: Time,
    /// The end of the last days that the clocks have skipped.
    pub skipped_to: Time,
    /// The first commit of the slow group that was acknowledged.
    pub fell_behind: Option<Span>,
    pub readings: Vec<Reading>,
    /// The acknowledged records of the application, each with the offset of its input.
    pub outputs: Vec<(Offset, RecordId)>,
    /// Where the first batch of a new producer was rejected because of its id.
    pub rejected_producers: Vec<Partition>,
    /// Since when no node has the first [`Topic::Recreated`].
    pub recreated: Option<Time>,
    /// The mirrors of this cluster's partitions that were seen stopped: when first, and why.
    pub stops: BTreeMap<Partition, (Time, String)>,
    /// In the order of their times.
    pub uploads: Vec<Upload>,
    pub rehearsals: Vec<Rehearsal>,
    /// One for each [`Event::Restored`].
    pub restores: Vec<Restore>,
    pub restore_points: Vec<RestorePoint>,
    pub undone_deletions: Vec<UndoneDeletion>,
    /// The records in any object at the end of the run, if the bucket was read.
    pub in_bucket: Option<BTreeSet<RecordId>>,
    /// Of the producer of each partition, and of each transactional producer.
    pub rounds: Vec<Rounds>,
    /// Only from times at which one of these producers made no progress.
    pub statuses: Vec<Status>,
}

impl History {
    /// Whether a topic or its records may have been in the trash at some time between these two.
    pub fn has_mistake_in(&self, from: Time, to: Time) -> bool {
        self.mistakes
            .iter()
            .any(|it| it.from <= to && it.until.is_none_or(|until| until >= from))
    }

    /// Whether skipped days have made something from that time older than `limit`.
    pub fn is_older(&self, time: Time, limit: Duration) -> bool {
        time + limit <= self.skipped_to
    }

    /// Whether retention may delete the record at any moment, unless a group still needs it.
    pub fn has_expired(&self, id: RecordId) -> bool {
        let write = &self.writes[id];
        write.partition.0 != Topic::Compacted && self.is_older(write.span.from, WEEK)
    }

    /// Whether a failure may have come before the followers had copied a record that was acknowledged at this time.
    pub fn has_failure_near(&self, acknowledged: Time) -> bool {
        self.failures.iter().any(|failure| {
            failure.from <= acknowledged + COPY_TIME
                && failure.until.is_none_or(|healed| acknowledged <= healed)
        })
    }

    pub fn awaits_delivery(&self, offset: Offset, id: RecordId) -> bool {
        !self.delivered.contains(&id) && !self.has_expired(id) && self.skips_of(offset).count() == 0
    }

    pub fn skips_of(&self, offset: Offset) -> impl Iterator<Item = &Skip> {
        self.skips.iter().filter(move |it| it.offset == offset)
    }

    pub fn events_before(&self, end: Time) -> &[(Time, Event)] {
        &self.events[..self.events.partition_point(|(time, _)| *time < end)]
    }
}

/// What a record of the queue waits for, in a plan with jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Job {
    Key(u64),
    /// From the time of its write. It may be negative.
    DelayMs(i64),
}

impl Job {
    pub fn of(id: RecordId) -> Self {
        let mut random = Random(id as u64);
        if random.chance(2) {
            Self::Key(random.below(5))
        } else {
            Self::DelayMs(random.pick(&[-20, 0, 300, 1000, 3000, 6000]))
        }
    }
}

#[derive(Clone, Debug)]
pub struct Delivery {
    pub group: &'static str,
    pub id: RecordId,
    pub offset: Offset,
    /// When the fetch was sent.
    pub asked: Time,
    pub received: Time,
    /// `None` unless the worker has sent an acceptance or a rejection.
    pub ended: Option<Span>,
    pub is_rejected: bool,
}

#[derive(Clone, Copy, Debug)]
pub struct Skip {
    pub offset: Offset,
    pub span: Span,
}

/// What the share group has done with its jobs, as its coordinator tells.
#[derive(Clone, Copy, Debug)]
pub struct Account {
    pub asked: Time,
    pub answered: Time,
    /// The jobs that were written, without the pending ones.
    pub ended: i64,
    /// Those that have ended without being accepted.
    pub counted: i64,
}

/// The attempts of a producer to write a batch, or a whole transaction.
#[derive(Clone, Debug)]
pub struct Rounds {
    pub producer: String,
    pub started: CountedTime,
    pub all: Vec<Round>,
}

#[derive(Clone, Copy, Debug)]
pub struct Round {
    pub begun: CountedTime,
    pub ended: CountedTime,
    pub has_succeeded: bool,
}

impl Rounds {
    pub fn new(producer: &str, started: CountedTime) -> Self {
        Self {
            producer: producer.to_owned(),
            started,
            all: Vec::new(),
        }
    }

    pub fn last_progress(&self, until: CountedTime) -> CountedTime {
        let mut rounds = self.all.iter();
        let last = rounds.rfind(|it| it.has_succeeded && it.ended <= until);
        last.map_or(self.started, |it| it.ended)
    }

    pub fn has_succeeded_since(&self, time: CountedTime) -> bool {
        self.all
            .iter()
            .any(|it| it.has_succeeded && it.begun > time)
    }
}

/// A result of `klamm cluster status`.
#[derive(Clone, Debug)]
pub struct Status {
    pub asked: CountedTime,
    pub answered: CountedTime,
    pub summary: String,
}

impl Status {
    pub fn says_everything_works(&self) -> bool {
        ["everything works", "all partitions are available"]
            .iter()
            .any(|words| self.summary.contains(words))
    }
}

/// A leader has said that the records below `end` are uploaded.
#[derive(Clone, Debug)]
pub struct Upload {
    pub partition: Partition,
    pub end: Offset,
    pub asked: Time,
    pub answered: Time,
}

/// What a cluster had that was restored beside the original.
#[derive(Clone, Debug)]
pub struct Rehearsal {
    pub begun: Time,
    pub restore: Restore,
    pub readings: Vec<Reading>,
}

#[derive(Clone, Debug)]
pub struct Restore {
    pub time: Time,
    /// The restore says that it has all that was acknowledged before this time.
    pub complete: Time,
    /// Where the partitions ended in its restore point. Empty if the bucket had none.
    pub ends: BTreeMap<Partition, Offset>,
}

/// A partition whose topic was deleted and restored in a healthy cluster.
#[derive(Clone, Debug)]
pub struct UndoneDeletion {
    /// What was committed at the deletion, and in the transaction that was open then.
    pub acknowledged: Vec<(Offset, RecordId)>,
    /// What was committed in the topic that had its name meanwhile.
    pub appended: Vec<(Offset, RecordId)>,
    pub restored: Reading,
}

/// What a restore would have returned at some time of the run.
#[derive(Clone, Debug)]
pub struct RestorePoint {
    pub name: String,
    pub is_partial: bool,
    /// As in [`Restore`].
    pub complete: Time,
    /// When it arrived in the bucket.
    pub written: Time,
    /// What a consumer at `read_committed` gets of the topics that keep all records.
    pub committed: BTreeSet<RecordId>,
    /// Of groups, or -1. A restore lowers them to `input_end`.
    pub offsets: Vec<(Register, Offset)>,
    pub input_end: Offset,
}

/// A link, up to its promotion or the end of the run. The history of its target continues the lists of
/// records and transactions, so that their ids stay the same.
#[derive(Clone, Debug)]
pub struct LinkHistory {
    pub source_plan: Plan,
    pub source: History,
    pub ending: Ending,
    /// The promotion, or the last wait for the mirrors.
    pub span: Span,
    /// The mirrors are known to have had the records that the source had at this time.
    pub caught_up: Time,
    /// The topics whose promotion was forced.
    pub forced: BTreeSet<Topic>,
    /// The offsets of groups in the target, right after a forced promotion.
    pub offsets: Vec<(Register, Offset)>,
    /// The copied records of the trimmed topic that the target had deleted by then.
    pub deleted: std::ops::Range<Offset>,
    /// The topics that the source could not adopt later, and why.
    pub not_adopted: BTreeMap<Topic, String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ending {
    Mirroring,
    Promoted,
    SourceLost,
}

/// From the first request for a change until its acknowledgement, if there was one.
#[derive(Clone, Copy, Debug)]
pub struct Span {
    pub from: Time,
    pub until: Option<Time>,
}

impl Span {
    pub fn begun(from: Time) -> Self {
        Self { from, until: None }
    }
}

#[derive(Clone, Debug)]
pub struct Write {
    pub partition: Partition,
    /// Only for keys that are written more than once.
    pub key: Option<Key>,
    pub transaction: Option<usize>,
    pub span: Span,
    /// From the acknowledgement.
    pub offset: Option<Offset>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Key {
    Set(u64),
    Deleted(u64),
}

impl Key {
    pub fn number(self) -> u64 {
        match self {
            Self::Set(number) | Self::Deleted(number) => number,
        }
    }
}

#[derive(Clone, Debug)]
pub struct Transaction {
    /// Ends when the markers are known to be written, which is after the acknowledgement.
    pub span: Span,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The producer has not asked to commit.
    Aborted,
    /// The producer has asked to commit, and got no acknowledgement.
    Unknown,
    Committed(Time),
    /// It was copied from a cluster that may have lost its outcome.
    Uncertain,
}

#[derive(Clone, Debug)]
pub struct Fetch {
    pub partition: Partition,
    pub asked: Time,
    /// From the consumer's position before the fetch to its position afterwards.
    pub offsets: Range<Offset>,
    /// From the response.
    pub high_watermark: Offset,
    pub records: Vec<(Offset, RecordId)>,
}

/// A number in the cluster that a single client raises.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Register {
    CommittedOffset,
    /// Of the producer with this version of the transaction protocol.
    TransactionalOffset(u8),
    /// Of the application's input.
    ProcessedOffset,
    /// Of the group that has moved to the mirrors.
    MovedOffset,
    LogStartOffset,
    Setting,
}

#[derive(Clone, Debug)]
pub struct Update {
    pub register: Register,
    pub value: i64,
    pub span: Span,
    pub transaction: Option<usize>,
}

#[derive(Clone, Debug)]
pub struct Lookup {
    pub register: Register,
    pub asked: Time,
    pub value: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// A machine, by the id of its node, may have lost data.
    Harm(BrokerId, Loss),
    /// All replicas were in sync, and have written back what they had then.
    Settled,
    /// All machines have written back their page caches. Earlier records are no longer among "the last
    /// seconds".
    WrittenBack,
    /// All machines were lost, and the cluster came back from its backup.
    Restored,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// What was only in the page cache.
    Unflushed,
    /// What was written after this time, or was only in the page cache then.
    Since(Time),
    Anything,
    /// As `Anything`, but the node may notice it at any later time.
    Unnoticed,
}

/// A whole partition at the end of the run, from one of its replicas.
#[derive(Clone, Debug)]
pub struct Reading {
    pub partition: Partition,
    pub node: BrokerId,
    pub start: Offset,
    pub end: Offset,
    pub uncommitted: Vec<(Offset, RecordId)>,
    pub committed: Vec<(Offset, RecordId)>,
}
