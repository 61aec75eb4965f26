//! What a run does: its cluster, its workloads and its steps. A plan is printed and read as JSON.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    /// For all other choices: the order of threads, delays, and the writes that a power failure loses.
    pub seed: u64,
    /// At the start. [`Step::Join`] adds one.
    pub nodes: usize,
    /// Of the topics of the workloads.
    pub replicas: usize,
    pub flush: Flush,
    /// Without a journal, nodes sync their segments before they acknowledge.
    pub has_journal: bool,
    /// The first node was started alone, so its configuration names no other node.
    pub first_was_alone: bool,
    /// Bytes between nodes are delayed, and the windows of replication are so small that they fill.
    #[serde(default)]
    pub has_slow_links: bool,
    /// A second cluster, whose link copies this one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<LinkTarget>,
    /// In addition to idempotent producers and a consumer, which always run.
    pub workloads: Vec<Workload>,
    pub steps: Vec<Step>,
}

/// It has a replica of each partition on every node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkTarget {
    pub nodes: usize,
    pub flush: Flush,
}

impl Plan {
    /// The plan of the second cluster.
    pub fn of_target(&self) -> Option<Self> {
        self.link.map(|LinkTarget { nodes, flush }| Self {
            nodes,
            replicas: nodes,
            flush,
            ..self.clone()
        })
    }

    /// An interval of upkeep in milliseconds, such as that of uploads. A long run has longer ones, because it
    /// would otherwise have thousands of files.
    pub fn interval(&self, shortest_ms: u64) -> u64 {
        shortest_ms * (1 + self.lingering_seconds() / 15).min(12)
    }

    /// Whether a run takes little processor time.
    pub fn is_cheap(&self) -> bool {
        self.nodes <= 3 && self.lingering_seconds() == 0
    }

    fn lingering_seconds(&self) -> u64 {
        let seconds = self.steps.iter().map(|step| match step {
            Step::Linger(seconds) => *seconds,
            _ => 0,
        });
        seconds.sum()
    }

    pub fn min_in_sync(&self) -> usize {
        self.replicas.div_ceil(2)
    }

    /// The number of replicas of a partition that is not moving.
    pub fn replicas_of(&self, is_internal: bool) -> usize {
        if is_internal {
            self.nodes.min(3)
        } else {
            self.replicas
        }
    }

    /// The number of log directories of each node.
    pub fn log_dirs(&self) -> usize {
        let needs_two = |step: &Step| matches!(step, Step::FailLogDir(..) | Step::WipeLogDir(_));
        1 + usize::from(self.has(Workload::DiskMoves) || self.steps.iter().any(needs_two))
    }

    /// A roll flushes the old segment, which would hide that a moved replica was never flushed.
    pub fn rolls_segments(&self) -> bool {
        !self.has_long_segments() && !self.steps.contains(&Step::AwaitMoves)
    }

    pub fn moves_replicas(&self) -> bool {
        use Operation::{Empty, Rebalance, Remove};
        self.steps.iter().any(|step| match step {
            Step::Reassign | Step::Replicate | Step::Crowd(_) | Step::Relocate(_) | Step::Join => {
                true
            }
            Step::Begin(operation, _) => matches!(operation, Empty | Rebalance | Remove),
            _ => false,
        })
    }

    pub fn has_long_segments(&self) -> bool {
        (self.steps.iter()).any(|step| matches!(step, Step::Lengthen(_)))
    }

    /// Whether nodes know each other by host names.
    pub fn has_names(&self) -> bool {
        let needs_names =
            |step: &Step| matches!(step, Step::ChangeAddress(_) | Step::SlowLookUps(_));
        self.steps.iter().any(needs_names)
    }

    pub fn has_large_batches(&self) -> bool {
        (self.steps.iter()).any(|step| matches!(step, Step::LoseLargePackets(_)))
    }

    /// Whether new nodes get their share of the replicas automatically.
    pub fn balances(&self) -> bool {
        let adds_node =
            |step: &Step| matches!(step, Step::Join | Step::Begin(Operation::Remove, _));
        self.steps.iter().any(adds_node)
    }

    pub fn has(&self, workload: Workload) -> bool {
        self.workloads.contains(&workload)
    }

    pub fn has_bucket(&self) -> bool {
        self.has(Workload::Backup) || self.has(Workload::Tiering)
    }

    pub fn has_mistakes(&self) -> bool {
        self.steps.iter().any(|it| matches!(it, Step::Mistake(..)))
    }

    pub fn has_right_clocks(&self) -> bool {
        !self.steps.iter().any(|it| matches!(it, Step::SetClock(..)))
    }

    pub fn has_gaps(&self) -> bool {
        self.has(Workload::ForeignSource) && self.has(Workload::Compaction)
    }

    /// Only without them do the counts of jobs add up at every moment. Their topic has the default of three
    /// replicas, and no link mirrors it.
    pub fn has_dead_letters(&self) -> bool {
        self.seed % 2 == 1 && self.replicas == 3 && self.link.is_none()
    }

    /// The topics that the clients write to.
    pub fn topics(&self) -> Vec<Topic> {
        let of_workload = |workload: &Workload| match workload {
            Workload::Transactions => Some(Topic::Ledger),
            Workload::Compaction => Some(Topic::Compacted),
            Workload::Deletions => Some(Topic::Trimmed),
            Workload::ShareGroup => Some(Topic::Queue),
            Workload::Application => Some(Topic::Output),
            Workload::ForwardedWrites => Some(Topic::Forwarded),
            Workload::QuickWrites => Some(Topic::Quick),
            _ => None,
        };
        let recreates = self.steps.contains(&Step::Link(LinkStep::RecreateTopic));
        let others = self.workloads.iter().filter_map(of_workload);
        let others = others.chain(recreates.then_some(Topic::Recreated));
        std::iter::once(Topic::Plain).chain(others).collect()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Flush {
    Auto,
    OnAck,
    Background,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Workload {
    /// Both versions of the protocol, with offsets.
    Transactions,
    Compaction,
    /// DeleteRecords.
    Deletions,
    Group,
    ShareGroup,
    /// The share group has a second worker and order by key, and some of its records are scheduled.
    Jobs,
    /// Changes of the configuration of a topic.
    Settings,
    /// Each node has a rack of its own, and consumers read from the replica in theirs.
    FollowerReads,
    /// Each node has two log directories, and replicas move between them all the time.
    DiskMoves,
    /// One of the transactional producers hardly pauses. Only fixed plans have it.
    Bursts,
    /// The producer with version 1 of the protocol nearly always has an open transaction on all its
    /// partitions, and keeps its epoch through most failures. A late marker would end such a transaction.
    LongTransactions,
    /// Reads one topic, writes another, and then commits its offset. Only plans with a link have it.
    Application,
    /// A producer writes to the link's target from the start, and continues through a promotion.
    ForwardedWrites,
    /// All topics are uploaded several times a second.
    Backup,
    /// The same, and uploaded records soon leave the disks, unless they are compacted.
    Tiering,
    /// A producer with `acks=1` hardly pauses. Only a failure excuses a loss of its records.
    QuickWrites,
    /// Some produce requests are so large that they arrive in pieces, and the nodes have memory for only a few.
    LargeRequests,
    /// The source of a link compresses batches again, and leaves gaps, also at the end of a compacted partition.
    ForeignSource,
    /// The nodes have an audit log. Only kills and power failures keep all its promises.
    Audit,
}

impl Workload {
    pub const ALL: [Self; 8] = [
        Self::Transactions,
        Self::Compaction,
        Self::Deletions,
        Self::Group,
        Self::ShareGroup,
        Self::Settings,
        Self::FollowerReads,
        Self::DiskMoves,
    ];
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Topic {
    Plain,
    Ledger,
    Compacted,
    Trimmed,
    Queue,
    Output,
    Forwarded,
    Recreated,
    Quick,
    Offsets,
    TransactionState,
}

impl Topic {
    pub fn name(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Ledger => "ledger",
            Self::Compacted => "compacted",
            Self::Trimmed => "trimmed",
            Self::Queue => "queue",
            Self::Output => "output",
            Self::Forwarded => "forwarded",
            Self::Recreated => "recreated",
            Self::Quick => "quick",
            Self::Offsets => "__consumer_offsets",
            Self::TransactionState => "__transaction_state",
        }
    }

    pub fn partitions(self) -> impl Iterator<Item = Partition> {
        let count = match self {
            Self::Plain | Self::Ledger => 2,
            _ => 1,
        };
        (0..count).map(move |index| Partition(self, index))
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition(pub Topic, pub i32);

impl std::fmt::Display for Partition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}-{}", self.0.name(), self.1)
    }
}

/// A machine, counted from the one that the last [`Step::Aim`] has chosen.
pub type Nth = usize;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Target {
    /// The machine of the node with this id.
    Node(i32),
    Controller,
    /// The leader of the first partition.
    Leader(Topic),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Hang {
    /// Writes reach the page cache, but syncs do not return.
    Syncs,
    /// The same, except for the metadata log, as if it were on another disk.
    RecordSyncs,
    /// No change returns, as on a frozen file system.
    Changes,
}

/// Some of the connections between a node and the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Connections {
    All,
    /// Those that the node has opened.
    Outgoing,
    Incoming,
    /// Chosen at random.
    Half,
    /// Those for transaction markers. Heartbeats and records pass, so no leader changes.
    Markers,
}

/// How the store treats the requests of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outage {
    Down,
    Slow,
    Hung,
    /// Some changes take effect, but fail for the node.
    Unanswered,
    /// Some changes fail for the node, and take effect at the next [`Step::Heal`].
    Late,
}

/// What happens to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Harm {
    Missing,
    Flipped,
    Short,
}

/// A command of the operator.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Rebalance,
    Drain,
    FiveVoters,
    AddVoter,
    RemoveVoter,
    /// Moves all replicas away from a node that stays.
    Empty,
    /// `Heal` completes the removal, and lets an empty machine join with the same id.
    Remove,
}

/// A deletion that goes to the trash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Mistake {
    Delete,
    /// Deletes all records.
    Trim,
}

/// A step that needs a stopped node kills it first. A step that does not apply has no effect, for
/// example the start of a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Chooses machine 0 of the following steps.
    Aim(Target),
    /// Lets the clients work for some milliseconds.
    Wait(u64),
    /// The same for some seconds, in which they work slowly.
    Linger(u64),
    /// A wait in milliseconds that grows with the [intervals of upkeep](Plan::interval).
    AwaitUpkeep(u64),
    /// All clocks move forward at once, also the monotonic ones.
    SkipDays(u32),
    /// A group commits the first offset of a partition, and never reads it.
    FallBehind,
    /// Sets a retention of a week, after which older records must be deleted.
    Expire,
    /// Every client must complete a round of its work.
    Serve,
    /// A producer must stall. Waits until the judge can tell whether the status reports that.
    Stall,
    /// Ends as soon as `Serve` for the producers or `Stall` would.
    ServeOrStall,
    /// Ends all faults and starts all nodes. All replicas must get in sync, and every client must
    /// be served. Then the page caches are written back.
    Heal,
    /// All systems write their page caches back, as they do every few seconds.
    WriteBack,
    /// Does not wait until the node serves clients.
    Start(Nth),
    /// An orderly stop.
    Stop(Nth),
    /// Only begins an orderly stop.
    Terminate(Nth),
    Kill(Nth),
    Pause(Nth),
    Resume(Nth),
    PowerOff(Nth),
    /// The disk loses its page cache, but the machine keeps its boot id.
    Remount(Nth),
    /// The disk does not take the unsynced data, but the page cache keeps it.
    FailWriteBack(Nth),
    /// The machine never returns. `Heal` starts an empty one at another address.
    Lose(Nth),
    Wipe(Nth),
    /// Leaves this number of bytes free.
    Fill(Nth, u64),
    Hang(Nth, Hang),
    /// Syncs of records take much longer, so that a power failure can interrupt them.
    SlowDown(Nth),
    /// All changes in one of two log directories fail. The first one has the metadata. `Heal` repairs
    /// the directory, and restarts the node.
    FailLogDir(Nth, usize),
    /// Replaces the second log directory with an empty one.
    WipeLogDir(Nth),
    /// Changes a byte of a segment, also while the node runs.
    Damage(Nth, Topic),
    /// Appends so many batches that a recovery does not read the beginning of the segment.
    Lengthen(Topic),
    /// Fills a sector of a segment with zeros, also while the node runs.
    ZeroSector(Nth, Topic),
    /// Cuts off the second half of a segment.
    Shorten(Nth, Topic),
    DeleteDirectory(Nth, Topic),
    /// Takes a snapshot of the disk, without its page cache.
    Snapshot(Nth),
    /// Puts the snapshot back.
    RollBack(Nth),
    /// Starts a second node on the snapshot, at another address.
    StartCopy(Nth),
    /// Waits for some seconds, in which no copy may begin to serve clients.
    WatchCopies,
    /// Sets the error of the wall clock, in days.
    SetClock(Nth, i64),
    /// From its next start on, the node has a retention of one millisecond in its configuration.
    Misconfigure(Nth),
    /// Blocks the connections that the first node opens to the second one.
    Cut(Nth, Nth),
    /// Cuts all links of a node. Clients still reach it.
    Isolate(Nth),
    /// Blocks the connections that nodes and clients open to a node. Its own connections work.
    ClosePort(Nth),
    /// Ends all cuts, and opens all ports.
    Reconnect,
    /// Blocks the transaction markers that the node sends or gets, also on new connections.
    CutMarkers(Nth),
    /// Existing connections stay open, but never deliver anything again, even after `Heal`. New ones work.
    Silence(Nth, Connections),
    /// The same, until `Release`.
    Hold(Nth, Connections),
    /// Delivers the held bytes, even if their sender has closed the connection.
    Release,
    /// Kills the node, and gives its name another IP address. Its connections stay open and silent.
    ChangeAddress(Nth),
    /// Each look-up of a name takes the node longer than a connection may take.
    SlowLookUps(Nth),
    /// A connection with another node stops at its first large packet, as with a wrong MTU.
    LoseLargePackets(Nth),
    /// Makes the node the leader of all partitions that it has a replica of.
    Lead(Nth),
    /// Starts to move one replica of each partition, or changes their order if all nodes have one.
    Reassign,
    /// Starts to give every partition a replica on each node.
    Replicate,
    /// Starts to move all replicas to this node and the next ones, with this one first.
    Crowd(Nth),
    /// Starts to move the replicas to nodes that have none of their partition, as far as there are such
    /// nodes. This node is the first choice.
    Relocate(Nth),
    /// Adds a node, and waits until it serves clients.
    Join,
    /// Waits until replicas have moved and none is moving. Gives up soon, because another fault may
    /// hold up the moves.
    AwaitMoves,
    /// Begins a command about a node. `Heal` kills it, and completes or undoes it.
    Begin(Operation, Nth),
    /// `Heal` undoes it. No client needs to be served until then.
    Mistake(Mistake, Topic),
    /// Begins to restore the topics of all mistakes.
    BeginUndo,
    Link(LinkStep),
    DisturbStore(Nth, Outage),
    /// Like [`Step::Serve`], for the clients that read no tiered topic.
    ServeWithoutStore,
    /// Some objects of the first partition. `Heal` brings them back.
    HarmObjects(Topic, Harm),
    /// From its next start until `Heal`, the node has the URL of an empty bucket.
    Misdirect(Nth),
    /// Starts the backup as a new cluster beside this one, and reads it.
    Rehearse,
    /// All machines are lost, and new ones get the cluster from its backup.
    Restore,
}

impl Step {
    /// Whether the step is ordinary maintenance, or only waits. A stop is that only if all other nodes are in sync.
    pub fn is_planned(self) -> bool {
        use Step::*;
        matches!(self, Aim(_) | Wait(_) | Linger(_) | AwaitUpkeep(_) | Serve | Heal | WriteBack)
            || matches!(self, Start(_) | Resume(_) | Stop(_) | Join | Begin(..) | Lead(_))
            || matches!(self, Reassign | Replicate | Crowd(_) | Relocate(_) | AwaitMoves)
            || matches!(self, Mistake(..) | BeginUndo)
// A slow disk is no failure.
            || matches!(self, SlowDown(_))
    }
}

/// A cluster, by its role at the start of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Side {
    #[default]
    Source,
    Target,
}

/// A step of a plan with a link. A plan has at most one promotion.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkStep {
    /// Chooses the cluster of the following steps. They begin with the source.
    Visit(Side),
    /// Blocks the connections of the link. [`Step::Heal`] does not end this.
    CutLink,
    /// Blocks only its fetches, so that it still reads the offsets of groups.
    HoldFetches,
    MendLink,
    /// Its existing connections never deliver anything again. New ones work.
    SilenceLink,
    /// Each mirror must get the records that the source has now, or stop.
    CatchUp,
    /// A group waits until it can move, and then commits in the cluster of the mirrors.
    MoveGroup,
    /// Deletes [`Topic::Recreated`] at the source, and creates it again.
    RecreateTopic,
    /// Stops the clients of the source, and begins the promotion.
    BeginPromotion,
    /// Completes a promotion, and starts new clients in the target. Forces it for stopped topics.
    Promote,
    /// The source is lost. Forces the promotion, and starts new clients in the target.
    ForcePromotion,
    /// After a promotion, the first cluster adopts its topics as mirrors of the second one.
    Adopt,
}
