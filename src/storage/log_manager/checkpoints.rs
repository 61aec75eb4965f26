//! Writes the checkpoint files of each log directory: recovery points, high watermarks and log
//! start offsets, in Kafka's files and formats.
//!
//! A clean shutdown also writes `active-size-checkpoint` with the size of each log's active
//! segment. If the file still has this size at the next start, the recovery point is the log end
//! offset. `log-size-checkpoint` has the size of all segments, and reveals that one is missing.
//!
//! Invariant: a recovery point is checkpointed only after all data below it was synced.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::logs::judge;
use super::stop_marker::LastRun;
use super::{Known, LogManager, ManagedDir};
use crate::checkpoint::offsets;
use crate::directory::{LogDirectory, Offsets};
use crate::error::LogError;
use crate::file_error::FileError;
use crate::loader::{Checkpoints, LastStop};
use crate::shared::LogShared;
use klamm_base::ids::{Offset, TopicPartition};

/// The checkpoints of a directory as the previous process left them.
pub(super) struct DirCheckpoints {
    recovery_point: Offsets,
    log_start: Offsets,
    high_watermark: Offsets,
    active_size: Offsets,
    pub log_size: Offsets,
    pub flush_on_ack: Offsets,
}

/// The high watermark to checkpoint for a log.
pub(super) fn high_watermark(log: &LogShared) -> Option<Offset> {
    Some(log.high_watermark())
}

/// The log start offset to checkpoint; `None` if it is the base offset of the first segment.
pub(super) fn log_start(log: &LogShared) -> Option<Offset> {
    let start = log.log_start_offset();
    (start > log.first_segment.load(Ordering::Acquire)).then_some(start)
}

/// Reads the checkpoints of a directory.
pub(super) fn read_checkpoints(
    directory: &LogDirectory,
    last_run: &LastRun,
) -> Result<DirCheckpoints, FileError> {
    let read = |name| directory.read_checkpoint(name);
    // The cleaner reads these two from the directory's cached contents.
    read(offsets::CLEANER)?;
    read(offsets::DELETE_HORIZON)?;
    // Sizes are needed only now, and written again at shutdown.
    let sizes_if = |is_valid, name| match is_valid {
        true => directory.read_checkpoint_once(name),
        false => Ok(Offsets::new()),
    };
    let is_clean = last_run.stop == LastStop::Clean;
    Ok(DirCheckpoints {
        recovery_point: read(offsets::RECOVERY_POINT)?,
        log_start: read(offsets::LOG_START)?,
        high_watermark: read(offsets::HIGH_WATERMARK)?,
        active_size: sizes_if(is_clean, offsets::ACTIVE_SIZE)?,
        log_size: sizes_if(is_clean && last_run.keeps_proofs, offsets::LOG_SIZE)?,
        flush_on_ack: match last_run.keeps_proofs {
            true => read(offsets::FLUSH_ON_ACK)?,
            false => Offsets::new(),
        },
    })
}

impl DirCheckpoints {
    /// The logs that existed when one of the checkpoints was written.
    pub fn logs(&self) -> impl Iterator<Item = &TopicPartition> {
        self.recovery_point.keys().chain(self.high_watermark.keys())
    }

    pub fn of(&self, partition: &TopicPartition) -> Checkpoints {
        Checkpoints {
            recovery_point: self.recovery_point.get(partition).copied(),
            log_start: self.log_start.get(partition).copied(),
            high_watermark: self.high_watermark.get(partition).copied(),
            active_size: self.active_size.get(partition).map(|size| *size as u64),
        }
    }
}

impl LogManager {
    /// Checkpoints the recovery point of each log (`log.flush.offset.checkpoint.interval.ms`). Then
    /// flushes newer records in the background, so that the next checkpoint advances. After a
    /// crash, recovery reads at most the records of the last two intervals.
    pub fn checkpoint_recovery_points(&self) {
        self.checkpoint(offsets::RECOVERY_POINT, |log| Some(log.recovery_point()));
        for log in self.logs().iter().filter(|log| log.is_dirty()) {
            log.flush_in_background();
        }
    }

    /// Checkpoints the high watermarks (`replica.high.watermark.checkpoint.interval.ms`).
    pub fn checkpoint_high_watermarks(&self) {
        self.checkpoint(offsets::HIGH_WATERMARK, high_watermark);
    }

    /// Checkpoints the log start offsets that are above the base offset of the first segment
    /// (`log.flush.start.offset.checkpoint.interval.ms`).
    pub fn checkpoint_log_start_offsets(&self) {
        self.checkpoint(offsets::LOG_START, log_start);
    }

    /// Makes the log start offsets of a directory durable, so that a crash cannot undo
    /// DeleteRecords. One write and sync serves all logs and all callers that wait at the same
    /// time. Blocks on the disk.
    pub fn sync_log_start_offsets(&self, directory: &Arc<LogDirectory>) -> Result<(), LogError> {
        directory.check_online()?;
        let here = |dir: &&ManagedDir| Arc::ptr_eq(&dir.directory, directory);
        let dir = self.dirs.iter().find(here);
        let dir = dir.expect("every log is in a directory of its manager");
        dir.write_checkpoint(offsets::LOG_START, &self.logs_of(dir), log_start)
            .map_err(|error| judge(directory, error))
    }

    /// The open logs of a directory, including deleted ones.
    pub(super) fn logs_of(&self, dir: &ManagedDir) -> Vec<Arc<LogShared>> {
        let known = self.known.lock();
        known
            .values()
            .filter_map(Known::open)
            .filter(|log| Arc::ptr_eq(log.directory(), &dir.directory))
            .cloned()
            .collect()
    }

    /// Writes one checkpoint in each directory. A refused write, for example on a full disk, does
    /// not take the directory offline: the old file remains valid.
    fn checkpoint(&self, name: &'static str, value: impl Fn(&LogShared) -> Option<Offset>) {
        for dir in self
            .dirs
            .iter()
            .filter(|dir| dir.directory.offline().is_none())
        {
            let written = dir.write_checkpoint(name, &self.logs_of(dir), &value);
            if let Err(error @ LogError::Refused { .. }) =
                written.map_err(|error| judge(&dir.directory, error))
            {
                tracing::warn!(%error, "cannot write a checkpoint; retrying later");
            }
        }
    }
}

impl ManagedDir {
    /// Writes the result of `value` for these logs to a checkpoint.
    pub(super) fn write_checkpoint(
        &self,
        name: &'static str,
        logs: &[Arc<LogShared>],
        value: impl Fn(&LogShared) -> Option<Offset>,
    ) -> Result<(), FileError> {
        // Logs may have been deleted since they were listed, and others may have taken their names.
        let values = || {
            let existing = logs.iter().filter(|log| !log.is_deleted());
            existing.filter_map(|log| Some((log.partition(), value(log)?)))
        };
        if self.directory.has_checkpoint(name, values()) {
            return Ok(());
        }
        self.directory.write_checkpoint(name, || {
            values().map(|(log, value)| (log.clone(), value)).collect()
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::{LogManagerConfig, Opened};
    use klamm_base::disk::simulated::SimulatedDisk;

    #[test]
    fn checkpoint_excludes_logs_deleted_after_listing() {
        let disk = SimulatedDisk::default();
        let config = LogManagerConfig {
            log_dirs: vec!["/a".into()],
            node_id: 1,
            cluster_id: None,
            boot_id: "boot".into(),
            threads_per_dir: 1,
            open_files: 10,
            settings: Arc::default(),
        };
        let Opened { manager, .. } =
            LogManager::open(Arc::new(disk.clone()), config, &|_| Arc::default(), 0).unwrap();
        let create = |n| {
            manager
                .create_log(&TopicPartition::new("t", n), None, &Arc::default(), 0)
                .unwrap()
        };
        let (deleted, _kept) = (create(0), create(1));
        let dir = &manager.dirs[0];
        let listed = manager.logs_of(dir);
        assert!(manager.delete_logs(vec![deleted], 0).is_empty());
        let _next_of_its_name = create(0);
        dir.write_checkpoint(offsets::LOG_START, &listed, |_| Some(500))
            .unwrap();
        let written = offsets::read(&disk, &Path::new("/a").join(offsets::LOG_START)).unwrap();
        assert_eq!(written, [(TopicPartition::new("t", 1), 500)].into());
    }
}
