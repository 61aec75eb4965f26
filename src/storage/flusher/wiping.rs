//! Decides when the records of the journal are overwritten with zeros.
//!
//! A sweep wipes the records that the previous sweep has found. Their segments have usually been
//! synced for a checkpoint since then, and on a busy node new rounds have overwritten them. So a
//! sweep has little to write, and a journal without records gets none.
//!
//! Invariant: a record stays in the journal for at most two intervals, unless a log cannot be synced.

use super::upkeep::{abandon, free_space, remove};
use crate::directory::DirectoryOffline;
use crate::journal::NotWritten;
use crate::shared::Flusher;

/// Longer than the default of `log.flush.offset.checkpoint.interval.ms`, so that sweeps add no syncs.
pub(crate) const SWEEP_INTERVAL_MS: i64 = 75_000;
/// A truncation makes the sync of its log void; the next attempt then succeeds.
const TRIES: usize = 3;

/// Has the second thread sweep the journal, if it has records.
pub(crate) fn request_sweep(flusher: &Flusher) {
    if flusher.directory.offline().is_none() && flusher.journal.has_records() {
        flusher.queue.push_sweep();
    }
}

pub(super) fn sweep(flusher: &Flusher) {
    let _alone = flusher.wiping.lock();
    // The next sweep tries again.
    let _ = wipe_old(flusher);
    flusher.journal.age();
}

/// Wipes all records that the journal has now. Returns false if a log cannot be synced.
pub(crate) fn wipe_journal(flusher: &Flusher) -> Result<bool, DirectoryOffline> {
    let _alone = flusher.wiping.lock();
    flusher.journal.age();
    wipe_old(flusher)
}

fn wipe_old(flusher: &Flusher) -> Result<bool, DirectoryOffline> {
    let (directory, journal) = (&flusher.directory, &flusher.journal);
    for tries_left in (0..TRIES).rev() {
        directory.check_online()?;
        free_space(flusher, journal.logs_with_old_records())?;
        match journal.wipe_old(&**directory.disk(), directory.path()) {
            Ok(true) => return Ok(true),
            Ok(false) => {}
            Err(NotWritten::Full) if tries_left > 0 => free_space(flusher, journal.oldest_logs())?,
            // One round fills the file. The journal is created again when it is needed.
            Err(NotWritten::Full) => return remove(flusher).map(|()| true),
            Err(NotWritten::Failed(error)) => {
                abandon(flusher, &error);
                return directory.check_online().map(|()| true);
            }
        }
    }
    Ok(false)
}
