//! Balance: klamm's commands plan moves, cancel them, drain and empty nodes, and ask for the progress.
//! ApiVersions does not list it.
//!
//! Every request may be repeated without harm.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::fields::{api, fields};

/// Maximum number of moves in a request, so that it is decided quickly.
pub const MAX_MOVES: usize = 2_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(i8)]
pub enum Action {
    /// Changes nothing. With `moves`, the progress covers only their partitions.
    Describe = 0,
    /// Queues `moves`. Skips partitions that have changed since the plan.
    Rebalance = 1,
    /// Replaces the moves of the partitions with `moves`: all of them, or none.
    Reassign = 2,
    /// Like `Rebalance`, for the automatic balancing. Only nodes may send it.
    Share = 3,
    /// Ends a rebalance, and restores the replicas of its moves that are under way.
    Cancel = 4,
    Drain = 5,
    Resume = 6,
    /// Marks `nodes` as leaving.
    Leave = 7,
    /// Ends the leaving of `nodes`, and restores the replicas that are moving away from them.
    Stay = 8,
    /// Takes the votes from leaving `nodes`. Fails while one of them has a replica.
    Retire = 9,
    /// Like `Reassign`, for the replicas of leaving nodes. Skips moves that are outdated.
    Remove = 10,
    /// Like `Reassign`, for another number of replicas. Skips partitions that have changed since the plan.
    Replicate = 11,
    /// Queues `moves` that add the replicas for which the cluster now has enough nodes. Only nodes may send it.
    Grow = 12,
}

impl Action {
    pub fn from_code(code: i8) -> Option<Self> {
        use Action::*;
        let all = [
            Describe, Rebalance, Reassign, Share, Cancel, Drain, Resume, Leave, Stay, Retire,
            Remove, Replicate, Grow,
        ];
        all.into_iter().find(|action| *action as i8 == code)
    }
}

fields! {
    RequestedMove {
        topic_id: Uuid,
        partition: i32,
        /// The replicas that the plan has assumed.
        before: Vec<i32>,
        replicas: Vec<i32>,
        /// The size of one replica.
        bytes: i64,
    }

    BalanceRequest {
        /// An [`Action`].
        action: i8,
        /// The nodes that the action changes. For `Share`, those whose share is complete with this request.
        nodes: Vec<i32>,
        /// Bytes per second until all moves have ended; 0 keeps the rate.
        rate: i64,
        moves: Vec<RequestedMove>,
        /// For `Describe`: the response lists the moves that wait.
        [tag 0] lists_waiting: bool,
        /// For `Replicate`: these topics keep their replication factor from now on, even if they need no move.
        [tag 1] chosen_topics: Vec<Uuid>,
        /// For `Describe`: the response lists the topics that grow with the cluster.
        [tag 2] lists_growing: bool,
    }

    WaitingMove {
        topic: StrBytes,
        partition: i32,
        before: Vec<i32>,
        replicas: Vec<i32>,
    }

    BalancedNode {
        id: i32,
        rack: Option<StrBytes>,
        is_active: bool,
        holds_partitions: bool,
        is_cordoned: bool,
        is_drained: bool,
        /// Moves that will add a replica to it, and have not started.
        moves_waiting: i32,
        [tag 0] is_leaving: bool,
        /// It has replicas of topics in the trash, which the controller moves off a leaving node.
        [tag 1] has_trash: bool,
        /// One of these topics, if such a partition has no leader.
        [tag 2] offline_trash: StrBytes,
    }

    /// The state after the request.
    BalanceResponse {
        error_code: i16,
        error_message: StrBytes,
        /// A response with a lower offset describes an earlier state.
        metadata_offset: i64,
        /// Bytes per second for moves; 0 without a limit.
        rate: i64,
        nodes: Vec<BalancedNode>,
        /// Moves that wait or are under way.
        moves_left: i32,
        /// Those of them that have not started.
        moves_waiting: i32,
        /// The bytes of all of them, including those already copied.
        bytes_left: i64,
        /// Nodes that hold up moves, because they are down, drained or behind.
        awaited: Vec<i32>,
        /// The number of moves that `Cancel` or `Stay` has ended.
        cancelled: i32,
        /// The cluster's level of `klamm.version`, which the commands of release 0.6 read.
        [tag 0] level: i16 = 1,
        [tag 1] waiting: Vec<WaitingMove>,
        /// The topic of the schema registry, if the cluster chooses its number of replicas.
        [tag 2] registry_topic: StrBytes,
        /// Those of `moves_left` that add replicas because the cluster has grown.
        [tag 3] moves_growing: i32,
        /// The topics with fewer than three replicas that get three when the cluster has the nodes and the space.
        [tag 4] growing_topics: Vec<Uuid>,
    }
}

impl BalanceRequest {
    pub fn of(action: Action) -> Self {
        Self {
            action: action as i8,
            ..Self::default()
        }
    }
}

api!(10_015, 0..=0, BalanceRequest => BalanceResponse);
