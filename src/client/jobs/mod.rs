//! The single jobs of a share group, for `klamm share` and the console.

mod effect;
mod pending;
mod records;

pub use self::effect::{ResetEffect, deletion_warning};
pub use self::pending::{MOST_LISTED, PendingJob, PendingJobs, SkippedJob};
