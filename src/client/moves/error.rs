//! Why replicas cannot move.

use klamm_network::connection::ClientError;

#[derive(Debug, thiserror::Error)]
pub enum MoveError {
    #[error(transparent)]
    Client(#[from] ClientError),
    /// `tip` says what to do.
    #[error("{message}")]
    Refused { message: String, tip: String },
    /// A plan would miss the replicas of these topics. The text says what cannot be done.
    #[error("{0}: this user may not describe all topics")]
    HiddenTopics(String),
    /// The cluster has accepted the other partitions.
    #[error("failed for {} of {all} partitions", errors.len())]
    Partitions {
        errors: Vec<ClientError>,
        all: usize,
    },
}

impl MoveError {
    pub(super) fn refused(message: impl Into<String>, tip: impl Into<String>) -> Self {
        Self::Refused {
            message: message.into(),
            tip: tip.into(),
        }
    }
}
