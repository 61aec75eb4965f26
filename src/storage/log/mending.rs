//! Tells the failed reads that a [repair](crate::storage::scrub) can help from the others.

use crate::storage::directory::is_failed_read;
use crate::storage::error::ReadError;

impl ReadError {
    /// Whether the records may be damaged, so that a copy from another replica would help.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::Corrupt { .. } => true,
            ReadError::File(error) => is_failed_read(error),
            _ => false,
        }
    }
}
