//! Why a move does not continue.

use std::path::PathBuf;

use crate::directory::DirectoryOffline;
use crate::file_error::FileError;

#[derive(Debug, thiserror::Error)]
pub(super) enum MoveError {
    /// The log was deleted or closed.
    #[error("the log no longer exists")]
    Gone,
    /// A file of the original could not be read. It may have been deleted or truncated meanwhile.
    #[error(transparent)]
    Source(FileError),
    /// A file of the copy could not be written. The copy is then unusable.
    #[error(transparent)]
    Target(FileError),
    #[error(transparent)]
    Offline(#[from] DirectoryOffline),
    #[error("{} has no room for {bytes} more bytes besides the space that is reserved for producers", path.display())]
    NoRoom { path: PathBuf, bytes: u64 },
    #[error("{} already exists; move it out of its log directory", .0.display())]
    Occupied(PathBuf),
    /// A step of the switch has failed without an effect on the log.
    #[error("{0}")]
    Refused(String),
    /// It is unknown which names are on the disks. The next start finds out.
    #[error("{0}")]
    InDoubt(String),
}
