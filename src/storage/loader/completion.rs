//! Completes a log from the journal.

use crate::error::AppendError;
use crate::file_error::FileError;
use crate::journal::replay::Part;
use crate::log::Log;
use klamm_base::ids::TimestampMs;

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
