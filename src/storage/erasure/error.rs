//! Errors of an erasure.

use std::path::PathBuf;

use crate::cleaner::CleanError;
use crate::directory::DirectoryOffline;
use crate::error::LogError;
use klamm_base::ids::Offset;

/// Why the segments of a log may still have the records.
#[derive(Debug, thiserror::Error)]
pub enum EraseError {
    #[error(
        "the log starts at offset {start}, so the records before offset {offset} are not deleted yet"
    )]
    NotDeleted { offset: Offset, start: Offset },
    #[error("the segment {} is below the log start offset, but is still kept", .0.display())]
    Kept(PathBuf),
    #[error("cleanup.policy does not include compact")]
    NotCompacted,
    #[error("the high watermark {high_watermark} has not reached offset {offset} yet")]
    Uncommitted {
        offset: Offset,
        high_watermark: Offset,
    },
    #[error("the transaction that began at offset {0} is still open")]
    OpenTransaction(Offset),
    #[error("a restore point from before the tombstone is still being uploaded")]
    RestorePoint,
    #[error("the log is being repaired or copied from the bucket")]
    Busy,
    #[error("the log was truncated, moved, closed or deleted meanwhile")]
    Changed,
    #[error("the log cannot be flushed")]
    Unflushed,
    #[error("the node is shutting down")]
    Stopped,
    #[error("the log is damaged at offset {0}, and must be repaired first")]
    Incomplete(Offset),
    #[error("{} is damaged at position {position}, and must be repaired first: {reason}", path.display())]
    Damaged {
        path: PathBuf,
        position: u64,
        reason: String,
    },
    #[error("{} still has the records after it was rewritten", .0.display())]
    StillThere(PathBuf),
    /// The disk is full, offline or unreadable, or a permission is missing.
    #[error(transparent)]
    Disk(CleanError),
}

impl EraseError {
    /// Whether another attempt in a moment may succeed without an operator.
    pub fn is_temporary(&self) -> bool {
        match self {
            Self::NotDeleted { .. }
            | Self::Kept(_)
            | Self::Uncommitted { .. }
            | Self::OpenTransaction(_)
            | Self::RestorePoint
            | Self::Busy
            | Self::Changed
            | Self::Unflushed
            | Self::StillThere(_) => true,
            Self::NotCompacted
            | Self::Stopped
            | Self::Incomplete(_)
            | Self::Damaged { .. }
            | Self::Disk(_) => false,
        }
    }
}

impl From<CleanError> for EraseError {
    fn from(error: CleanError) -> Self {
        match error {
            CleanError::Aborted => Self::Changed,
            CleanError::Stopped => Self::Stopped,
            CleanError::Bad {
                path,
                position,
                reason,
            } => Self::Damaged {
                path,
                position,
                reason: reason.to_string(),
            },
            error => Self::Disk(error),
        }
    }
}

impl From<LogError> for EraseError {
    fn from(error: LogError) -> Self {
        CleanError::from(error).into()
    }
}

impl From<DirectoryOffline> for EraseError {
    fn from(offline: DirectoryOffline) -> Self {
        Self::Disk(offline.into())
    }
}
