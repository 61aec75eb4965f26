//! Completes a log from the journal.

use crate::base::ids::TimestampMs;
use crate::storage::error::AppendError;
use crate::storage::file_error::FileError;
use crate::storage::journal::replay::Part;
use crate::storage::log::Log;

/// Appends the records that the log's segments lack.
pub(super) fn complete(log: &mut Log, parts: &[Part], now: TimestampMs) -> Result<(), FileError> {
    let start = log.log_end_offset();
    for part in parts {
        let missing = part.after(log.log_end_offset());
        if !missing.is_empty() {
            log.append_as_follower(&missing, i32::MAX, now)
                .map_err(|error| file_error(error, log))?;
        }
    }
    let end = log.log_end_offset();
    if end > start {
        tracing::info!(partition = %log.partition(), from = start, to = end, "completed a log from the journal");
    }
    Ok(())
}

/// A log that cannot be completed now is left for the next start.
fn file_error(error: AppendError, log: &Log) -> FileError {
    match error {
        AppendError::Refused { path, source } => FileError::io("write", &path)(source),
        error => FileError::damaged(
            &log.dir(),
            format!("cannot append records from the journal: {error}"),
        ),
    }
}
