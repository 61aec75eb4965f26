//! Syncs the segments of a log.
//!
//! Invariant: the recovery point advances only after the segments, their names and the small files
//! of the log are durable.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::checkpoint::partition_metadata;
use crate::directory::{DirectoryOffline, is_out_of_descriptors};
use crate::file_error::FileError;
use crate::flush_queue::Hint;
use crate::leader_epochs;
use crate::segment::Segment;
use crate::shared::LogShared;
use klamm_base::disk::OpenMode;
use klamm_base::ids::Offset;

const OUT_OF_DESCRIPTORS_TRIES: u32 = 1000;
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(10);

/// Starts the write-back of all logs, so that the disk writes them in parallel and each sync is
/// short.
pub(super) fn start_writing<'a>(logs: impl IntoIterator<Item = &'a Arc<LogShared>>) {
    for log in logs {
        start_writing_one(log);
    }
}

fn start_writing_one(log: &LogShared) {
    let dirty = log.sync.lock().dirty.clone();
    for segment in dirty {
        let size = segment.size();
        let from = segment.written_back.swap(size, Ordering::Relaxed);
        if from < size {
            Hint::WriteBack {
                segment,
                from,
                len: size - from,
            }
            .follow();
        }
    }
}

/// Syncs the segments of a log up to its current end and returns the new durable end; `None` if the
/// log was truncated or deleted meanwhile, or if a file could not be opened.
pub(crate) fn sync(log: &Arc<LogShared>) -> Result<Option<Offset>, DirectoryOffline> {
    let directory = &log.home.directory;
    directory.check_online()?;
    let _alone = log.syncing.lock();
    // Before the log end offset is read: the segments then have everything of earlier rounds.
    let rounds = log.flusher.journal.written();
    let release = |sequence| {
        if let Some(key) = log.journal_key() {
            log.flusher.journal.release(key, sequence);
        }
    };
    let (end, truncations, dirty) = {
        let mut sync = log.sync.lock();
        let end = log.log_end_offset();
        let dirty = std::mem::take(&mut sync.dirty);
        // Reset before the sync: later writes mark their segment as dirty again.
        dirty
            .iter()
            .for_each(|segment| segment.dirty.store(false, Ordering::Release));
        (end, sync.truncations, dirty)
    };
    if log.is_deleted() {
        release(rounds);
        return Ok(None);
    }
    let begin = Instant::now();
    if let Err(error) = sync_files(log, &dirty) {
        if !is_unopened(&error) {
            return Err(directory.fail(&error));
        }
        log.files_are_new.store(true, Ordering::Release);
        dirty.iter().for_each(|segment| log.mark_dirty(segment));
        if !log.sync_refused.swap(true, Ordering::AcqRel) {
            tracing::error!(partition = %log.partition(), %error, "cannot sync records; acknowledgements wait until a retry succeeds");
        }
        return Ok(None);
    }
    log.sync_refused.store(false, Ordering::Release);
    log.is_rooted.store(true, Ordering::Release);
    directory.flushes().record(begin.elapsed());
    if let Err(failed) = log.check_online() {
        // The next start recovers the log from its last recovery point, without the journal.
        release(rounds);
        return Err(failed);
    }
    let mut sync = log.sync.lock();
    if sync.truncations != truncations {
        return Ok(None);
    }
    log.durable_end.fetch_max(end, Ordering::AcqRel);
    log.recovery_point.fetch_max(end, Ordering::AcqRel);
    debug_assert!(log.recovery_point() <= log.durable_end());
    sync.appended.retain(|appended| appended.offsets.end > end);
    drop(sync);
    release(rounds);
    Ok(Some(log.durable_end()))
}

/// Whether a file could not be opened for a sync. Nothing was synced then, and nothing is lost.
fn is_unopened(error: &FileError) -> bool {
    match error {
        FileError::Io {
            operation, source, ..
        } => {
            *operation == "open"
                || source.kind() == io::ErrorKind::PermissionDenied
                || is_out_of_descriptors(source)
        }
        _ => false,
    }
}

fn sync_files(log: &LogShared, dirty: &[Arc<Segment>]) -> Result<(), FileError> {
    let mut names_are_new = false;
    for segment in dirty {
        match patiently(|| segment.sync()) {
            // Deleted by retention meanwhile.
            Err(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            synced => names_are_new |= synced?,
        }
    }
    let (disk, dir) = (log.home.disk(), log.home.dir());
    let files_are_new = log.files_are_new.swap(false, Ordering::AcqRel);
    if files_are_new {
        for name in [partition_metadata::FILE_NAME, leader_epochs::FILE_NAME] {
            let path = dir.join(name);
            let sync = || {
                let file = disk.open(&path, OpenMode::Read);
                let file = file.map_err(FileError::io("open", &path))?;
                file.sync_data().map_err(FileError::io("sync", &path))
            };
            match patiently(sync) {
                Err(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
                synced => synced?,
            }
        }
    }
    for dir in [
        (files_are_new || names_are_new).then_some(dir.as_path()),
        files_are_new.then_some(log.home.directory.path()),
    ]
    .into_iter()
    .flatten()
    {
        match patiently(|| disk.sync_dir(dir).map_err(FileError::io("sync", dir))) {
            Err(FileError::Io { source, .. }) if source.kind() == io::ErrorKind::NotFound => {}
            synced => synced?,
        }
    }
    Ok(())
}

/// Retries while no file descriptor is free: nothing was synced yet, so nothing is lost, and other
/// threads will close files. Limited, so that a caller waiting for the flusher gets the error.
pub(crate) fn patiently<T>(attempt: impl Fn() -> Result<T, FileError>) -> Result<T, FileError> {
    for _ in 0..OUT_OF_DESCRIPTORS_TRIES {
        match attempt() {
            Err(FileError::Io { source, .. }) if is_out_of_descriptors(&source) => {
                std::thread::sleep(OUT_OF_DESCRIPTORS_PAUSE)
            }
            attempted => return attempted,
        }
    }
    attempt()
}
