//! Starts and cancels moves, and reports their state.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use uuid::Uuid;

use super::table::{FailedMove, FutureLog, Move};
use crate::directory::LogDirectory;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::log_manager::case::in_other_case;
use crate::log_manager::logs::judge;
use crate::log_manager::{Known, LogManager};
use crate::shared::{Flusher, LogShared};
use klamm_base::ErrorCode;
use klamm_base::ids::{TimestampMs, TopicPartition};

/// Clients choose the names of partitions that do not exist, so their number needs a limit.
const MOST_PREFERRED: usize = 100_000;
/// How long a failed move is remembered.
const REMEMBERED_MS: i64 = 24 * 3_600_000;

impl LogManager {
    /// Moves each log to the log directory with this ID. The log's present directory cancels its
    /// move. On return, the requests survive a restart. Blocks on the disk, and until the current
    /// [round](Self::advance_moves) has ended.
    pub fn request_moves(
        &self,
        asked: &BTreeMap<TopicPartition, Uuid>,
    ) -> BTreeMap<TopicPartition, ErrorCode> {
        let _working = self.moves.working.lock();
        let (mut errors, mut new) = (BTreeMap::new(), Vec::new());
        for (partition, to) in asked {
            match self.redirect(partition, *to) {
                Ok(next) => new.extend(next),
                Err(code) => drop(errors.insert(partition.clone(), code)),
            }
        }
        self.remove_remains(|remains| !remains.is_original);
        for dir in &self.dirs {
            let here = new.iter().filter(|it| Arc::ptr_eq(&it.to, &dir.flusher));
            let here: Vec<_> = here.collect();
            match self.create_copies(&dir.flusher, &here) {
                Ok(()) => {
                    let named = here
                        .into_iter()
                        .map(|it| (it.partition().clone(), it.clone()));
                    self.moves.pending.lock().extend(named);
                }
                Err(error) => {
                    let error = judge(&dir.directory, error);
                    tracing::warn!(%error, "cannot start to move logs to a log directory");
                    errors.extend(here.iter().map(|it| (it.partition().clone(), error.code())));
                    (self.moves.remains.lock()).extend(here.iter().map(|it| it.remains()));
                }
            }
        }
        errors
    }

    /// Cancels a move of the log that goes elsewhere. Returns the move to start, if one is needed.
    fn redirect(
        &self,
        partition: &TopicPartition,
        to: Uuid,
    ) -> Result<Option<Arc<Move>>, ErrorCode> {
        let log = self.open_log(partition);
        let log = log.ok_or(ErrorCode::ReplicaNotAvailable)?;
        let to = self.flusher_of(to).ok_or(ErrorCode::LogDirNotFound)?;
        let online = log.check_online().and(to.directory.check_online());
        online.map_err(|_| ErrorCode::KafkaStorageError)?;
        self.moves.failed.lock().remove(partition);
        self.moves.preferred.lock().remove(partition);
        let earlier = self.moves.pending.lock().get(partition).cloned();
        if let Some(earlier) = earlier {
            if Arc::ptr_eq(&earlier.log, &log) && Arc::ptr_eq(&earlier.to, to) {
                return Ok(None);
            }
            tracing::info!(%partition, to = %earlier.to.directory.path().display(), "canceled the move of a log");
            self.moves.pending.lock().remove(partition);
            self.moves.remains.lock().push(earlier.remains());
        }
        let is_there = Arc::ptr_eq(log.directory(), &to.directory);
        if is_there {
            return Ok(None);
        }
        if let Some(other) = self.colliding_in_move(&log, &to.directory) {
            let error = LogError::OtherCase {
                partition: partition.clone(),
                other,
            };
            tracing::error!(%error, "cannot move a log to another log directory");
            let failed = FailedMove {
                partition: partition.clone(),
                reason: error.to_string(),
                at: self.last_tick.load(Ordering::Relaxed),
            };
            self.moves.failed.lock().insert(partition.clone(), failed);
            return Err(error.code());
        }
        Ok(Some(Move::new(log, to.clone())))
    }

    /// A log whose name differs only in case, if a move could use one of its directories.
    fn colliding_in_move(&self, log: &LogShared, to: &LogDirectory) -> Option<TopicPartition> {
        let partition = log.partition();
        if !to.ignores_case() && !log.directory().ignores_case() {
            return None;
        }
        if to.ignores_case()
            && let Some(other) = in_other_case(&self.known.lock(), partition).pop()
        {
            return Some(other);
        }
        // The directories of a move can outlive their log.
        let pending = in_other_case(&self.moves.pending.lock(), partition).pop();
        let remains = self.moves.remains.lock();
        let remaining = remains.iter().map(|it| &it.partition).find(|other| {
            other.partition == partition.partition
                && other.topic != partition.topic
                && other.topic.eq_ignore_ascii_case(&partition.topic)
        });
        pending.or(remaining.cloned())
    }

    /// Durably creates the empty directories of copies.
    fn create_copies(&self, to: &Flusher, moves: &[&Arc<Move>]) -> Result<(), FileError> {
        if moves.is_empty() {
            return Ok(());
        }
        let (disk, path) = (to.directory.disk(), to.directory.path());
        let mut dirs: Vec<PathBuf> = moves.iter().map(|it| it.dir()).collect();
        dirs.sort();
        // The copy of an earlier move that could not be removed is used again.
        (self.moves.remains.lock()).retain(|remains| dirs.binary_search(&remains.dir).is_err());
        for dir in &dirs {
            (disk.create_dir_all(dir)).map_err(FileError::io("create", dir))?;
        }
        disk.sync_dir(path).map_err(FileError::io("sync", path))
    }

    pub(super) fn open_log(&self, partition: &TopicPartition) -> Option<Arc<LogShared>> {
        let known = self.known.lock();
        let log = known.get(partition).and_then(Known::open);
        log.filter(|log| !log.is_deleted()).cloned()
    }

    pub(super) fn flusher_of(&self, directory: Uuid) -> Option<&Arc<Flusher>> {
        let mut flushers = self.dirs.iter().map(|dir| &dir.flusher);
        flushers.find(|flusher| flusher.directory.id() == directory)
    }

    /// Chooses the log directory for the next log of a partition that has none. A restart forgets it.
    pub fn prefer_directory(&self, partition: TopicPartition, directory: Uuid) {
        let mut preferred = self.moves.preferred.lock();
        if preferred.len() >= MOST_PREFERRED {
            preferred.pop_last();
        }
        preferred.insert(partition, directory);
    }

    /// The result of [`Self::prefer_directory`]. It applies once.
    pub(in crate::log_manager) fn take_preferred(&self, log: &TopicPartition) -> Option<Uuid> {
        self.moves.preferred.lock().remove(log)
    }

    /// The copies of the logs that are being moved, by partition. Call it before [`Self::logs`]: a
    /// move that ends between the two calls then appears in both, and never in neither.
    pub fn future_logs(&self) -> Vec<FutureLog> {
        let pending = self.moves.pending.lock();
        let moves = pending.values().filter(|it| !it.log.is_deleted());
        let future = |pending: &Arc<Move>| {
            let (size, reached) = *pending.progress.lock();
            FutureLog {
                partition: pending.partition().clone(),
                directory: pending.to.directory.clone(),
                size,
                lag: (pending.log.log_end_offset() - reached).max(0),
            }
        };
        moves.map(future).collect()
    }

    /// The moves that have failed within the last day, and were not requested again.
    pub fn failed_moves(&self, now: TimestampMs) -> Vec<FailedMove> {
        let mut failed = self.moves.failed.lock();
        failed.retain(|_, failed| now - failed.at < REMEMBERED_MS);
        failed.values().cloned().collect()
    }

    /// The directories of interrupted moves that are kept, because their other log directory is missing.
    pub fn orphans_of_moves(&self) -> Vec<PathBuf> {
        self.moves.orphans.lock().clone()
    }

    /// How often a log has changed its directory since the start.
    pub fn finished_moves(&self) -> u64 {
        self.moves.switches.load(Ordering::Acquire)
    }
}
