//! Gives logs the new names of their topics, when these go to the trash or come back.
//!
//! Invariants:
//! - a log is durable before its directory is renamed, so nothing refers to its former name afterwards;
//! - after a crash, the log has either name, and the checkpointed values that recovery cannot find again.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::logs::judge;
use super::{Known, LogManager, ManagedDir};
use crate::checkpoint::offsets;
use crate::directory::LogDirectory;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher;
use crate::log::Log;
use crate::names::log_dir_name;
use crate::shared::LogShared;
use klamm_base::ids::TopicPartition;

impl LogManager {
    /// Returns the result for each log. After an error it has its old name, which is free if the log is offline.
    /// Each call syncs a directory once and writes its checkpoints, so rename many logs at once.
    pub fn rename_logs(&self, logs: &mut [(Log, TopicPartition)]) -> Vec<Result<(), LogError>> {
        let mut results = Vec::from_iter(logs.iter().map(|(log, to)| self.check_name(log, to)));
        for dir in &self.dirs {
            let all = logs.iter_mut().zip(&mut results);
            let here = all.filter(|((log, _), result)| {
                result.is_ok() && Arc::ptr_eq(log.directory(), &dir.directory)
            });
            self.rename_in(
                dir,
                here.map(|((log, to), result)| (log, &*to, result))
                    .collect(),
            );
        }
        for ((log, _), result) in logs.iter().zip(&results) {
            if let Err(LogError::Offline(_)) = result {
                self.known.lock().remove(log.partition());
            }
        }
        results
    }

    /// The same for a log that could not be opened. The next start tries again to open it.
    pub fn rename_unopened_log(
        &self,
        from: &TopicPartition,
        to: &TopicPartition,
    ) -> Result<(), LogError> {
        let mut known = self.known.lock();
        let Some(Known::Unopened(log)) = known.get(from) else {
            return Ok(());
        };
        let (log, names) = (log.clone(), [(from.clone(), to.clone())]);
        if log.shared_with.is_some() || known.contains_key(to) {
            return Err(LogError::Occupied { path: log.dir() });
        }
        let directory = &log.home.directory;
        directory.check_online()?;
        let rename = || {
            prepare(directory, &names)?;
            log.home.rename(directory.path().join(log_dir_name(to)))
        };
        rename().map_err(|error| judge(directory, error))?;
        known.remove(from);
        known.insert(to.clone(), Known::Unopened(log.clone()));
        let moved = directory.move_checkpoints(&names);
        moved.map_err(|error| judge(directory, error))
    }

    fn check_name(&self, log: &Log, to: &TopicPartition) -> Result<(), LogError> {
        log.check_online()?;
        let known = self.known.lock();
        match known.get(to) {
            Some(other) => Err(LogError::Occupied { path: other.dir() }),
            None => Ok(()),
        }
    }

    fn rename_in(
        &self,
        dir: &ManagedDir,
        mut logs: Vec<(&mut Log, &TopicPartition, &mut Result<(), LogError>)>,
    ) {
        if logs.is_empty() {
            return;
        }
        let directory = &dir.directory;
        let shared = Vec::from_iter(logs.iter().map(|(log, ..)| log.shared().clone()));
        let unsynced = Vec::from_iter(shared.into_iter().filter(|log| !is_durable(log)));
        flusher::sync_all(&dir.flusher, &unsynced);
        let names = |logs: &[(&mut Log, &TopicPartition, _)]| {
            Vec::from_iter(
                logs.iter()
                    .map(|(log, to, _)| (log.partition().clone(), (*to).clone())),
            )
        };
        let prepared = prepare(directory, &names(&logs));
        let is_prepared = prepared.map_err(|error| directory.judge(error)).is_ok();
        logs.retain_mut(|(log, to, result)| {
            **result = rename(log, to, is_prepared);
            result.is_ok()
        });
        let names = names(&logs);
        let finished = directory
            .sync_names()
            .and_then(|()| directory.move_checkpoints(&names));
        if let Err(error) = finished {
            tracing::warn!(%error, "cannot write the checkpoints of renamed logs; retrying later");
            drop(directory.judge(error));
        }
        let mut known = self.known.lock();
        for ((log, to, _), (from, _)) in logs.into_iter().zip(&names) {
            log.continue_as(
                to.clone(),
                directory.checkpointed(offsets::FLUSH_ON_ACK, to).is_some(),
            );
            known.remove(from);
            known.insert(to.clone(), Known::Open(log.shared().clone()));
        }
        drop(known);
        directory.stop_keeping_checkpoints(names.iter().map(|(_, to)| to));
    }
}

/// Clears the new names of what earlier logs have left, and stores what a start under them needs.
fn prepare(
    directory: &LogDirectory,
    names: &[(TopicPartition, TopicPartition)],
) -> Result<(), FileError> {
    let new = BTreeSet::from_iter(names.iter().map(|(_, to)| to.clone()));
    new.iter()
        .try_for_each(|log| directory.store_verdict_of_new(log))?;
    directory.forget_checkpoints(&new)?;
    directory.copy_checkpoints(names)
}

fn is_durable(log: &LogShared) -> bool {
    !log.is_dirty()
        && log.is_rooted.load(Ordering::Acquire)
        && !log.files_are_new.load(Ordering::Acquire)
        && log.unwritten_epochs.lock().is_none()
        && log.sync.lock().dirty.is_empty()
}

/// Ends everything that works on the log under its old name.
fn rename(log: &Log, to: &TopicPartition, is_prepared: bool) -> Result<(), LogError> {
    let (old, directory) = (log.shared(), log.directory());
    log.check_online()?;
    if !is_prepared || old.is_dirty() || old.unwritten_epochs.lock().is_some() {
        return Err(LogError::Refused {
            path: log.dir(),
            source: std::io::ErrorKind::StorageFull.into(),
        });
    }
    // A sync takes a file that it cannot find for a deleted one.
    let _no_sync = old.syncing.lock();
    let renamed = old
        .home
        .rename_unsynced(directory.path().join(log_dir_name(to)));
    renamed.map_err(|error| judge(directory, error))?;
    log.segments().iter().for_each(|it| it.follow_directory());
    old.deleted.store(true, Ordering::Release);
    Ok(())
}
