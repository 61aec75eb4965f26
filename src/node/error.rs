//! Why a node cannot start or continue, with the solutions.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::time::Duration;

use thiserror::Error;

use super::data_dirs::DirectoriesError;
use klamm_base::ApiError;
use klamm_base::ErrorCode;
use klamm_base::bind::BindError;
use klamm_base::ids::BrokerId;
use klamm_base::remedy::{access_to_data_dir, explained};
use klamm_controller::quorum::QuorumError;
use klamm_network::connection::Address;
use klamm_network::peer::Rejection;
use klamm_storage::checkpoint::meta_properties;
use klamm_storage::file_error::FileError;
use klamm_storage::{OpenError, UnusableDirectory};

/// Stands for the HTTP listener in errors, because it has no name.
pub(super) const HTTP: &str = "http.listener";

/// Why a node cannot start.
#[derive(Debug, Error)]
pub enum StartError {
    #[error("{0}")]
    Directories(#[from] DirectoriesError),
    #[error("{error}{}", directory_hint(error))]
    Logs {
        #[from]
        error: OpenError,
    },
    #[error(
        "cannot listen on {address} ({listener}): {source}{}",
        hint(listener, source)
    )]
    Bind {
        listener: String,
        address: String,
        source: io::Error,
    },
    #[error("listener {listener} cannot use TLS: {reason}")]
    Tls { listener: String, reason: String },
    #[error("the metadata log cannot be opened: {0}")]
    Quorum(#[from] QuorumError),
    #[error("the controller failed: {0}")]
    Controller(QuorumError),
    #[error("the broker cannot join its cluster: {0}")]
    Join(String),
    #[error(
        "the controller did not accept the broker within {0:?} (initial.broker.registration.timeout.ms). Check the disk of the first data directory"
    )]
    JoinTimeout(Duration),
    #[error(
        "the node at {0} has another cluster secret. `klamm cluster token` on its machine prints the right one; if cluster.secret is configured, it must be the same on all nodes"
    )]
    OtherSecret(Address),
    #[error(
        "the other nodes of the cluster, such as node {id} at {other}, cannot reach this one at {address}. Start it with --listen 0.0.0.0:{}, or set advertised.listeners",
        address.port
    )]
    Loopback {
        address: Address,
        id: BrokerId,
        other: Address,
    },
    #[error("{0}")]
    NotAdmitted(String),
    #[error("{0}")]
    LessSafe(String),
    #[error("{0}")]
    Rejected(#[from] Rejection),
    #[error("{0}. {advice}", advice = crate::advertised::ADVICE)]
    Occupied(crate::advertised::Occupied),
    #[error("{0}. {advice}", advice = crate::other_cluster::ADVICE)]
    OtherCluster(#[from] crate::other_cluster::OtherCluster),
    #[error("the node was stopped before it was ready")]
    Stopped,
    #[error("cannot quarantine the unused cluster in {}: {source}. Start again with an empty directory", dir.display())]
    SetAside { dir: PathBuf, source: io::Error },
    #[error("cannot read or write the cluster secret in {}: {}", dir.display(), explained(source, dir))]
    Secret { dir: PathBuf, source: io::Error },
    #[error("cannot use {}, which is needed until the node has joined: {source}", path.display())]
    Joining { path: PathBuf, source: io::Error },
    #[error(
        "{} belongs to a node that was stopped while it joined a cluster. Start it again with --join HOST:PORT, or with an empty directory to create a new cluster",
        .0.display()
    )]
    JoinInterrupted(PathBuf),
    #[error(
        "this node would create a new cluster, but with process.roles=broker it never votes, and a cluster needs a voter. To join a cluster, use --join HOST:PORT, or put a node with the role controller first in controller.quorum.bootstrap.servers. To create one, leave process.roles out"
    )]
    FounderMustVote,
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// Why a running node cannot continue.
#[derive(Debug, Error)]
pub enum Failure {
    #[error("the controller failed: {0}")]
    Controller(QuorumError),
    #[error("{0}")]
    Removed(Rejection),
    /// [`Node::rejoin`](super::Node::rejoin) continues.
    #[error("this node is empty, and its former cluster expects it")]
    Recalled,
}

impl StartError {
    pub(super) fn bind(listener: &str, error: BindError) -> Self {
        StartError::Bind {
            listener: listener.to_owned(),
            address: error.address,
            source: error.source,
        }
    }
}

impl From<ApiError> for StartError {
    fn from(error: ApiError) -> Self {
        if error.code == ErrorCode::PolicyViolation {
            return StartError::LessSafe(error.message.unwrap_or_default().to_string());
        }
        StartError::Join(format!(
            "{:?}: {}",
            error.code,
            error.message.unwrap_or_default()
        ))
    }
}

fn hint(listener: &str, error: &io::Error) -> String {
    let hint = match error.kind() {
        ErrorKind::AddrInUse if listener.ends_with(".listener") => {
            return format!(
                "; that port is in use: stop what uses it, or choose another with --set {listener}=HOST:PORT"
            );
        }
        ErrorKind::AddrInUse => {
            "; that port is in use: stop what uses it, or choose another with --listen HOST:PORT"
        }
        ErrorKind::PermissionDenied => "; ports below 1024 need privileges",
        ErrorKind::AddrNotAvailable => "; no interface of this machine has that address",
        _ => "",
    };
    hint.into()
}

fn may_not_write(reason: &FileError) -> bool {
    let FileError::Io { source, .. } = reason else {
        return false;
    };
    matches!(
        source.kind(),
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem
    )
}

fn directory_hint(error: &OpenError) -> String {
    // The error itself has the advice for a directory with data.
    let is_new_and_foreign = |dir: &&UnusableDirectory| {
        let is_denied = matches!(&dir.reason, FileError::Io { source, .. } if source.kind() == ErrorKind::PermissionDenied);
        is_denied && !dir.path.join(meta_properties::FILE_NAME).exists()
    };
    let access = match error {
        OpenError::NoDirectory(dirs) => dirs.iter().find(is_new_and_foreign),
        _ => None,
    };
    let hint = match error {
        OpenError::NoDirectory(dirs) if dirs.iter().any(|dir| may_not_write(&dir.reason)) => {
            "; choose a directory that this user may write to, with --data DIR"
        }
        OpenError::NoDirectory(dirs)
            if dirs
                .iter()
                .any(|dir| matches!(dir.reason, FileError::Io { .. })) =>
        {
            "; choose another directory with --data DIR"
        }
        OpenError::FirstDirectory(_) => {
            "; it contains the metadata of this node, so repair or restore it before starting the node"
        }
        _ => "",
    };
    match access {
        Some(dir) => format!("{hint}; or {}", access_to_data_dir(&dir.path)),
        None => hint.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tip_matches_the_directory_error() {
        let told = |reason| {
            let error = OpenError::NoDirectory(vec![UnusableDirectory {
                path: "d".into(),
                reason,
            }]);
            StartError::from(error).to_string()
        };
        let io = |kind: ErrorKind| FileError::io("use", "d".as_ref())(kind.into());
        assert!(
            told(io(ErrorKind::PermissionDenied))
                .contains("; choose a directory that this user may write to, with --data DIR; or ")
        );
        assert!(
            told(io(ErrorKind::NotADirectory))
                .ends_with("not a directory; choose another directory with --data DIR")
        );
        let unsupported = FileError::Unsupported {
            path: "d/meta.properties".into(),
            reason: "version 2 is not supported".into(),
        };
        assert!(told(unsupported).ends_with("version 2 is not supported"));
        assert!(
            told(FileError::damaged(
                "d/meta.properties".as_ref(),
                "no node.id"
            ))
            .ends_with("is damaged: no node.id")
        );
    }
}
