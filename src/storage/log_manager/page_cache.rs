//! Finds out whether the disk has what the page cache shows.
//!
//! After a failed write-back, Linux keeps the pages and treats them as written. It reports the
//! failure once for the file system, to any program, and once for each file.

use std::path::PathBuf;

use super::threads::in_parallel;
use crate::storage::directory::LogDirectory;
use crate::storage::file_error::FileError;

/// Syncs the file system of a log directory and checks the files of these logs. A failure is
/// recorded for the next start, which cannot see it again.
pub(super) fn write_out(
    directory: &LogDirectory,
    logs: &[PathBuf],
    threads: usize,
) -> Result<(), FileError> {
    let (disk, path) = (directory.disk(), directory.path());
    let noted =
        |result: Result<(), FileError>| result.inspect_err(|_| directory.note_failed_write());
    let synced = noted(disk.sync_all(path).map_err(FileError::io("sync", path)));
    let checked = in_parallel(logs, threads, |log| {
        noted(disk.check_writes(log).map_err(FileError::io("sync", log)))
    });
    synced.and(checked.into_iter().collect())
}

/// Makes recovery read these logs from the disk.
pub(super) fn forget(directory: &LogDirectory, logs: &[PathBuf], threads: usize) {
    in_parallel(logs, threads, |log| directory.disk().forget_cache(log));
}
