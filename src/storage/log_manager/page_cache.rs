//! Finds out whether the disk has what the page cache shows.
//!
//! After a failed write-back, Linux keeps the pages and treats them as written. It reports the
//! failure once for the file system and once for each file, to any program. It also reports it to
//! each descriptor that was open at that time.

use std::path::PathBuf;
use std::sync::Arc;

use super::threads::in_parallel;
use crate::base::disk::{DiskFile, OpenMode};
use crate::storage::checkpoint::meta_properties;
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

/// Opens a file for [`check_since`].
pub(super) fn open_witness(directory: &LogDirectory) -> Result<Arc<dyn DiskFile>, FileError> {
    let path = directory.path().join(meta_properties::FILE_NAME);
    let opened = directory.disk().open(&path, OpenMode::Read);
    opened.map_err(FileError::io("open", &path))
}

/// Fails if any write to the file system has failed since `witness` was opened.
pub(super) fn check_since(
    directory: &LogDirectory,
    witness: &dyn DiskFile,
) -> Result<(), FileError> {
    let checked = witness.check_file_system();
    checked
        .inspect_err(|_| directory.note_failed_write())
        .map_err(FileError::io("sync", directory.path()))
}

/// Makes recovery read these logs from the disk.
pub(super) fn forget(directory: &LogDirectory, logs: &[PathBuf], threads: usize) {
    in_parallel(logs, threads, |log| directory.disk().forget_cache(log));
}
