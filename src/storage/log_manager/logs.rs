//! Creates, deletes and sets aside logs.
//!
//! Invariants: a log's name can be reused only after its directory has been renamed; a log is never
//! created where files of another one exist; checkpointed values of an earlier log never apply to a
//! new log of the same name.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::case::in_other_case;
use super::{Known, LogManager, ManagedDir, Undeleted, UnopenedLog};
use crate::directory::LogDirectory;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher;
use crate::journal::format::LogKey;
use crate::journal::replay::{self, Replay};
use crate::loader::{CreateError, LastStop, Loader};
use crate::log::Log;
use crate::names::{delete_dir_name, log_dir_name, stray_dir_name};
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{TimestampMs, TopicId, TopicPartition};

impl LogManager {
    /// Creates a log for a partition that has none, in the directory with the fewest logs. If a
    /// failed creation left a directory of this name behind, uses that one: with two directories of
    /// the same name, the next start could not decide which is the log.
    ///
    /// # Panics
    /// If the partition has an open log.
    pub fn create_log(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: &Arc<TopicConfig>,
        now: TimestampMs,
    ) -> Result<Log, LogError> {
        self.finish_deletions(now);
        let mut known = self.known.lock();
        match known.get(partition) {
            None => {}
            Some(Known::Unopened(unopened)) => {
                return Err(LogError::Occupied {
                    path: unopened.dir(),
                });
            }
            Some(Known::Open(log)) => {
                assert!(log.is_deleted(), "{partition} has a log");
                return Err(LogError::Refused {
                    path: log.home.dir(),
                    source: std::io::ErrorKind::StorageFull.into(),
                });
            }
        }
        if self.ignores_case()
            && let Some(other) = in_other_case(&known, partition).pop()
        {
            let partition = partition.clone();
            return Err(LogError::OtherCase { partition, other });
        }
        let online = || {
            self.dirs
                .iter()
                .filter(|dir| dir.directory.offline().is_none())
        };
        let name = log_dir_name(partition);
        let is_left = |dir: &&ManagedDir| {
            dir.directory
                .disk()
                .exists(&dir.directory.path().join(&name))
        };
        let count = |dir: &&ManagedDir| known.count_in(&dir.directory);
        let preferred = self.take_preferred(partition);
        let Some(dir) = online()
            .find(is_left)
            .or_else(|| online().find(|dir| Some(dir.directory.id()) == preferred))
            .or_else(|| online().min_by_key(|dir| (dir.directory.is_full(), count(dir))))
        else {
            let first = &self.dirs[0].directory;
            return Err(LogError::Offline(
                first.check_online().expect_err("no directory is online"),
            ));
        };
        let directory = &dir.directory;
        if !has_bug(Bug::MissingLogIsComplete) {
            directory
                .store_verdict_of_new(partition)
                .map_err(|error| judge(directory, error))?;
        }
        forget(directory, &[partition.clone()].into())?;
        // A replica that was removed from this broker may return under the same topic ID.
        let key = topic_id.map(|topic| LogKey {
            topic,
            partition: partition.partition,
        });
        flusher::forget(&dir.flusher, key, 0)?;
        if dir.flusher.journal.is_kept_for_unopened() {
            replay::retain(&**directory.disk(), directory.path(), |kept| {
                Some(*kept) != key
            })
            .map_err(|error| judge(directory, error))?;
        }
        let journal = Replay::default();
        let loader = Loader {
            directory,
            flusher: &dir.flusher,
            journal: &journal,
            settings: &self.settings,
            last_stop: LastStop::Clean,
            now,
        };
        let mut log = loader
            .create(partition, topic_id, config)
            .map_err(|error| match error {
                CreateError::File(error) => judge(directory, error),
                CreateError::Occupied { file } => LogError::Occupied { path: file },
            })?;
        log.set_proven(has_bug(Bug::MissingLogIsComplete));
        let mut losses = self.losses.lock();
        if losses.missing.remove(partition) {
            log.mark_damaged();
            losses.damaged.push(log.dir());
        }
        known.insert(partition.clone(), Known::Open(log.shared().clone()));
        Ok(log)
    }

    /// Deletes logs: renames their directories immediately and removes them after
    /// `file.delete.delay.ms`. The partitions can be created again meanwhile. Returns the errors by
    /// partition. If a directory cannot be renamed because the disk is full, the log keeps its name
    /// and [`Self::tick`] retries.
    ///
    /// Each call syncs a directory once and writes its checkpoints, so delete many logs at once.
    pub fn delete_logs(
        &self,
        mut logs: Vec<Log>,
        now: TimestampMs,
    ) -> Vec<(TopicPartition, LogError)> {
        let mut failures = Vec::new();
        for directory in self.directories() {
            let here = logs.extract_if(.., |log| Arc::ptr_eq(log.directory(), directory));
            let mut here: Vec<Log> = here.collect();
            let mut deleted = BTreeSet::new();
            for (result, log) in self.retire(&mut here, now).into_iter().zip(here) {
                let partition = log.partition().clone();
                let Err(error) = result else {
                    deleted.insert(partition);
                    log.remove_files_later(now);
                    continue;
                };
                if matches!(error, LogError::Refused { .. }) {
                    self.undeleted.lock().push(Undeleted::Open(Box::new(log)));
                }
                failures.push((partition, error));
            }
            let _ = forget(directory, &deleted);
        }
        failures
    }

    /// Renames logs of one directory. Returns the result for each.
    fn retire(&self, logs: &mut [Log], now: TimestampMs) -> Vec<Result<(), LogError>> {
        let rename = |log: &mut Log| log.mark_deleted(self.unique(now));
        let renamed: Vec<_> = logs.iter_mut().map(rename).collect();
        let mut is_synced = false;
        let finish = |(log, renamed): (&Log, Result<(), LogError>)| {
            let directory = log.directory();
            let deleted = renamed.and_then(|()| {
                if !is_synced {
                    directory.check_online()?;
                    let synced = directory.sync_names();
                    synced.map_err(|error| judge(directory, error))?;
                    is_synced = true;
                }
                Ok(())
            });
            // In an offline directory, no other log can take the name.
            if !matches!(deleted, Err(LogError::Refused { .. })) {
                self.known.lock().remove(log.partition());
            }
            deleted
        };
        logs.iter().zip(renamed).map(finish).collect()
    }

    /// Retries deletions that failed because the disk was full.
    pub(super) fn finish_deletions(&self, now: TimestampMs) {
        let is_left = |undeleted: &mut Undeleted| {
            let deleted = match undeleted {
                Undeleted::Open(log) => {
                    let retired = self.retire(std::slice::from_mut(&mut **log), now).remove(0);
                    retired.map(|()| log.remove_files_later(now))
                }
                Undeleted::Unopened {
                    partition,
                    log,
                    delay_ms,
                } => match self.unopened(partition) {
                    Some(known) if Arc::ptr_eq(&known, log) => {
                        self.try_delete_unopened(partition, log, *delay_ms, now)
                    }
                    // The log was set aside because a new topic needed its name.
                    _ => Ok(()),
                },
            };
            matches!(deleted, Err(LogError::Refused { .. }))
        };
        self.undeleted.lock().retain_mut(is_left);
    }

    /// Sets aside a log that belongs to no topic: renames its directory to `…-stray` and keeps it.
    /// On success the partition can have a new log.
    pub fn put_aside(&self, log: &mut Log, now: TimestampMs) -> Result<PathBuf, LogError> {
        let path = log.put_aside(self.unique(now))?;
        self.known.lock().remove(log.partition());
        let _ = forget(log.directory(), &[log.partition().clone()].into());
        Ok(path)
    }

    /// All logs that could not be opened and still have their name, by partition.
    pub fn unopened_logs(&self) -> Vec<(TopicPartition, Arc<UnopenedLog>)> {
        let known = self.known.lock();
        let unopened = known.iter().filter_map(|(partition, known)| match known {
            Known::Open(_) => None,
            Known::Unopened(unopened) => Some((partition.clone(), unopened.clone())),
        });
        unopened.collect()
    }

    /// The log of a partition, if it could not be opened.
    pub fn unopened(&self, partition: &TopicPartition) -> Option<Arc<UnopenedLog>> {
        match self.known.lock().get(partition)? {
            Known::Open(_) => None,
            Known::Unopened(unopened) => Some(unopened.clone()),
        }
    }

    /// Like [`Self::delete_logs`], for a log that could not be opened. Its files are removed after
    /// `delay_ms`.
    pub fn delete_unopened(
        &self,
        partition: &TopicPartition,
        unopened: &Arc<UnopenedLog>,
        delay_ms: i64,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let deleted = self.try_delete_unopened(partition, unopened, delay_ms, now);
        if matches!(deleted, Err(LogError::Refused { .. })) {
            let (partition, log) = (partition.clone(), unopened.clone());
            self.undeleted.lock().push(Undeleted::Unopened {
                partition,
                log,
                delay_ms,
            });
        }
        deleted
    }

    fn try_delete_unopened(
        &self,
        partition: &TopicPartition,
        unopened: &UnopenedLog,
        delay_ms: i64,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let path = self.rename_unopened(
            partition,
            unopened,
            delete_dir_name(partition, self.unique(now)),
        )?;
        unopened
            .home
            .directory
            .deletions
            .schedule_dir(path, now.saturating_add(delay_ms));
        Ok(())
    }

    /// Like [`Self::put_aside`], for a log that could not be opened.
    pub fn put_unopened_aside(
        &self,
        partition: &TopicPartition,
        unopened: &UnopenedLog,
        now: TimestampMs,
    ) -> Result<PathBuf, LogError> {
        self.rename_unopened(
            partition,
            unopened,
            stray_dir_name(partition, self.unique(now)),
        )
    }

    fn rename_unopened(
        &self,
        partition: &TopicPartition,
        unopened: &UnopenedLog,
        name: String,
    ) -> Result<PathBuf, LogError> {
        if let Some(other) = unopened.shared_with.clone() {
            let partition = partition.clone();
            return Err(LogError::OtherCase { partition, other });
        }
        let directory = &unopened.home.directory;
        directory.check_online()?;
        let to = directory.path().join(name);
        unopened
            .home
            .rename(to.clone())
            .map_err(|error| judge(directory, error))?;
        self.known.lock().remove(partition);
        let _ = forget(directory, &[partition.clone()].into());
        Ok(to)
    }

    /// Makes the directory names of a partition's deleted and set-aside logs unique.
    fn unique(&self, now: TimestampMs) -> u128 {
        (now as u128) << 64 | u128::from(self.renames.fetch_add(1, Ordering::Relaxed))
    }
}

/// Removes the logs' checkpointed values, so that they do not apply to later logs of the same
/// names. When deleting a log, an error can be ignored; when creating one, it must not be.
fn forget(directory: &LogDirectory, logs: &BTreeSet<TopicPartition>) -> Result<(), LogError> {
    directory
        .forget_checkpoints(logs)
        .map_err(|error| judge(directory, error))
}

/// Classifies a write error; see [`LogDirectory::judge`].
pub(super) fn judge(directory: &LogDirectory, error: FileError) -> LogError {
    match directory.judge(error) {
        Ok((path, source)) => LogError::Refused { path, source },
        Err(offline) => LogError::Offline(offline),
    }
}
