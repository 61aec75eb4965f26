//! Clean shutdown: writes everything, makes it durable with one sync per file system, and only then
//! writes the clean shutdown marker.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::{Known, LogManager, ManagedDir, checkpoints, stop_marker};
use crate::storage::checkpoint::offsets;
use crate::storage::error::LogError;
use crate::storage::file_error::FileError;
use crate::storage::journal;
use crate::storage::shared::LogShared;

impl LogManager {
    /// Records the broker epoch of this process. After a crash, the next start reports it to the
    /// controller. If recovery has found a loss, this also writes the high watermarks.
    pub fn set_broker_epoch(&self, broker_epoch: i64) {
        if self.lacks_records {
            // The controller knows of the loss now. After another crash, the old checkpoint would make
            // new records at the lost offsets look committed.
            self.checkpoint_high_watermarks();
        }
        for dir in self
            .dirs
            .iter()
            .filter(|dir| dir.repaired && dir.directory.offline().is_none())
        {
            let (disk, path) = (dir.directory.disk(), dir.directory.path());
            if let Err(error) =
                stop_marker::running(&**disk, path, &self.boot_id, Some(broker_epoch))
            {
                tracing::warn!(%error, "cannot store the broker epoch");
            }
        }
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
        let next = AtomicUsize::new(0);
        let work = || {
            while let Some(owner) = owners.get(next.fetch_add(1, Ordering::Relaxed)) {
                if let Err(error) = close(owner) {
                    tracing::warn!(%error, "cannot close a log cleanly; the next start recovers it");
                }
            }
        };
        std::thread::scope(|scope| {
            for _ in 1..(self.threads_per_dir.load(Ordering::Relaxed) * self.dirs.len())
                .min(owners.len())
            {
                scope.spawn(work);
            }
            work();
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
        disk.sync_all(path).map_err(FileError::io("sync", path))?;
        let logs = self.logs_of(dir);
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
        let journal = path.join(journal::FILE_NAME);
        dir.flusher
            .journal
            .close()
            .map_err(FileError::io("write", &journal))?;
        stop_marker::end(&**disk, path, &self.boot_id, broker_epoch)?;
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
