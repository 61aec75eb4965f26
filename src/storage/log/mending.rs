//! Tells the failed reads that a [repair](crate::storage::scrub) can help from the others.

use super::Log;
use crate::storage::directory::is_failed_read;
use crate::storage::error::ReadError;

impl Log {
    /// Lets reads skip missing offsets from now on. Until then they fail at such a place if the log is
    /// replicated and not compacted, so that the records can be copied from another replica first.
    pub fn accept_gaps(&mut self) {
        self.has_gaps = true;
    }

    pub(super) fn refuses_gaps(&self) -> bool {
        self.is_replicated && !self.has_gaps
    }
}

impl ReadError {
    /// Whether the records may be damaged, so that a copy from another replica would help.
    pub fn is_damage(&self) -> bool {
        match self {
            ReadError::Corrupt { .. } | ReadError::Gap { .. } => true,
            ReadError::File(error) => is_failed_read(error),
            _ => false,
        }
    }
}
