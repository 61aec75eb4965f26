//! Adds and removes the [flush marks](crate::flush_mark) of logs, many with one write.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::segments::sync_each;
use super::tell;
use crate::checkpoint::offsets;
use crate::file_error::FileError;
use crate::shared::{Flusher, LogShared};

/// Logs that are synced before the first write of the marks: the first of ten thousand new logs
/// should not wait for the last. Each write contains all marks, so the number grows.
const FIRST_SYNCS: usize = 256;
const GROWTH: usize = 4;

/// Brings the marks of these logs into the state that their owners want.
pub(super) fn run(flusher: &Flusher, logs: Vec<Arc<LogShared>>) {
    if flusher.directory.offline().is_some() {
        return;
    }
    let (wanted, mut unwanted): (Vec<_>, Vec<_>) =
        logs.into_iter().partition(|log| log.flush_mark.hold());
    unwanted.retain(|log| log.flush_mark.is_held());
    let (durable, unsynced): (Vec<_>, Vec<_>) = wanted.into_iter().partition(|log| {
        log.is_rooted.load(Ordering::Acquire) && log.durable_end() >= log.log_end_offset()
    });
    store(flusher, &durable, &unwanted);
    let (mut left, mut count) = (&unsynced[..], FIRST_SYNCS);
    while !left.is_empty() {
        let logs;
        (logs, left) = left.split_at(count.min(left.len()));
        count *= GROWTH;
        let mut synced = Vec::new();
        for (log, result) in sync_each(flusher, logs, u64::MAX, |_| ()) {
            if flusher.queue.is_stopped() {
                return;
            }
            match result {
                Ok(Some(end)) => {
                    tell(log, Ok(end));
                    synced.push(log.clone());
                }
                Ok(None) => log.flush_mark.needs_retry.store(true, Ordering::Release),
                Err(offline) => tell(log, Err(offline)),
            }
        }
        store(flusher, &synced, &[]);
    }
}

fn store(flusher: &Flusher, added: &[Arc<LogShared>], removed: &[Arc<LogShared>]) {
    if added.is_empty() && removed.is_empty() {
        return;
    }
    if let Err(error) = write(flusher, added, removed) {
        tracing::debug!(%error, "cannot store which logs wait for an fsync; retrying later");
        let _ = flusher.directory.judge(error);
        for log in added.iter().chain(removed) {
            log.flush_mark.needs_retry.store(true, Ordering::Release);
        }
        return;
    }
    for log in removed.iter().filter(|log| log.flush_mark.release()) {
        tell(log, Ok(log.durable_end()));
    }
}

fn write(
    flusher: &Flusher,
    added: &[Arc<LogShared>],
    removed: &[Arc<LogShared>],
) -> Result<(), FileError> {
    // A new mark must not hide that a log was incomplete at start.
    flusher.directory.store_verdicts()?;
    flusher
        .directory
        .change_checkpoint(offsets::FLUSH_ON_ACK, |marks| {
            // Another log may have taken the name of a deleted one.
            let exists = |log: &&Arc<LogShared>| !log.is_deleted();
            for log in removed.iter().filter(exists) {
                marks.remove(log.partition());
            }
            for log in added.iter().filter(exists) {
                marks.insert(log.partition().clone(), 1);
            }
        })
}
