//! The types that parametrize openraft, and its configuration.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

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
        SnapshotData = SnapshotFile,
        AsyncRuntime = Runtime,
);

pub type Entry = openraft::Entry<Meta>;
pub type LogId = openraft::LogId<VoterKey>;
pub type Vote = openraft::Vote<VoterKey>;
pub type Membership = openraft::Membership<VoterKey, VoterNode>;
pub type StoredMembership = openraft::StoredMembership<VoterKey, VoterNode>;
pub type SnapshotMeta = openraft::SnapshotMeta<VoterKey, VoterNode>;
pub type Snapshot = openraft::Snapshot<Meta>;
pub type StorageError = openraft::StorageError<VoterKey>;
pub type StorageIOError = openraft::StorageIOError<VoterKey>;

/// openraft's timing and log policy.
///
/// openraft's own timers are as good as off, so that an idle node sleeps: `heartbeat.rs` sends
/// heartbeats and starts elections. It also decides when a voter may vote, so openraft's lease is
/// as short as possible. Snapshots and purges are triggered by size and age, not by number of
/// entries.
pub fn config(cluster: &str) -> openraft::Config {
    openraft::Config {
        cluster_name: cluster.to_owned(),
        heartbeat_interval: 60_000,
        election_timeout_min: 1,
        election_timeout_max: 2,
        enable_elect: false,
        snapshot_policy: openraft::SnapshotPolicy::Never,
        // `heartbeat.rs` purges the log.
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Default::default()
    }
}
