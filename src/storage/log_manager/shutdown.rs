//! Clean shutdown: writes everything, makes it durable with one sync per file system, checks that
//! no write has failed, and only then writes the clean shutdown marker.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::stop_marker::{self, Epochs};
use super::threads::in_parallel;
use super::{Known, LogManager, ManagedDir, checkpoints, page_cache};
use crate::checkpoint::offsets;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::journal;
use crate::names::DAMAGED;
use crate::shared::LogShared;

impl LogManager {
    /// Records the broker epoch of this process, which the next start reports to the controller.
    /// Call it after the controller has stored which logs are not complete: the directories forget
    /// that here.
    pub fn set_broker_epoch(&self, broker_epoch: i64) {
        *self.broker_epoch.lock() = Some(broker_epoch);
        if self.lacks_records {
            // After another crash, the old checkpoints would make new records at the lost offsets
            // look committed, and would still name the missing logs.
            self.checkpoint_high_watermarks();
            self.checkpoint_recovery_points();
        }
        let losses = std::mem::take(&mut *self.losses.lock());
        for dir in &self.dirs {
            if dir.directory.offline().is_none()
                && let Err(error) = self.store_epoch(dir, broker_epoch, &losses.damaged)
            {
                tracing::warn!(%error, "cannot store the broker epoch");
            }
        }
    }

    fn store_epoch(
        &self,
        dir: &ManagedDir,
        broker_epoch: i64,
        damaged: &[PathBuf],
    ) -> Result<(), FileError> {
        let (disk, path) = (&**dir.directory.disk(), dir.directory.path());
        for log in damaged.iter().filter(|log| log.parent() == Some(path)) {
            stop_marker::remove(disk, &log.join(DAMAGED))?;
        }
        if dir.repaired {
            let epochs = Epochs {
                proven: Some(broker_epoch),
                last: Some(broker_epoch),
            };
            stop_marker::running(disk, path, &self.boot_id, epochs)?;
        } else {
            stop_marker::unrecovered(disk, path, &dir.last_run, Some(broker_epoch))?;
        }
        dir.directory.forget_verdicts()
    }

    /// Shuts down cleanly: calls `close` for every log's owner on several threads, makes everything
    /// durable, and writes the clean shutdown marker in each directory whose logs are all closed.
    /// No appends are allowed any more. Returns whether all directories were closed cleanly.
    pub fn shutdown<O: Sync>(
        &self,
        owners: &[O],
        close: impl Fn(&O) -> Result<(), LogError> + Sync,
        broker_epoch: Option<i64>,
    ) -> bool {
        let threads = self.threads_per_dir.load(Ordering::Relaxed) * self.dirs.len();
        in_parallel(owners, threads, |owner| {
            if let Err(error) = close(owner) {
                tracing::warn!(%error, "cannot close a log cleanly; the next start recovers it");
            }
        });
        self.stop_flushers();
        let mut all = true;
        for dir in &self.dirs {
            let proven = self.prove(dir, broker_epoch);
            if let Err(error) = &proven {
                tracing::warn!(path = %dir.directory.path().display(), %error, "cannot close a log directory cleanly; the next start recovers its logs");
            }
            all &= proven.is_ok_and(|proven| proven);
        }
        all
    }

    /// Makes a directory durable and writes its clean shutdown marker. False if the directory is
    /// offline, or some of its logs are not closed or were never opened.
    fn prove(&self, dir: &ManagedDir, broker_epoch: Option<i64>) -> Result<bool, FileError> {
        if dir.directory.offline().is_some() {
            return Ok(false);
        }
        let (disk, path) = (dir.directory.disk(), dir.directory.path());
        let logs = self.logs_of(dir);
        let homes: Vec<PathBuf> = logs.iter().map(|log| log.home.dir()).collect();
        let threads = self.threads_per_dir.load(Ordering::Relaxed);
        page_cache::write_out(&dir.directory, &homes, threads)?;
        page_cache::check_since(&dir.directory, &*dir.witness)?;
        let closed = |log: &&Arc<LogShared>| log.closed.load(Ordering::Acquire);
        for log in logs.iter().filter(closed) {
            log.all_synced();
        }
        dir.write_checkpoint(offsets::RECOVERY_POINT, &logs, |log| {
            Some(log.recovery_point())
        })?;
        // After a clean shutdown, the next start trusts all checkpoints.
        dir.write_checkpoint(offsets::HIGH_WATERMARK, &logs, checkpoints::high_watermark)?;
        dir.write_checkpoint(offsets::LOG_START, &logs, checkpoints::log_start)?;
        let here = |known: &&Known| Arc::ptr_eq(known.directory(), &dir.directory);
        let all_open = self
            .known
            .lock()
            .values()
            .filter(here)
            .all(|known| known.open().is_some());
        if !all_open || !logs.iter().all(|log| closed(&log)) {
            return Ok(false);
        }
        dir.write_checkpoint(offsets::ACTIVE_SIZE, &logs, |log| {
            Some(log.active_size.load(Ordering::Relaxed) as i64)
        })?;
        dir.write_checkpoint(offsets::LOG_SIZE, &logs, |log| Some(log.size() as i64))?;
        dir.directory.store_verdicts()?;
        let journal = path.join(journal::FILE_NAME);
        dir.flusher
            .journal
            .close()
            .map_err(FileError::io("write", &journal))?;
        let proven = broker_epoch.filter(|epoch| *epoch >= 0);
        let stored = self.broker_epoch.lock().or(dir.last_run.last_epoch);
        let epochs = Epochs {
            proven,
            last: stored.or(proven),
        };
        stop_marker::end(&**disk, path, &self.boot_id, epochs)?;
        Ok(true)
    }

    pub(super) fn stop_flushers(&self) {
        for dir in &self.dirs {
            dir.flusher.queue.stop();
            for thread in dir.threads.lock().drain(..) {
                thread
                    .join()
                    .expect("the process ends with a flusher that panics");
            }
        }
    }
}
