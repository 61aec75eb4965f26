//! Errors of a compaction.

use std::io;
use std::path::PathBuf;

use super::filter::BadBatch;
use crate::directory::{DirectoryOffline, LogDirectory, is_failed_read, is_refusal};
use crate::error::LogError;
use crate::file_error::FileError;
use crate::scan;
use klamm_base::ids::Offset;
use klamm_base::remedy::explained;

/// Why a log was not compacted.
#[derive(Debug, thiserror::Error)]
pub enum CleanError {
    /// The log has changed since the compaction started (`LogCleaningAbortedException`). The next
    /// round tries again.
    #[error(
        "the log was truncated, deleted or closed, or its cleanup.policy changed, during its compaction"
    )]
    Aborted,
    /// The cleaner is shutting down.
    #[error("the cleaner is shutting down")]
    Stopped,
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    /// Disk space or permissions for the new segments are missing.
    #[error("cannot write {}: {}", path.display(), explained(source, path))]
    Refused { path: PathBuf, source: io::Error },
    /// This and the following errors are caused by the log's data: a retry would fail again.
    #[error("cannot compact {} at position {position}: {reason}", path.display())]
    Bad {
        path: PathBuf,
        position: u64,
        reason: BadReason,
    },
    #[error(
        "the batch at offset {0} has more keys than fit into one thread's share of log.cleaner.dedupe.buffer.size; increase it"
    )]
    TooManyKeys(Offset),
    #[error(transparent)]
    File(FileError),
}

#[derive(Debug, thiserror::Error)]
pub enum BadReason {
    #[error(transparent)]
    Batch(#[from] BadBatch),
    #[error(transparent)]
    Scan(#[from] scan::BadBatchReason),
    #[error("offset {0} is too far above the segment's base offset")]
    OffsetOverflow(Offset),
    #[error("offset {0} is out of order")]
    OutOfOrder(Offset),
    #[error("the segment would exceed 2 GiB")]
    TooLarge,
}

impl CleanError {
    /// Whether to exclude the log from compaction until the next start because the error is
    /// permanent.
    pub fn makes_uncleanable(&self) -> bool {
        matches!(
            self,
            CleanError::Bad { .. } | CleanError::TooManyKeys(_) | CleanError::File(_)
        )
    }

    /// Classifies a read error. A missing file was replaced or deleted meanwhile. A log with an
    /// unreadable block is excluded from compaction.
    pub(crate) fn of_read(error: FileError, directory: &LogDirectory) -> Self {
        match error {
            FileError::Io { source, .. } if source.kind() == io::ErrorKind::NotFound => {
                CleanError::Aborted
            }
            FileError::Io { source, path, .. } if is_refusal(&source) => {
                CleanError::Refused { path, source }
            }
            error => {
                if is_failed_read(&error) {
                    directory.read_failed(&error);
                }
                CleanError::File(error)
            }
        }
    }

    /// Classifies a write error; see [`LogDirectory::judge`].
    pub(crate) fn of_write(error: FileError, directory: &LogDirectory) -> Self {
        match directory.judge(error) {
            Ok((path, source)) => CleanError::Refused { path, source },
            Err(offline) => CleanError::Offline(offline),
        }
    }
}

impl From<LogError> for CleanError {
    fn from(error: LogError) -> Self {
        match error {
            LogError::Offline(offline) => CleanError::Offline(offline),
            LogError::Refused { path, source } => CleanError::Refused { path, source },
            LogError::Unreadable(error) => CleanError::File(error),
            LogError::AboveHighWatermark { .. }
            | LogError::Corrupt { .. }
            | LogError::OtherCase { .. }
            | LogError::Occupied { .. } => {
                unreachable!(
                    "replacing segments does not move the log start offset, read records or create a log"
                )
            }
        }
    }
}
