//! Fixed plans: one for each deliberate bug, and those that no seed produces.

use super::expected::Expected;
use super::plan::Connections::Markers;
use super::plan::Step::*;
use super::plan::{
    Flush, Hang, LinkStep, LinkTarget, Operation, Outage, Plan, Side, Step, Target, Topic, Workload,
};
use klamm_base::deliberate_bug::Bug;

const ALL_OFF: [Step; 3] = [PowerOff(0), PowerOff(1), PowerOff(2)];
const AT_COORDINATOR: Step = Aim(Target::Leader(Topic::TransactionState));

const LOST_RECORD: Expected = Expected(&["record * is missing at * (read_uncommitted)"]);
const ABORTED_IS_READ: Expected = Expected(&["aborted record * is read as committed"]);
/// Consumers get an aborted transaction, or miss a committed one.
const WRONG_OUTCOME: Expected = Expected(&[
    "aborted record * is read as committed",
    "a consumer got record * but it is aborted",
    "record * is missing at * (read_committed)",
    "ledger-*: a consumer skipped record",
]);
const TORN: Expected = Expected(&["transaction * is torn"]);
const NO_CONFIG_CHANGES: Expected = Expected(&["Serve: *all clients are served: Settings"]);

/// A bug that stops the cluster names the expectation that fails, and what is stuck.
pub fn plans() -> Vec<(Bug, Expected, Plan)> {
    [
        plans_of_one_cluster(),
        plans_with_link(),
        plans_with_bucket(),
        plans_with_jobs(),
    ]
    .concat()
}

/// The seed with which its plan shows a bug.
pub fn seed_of(bug: Bug) -> u64 {
    match bug {
        Bug::CopyReplacesNode
        | Bug::CursorMovesInRefill
        | Bug::DeletionBeforeCommit
        | Bug::LateMarker => 1,
        Bug::DeletionsBeforeOffsets | Bug::FollowerServesUncommitted => 2,
        Bug::SharedProducerIds => 3,
        Bug::IncompleteProducerState => 19,
        Bug::KeyFreedEarly => 26,
        Bug::MissingLogIsComplete => 32,
        _ => 0,
    }
}

fn plans_of_one_cluster() -> Vec<(Bug, Expected, Plan)> {
    use Flush::{Auto, Background, OnAck};
    use Workload::*;
    let leader = |topic| Aim(Target::Leader(topic));
    let plain = leader(Topic::Plain);
    let zeroed = |n| {
        [
            Kill(n),
            ZeroSector(n, Topic::Ledger),
            Start(n),
            Lead(n),
            Serve,
            Serve,
            Heal,
        ]
    };
    let outage = [Serve, Serve, PowerOff(0), Heal];
    vec![
        (Bug::LateMarker, WRONG_OUTCOME, late_markers()),
        (
            Bug::EarlyLeadershipTransfer,
            Expected(&["quick-0 *record * is missing"]),
            maintenance(),
        ),
        (
            Bug::PartialReservation,
            Expected(&["all clients are served: *does not answer Produce"]),
            plan(1, Auto, &[LargeRequests], &[&[Wait(5000), Serve]]),
        ),
        (
            Bug::DeadConnectionKept,
            Expected(&["Serve: *all clients are served: Transactions *ConcurrentTransactions"]),
            dead_connections(),
        ),
        (
            Bug::BootIdProvesCache,
            LOST_RECORD,
            plan(1, OnAck, &[], &[&[Wait(1000), Remount(0)]]),
        ),
        (
            Bug::WrongTransactionIndex,
            ABORTED_IS_READ,
            plan(3, Auto, &[Transactions, Bursts], &[&[Stop(0), Wait(4000)]]),
        ),
        (
            Bug::CompactionIgnoresAbsentReplica,
            Expected(&["key * has record * instead of record"]),
            plan(
                3,
                Auto,
                &[Compaction],
                &[&[Serve; 4], &[Stop(0), Wait(7000)]],
            ),
        ),
        (
            Bug::UnsyncedLogStart,
            Expected(&["LogStartOffset is * after * was acknowledged"]),
            plan(
                3,
                Auto,
                &[Deletions],
                &[
                    &[leader(Topic::Trimmed)],
                    &[Serve; 5],
                    &[Kill(0), Kill(1), Kill(2), Start(1), Start(2), Serve],
                ],
            ),
        ),
        (
            Bug::UnflushedCoordinators,
            Expected(&["Offset* is * after * was acknowledged"]),
            plan(3, OnAck, &[Transactions, Group], &[&[Serve; 4], &ALL_OFF]),
        ),
        (
            Bug::UnflushedConfirmation,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                &[
                    &[plain],
                    &[1, 2].map(|n| Step::Hang(n, Hang::RecordSyncs)),
                    &[Wait(500)],
                    &ALL_OFF,
                    &[Wipe(0)],
                ],
            ),
        ),
        (
            Bug::ShareSkipsNewRecords,
            Expected(&["the share group workers gets all records: not the one"]),
            plan(1, Background, &[ShareGroup], &[&outage, &outage, &outage]),
        ),
        (
            Bug::OwnTopicDefaults,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                &[&[Stop(1), Misconfigure(1), Heal, Lead(1), Wait(3000)]],
            ),
        ),
        (
            Bug::WrongClockDeletes,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                // Only a closed segment has no record that arrives with the wrong time.
                &[&[
                    Wait(2500),
                    Stop(1),
                    SetClock(1, 30),
                    Start(1),
                    Lead(1),
                    Wait(4000),
                ]],
            ),
        ),
        (
            Bug::HungControllerLeads,
            NO_CONFIG_CHANGES,
            plan(
                3,
                OnAck,
                &[Settings],
                &[&[Aim(Target::Controller), Step::Hang(0, Hang::Syncs), Serve]],
            ),
        ),
        (
            Bug::FullLeaderStays,
            Expected(&[
                "Serve: *all clients are served: *plain-0 (Produce returns KafkaStorageError)",
            ]),
            plan(3, Auto, &[], &[&[plain, Fill(0, 0), Wait(2000), Serve]]),
        ),
        (
            Bug::DamageStays,
            Expected(&["Fetch returns KafkaStorageError"]),
            plan(3, Auto, &[], &[&[plain, Damage(0, Topic::Plain)]]),
        ),
        (
            Bug::MissingLogIsComplete,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                &[
                    &[Aim(Target::Controller), Stop(1), Stop(2), Stop(0)],
                    &[DeleteDirectory(0, Topic::Plain)],
                ],
            ),
        ),
        (
            Bug::ElectionIgnoresLogs,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                &[
                    &[Lead(0), Heal],
                    &ALL_OFF,
                    &[DeleteDirectory(0, Topic::Plain)],
                ],
            ),
        ),
        (
            Bug::CopyReplacesNode,
            Expected(&["a copy of node * serves clients"]),
            plan(
                3,
                Auto,
                &[],
                &[
                    &[Aim(Target::Controller)],
                    &[Snapshot(0), StartCopy(0), WatchCopies, Serve],
                ],
            ),
        ),
        (
            Bug::EmptyNodeFoundsCluster,
            Expected(&["Heal: *the cluster heals: * reports 1 brokers"]),
            plan(3, Auto, &[], &[&[Wipe(0)]]),
        ),
        (
            Bug::UnsyncedNewReplica,
            LOST_RECORD,
            Plan {
                replicas: 1,
                ..plan(3, Background, &[], &[&[Relocate(0), AwaitMoves], &ALL_OFF])
            },
        ),
        (
            Bug::IncompleteProducerState,
            WRONG_OUTCOME,
            plan(
                3,
                Auto,
                &[Transactions],
                &[
                    &[Serve, Serve, Lengthen(Topic::Ledger), Wait(1200)],
                    &zeroed(0),
                    &zeroed(1),
                ],
            ),
        ),
        (
            Bug::UnreachableControllerLeads,
            NO_CONFIG_CHANGES,
            plan(
                3,
                Auto,
                &[Settings],
                &[&[Aim(Target::Controller), ClosePort(0), Wait(6000), Serve]],
            ),
        ),
        (
            Bug::DrainElectsAnyReplica,
            LOST_RECORD,
            plan(
                3,
                Auto,
                &[],
                &[
                    // The second replica falls behind, and the controller still reaches its node.
                    &[Aim(Target::Controller), Crowd(1), Lead(1), Cut(2, 1)],
                    &[Wait(2000), Serve, Begin(Operation::Drain, 1), Wait(1500)],
                ],
            ),
        ),
        (
            Bug::VotersChangeWithoutMajority,
            NO_CONFIG_CHANGES,
            plan(
                3,
                Auto,
                &[Settings],
                &[&[Aim(Target::Controller), Kill(1), Linger(35), Serve]],
            ),
        ),
        (
            Bug::FollowerServesUncommitted,
            Expected(&["a consumer read up to * above the high watermark"]),
            plan(
                3,
                Auto,
                &[FollowerReads],
                &[
                    &[Aim(Target::Controller), Lead(0), Serve, Serve],
                    &[Pause(1), Wait(1000), Heal, Pause(2), Wait(1000)],
                ],
            ),
        ),
    ]
}

fn plans_with_jobs() -> Vec<(Bug, Expected, Plan)> {
    let thrice = |steps: &[Step]| {
        plan(
            1,
            Flush::OnAck,
            &[Workload::ShareGroup, Workload::Jobs],
            &[steps; 3],
        )
    };
    let restarts = [
        Wait(1000),
        Kill(0),
        Start(0),
        Serve,
        Kill(0),
        Wait(2000),
        Heal,
    ];
    vec![
        (
            Bug::KeyFreedEarly,
            Expected(&["workers got job * and then the earlier one"]),
            thrice(&[
                Serve,
                Step::Hang(0, Hang::RecordSyncs),
                Wait(500),
                PowerOff(0),
                Heal,
            ]),
        ),
        (
            Bug::ClockChoosesPath,
            Expected(&["workers got job * again after its end"]),
            thrice(&restarts),
        ),
        (
            Bug::CursorMovesInRefill,
            Expected(&["the share group workers gets all records: not the one"]),
            thrice(&restarts),
        ),
    ]
}

fn plans_with_link() -> Vec<(Bug, Expected, Plan)> {
    use LinkStep::*;
    use Workload::*;
    let linked = |nodes, workloads: &[Workload], steps: &[&[Step]]| Plan {
        link: Some(LinkTarget {
            nodes,
            flush: Flush::Auto,
        }),
        ..plan(1, Flush::Auto, workloads, steps)
    };
    vec![
        (
            Bug::UncomparedMirror,
            Expected(&["follows one at * that the source has lost"]),
            linked(
                1,
                &[Application],
                &[
                    &[Snapshot(0), Serve, Serve, Link(CatchUp), Link(CutLink)],
                    // The source must have passed the end of the mirrors when the link reaches it again.
                    &[RollBack(0), Heal],
                    &[Serve; 5],
                ],
            ),
        ),
        (
            Bug::SourceEpochKept,
            Expected(&["Link(CatchUp): *the mirrors catch up: *is_stopped: false"]),
            linked(3, &[], &[&[Kill(0), Heal, Kill(0), Heal, Link(CatchUp)]]),
        ),
        (
            Bug::MirrorTransactionAborted,
            Expected(&["ledger-* has stopped at * without a loss"]),
            linked(
                1,
                &[Transactions, Bursts],
                &[&[Link(HoldFetches), Wait(300), Stop(0), Wait(2500)]],
            ),
        ),
        (
            Bug::SharedProducerIds,
            // With the id of a copied producer, new records count as its duplicates.
            Expected(&[
                "a new producer has the id of a copied one",
                "Promoted: *record * is missing at * (read_uncommitted)",
            ]),
            linked(1, &[], &[&[Link(Promote), Link(Visit(Side::Target))]]),
        ),
        (
            Bug::OffsetsBeforeRecords,
            Expected(&["ProcessedOffset is * of its output is missing"]),
            linked(
                1,
                &[Application],
                &[
                    &[Wait(1500), Link(HoldFetches), Wait(2500)],
                    &[Link(ForcePromotion), Link(Visit(Side::Target))],
                ],
            ),
        ),
        (
            Bug::DeletionsBeforeOffsets,
            Expected(&["ProcessedOffset is * its input is deleted"]),
            linked(
                1,
                &[Application, Deletions, Transactions, LongTransactions],
                &[
                    &[Wait(2800), Link(CutLink), Wait(700)],
                    &[Link(ForcePromotion), Link(Visit(Side::Target))],
                ],
            ),
        ),
        (
            Bug::ClientCommitReplaced,
            Expected(&["MovedOffset is * after * was acknowledged"]),
            linked(1, &[], &[&[Link(MoveGroup), Wait(1500)]]),
        ),
    ]
}

/// The steps are followed by [`Heal`].
fn plans_with_bucket() -> Vec<(Bug, Expected, Plan)> {
    use Workload::*;
    let alone = |workloads: &[Workload], steps: &[Step]| plan(1, Flush::Auto, workloads, &[steps]);
    let transactions = alone(&[Tiering, Transactions, Bursts], &[Wait(2000)]);
    let transfers = plan(
        3,
        Flush::Auto,
        &[Backup, Transactions, Bursts],
        &[&[Wait(10_000)]],
    );
    // A restore point is due while a commit has only its local markers.
    let held = [Hold(0, Markers), Wait(1200), Release, Serve];
    let half_written = Plan {
        workloads: vec![Backup, Transactions, LongTransactions],
        ..with_remote_markers(&[&[AT_COORDINATOR], &held, &held, &held])
    };
    vec![
        (
            Bug::DeletionBeforeCommit,
            LOST_RECORD,
            alone(
                &[Tiering],
                &[Wait(1000), DisturbStore(0, Outage::Down), Wait(2000)],
            ),
        ),
        (
            Bug::UploadAboveStable,
            ABORTED_IS_READ,
            transactions.clone(),
        ),
        (
            Bug::MissingAbortedTransaction,
            ABORTED_IS_READ,
            transactions,
        ),
        (Bug::CommitsNotHeld, TORN, half_written),
        (
            Bug::LaterCommitsKept,
            Expected(&["record * was sent after this restore point"]),
            transfers,
        ),
        (
            Bug::GarbageOfRestorePoints,
            Expected(&["a restore at * which is missing"]),
            alone(&[Backup, Deletions], &[Wait(3000)]),
        ),
        (
            Bug::FollowerWithoutProducers,
            Expected(&["record * is repeated"]),
            plan(
                3,
                Flush::Auto,
                &[Tiering],
                &[&[Wait(1500), Stop(1), Wipe(1), Heal, Lead(1), Serve]],
            ),
        ),
        (
            Bug::ShareSkipsUploads,
            Expected(&["the share group latecomers gets all records: not the one"]),
            alone(&[Tiering, ShareGroup], &[Wait(1500)]),
        ),
        (
            Bug::GarbageOfLaterUploads,
            Expected(&["was uploaded, and has left the bucket"]),
            alone(
                &[Tiering],
                &[Wait(1000), Snapshot(0), Wait(2000), RollBack(0)],
            ),
        ),
    ]
}

pub fn plan(nodes: usize, flush: Flush, workloads: &[Workload], steps: &[&[Step]]) -> Plan {
    Plan {
        seed: 0,
        nodes,
        replicas: nodes,
        flush,
        has_journal: true,
        first_was_alone: true,
        has_slow_links: false,
        link: None,
        workloads: workloads.to_vec(),
        steps: [&steps.concat()[..], &[Heal]].concat(),
    }
}

/// The partitions of each transaction have single replicas on different nodes. So no election can make
/// the coordinator the leader of all of them.
fn with_remote_markers(steps: &[&[Step]]) -> Plan {
    let workloads = [Workload::Transactions, Workload::LongTransactions];
    Plan {
        replicas: 1,
        ..plan(3, Flush::Auto, &workloads, steps)
    }
}

/// Markers arrive after their retries, in the same leader epoch, while a later transaction is open.
pub fn late_markers() -> Plan {
    let late = [
        Hold(0, Markers),
        Wait(500),
        Serve,
        Wait(100),
        Release,
        Serve,
    ];
    with_remote_markers(&[&[AT_COORDINATOR], &late, &late])
}

/// The coordinator's connections for markers go silent, and no node fails.
pub fn dead_connections() -> Plan {
    let steps = [AT_COORDINATOR, Silence(0, Markers), Serve, Serve];
    with_remote_markers(&[&steps])
}

/// Transactions or partitions make no progress, although all heartbeats arrive.
pub fn stalls() -> Vec<Plan> {
    let markers = [CutMarkers(0), CutMarkers(1), Stall];
    let records = [LoseLargePackets(0), LoseLargePackets(1), Stall];
    vec![
        with_remote_markers(&[&markers]),
        plan(3, Flush::Auto, &[], &[&records]),
    ]
}

/// Each kind of planned change of the leader, while records with `acks=1` take a while to reach the followers.
pub fn maintenance() -> Plan {
    let aim = Aim(Target::Leader(Topic::Quick));
    let steps: [&[Step]; 4] = [
        &[aim, Stop(0), Wait(200), Heal, Lead(0)],
        &[aim, Begin(Operation::Drain, 0), Wait(500), Heal],
        &[aim, Relocate(1), AwaitMoves, Heal],
        &[aim, Crowd(1), AwaitMoves, Heal, Lead(2)],
    ];
    Plan {
        has_slow_links: true,
        replicas: 3,
        ..plan(4, Flush::Auto, &[Workload::QuickWrites], &steps)
    }
}

/// The only replicas move to a node with a slow disk, which loses power as soon as the moves have ended.
pub fn move_to_slow_disk() -> Plan {
    let steps: [&[Step]; 2] = [
        &[Wait(300), Aim(Target::Node(3)), SlowDown(0)],
        &[Relocate(0), AwaitMoves, PowerOff(0)],
    ];
    Plan {
        replicas: 1,
        first_was_alone: false,
        ..plan(3, Flush::Auto, &[Workload::Transactions], &steps)
    }
}

/// The only replica loses power at each stage of a raise to three replicas.
pub fn raises() -> Vec<Plan> {
    let stages: [&[Step]; 4] = [
        // The new replicas are assigned.
        &[Replicate],
        // Neither of them can copy.
        &[Cut(1, 0), Cut(2, 0), Replicate, Wait(500)],
        // Only one of them can copy.
        &[Cut(2, 0), Replicate, Wait(1000)],
        // All are in sync.
        &[Replicate, Heal, Serve],
    ];
    let begin = [Aim(Target::Leader(Topic::Plain)), Serve];
    let raise = |stage: &[Step]| Plan {
        replicas: 1,
        ..plan(3, Flush::Auto, &[], &[&begin, stage, &[PowerOff(0)]])
    };
    stages.into_iter().map(raise).collect()
}

/// The wall clock of a running node jumps a day back, and then two days forward.
pub fn clock_jumps() -> Vec<Plan> {
    let workloads = [Workload::Transactions, Workload::Group, Workload::Settings];
    let jumps = [SetClock(0, -1), Serve, Serve, SetClock(0, 1), Serve, Serve];
    let of = |target| plan(3, Flush::Auto, &workloads, &[&[Aim(target)], &jumps]);
    vec![
        of(Target::Controller),
        of(Target::Leader(Topic::TransactionState)),
    ]
}

/// The syncs of records hang on a coordinator, while those of its metadata return.
pub fn hung_records() -> Vec<Plan> {
    let steps = [
        AT_COORDINATOR,
        Step::Hang(0, Hang::RecordSyncs),
        Serve,
        Serve,
    ];
    vec![plan(3, Flush::OnAck, &[Workload::Transactions], &[&steps])]
}

/// A follower with a full disk falls behind the start of its leader's log.
pub fn full_followers() -> Vec<Plan> {
    let aim = Aim(Target::Leader(Topic::Trimmed));
    let steps = [aim, Serve, Fill(1, 0), Wait(2000), Serve, Serve, Serve];
    vec![plan(3, Flush::Auto, &[Workload::Deletions], &[&steps])]
}

/// The controller stops while the only other running voter answers, but cannot write.
pub fn stops_without_commits() -> Vec<Plan> {
    let aim = Aim(Target::Controller);
    let steps = [
        aim,
        Stop(2),
        Step::Hang(1, Hang::Syncs),
        Wait(1000),
        Stop(0),
    ];
    vec![plan(3, Flush::Auto, &[Workload::Settings], &[&steps])]
}

/// An empty response of the source arrives after the tombstones that followed it are gone.
pub fn delayed_fetches() -> Vec<Plan> {
    use LinkStep::*;
    let steps = [
        Link(CatchUp),
        Link(CutLink),
        Wait(6000),
        Link(MendLink),
        Link(CatchUp),
        Heal,
    ];
    let link = Some(LinkTarget {
        nodes: 1,
        flush: Flush::Auto,
    });
    vec![Plan {
        link,
        ..plan(1, Flush::Auto, &[Workload::Compaction], &[&steps])
    }]
}

/// Has a command, a crash, a hanging disk and uploads.
pub fn short_outage() -> Plan {
    let steps = [
        Begin(Operation::Drain, 0),
        Step::Hang(1, Hang::Changes),
        Wait(300),
        Kill(2),
    ];
    plan(
        3,
        Flush::Auto,
        &[Workload::Transactions, Workload::Backup],
        &[&steps],
    )
}

/// A leader and follower fails while the other replicas ask it about their tombstones.
pub fn compaction_during(failure: Step) -> Plan {
    let steps = [Aim(Target::Controller), failure, Wait(1000), Linger(9)];
    plan(
        3,
        Flush::OnAck,
        &[Workload::Transactions, Workload::Compaction],
        &[&steps],
    )
}
