//! Errors of the files in a log directory.

use std::io;
use std::path::{Path, PathBuf};

use klamm_base::remedy::explained;

/// A file in a log directory could not be used.
#[derive(Debug, thiserror::Error)]
pub enum FileError {
    #[error("cannot {operation} {}: {}", path.display(), explained(source, path))]
    Io {
        operation: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    #[error("{} is damaged: {reason}", path.display())]
    Damaged { path: PathBuf, reason: String },
    /// The file is valid, but its version is not supported.
    #[error("{}: {reason}", path.display())]
    Unsupported { path: PathBuf, reason: String },
}

impl FileError {
    pub fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        let path = path.to_owned();
        move |source| Self::Io {
            operation,
            path,
            source,
        }
    }

    pub fn damaged(path: &Path, reason: impl Into<String>) -> Self {
        Self::Damaged {
            path: path.to_owned(),
            reason: reason.into(),
        }
    }
}
