//! Makes a data directory the only node of a new cluster, with the metadata of a backup.
//!
//! It writes the node as the last one of the original cluster, and then recovers it as a new cluster. So both
//! kinds of backups get the same safeguards.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use uuid::Uuid;

use super::error::{RecoveryError, refused};
use super::node::METADATA_DIR;
use super::plan::rebuilt;
use super::{Recovery, RecoveryOptions, remove};
use crate::quorum::error::QuorumError;
use crate::quorum::raft::{StoredMembership, Vote, VoterKey, VoterNode, entry_id, sole_voter};
use crate::quorum::snapshot_file::SnapshotDir;
use crate::quorum::voter_files::{RECOVERING, VoterFiles};
use klamm_base::disk::Disk;
use klamm_base::ids::{BrokerId, LeaderEpoch, TopicId};
use klamm_base::metadata::{
    BrokerRegistration, MetadataImage, MetadataRecord, PartitionRegistration, ResourceType,
    snapshot,
};

/// Dynamic keys that name files on the machines of the original cluster.
const FILES: [&str; 2] = ["ssl.keystore.", "ssl.truststore."];

/// The file that marks the directory of a temporary broker.
pub const TEMPORARY: &str = ".klamm-temporary";

const MARKER: &[u8] = b"--from-bucket\n";
/// The file in which a restore notes what it writes.
pub const PROGRESS: &str = "restoring";

pub struct Founder<'a> {
    pub id: BrokerId,
    /// Its logs were closed with the next broker epoch of the image.
    pub directory: Uuid,
    /// For each partition, the highest leader epoch that the backup has used.
    pub leader_epoch: &'a dyn Fn(TopicId, i32) -> LeaderEpoch,
}

pub fn metadata_dir(dir: &Path) -> PathBuf {
    dir.join(METADATA_DIR)
}

/// Fails unless the directory is empty, or has only what an interrupted restore has written.
pub fn check_unused(disk: &dyn Disk, dir: &Path) -> Result<(), RecoveryError> {
    let list = |dir: &Path| match disk.list(dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed.map_err(QuorumError::io("list", dir)),
    };
    let marker = disk.read(&metadata_dir(dir).join(RECOVERING)).ok();
    let is_before_marker = list(&metadata_dir(dir))?
        .iter()
        .all(|it| it.name.starts_with(RECOVERING));
    let is_unused = |name: &str| {
        ["lost+found", ".DS_Store", TEMPORARY].contains(&name)
            || (name == METADATA_DIR && is_before_marker && marker.is_none())
    };
    // The last step replaces the marker with that of an ordinary recovery.
    let is_restore = marker.as_deref() == Some(MARKER)
        || (marker.is_some() && disk.exists(&metadata_dir(dir).join(PROGRESS)));
    if is_restore || list(dir)?.iter().all(|entry| is_unused(&entry.name)) {
        return Ok(());
    }
    let advice = if marker.is_some() {
        "an earlier recovery was interrupted there; repeat that command"
    } else {
        "choose another directory with --data, or move its contents away"
    };
    Err(refused(format!("{} is not empty", dir.display()), advice))
}

/// From here on, a node does not start in the directory until [`finish`] has succeeded. Removes the metadata of an
/// earlier attempt.
pub fn begin(disk: &dyn Disk, dir: &Path) -> Result<(), RecoveryError> {
    check_unused(disk, dir)?;
    let dir = metadata_dir(dir);
    let path = dir.join(RECOVERING);
    let created = disk
        .create_durable_dir(&dir)
        .and_then(|()| disk.replace(&path, MARKER));
    created.map_err(QuorumError::io("create", &path))?;
    Ok(remove(disk, &dir, |name| {
        name != RECOVERING && name != PROGRESS
    })?)
}

/// Returns the id of the new cluster.
pub fn finish(
    disk: Arc<dyn Disk>,
    dir: &Path,
    node: &Founder<'_>,
    backup: &MetadataImage,
) -> Result<String, RecoveryError> {
    let any = backup.brokers().values().next();
    let any =
        any.ok_or_else(|| refused("the backup has no node", "choose another time with --at"))?;
    let registration = MetadataRecord::RegisterBroker(Box::new(BrokerRegistration {
        id: node.id,
        epoch: backup.next_broker_epoch(),
        rack: None,
        log_dirs: vec![node.directory],
        last_served_epoch: None,
        roles: Default::default(),
        voting: Default::default(),
        ..BrokerRegistration::clone(any)
    }));
    let converted = snapshot::records(backup).filter_map(|record| convert(record, node));
    let image = rebuilt(backup, converted.chain([registration]))?;
    let key = VoterKey {
        id: node.id,
        dir: node.directory,
    };
    let last = entry_id(1, key, backup.offset().max(0) as u64);
    let members = sole_voter(key, BTreeMap::from([(key, VoterNode::default())]));
    let snapshots = SnapshotDir {
        disk: disk.clone(),
        dir: metadata_dir(dir),
    };
    snapshots.write(&last, &StoredMembership::new(Some(last), members), &image)?;
    VoterFiles::create(disk.clone(), &snapshots.dir, key, Vote::new(1, key))?;
    let options = RecoveryOptions {
        new_cluster: true,
        lost: None,
    };
    Ok(Recovery::read(disk, &[vec![dir.to_owned()]], options)?
        .apply()?
        .cluster_id)
}

/// The defaults of the former nodes stay, so that retention does not change.
fn convert(mut record: MetadataRecord, node: &Founder<'_>) -> Option<MetadataRecord> {
    match &mut record {
        MetadataRecord::RegisterBroker(_) | MetadataRecord::Balance(_) => return None,
        MetadataRecord::Config { resource, key, .. }
            if resource.kind == ResourceType::Broker
                && (!resource.name.is_empty()
                    || FILES.iter().any(|start| key.starts_with(start))) =>
        {
            return None;
        }
        MetadataRecord::Partition {
            topic_id,
            partition,
            registration,
        } => {
            let mut own = PartitionRegistration::new(
                [node.id].into(),
                [node.directory].into(),
                [node.id].into(),
            );
            own.leader_epoch = (node.leader_epoch)(*topic_id, *partition);
            (own.partition_epoch, own.deleted_before) =
                (registration.partition_epoch, registration.deleted_before);
            own.set_uploads(registration.uploads().cloned());
            own.set_trash(registration.trims().to_vec(), 0);
            *registration = own;
        }
        _ => {}
    }
    Some(record)
}
