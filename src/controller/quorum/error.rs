//! Errors of the metadata quorum.

use std::io;
use std::path::{Path, PathBuf};

use super::raft::VoterKey;
use klamm_base::ids::BrokerId;
use klamm_base::metadata::snapshot::LoadError;
use klamm_base::metadata::{DecodeError, ReplayError};
use klamm_base::remedy::explained;

#[derive(Debug, thiserror::Error)]
pub enum QuorumError {
    #[error("cannot {op} {}: {}", path.display(), explained(source, path))]
    Io {
        op: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is damaged at byte {at}: {what}. It holds acknowledged data, so klamm does not repair it; restore it \
             from a copy, or remove this node from the cluster and add it again with an empty directory", path.display())]
    Damaged {
        path: PathBuf,
        at: u64,
        what: String,
    },
    #[error("the metadata log in {} has no entries {from} to {to}; restore the missing .log file, or remove this node from the cluster and \
             add it again with an empty directory", dir.display())]
    MissingEntries { dir: PathBuf, from: u64, to: u64 },
    #[error("{} belongs to node {found}, but this node is configured as {expected}; set node.id = {found} or use another directory",
            dir.display())]
    OtherNode {
        dir: PathBuf,
        found: BrokerId,
        expected: BrokerId,
    },
    #[error("{} has a metadata log but no file named voter, which holds the id and the votes of the node; restore the file, or remove \
             this node from the cluster and add it again with an empty directory", dir.display())]
    VoterMissing { dir: PathBuf },
    #[error("{} belongs to a voter but has neither metadata log nor snapshot; restore the files, or remove this node from the cluster and \
             add it again with an empty directory", dir.display())]
    LogMissing { dir: PathBuf },
    #[error("'klamm cluster recover' or 'klamm backup restore' was interrupted while it changed {}; repeat that command", dir.display())]
    Recovering { dir: PathBuf },
    #[error("{} has a record that this version of klamm cannot read: {source}", path.display())]
    Decode { path: PathBuf, source: DecodeError },
    #[error("the snapshot {} cannot be loaded: {source}", path.display())]
    Snapshot { path: PathBuf, source: LoadError },
    #[error("cannot apply metadata entry {offset}: {source}")]
    Replay { offset: i64, source: ReplayError },
    #[error("an earlier write to {} failed, so the state on the disk is unknown; restart klamm", dir.display())]
    Poisoned { dir: PathBuf },
    #[error("{} {}", "this node is not the leader of the metadata quorum;", match leader { Some(k) => format!("{k} is"), None => "none is known".into() })]
    NotLeader { leader: Option<VoterKey> },
    #[error("a message of another member of the metadata quorum cannot be read: {0}")]
    Message(DecodeError),
    #[error(
        "{from} sent a message for the member {to} of the metadata quorum, which this node is not"
    )]
    OtherMember { to: VoterKey, from: VoterKey },
    #[error(
        "this node has committed metadata that the leader of the metadata quorum does not have"
    )]
    Conflict,
    #[error("{from} sent a message of the metadata quorum as it was before its recovery")]
    BeforeRecovery { from: VoterKey },
    #[error("the part of a metadata snapshot at byte {offset} does not follow the parts before it")]
    SnapshotOrder { offset: u64 },
    #[error(
        "node id {id} belongs to another node that is running; set another node.id, or leave it out to get a free one"
    )]
    IdTaken { id: BrokerId },
    #[error("the members of the metadata quorum cannot be changed: {0}")]
    Members(String),
    #[error("the metadata quorum has stopped: {0}")]
    Stopped(String),
}

impl QuorumError {
    pub(super) fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io { op, path, source }
    }
}

/// raft's storage reports its failures as I/O errors.
impl From<QuorumError> for io::Error {
    fn from(error: QuorumError) -> Self {
        Self::other(error)
    }
}

/// The error for everything that fails because raft has stopped.
pub(super) fn stopped(error: impl std::fmt::Display) -> QuorumError {
    QuorumError::Stopped(error.to_string())
}
