//! The kinds of faults, and which of them fit together.

use serde::Deserialize;

use crate::faults::plan::{Plan, Workload};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub enum Fault {
    Kill,
    KillAll,
    Pause,
    Stop,
    StopAll,
    RollingRestart,
    PowerOne,
    PowerTwo,
    PowerAll,
    /// One node or all fail again and again, mostly while they start.
    CrashLoop,
    /// One node or all fail during an orderly stop.
    InterruptedStop,
    /// One node after another is cut off, paused or killed, for about as long as a timeout.
    Flapping,
    Remount,
    FailedWriteBack,
    /// For longer than `delete.retention.ms`.
    Away,
    Lost,
    /// Two of three nodes are lost.
    MajorityLost,
    Wipe,
    Full,
    Hung,
    /// One of two log directories.
    FailedLogDir,
    WipedLogDir,
    Damage,
    /// In a long segment.
    ZeroedSector,
    Shortened,
    DeletedDirectory,
    RollBack,
    /// All nodes are restored from snapshots of different ages.
    RollBackAll,
    Copy,
    WrongClock,
    /// All clocks skip days, after which producers, offsets and records expire.
    Days,
    Misconfigured,
    Cut,
    Isolated,
    /// For incoming connections only.
    ClosedPort,
    /// Existing connections between nodes deliver nothing any more, and new ones work.
    SilentConnections,
    /// Bytes between nodes arrive after their sender has given up.
    LateBytes,
    /// A node returns at another IP address, with the same name.
    NewAddress,
    SlowLookUps,
    LostLargePackets,
    Reassignment,
    // Half of these operations meet a kill or a power failure.
    Rebalance,
    Drain,
    /// `klamm cluster remove --keep`, which is cancelled later.
    Emptying,
    VoterChange,
    // Most of these meet a failure right after their moves.
    /// All replicas move to other nodes.
    Relocation,
    /// A node joins, and gets its share automatically.
    Growth,
    /// `klamm cluster remove`, of a running or a lost node.
    Removal,
    /// For one node or all.
    StoreOutage,
    HarmedObjects,
    WrongUrl,
    /// The backup starts as a new cluster beside the original.
    Rehearsal,
    /// All nodes are lost, and the cluster is restored.
    Disaster,
}

use Fault::*;

impl Fault {
    pub const ALL: &[Self] = &[
        Kill,
        KillAll,
        Pause,
        Stop,
        StopAll,
        RollingRestart,
        PowerOne,
        PowerTwo,
        PowerAll,
        CrashLoop,
        InterruptedStop,
        Flapping,
        Remount,
        FailedWriteBack,
        Away,
        Lost,
        MajorityLost,
        Wipe,
        Full,
        Hung,
        FailedLogDir,
        WipedLogDir,
        Damage,
        ZeroedSector,
        Shortened,
        DeletedDirectory,
        RollBack,
        RollBackAll,
        Copy,
        WrongClock,
        Days,
        Misconfigured,
        Cut,
        Isolated,
        ClosedPort,
        SilentConnections,
        LateBytes,
        NewAddress,
        SlowLookUps,
        LostLargePackets,
        Reassignment,
        Rebalance,
        Drain,
        Emptying,
        VoterChange,
        Relocation,
        Growth,
        Removal,
        StoreOutage,
        HarmedObjects,
        WrongUrl,
        Rehearsal,
        Disaster,
    ];

    pub(super) fn fits(self, plan: &Plan) -> bool {
        match self {
            Kill | Pause | Stop | PowerAll | Remount | FailedWriteBack => true,
            Full | Hung | FailedLogDir | RollBack | CrashLoop | InterruptedStop => true,
            // The last copy of a damaged record stays unreadable.
            Damage | ZeroedSector => plan.replicas == 3,
            Shortened => plan.replicas > 1,
            // A log that was moving to the lost directory would wait for a decision of the operator.
            WipedLogDir => plan.nodes > 1 && !plan.has(Workload::DiskMoves),
            Relocation => plan.replicas < plan.nodes,
            MajorityLost => plan.nodes == 3,
            Emptying | VoterChange => plan.nodes >= 5,
            // The judge of links knows nothing of retention.
            Days => plan.link.is_none(),
            StoreOutage | HarmedObjects | WrongUrl => plan.has_bucket(),
            Rehearsal | Disaster => plan.has_bucket() && plan.link.is_none(),
            NewAddress => plan.nodes > 1 || plan.link.is_some(),
            _ => plan.nodes > 1,
        }
    }

    /// Whether the other nodes must serve all clients meanwhile, if partitions have three replicas.
    pub(super) fn is_tolerated(self) -> bool {
        !self.destroys_the_majority()
            && !self.damages()
            && !matches!(self, KillAll | StopAll | PowerTwo | PowerAll | Cut | LostLargePackets)
            // These may end in a power failure of all nodes.
            && !matches!(self, Relocation | Growth | Removal | CrashLoop | InterruptedStop)
            && !self.disturbs_the_store()
    }

    /// Whether it changes leaders without a failure, at least sometimes.
    pub(super) fn is_maintenance(self) -> bool {
        matches!(
            self,
            Stop | RollingRestart
                | Reassignment
                | Rebalance
                | Drain
                | Emptying
                | Relocation
                | Removal
        )
    }

    pub(super) fn is_partial_network_failure(self) -> bool {
        matches!(
            self,
            SilentConnections | LateBytes | NewAddress | SlowLookUps | LostLargePackets
        )
    }

    /// Whether it makes nodes connect again, and cannot lose data.
    pub(super) fn only_interrupts(self) -> bool {
        self.is_partial_network_failure()
            || matches!(self, Kill | Pause | Cut | Isolated | ClosedPort | Flapping)
    }

    /// Whether producers may stall although all nodes run, which the status could miss.
    pub(super) fn may_stall_silently(self) -> bool {
        matches!(
            self,
            LostLargePackets | Cut | Isolated | ClosedPort | Full | Hung
        )
    }

    pub(super) fn disturbs_the_store(self) -> bool {
        matches!(self, StoreOutage | HarmedObjects | WrongUrl)
    }

    pub(super) fn matters_for_uploads(self) -> bool {
        self.disturbs_the_store()
            || self.destroys_the_majority()
            || matches!(self, Rehearsal | PowerAll | WrongClock | RollBack | Full)
    }

    pub(super) fn happens_alone(self) -> bool {
        self.destroys_the_majority() || self.adds_a_node() || self == Rehearsal
    }

    pub(super) fn adds_a_node(self) -> bool {
        matches!(self, Growth | Removal)
    }

    pub(super) fn damages(self) -> bool {
        matches!(self, Damage | ZeroedSector)
    }

    pub(super) fn destroys_the_majority(self) -> bool {
        matches!(self, MajorityLost | RollBackAll | Disaster)
    }

    /// Whether a node loses what it has stored for the metadata quorum.
    pub(super) fn destroys_a_member(self) -> bool {
        matches!(self, Lost | Wipe | RollBack | Copy)
    }
}
