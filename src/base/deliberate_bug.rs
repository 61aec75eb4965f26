//! Deliberate bugs, which the simulations must find. Only tests switch them on, and release builds
//! do not contain them.

/// A bug that would lose or hide committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[cfg_attr(debug_assertions, derive(serde::Deserialize))]
pub enum Bug {
    /// Acknowledgements do not wait for the high watermark.
    EarlyAcknowledgement,
    /// The high watermark does not wait for followers that the leader has proposed for the ISR.
    IgnoredProposal,
    /// A fetch that diverges counts as progress.
    DivergingProgress,
    /// A new follower truncates its log to its high watermark.
    TruncationToHighWatermark,
    /// A follower joins the ISR below the offset at which the leader took over.
    EarlyIsrEntry,
    /// A broker that may have lost records stays eligible as a leader.
    UncleanReplicaInSync,
    /// A leader does not record where its epoch begins.
    UnknownEpochStart,
    /// A replica counts as complete although recovery has removed committed records.
    DamagedReplicaLeads,
    /// A response to a fetch is applied although the leader epoch has changed.
    UncheckedFollowerEpoch,
    /// The directory of a log is not synced after segments were removed.
    UnsyncedTruncation,
    /// A leader takes the ISR from a response to AlterPartition, although it has newer metadata.
    LateIsrResponse,
    /// A start that ended before it stored its broker epoch makes a complete replica unclean.
    UnstoredEpochIsUnclean,
    /// The answer of one voter extends the lease of the quorum's leader.
    LeaseWithoutMajority,
    /// The same boot id counts as proof that the page cache survived, so the journal is skipped.
    BootIdProvesCache,
    /// A missing or shortened log counts as complete after a clean stop.
    MissingLogIsComplete,
    /// An election without an eligible replica does not compare the logs.
    ElectionIgnoresLogs,
    /// The log with the latest epoch wins an election, although it lacks records of a proven replica.
    StaleLogWins,
    /// A follower that copies several transactions in one fetch writes a wrong transaction index.
    WrongTransactionIndex,
    /// Compaction removes tombstones and markers that an absent replica has not seen.
    CompactionIgnoresAbsentReplica,
    /// A follower does not store the log start offset before DeleteRecords is acknowledged.
    UnsyncedLogStart,
    /// The topics of the coordinators do not wait for the disk although the records do.
    UnflushedCoordinators,
    /// A share group keeps its position although the log has become shorter.
    ShareSkipsNewRecords,
    /// Each node applies its own defaults of topics.
    OwnTopicDefaults,
    /// A node whose clock is far from the others deletes by time.
    WrongClockDeletes,
    /// A controller whose disk hangs keeps the lead.
    HungControllerLeads,
    /// A leader with a full disk keeps its partitions.
    FullLeaderStays,
    /// A copy of a node's directory replaces the running node.
    CopyReplacesNode,
    /// The first node, with an empty disk, founds a second cluster.
    EmptyNodeFoundsCluster,
    /// Damaged records are not repaired from other replicas.
    DamageStays,
    /// A new replica joins the ISR before the records that it has copied are on its disk.
    UnsyncedNewReplica,
    /// A replica serves although the replay of its producers has stopped at a damaged batch.
    IncompleteProducerState,
    /// A controller that the other nodes cannot reach keeps the lead.
    UnreachableControllerLeads,
    /// A drained node passes its lead to a replica that is not in sync.
    DrainElectsAnyReplica,
    /// When a voter is lost, the running voters lose their votes instead, so no majority runs.
    VotersChangeWithoutMajority,
    /// A follower serves records above the high watermark.
    FollowerServesUncommitted,
    /// Records count as copied when the leader has sent them.
    SentCountsAsConfirmed,
    /// A follower confirms records before the flush that acknowledgements wait for.
    UnflushedConfirmation,
    /// A leader skips the records that do not fit into a part, and the follower does not notice.
    GapInStream,
    /// A link continues without comparing its last batch with the source's.
    UncomparedMirror,
    /// Copied batches keep the leader epochs of the source.
    SourceEpochKept,
    /// The search for hanging transactions aborts those of a link's source.
    MirrorTransactionAborted,
    /// Every cluster counts its producer ids from 0.
    SharedProducerIds,
    /// A link commits the offsets of groups before their records have arrived.
    OffsetsBeforeRecords,
    /// A mirror deletes records before the offsets of their groups have arrived.
    DeletionsBeforeOffsets,
    /// A link replaces an offset that a client has committed.
    ClientCommitReplaced,
    /// Records of a tiered topic leave the disks before their upload is committed.
    DeletionBeforeCommit,
    /// An upload goes beyond the last stable offset.
    UploadAboveStable,
    /// The index of an upload lacks aborted transactions.
    MissingAbortedTransaction,
    /// A replica that skips the uploaded records does not get their producers.
    FollowerWithoutProducers,
    /// A share group skips the records that are only in the bucket.
    ShareSkipsUploads,
    /// A leader deletes objects as garbage although the metadata has gone back.
    GarbageOfLaterUploads,
    /// A restore point is taken while transactions commit.
    CommitsNotHeld,
    /// A restore adds later uploads, with their commits, to its restore point.
    LaterCommitsKept,
    /// A leader deletes objects that only a restore point needs.
    GarbageOfRestorePoints,
    /// A leader writes a transaction marker that its sender has abandoned.
    LateMarker,
    /// A connection for markers stays in use although it gets no responses.
    DeadConnectionKept,
    /// The next record of a key is delivered before the completion of the last one is committed.
    KeyFreedEarly,
    /// The clock decides whether a record enters the schedule.
    ClockChoosesPath,
    /// A schedule releases records while it reads the log again.
    CursorMovesInRefill,
    /// A running leader gives up its lead before its successor has its records.
    EarlyLeadershipTransfer,
    /// A request reserves its memory in steps, and waits for more while it holds some.
    PartialReservation,
}

#[cfg(debug_assertions)]
thread_local! {
    static SWITCHED_ON: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

#[cfg(debug_assertions)]
static SWITCHED_ON_EVERYWHERE: std::sync::OnceLock<Bug> = std::sync::OnceLock::new();

/// Switches a bug on for all threads, for good. Only for a process that runs a single test.
#[cfg(debug_assertions)]
pub fn switch_on_everywhere(bug: Bug) {
    SWITCHED_ON_EVERYWHERE.get_or_init(|| bug);
}

/// Switches a bug on for this thread.
#[cfg(debug_assertions)]
pub fn switch_on(bug: Option<Bug>) {
    SWITCHED_ON.set(bug);
}

#[cfg(debug_assertions)]
pub fn has_bug(bug: Bug) -> bool {
    SWITCHED_ON.get() == Some(bug) || SWITCHED_ON_EVERYWHERE.get() == Some(&bug)
}

#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn has_bug(_: Bug) -> bool {
    false
}
