//! Syncs the segments of logs: each alone, or very many with one sync of their file system.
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
use crate::flush_queue::MANY_LOGS;
use crate::leader_epochs;
use crate::segment::Segment;
use crate::shared::{Flusher, LogShared, reset};
use crate::write_back::{WINDOW, WriteBack, unwritten};
use klamm_base::disk::OpenMode;
use klamm_base::ids::Offset;

const OUT_OF_DESCRIPTORS_TRIES: u32 = 1000;
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(10);

/// Appends during a write-back make another one necessary. They may be as fast as the disk.
const WRITE_BACK_ROUNDS: usize = 3;
/// Before a sync of the whole file system, segments with fewer new bytes are not worth a call of their own.
const NOTABLE_BYTES: u64 = 512 << 10;

/// The result of [`sync`].
type Synced = Result<Option<Offset>, DirectoryOffline>;

/// What a sync covers if it starts now.
struct Covered {
    /// Rounds of the journal.
    rounds: u64,
    end: Offset,
    truncations: u64,
    /// Whether the checkpoint of the leader epochs describes the records below `end`.
    has_epochs: bool,
}

/// Like [`sync`] for logs of one directory. Logs that are synced alone are synced when the iterator
/// reaches them. `before` is called before the sync of a log starts.
///
/// The disk gets several logs at once, up to about `burst` bytes. It writes them in parallel, and each
/// sync is short. But a round of the journal waits behind all of them.
pub(super) fn sync_each<'a>(
    flusher: &Flusher,
    logs: &'a [Arc<LogShared>],
    burst: u64,
    before: fn(&LogShared),
) -> impl Iterator<Item = (&'a Arc<LogShared>, Synced)> + use<'a> {
    let mut covered = sync_together(flusher, logs, before).into_iter();
    let is_needless = covered.len() > 0 || logs.len() == 1;
    let mut started = if is_needless { logs.len() } else { 0 };
    logs.iter().enumerate().map(move |(at, log)| {
        if at == started {
            let mut write_back = WriteBack::default();
            let mut bytes = 0;
            while started < logs.len() && bytes < burst {
                bytes += start_writing(&logs[started], 0, &mut write_back);
                started += 1;
            }
        }
        match covered.next().flatten() {
            Some(covered) => (log, publish(log, &covered)),
            None => {
                before(log);
                (log, sync(log))
            }
        }
    })
}

/// For a caller that looks at the state of the logs afterwards.
pub(crate) fn sync_all(flusher: &Flusher, logs: &[Arc<LogShared>]) {
    sync_each(flusher, logs, u64::MAX, |_| ()).for_each(drop);
}

/// Syncs the whole file system if that replaces very many syncs. Returns what it has covered of each
/// log; nothing if the logs must be synced alone.
///
/// The logs keep their lists of files to sync, so that an urgent sync of one need not wait for this.
fn sync_together(
    flusher: &Flusher,
    logs: &[Arc<LogShared>],
    before: fn(&LogShared),
) -> Vec<Option<Covered>> {
    let directory = &flusher.directory;
    if logs.len() < MANY_LOGS || flusher.witness.lock().is_none() {
        return Vec::new();
    }
    let mut write_back = WriteBack::default();
    for log in logs {
        start_writing(log, NOTABLE_BYTES, &mut write_back);
    }
    let cover = |log: &Arc<LogShared>| {
        before(log);
        let rounds = flusher.journal.written();
        let sync = log.sync.lock();
        // Only a sync of this log alone empties the list.
        let is_plain = sync.dirty.len() <= 1 && log.check_online().is_ok() && !log.is_deleted();
        let (end, truncations) = (log.log_end_offset(), sync.truncations);
        drop(sync);
        let has_epochs = is_plain.then(|| write_epochs(log).ok())??;
        Some(Covered {
            rounds,
            end,
            truncations,
            has_epochs,
        })
    };
    let covered = logs.iter().map(cover).collect();
    // Held until the end, because the witness reports a failure only once.
    let mut witness = flusher.witness.lock();
    let begin = Instant::now();
    if witness
        .as_ref()
        .is_none_or(|it| it.check_file_system().is_err())
    {
        // The failed write may be another program's. Only the sync of each file can tell.
        *witness = None;
        return Vec::new();
    }
    let path = directory.path();
    if let Err(error) = (directory.disk().sync_all(path)).map_err(FileError::io("sync", path)) {
        if !is_unopened(&error) {
            directory.fail(&error);
        }
        return Vec::new();
    }
    directory.flushes().record(begin.elapsed());
    covered
}

/// Begins to write the segments with more than `least` new bytes. Returns the number of bytes.
fn start_writing(log: &LogShared, least: u64, write_back: &mut WriteBack) -> u64 {
    let dirty = log.sync.lock().dirty.clone();
    let mut bytes = 0;
    for segment in dirty {
        let size = segment.size();
        let new = unwritten(&segment, size);
        if new > least {
            write_back.start(&segment, size);
            bytes += new;
        }
    }
    bytes
}

/// Syncs the segments of a log up to its current end and returns the new durable end; `None` if the
/// log was truncated or deleted meanwhile, or if a file could not be opened.
pub(crate) fn sync(log: &Arc<LogShared>) -> Synced {
    let directory = &log.home.directory;
    directory.check_online()?;
    // A sync gives the disk everything at once.
    let mut write_back = WriteBack::default();
    for _ in 0..WRITE_BACK_ROUNDS {
        if log.is_deleted() || start_writing(log, WINDOW, &mut write_back) == 0 {
            break;
        }
    }
    let _alone = log.syncing.lock();
    // Before the log end offset is read: the segments then have everything of earlier rounds.
    let rounds = log.flusher.journal.written();
    let (end, truncations, dirty) = {
        let mut sync = log.sync.lock();
        let end = log.log_end_offset();
        let dirty = std::mem::take(&mut sync.dirty);
        // Reset before the sync: later writes mark their segment as dirty again.
        dirty.iter().for_each(|segment| reset(&segment.dirty));
        (end, sync.truncations, dirty)
    };
    if log.is_deleted() {
        if let Some(key) = log.journal_key() {
            log.flusher.journal.release_deleted(key, log, rounds);
        }
        return Ok(None);
    }
    let has_epochs = write_epochs(log)?;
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
    directory.flushes().record(begin.elapsed());
    let covered = Covered {
        rounds,
        end,
        truncations,
        has_epochs,
    };
    publish(log, &covered)
}

/// See [`LogShared::write_epochs`].
fn write_epochs(log: &LogShared) -> Result<bool, DirectoryOffline> {
    let written = log.write_epochs();
    written.or_else(|error| log.directory().judge(error).map(|_| false))
}

/// Advances the durable ends after a sync.
fn publish(log: &LogShared, covered: &Covered) -> Synced {
    log.sync_refused.store(false, Ordering::Release);
    log.is_rooted.store(true, Ordering::Release);
    if let Err(failed) = log.check_online() {
        // The next start recovers the log from its last recovery point, without the journal.
        release(log, covered.rounds);
        return Err(failed);
    }
    let (mut sync, end) = (log.sync.lock(), covered.end);
    if sync.truncations != covered.truncations {
        return Ok(None);
    }
    log.durable_end.fetch_max(end, Ordering::AcqRel);
    if covered.has_epochs {
        log.recovery_point.fetch_max(end, Ordering::AcqRel);
    }
    debug_assert!(log.recovery_point() <= log.durable_end());
    sync.appended.retain(|appended| appended.offsets.end > end);
    drop(sync);
    release(log, covered.rounds);
    Ok(Some(log.durable_end()))
}

/// Tells the journal that the log no longer needs these rounds.
fn release(log: &LogShared, rounds: u64) {
    if let Some(key) = log.journal_key() {
        log.flusher.journal.release(key, rounds);
    }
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
