//! Finds out whether the disk has what the page cache shows.
//!
//! After a failed write-back, Linux keeps the pages and treats them as written. It reports the
//! failure once for the file system and once for each file, to any program. It also reports it to
//! each descriptor that was open at that time.

use std::cmp::Reverse;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::threads::in_parallel;
use crate::checkpoint::{meta_properties, partition_metadata};
use crate::directory::LogDirectory;
use crate::file_error::FileError;
use crate::journal::format::LogKey;
use crate::journal::replay::Replay;
use crate::names::{FileKind, FileState, SegmentFile, log_dir_name};
use klamm_base::disk::{BLOCK, Disk, DiskFile, OpenMode};
use klamm_base::ids::TopicPartition;

/// Bytes per read of a comparison.
const STEP: u64 = 1 << 20;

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

/// Compares the end of each log on the disk with the cache, as far as the journal has its records.
/// The start discards the journal, and another program may have taken the report of a failed write.
pub(super) fn compare_journaled(
    directory: &LogDirectory,
    partitions: &[TopicPartition],
    journal: &Replay,
    threads: usize,
) -> Result<(), FileError> {
    if journal.is_empty() {
        return Ok(());
    }
    let disk = &**directory.disk();
    let compared = in_parallel(partitions, threads, |log| {
        let dir = directory.path().join(log_dir_name(log));
        // A log with unreadable files is reported when it is opened.
        let Ok(Some(topic)) = partition_metadata::read(disk, &dir) else {
            return Ok(());
        };
        let partition = log.partition;
        match journal.bytes_of(LogKey { topic, partition }) {
            0 => Ok(()),
            // Records that were not acknowledged yet may follow.
            bytes => compare_end(disk, &dir, bytes + BLOCK as u64),
        }
    });
    let compared: Result<(), FileError> = compared.into_iter().collect();
    compared.inspect_err(|_| directory.note_failed_write())
}

/// Compares the last `bytes` of a log's segments.
fn compare_end(disk: &dyn Disk, dir: &Path, mut bytes: u64) -> Result<(), FileError> {
    let mut segments = disk.list(dir).unwrap_or_default();
    segments.retain(|entry| {
        SegmentFile::parse(&entry.name)
            .is_some_and(|file| file.kind == FileKind::Log && file.state == FileState::Live)
    });
    segments.sort_by_cached_key(|entry| Reverse(entry.name.clone()));
    for entry in segments {
        let path = dir.join(&entry.name);
        let Ok(file) = disk.open(&path, OpenMode::Read) else {
            break;
        };
        for at in (entry.len.saturating_sub(bytes)..entry.len).step_by(STEP as usize) {
            let mut cached = vec![0; (entry.len - at).min(STEP) as usize];
            let mut stored = cached.clone();
            file.read_exact_at(&mut cached, at)
                .and_then(|()| disk.read_uncached(&path, &mut stored, at))
                .map_err(FileError::io("read", &path))?;
            if cached != stored {
                return Err(FileError::damaged(
                    &path,
                    "the disk differs from the page cache",
                ));
            }
        }
        bytes = bytes.saturating_sub(entry.len);
        if bytes == 0 {
            break;
        }
    }
    Ok(())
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
