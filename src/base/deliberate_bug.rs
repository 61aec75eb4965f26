//! Deliberate bugs, which the simulations must find. Only tests can switch them on.

/// A bug that would lose or hide committed records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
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
    /// The answer of one voter extends the lease of the quorum's leader.
    LeaseWithoutMajority,
}

#[cfg(test)]
thread_local! {
    static SWITCHED_ON: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Switches a bug on for this thread.
#[cfg(test)]
pub fn switch_on(bug: Option<Bug>) {
    SWITCHED_ON.set(bug);
}

#[cfg(test)]
pub fn has_bug(bug: Bug) -> bool {
    SWITCHED_ON.get() == Some(bug)
}

#[cfg(not(test))]
#[inline(always)]
pub const fn has_bug(_: Bug) -> bool {
    false
}
