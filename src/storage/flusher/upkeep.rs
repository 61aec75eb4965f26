//! Creates and removes the journal, and keeps space free in it by syncing segments.

use std::io;
use std::sync::{Arc, Weak};

use super::segments::{sync, sync_each};
use crate::directory::DirectoryOffline;
use crate::flush_queue::{BACKGROUND_BURST, MANY_LOGS};
use crate::journal::NotWritten;
use crate::journal::format::LogKey;
use crate::shared::{Flusher, LogShared};
use klamm_base::ids::Offset;

const FORGET_TRIES: usize = 3;

/// Does what the journal needs now.
pub(super) fn run(flusher: &Flusher) {
    if flusher.directory.offline().is_some() {
        return;
    }
    let disk = &**flusher.directory.disk();
    if flusher
        .journal
        .is_misconfigured(disk, flusher.directory.path())
    {
        let _ = remove(flusher);
    }
    create_journal(flusher);
    flusher.journal.grow(disk, flusher.directory.path());
    let _ = free_space(flusher, flusher.journal.due_logs(MANY_LOGS));
}

/// Creates the journal if it is configured and there is space. Without one, segments are synced.
fn create_journal(flusher: &Flusher) {
    let created = flusher
        .journal
        .create(&**flusher.directory.disk(), flusher.directory.path());
    if let Err(error) = created {
        tracing::warn!(%error, "cannot create the journal; the segments of each log are synced instead, which is slower with many partitions");
    }
}

/// Syncs the segments of these logs, so that they no longer need their rounds.
pub(super) fn free_space(
    flusher: &Flusher,
    due: Vec<(LogKey, Weak<LogShared>)>,
) -> Result<(), DirectoryOffline> {
    let mut logs = Vec::new();
    for (key, log) in due {
        match log.upgrade() {
            Some(log) => logs.push(log),
            None => flusher.journal.release(key, flusher.journal.written()),
        }
    }
    // Does not call the listeners: a truncation may hold the lock of its log. Logs with waiting
    // producers are queued for the group commit, which calls them.
    sync_each(flusher, &logs, BACKGROUND_BURST, |_| ()).for_each(drop);
    flusher.directory.check_online()
}

/// Continues without a journal that cannot be written.
pub(super) fn abandon(flusher: &Flusher, error: &io::Error) {
    if flusher.journal.size() > 0 {
        tracing::error!(path = %flusher.directory.path().display(), %error, "cannot write the journal; until the next start, the segments of each log are synced instead, which is slower with many partitions");
    }
    flusher.journal.give_up();
    let _ = remove(flusher);
}

/// Syncs the segments of all logs in the journal, and removes it. If that is impossible, the
/// directory goes offline: truncated records could return.
pub(super) fn remove(flusher: &Flusher) -> Result<(), DirectoryOffline> {
    let (disk, path) = (&**flusher.directory.disk(), flusher.directory.path());
    let sync = |log: &Arc<LogShared>| {
        let _ = sync(log);
        flusher.directory.check_online()
    };
    flusher
        .journal
        .remove(disk, path, sync)?
        .map_err(|error| flusher.directory.fail(&error))
}

/// Durably invalidates the entries of a log in the journal from `offset` on. Call it before
/// different records can take these offsets.
pub(crate) fn forget(
    flusher: &Flusher,
    log: Option<LogKey>,
    offset: Offset,
) -> Result<(), DirectoryOffline> {
    let Some(key) = log else {
        return Ok(());
    };
    for _ in 0..FORGET_TRIES {
        match flusher.journal.forget(key, offset) {
            Ok(()) => {
                debug_assert!(!flusher.journal.holds(key, offset));
                return Ok(());
            }
            Err(NotWritten::Full) => free_space(flusher, flusher.journal.oldest_logs())?,
            Err(NotWritten::Failed(error)) => {
                abandon(flusher, &error);
                return flusher.directory.check_online();
            }
        }
    }
    remove(flusher)
}
