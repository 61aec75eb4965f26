//! What a recovery shows before it changes anything. The fields are those of the command's JSON. Pure.

use std::path::PathBuf;

use serde::Serialize;

use klamm_base::ids::{BrokerId, Offset};

#[derive(Clone, Debug, Serialize)]
pub struct Report {
    /// False if the newest node is the only voter already.
    pub is_needed: bool,
    pub is_new_cluster: bool,
    /// The id after the recovery.
    pub cluster_id: String,
    /// The given nodes. The first one has the newest metadata, and becomes the only voter.
    pub nodes: Vec<NodeReport>,
    /// The voters until now.
    pub voters: Vec<BrokerId>,
    /// Nodes that the cluster will reject.
    pub lost_nodes: Vec<BrokerId>,
    /// Nodes that are not given, and may return with their data.
    pub returning_nodes: Vec<BrokerId>,
    /// Committed entries of the metadata log that the given nodes know of, but do not have.
    pub lost_metadata_entries: u64,
    /// Whether the cluster uploads to a bucket, which may have later records than these nodes.
    pub has_bucket: bool,
    pub partitions: Vec<PartitionReport>,
}

#[derive(Clone, Debug, Serialize)]
pub struct NodeReport {
    pub node: BrokerId,
    pub directories: Vec<PathBuf>,
    /// Data directories that the node has registered, and that are not given.
    pub missing_directories: usize,
    /// Of two nodes, the one with the higher term has the newer metadata, or else the one with the higher
    /// offset.
    pub metadata_term: u64,
    pub metadata_offset: Offset,
    /// Logs of partitions that the metadata does not have. They stay on the disk, and are not served.
    pub unknown_logs: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
pub struct PartitionReport {
    pub topic: String,
    pub partition: i32,
    /// The replicas until now.
    pub replicas: Vec<BrokerId>,
    /// Those that had every committed record, according to the metadata.
    pub in_sync: Vec<BrokerId>,
    /// The logs on the given nodes.
    pub logs: Vec<LogReport>,
    pub outcome: Outcome,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct LogReport {
    pub node: BrokerId,
    pub start_offset: Offset,
    /// After a power failure, the start of the node may find further records in its journal.
    pub end_offset: Offset,
}

/// What becomes of the records of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    /// A given node has an in-sync replica.
    Kept,
    /// A node that may return has an in-sync replica.
    OnReturningNode,
    /// Only replicas that were not in sync remain.
    MayLoseNewest,
    /// No replica remains. The partition continues empty.
    Lost,
}
