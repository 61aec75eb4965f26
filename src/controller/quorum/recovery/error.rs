//! Why a recovery is not possible.

use crate::quorum::error::QuorumError;
use klamm_base::metadata::snapshot::LoadError;
use klamm_storage::file_error::FileError;

#[derive(Debug, thiserror::Error)]
pub enum RecoveryError {
    #[error(transparent)]
    Quorum(#[from] QuorumError),
    #[error(transparent)]
    File(#[from] FileError),
    #[error("the new metadata cannot be built: {0}")]
    Metadata(#[from] LoadError),
    /// Nothing was changed.
    #[error("{problem}")]
    Refused { problem: String, advice: String },
}

pub(super) fn refused(problem: impl Into<String>, advice: impl Into<String>) -> RecoveryError {
    RecoveryError::Refused {
        problem: problem.into(),
        advice: advice.into(),
    }
}
