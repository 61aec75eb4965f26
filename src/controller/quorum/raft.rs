//! The types that parametrize openraft, and its configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use openraft::type_config::alias::{
    DefaultEntryOf, LeaderIdOf, LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf, VoteOf,
};
use openraft::vote::RaftLeaderId;
use uuid::Uuid;

use super::runtime::Runtime;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::{Applied, Endpoint, RecordBatch, uuid64};
use klamm_network::connection::Address;

/// A voter: a node id together with a log directory. A node that returns with an empty directory is
/// a new voter, because its votes are lost (KIP-853).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct VoterKey {
    pub id: BrokerId,
    pub dir: Uuid,
}

impl fmt::Display for VoterKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.id, uuid64::to_string(self.dir))
    }
}

/// The endpoints of a voter.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VoterNode {
    pub endpoints: Vec<Endpoint>,
}

impl VoterNode {
    pub fn at(address: &Address) -> Self {
        let endpoint = Endpoint {
            name: "".into(),
            host: address.host.as_str().into(),
            port: address.port,
            security_protocol: 0,
        };
        Self {
            endpoints: vec![endpoint],
        }
    }

    /// Where the node was when it became a member.
    pub fn address(&self) -> Option<Address> {
        let endpoint = self.endpoints.first()?;
        Some(Address::new(&*endpoint.host, endpoint.port))
    }
}

/// For each voter, an offset below which it had all entries. All these entries are committed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Held(pub BTreeMap<VoterKey, u64>);

/// A snapshot, identified by its file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotFile {
    pub path: PathBuf,
}

openraft::declare_raft_types!(
    pub Meta:
        D = Arc<RecordBatch>,
        R = Applied,
        NodeId = VoterKey,
        Node = VoterNode,
        AsyncRuntime = Runtime,
);

pub type Entry = DefaultEntryOf<Meta>;
pub type LogId = LogIdOf<Meta>;
pub type Vote = VoteOf<Meta>;
pub type Membership = openraft::Membership<VoterKey, VoterNode>;
pub type StoredMembership = StoredMembershipOf<Meta>;
pub type SnapshotMeta = SnapshotMetaOf<Meta>;
pub type Snapshot = SnapshotOf<Meta, SnapshotFile>;

/// The id of the entry that `leader` has written in `term`.
pub fn entry_id(term: u64, leader: VoterKey, index: u64) -> LogId {
    LogId::new(LeaderIdOf::<Meta>::new(term, leader), index)
}

/// The vote of a node that has never voted. It is lower than all others.
pub fn no_vote() -> Vote {
    Vote::new(0, VoterKey::default())
}

/// The members of a quorum that has one voter.
pub fn sole_voter(voter: VoterKey, nodes: BTreeMap<VoterKey, VoterNode>) -> Membership {
    Membership::new(vec![BTreeSet::from([voter])], nodes).expect("the voter is one of the nodes")
}

/// openraft's timing and log policy.
///
/// openraft's own timers are as good as off, so that an idle node sleeps: `heartbeat.rs` sends
/// heartbeats and starts elections. A leader of openraft rejects writes once its lease, the longest
/// election timeout, has run out. So that lease is much longer than klamm's own (`lead.rs`), and
/// votes bypass it (`Shared::cast_vote`).
pub fn config(cluster: &str, is_alone: bool) -> openraft::Config {
    const MINUTE_MS: u64 = 60_000;
    const DAY_MS: u64 = 24 * 60 * MINUTE_MS;
    openraft::Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: MINUTE_MS,
        election_timeout_min: DAY_MS,
        election_timeout_max: 2 * DAY_MS,
        enable_elect: false,
        // A former leader would campaign for the next term at once. Among other members it must skip
        // terms first, because its disk may have been set back (`Shared::skip_terms`).
        enable_leader_restore: Some(is_alone),
        // A leader hands over before it loses its vote.
        removed_leader_step_down: openraft::StepDownPolicy::Never,
        // A disk may be set back. `history.rs` decides whether that is safe.
        allow_log_reversion: Some(true),
        // Snapshots are triggered by size and age, and `heartbeat.rs` purges the log.
        snapshot_policy: openraft::SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Default::default()
    }
}
