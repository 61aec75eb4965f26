//! Continues a cluster from the data directories of stopped nodes: after its majority is lost for
//! good, or as a new cluster from a backup (decision 0019).
//!
//! The node with the newest metadata becomes the only voter. Its metadata is written as a snapshot with
//! a much later offset and term, which replaces the metadata of every other node that remains.
//!
//! Invariants:
//! - no log of a partition is changed
//! - while a directory has the file `recovering`, its node does not start, and the recovery can be
//!   repeated

mod error;
pub mod founding;
mod node;
mod plan;
mod replicas;
mod report;
#[cfg(all(test, target_os = "linux"))]
mod tests;

use std::collections::BTreeSet;
use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub use self::error::RecoveryError;
use self::node::StoppedNode;
use self::plan::Plan;
pub use self::plan::RecoveryOptions;
pub use self::report::{LogReport, NodeReport, Outcome, PartitionReport, Report};
use super::error::QuorumError;
use super::snapshot_file::SnapshotDir;
use super::voter_files::{RECOVERING, VoterFiles};
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::ids::BrokerId;
use klamm_network::connection::Address;
use klamm_network::peer::kept_secret;
use klamm_network::peer::secret::Secret;
use klamm_storage::checkpoint::meta_properties::{self, MetaProperties};

/// The secret of a node that was started with `--secure`, in its first data directory.
const SECURED_SECRET: &str = "security/secret";
/// Its files for clients. They have the address and the certificate of the original cluster.
const CLIENT_FILES: [&str; 2] = [
    "security/client.properties",
    "security/librdkafka.properties",
];

/// A recovery that has been planned. Holds the locks of the directories.
pub struct Recovery {
    disk: Arc<dyn Disk>,
    /// The one with the newest metadata comes first.
    nodes: Vec<StoppedNode>,
    plan: Plan,
}

impl Recovery {
    /// Reads the data directories of stopped nodes, each in the order of its `log.dirs`. Changes only
    /// their lock files.
    pub fn read(
        disk: Arc<dyn Disk>,
        nodes: &[Vec<PathBuf>],
        options: RecoveryOptions,
    ) -> Result<Self, RecoveryError> {
        let nodes = nodes.iter().map(|dirs| StoppedNode::read(&disk, dirs));
        let mut nodes = nodes.collect::<Result<Vec<_>, _>>()?;
        nodes.sort_by_key(|node| std::cmp::Reverse(node.metadata.last));
        let plan = Plan::new(&nodes, options)?;
        Ok(Self { disk, nodes, plan })
    }

    /// What the nodes have, and what the recovery would do.
    pub fn report(&self) -> &Report {
        &self.plan.report
    }

    /// The id of the cluster until now.
    pub fn previous_cluster_id(&self) -> &str {
        &self.nodes[0].dirs[0].1.cluster_id
    }

    /// The last known addresses of the nodes that are not given.
    pub fn addresses_of_others(&self) -> Vec<(BrokerId, BTreeSet<(String, u16)>)> {
        let metadata = &self.nodes[0].metadata;
        let others = self.report().lost_nodes.iter();
        let others = others.chain(&self.report().returning_nodes);
        let addresses = |id: &BrokerId| {
            let registered = metadata.image.broker(*id).into_iter();
            let registered = registered.flat_map(|broker| &broker.endpoints);
            let registered = registered.map(|it| (it.host.to_string(), it.port));
            let members = metadata.members.nodes().filter(|(key, _)| key.id == *id);
            let joined = members.filter_map(|(_, node)| node.address());
            let joined = joined.map(|Address { host, port }| (host, port));
            (*id, registered.chain(joined).collect())
        };
        others.map(addresses).collect()
    }

    /// Writes the new metadata, unless the nodes need no recovery.
    pub fn apply(self) -> Result<Report, RecoveryError> {
        let Self { disk, nodes, plan } = self;
        if !plan.report.is_needed {
            return Ok(plan.report);
        }
        let marker = |node: &StoppedNode| node.metadata_dir().join(RECOVERING);
        let mode = node::marker_of(plan.report.is_new_cluster);
        for path in nodes.iter().map(marker) {
            disk.replace(&path, mode)
                .map_err(QuorumError::io("create", &path))?;
        }
        let secret = Secret::random();
        for node in &nodes {
            replace_metadata(&disk, node, &plan)?;
            if plan.report.is_new_cluster {
                change_cluster(&*disk, node, &plan.report.cluster_id, &secret)?;
            }
        }
        for node in &nodes {
            remove(&*disk, &node.metadata_dir(), |name| name == RECOVERING)?;
        }
        Ok(plan.report)
    }
}

fn replace_metadata(
    disk: &Arc<dyn Disk>,
    node: &StoppedNode,
    plan: &Plan,
) -> Result<(), QuorumError> {
    let dir = node.metadata_dir();
    let snapshots = SnapshotDir {
        disk: disk.clone(),
        dir: dir.clone(),
    };
    // From here on, a repetition ignores the old log.
    snapshots.write(&plan.last, &plan.members, &plan.image)?;
    VoterFiles::create(disk.clone(), &dir, node.key, plan.vote)?;
    remove(&**disk, &dir, |name| {
        name.ends_with(".log") || matches!(name, "committed" | "held")
    })
}

fn change_cluster(
    disk: &dyn Disk,
    node: &StoppedNode,
    cluster_id: &str,
    secret: &Secret,
) -> Result<(), RecoveryError> {
    for (dir, properties) in &node.dirs {
        let properties = MetaProperties {
            cluster_id: cluster_id.to_owned(),
            ..properties.clone()
        };
        meta_properties::write(disk, dir, &properties)?;
    }
    let text = format!("{}\n", secret.reveal());
    let kept = node.metadata_dir().join(kept_secret::FILE_NAME);
    let paths = [kept, node.dirs[0].0.join(SECURED_SECRET)];
    for path in paths.iter().filter(|path| disk.exists(path)) {
        // In place, so that only the owner can read the file at any time.
        let written = disk.open(path, OpenMode::ReadWrite).and_then(|file| {
            file.write_all_at(&[IoSlice::new(text.as_bytes())], 0)?;
            file.set_len(text.len() as u64)?;
            file.sync_data()
        });
        written.map_err(QuorumError::io("write", path))?;
    }
    // The node would recommend them, and tests would then write to the original cluster.
    let paths = CLIENT_FILES.map(|name| node.dirs[0].0.join(name));
    for path in paths.iter().filter(|path| disk.exists(path)) {
        disk.rename(path, &path.with_extension("properties.original"))
            .and_then(|()| disk.sync_dir(path.parent().unwrap_or(path)))
            .map_err(QuorumError::io("rename", path))?;
    }
    Ok(())
}

/// Removes the files with certain names durably.
fn remove(disk: &dyn Disk, dir: &Path, is_meant: impl Fn(&str) -> bool) -> Result<(), QuorumError> {
    let entries = disk.list(dir).map_err(QuorumError::io("list", dir))?;
    for entry in entries.iter().filter(|entry| is_meant(&entry.name)) {
        let path = dir.join(&entry.name);
        disk.remove_file(&path)
            .map_err(QuorumError::io("remove", &path))?;
    }
    disk.sync_dir(dir).map_err(QuorumError::io("sync", dir))
}
