//! Reads what a stopped node has. Changes only the lock files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use openraft::EntryPayload;

use super::error::{RecoveryError, refused};
use super::replicas::{self, FoundLog};
use crate::quorum::entry;
use crate::quorum::error::QuorumError;
use crate::quorum::log::format::{a_later_append_follows, next_index, parse_frame, scan};
use crate::quorum::raft::{Entry, LogId, Membership, VoterKey};
use crate::quorum::snapshot_file::SnapshotDir;
use crate::quorum::voter_files::{RECOVERING, read_held, read_voter_file};
use klamm_base::disk::{Disk, LockAttempt};
use klamm_base::ids::TopicPartition;
use klamm_base::metadata::{MetadataDelta, MetadataImage};
use klamm_storage::checkpoint::meta_properties::{self, MetaProperties};

pub const METADATA_DIR: &str = "metadata";
const LOCK: &str = ".lock";

pub struct StoppedNode {
    pub key: VoterKey,
    /// At least one.
    pub dirs: Vec<(PathBuf, MetaProperties)>,
    /// The newest term that the node has seen.
    pub term: u64,
    pub metadata: Metadata,
    /// The highest offset of the metadata log that any voter is known to have reached.
    pub known_end: u64,
    pub logs: BTreeMap<TopicPartition, FoundLog>,
    /// A recovery was interrupted; `true` if it created a new cluster.
    pub interrupted: Option<bool>,
    _locks: Vec<Box<dyn Send + Sync>>,
}

/// The result of all entries. Those that are not known to be committed may have been acknowledged.
#[derive(Default)]
pub struct Metadata {
    pub image: MetadataImage,
    pub members: Membership,
    pub last: Option<LogId>,
}

/// The contents of the file `recovering`.
pub fn marker_of(is_new_cluster: bool) -> &'static [u8] {
    match is_new_cluster {
        true => b"--new-cluster\n",
        false => b"--from-this-node\n",
    }
}

impl StoppedNode {
    pub fn read(disk: &Arc<dyn Disk>, paths: &[PathBuf]) -> Result<Self, RecoveryError> {
        let first = paths.first().cloned().unwrap_or_default();
        let dir = first.join(METADATA_DIR);
        let no_node = |path: &Path| {
            refused(
                format!("{} is not the data directory of a node", path.display()),
                "give the value of log.dirs, with the directory that contains metadata/ first",
            )
        };
        let (mut dirs, mut locks, mut logs) = (Vec::new(), Vec::new(), BTreeMap::new());
        for path in paths {
            let properties = meta_properties::read(&**disk, path)?;
            dirs.push((path.clone(), properties.ok_or_else(|| no_node(path))?));
            locks.push(lock(&**disk, path)?);
            logs.append(&mut replicas::find(&**disk, path)?);
        }
        let (key, vote) = read_voter_file(&**disk, &dir)?.ok_or_else(|| no_node(&first))?;
        if let Some((path, other)) = dirs.iter().find(|(_, of)| of.node_id != key.id) {
            let (path, other) = (path.display(), other.node_id);
            return Err(refused(
                format!("{path} belongs to node {other}, not to node {}", key.id),
                "use one --data for each node",
            ));
        }
        let metadata = Metadata::read(disk, &dir)?;
        let marker = disk.read(&dir.join(RECOVERING)).ok();
        let last_term = metadata.last.map_or(0, |last| last.leader_id.term);
        Ok(Self {
            key,
            dirs,
            term: vote.leader_id.term.max(last_term),
            metadata,
            known_end: read_held(&**disk, &dir).0.into_values().max().unwrap_or(0),
            logs,
            interrupted: marker.map(|marker| marker == marker_of(true)),
            _locks: locks,
        })
    }

    pub fn metadata_dir(&self) -> PathBuf {
        self.dirs[0].0.join(METADATA_DIR)
    }
}

fn lock(disk: &dyn Disk, dir: &Path) -> Result<Box<dyn Send + Sync>, RecoveryError> {
    let path = dir.join(LOCK);
    let locked = disk.lock(&path, "klamm cluster recover");
    match locked.map_err(QuorumError::io("lock", &path))? {
        LockAttempt::Held(lock) => Ok(lock),
        LockAttempt::Taken { note } => Err(refused(
            format!("{} is in use ({note})", dir.display()),
            "stop the node first, and give each directory only once",
        )),
    }
}

impl Metadata {
    fn read(disk: &Arc<dyn Disk>, dir: &Path) -> Result<Self, QuorumError> {
        let snapshots = SnapshotDir {
            disk: disk.clone(),
            dir: dir.to_owned(),
        };
        let mut metadata = Self::default();
        if let Some(path) = snapshots.list()?.pop() {
            let (meta, image) = snapshots.read(&path)?;
            metadata = Self {
                image,
                members: meta.last_membership.membership().clone(),
                last: meta.last_log_id,
            };
        }
        let entries = disk.list(dir).map_err(QuorumError::io("list", dir))?;
        let mut segments: Vec<(u64, PathBuf)> = entries
            .iter()
            .filter_map(|it| {
                Some((
                    it.name.strip_suffix(".log")?.parse().ok()?,
                    dir.join(&it.name),
                ))
            })
            .collect();
        segments.sort();
        for (n, (first, path)) in segments.iter().enumerate() {
            let next = segments.get(n + 1).map(|(first, _)| *first);
            if next.is_none_or(|next| next > next_index(&metadata.last)) {
                metadata.replay(&**disk, path, *first, next.is_none())?;
            }
        }
        Ok(metadata)
    }

    /// Applies the entries of a segment that follow the last one.
    fn replay(
        &mut self,
        disk: &dyn Disk,
        path: &Path,
        first: u64,
        is_newest: bool,
    ) -> Result<(), QuorumError> {
        let undecodable = |source| QuorumError::Decode {
            path: path.to_owned(),
            source,
        };
        let bytes = disk.read(path).map_err(QuorumError::io("read", path))?;
        let scanned = scan(&bytes, first).map_err(undecodable)?;
        if let Some(at) = scanned.broken_at
            && (!is_newest || a_later_append_follows(&bytes, at))
        {
            return Err(QuorumError::Damaged {
                path: path.to_owned(),
                at,
                what: "an entry's checksum does not match".into(),
            });
        }
        let next = next_index(&self.last);
        if first > next {
            return Err(QuorumError::MissingEntries {
                dir: path.parent().unwrap_or(path).to_owned(),
                from: next,
                to: first,
            });
        }
        for position in scanned.positions.iter().skip((next - first) as usize) {
            let frame = parse_frame(&bytes[*position as usize..]);
            let frame = frame.expect("the scan checked this frame");
            let entry = entry::decode(frame.entry).map_err(undecodable)?;
            if Some(entry.log_id) < self.last {
                // A snapshot of a later leader has replaced this log.
                break;
            }
            self.apply(entry)?;
        }
        Ok(())
    }

    fn apply(&mut self, entry: Entry) -> Result<(), QuorumError> {
        let offset = entry.log_id.index as i64;
        match entry.payload {
            EntryPayload::Normal(batch) => {
                let applied = self
                    .image
                    .apply(offset, &batch, &mut MetadataDelta::default());
                applied.map_err(|source| QuorumError::Replay { offset, source })?;
            }
            EntryPayload::Membership(members) => self.members = members,
            EntryPayload::Blank => {}
        }
        self.last = Some(entry.log_id);
        Ok(())
    }
}
