//! Removes the originals of finished moves, and the copies of cancelled ones.
//!
//! An original stays until the metadata names the log's new directory. If that directory is missing
//! at a start before then, only the original's name shows that the log is there. Without it, the
//! broker would create an empty log.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use parking_lot::MutexGuard;

use super::mirror::remove_files;
use super::table::Remains;
use crate::directory::LogDirectory;
use crate::file_error::FileError;
use crate::log_manager::LogManager;
use klamm_base::ids::TopicPartition;

impl LogManager {
    /// The logs that have moved, and whose originals wait for the metadata.
    pub fn unconfirmed_moves(&self) -> BTreeSet<TopicPartition> {
        let remains = self.moves.remains.lock();
        let originals = remains.iter().filter(|it| it.is_original);
        originals.map(|it| it.partition.clone()).collect()
    }

    /// Waits for the current round. No other one begins while the result exists.
    pub(in crate::log_manager) fn pause_moves(&self) -> MutexGuard<'_, ()> {
        self.moves.working.lock()
    }

    /// Returns whether the files in `dir`, a directory of a move of this log, may be removed. A
    /// running move then begins its copy again. The moves must be [paused](Self::pause_moves).
    pub(in crate::log_manager) fn release_files_of_move(
        &self,
        log: &TopicPartition,
        dir: &Path,
    ) -> bool {
        let pending = self.moves.pending.lock().get(log).cloned();
        if let Some(pending) = pending.filter(|it| it.dir() == dir) {
            pending.work.lock().mirror = None;
            *pending.progress.lock() = (0, pending.log.log_start_offset());
            return true;
        }
        self.moves.remains.lock().iter().any(|it| it.dir == dir)
    }

    /// Removes the remains for which `is_due` returns true. After a refusal, they stay listed.
    pub(super) fn remove_remains(&self, is_due: impl Fn(&Remains) -> bool) {
        let mut due = self.moves.remains.lock().clone();
        due.retain(is_due);
        for directory in self.directories() {
            let here = due
                .iter()
                .filter(|it| Arc::ptr_eq(&it.directory, directory));
            let here: Vec<_> = here.collect();
            if here.is_empty() {
                continue;
            }
            if directory.offline().is_none()
                && let Err(error) = self.remove_from(directory, &here)
                && let Ok((path, error)) = directory.judge(error)
            {
                tracing::debug!(path = %path.display(), %error, "cannot remove the remains of a move; retrying later");
                continue;
            }
            // In an offline directory, the next start finds them again.
            let removed: BTreeSet<_> = here.iter().map(|it| &it.dir).collect();
            (self.moves.remains.lock()).retain(|it| !removed.contains(&it.dir));
        }
    }

    fn remove_from(
        &self,
        directory: &Arc<LogDirectory>,
        all: &[&Remains],
    ) -> Result<(), FileError> {
        let (disk, path) = (&**directory.disk(), directory.path());
        let unless_gone = |result| match result {
            Err(FileError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Ok(()),
            result => result,
        };
        // First, because the checkpoints may need the space.
        for remains in all {
            unless_gone(remove_files(disk, &remains.dir))?;
        }
        directory.refresh_room();
        // Without the directories, the next start would take the checkpointed logs for lost.
        let known = self.known.lock();
        let is_here = |log: &TopicPartition| {
            (known.get(log)).is_some_and(|log| Arc::ptr_eq(log.directory(), directory))
        };
        let logs = all.iter().map(|remains| remains.partition.clone());
        directory.forget_checkpoints(&logs.filter(|log| !is_here(log)).collect())?;
        drop(known);
        for Remains { dir, .. } in all {
            unless_gone(
                disk.remove_dir_all(dir)
                    .map_err(FileError::io("remove", dir)),
            )?;
        }
        disk.sync_dir(path).map_err(FileError::io("sync", path))
    }
}
