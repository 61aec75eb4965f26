//! Creates logs, and [opens](opening) existing ones (Kafka's `LogLoader`).

mod completion;
mod opening;
mod tidy;
mod verification;

use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::checkpoint::{offsets, partition_metadata};
use super::directory::{LogDirectory, LogHome};
use super::file_error::FileError;
use super::journal::replay::Replay;
use super::leader_epochs::LeaderEpochCache;
use super::log::{LoadedParts, Log, LogSettings};
use super::names::{SegmentFile, log_dir_name};
use super::producer_replay::ProducerReplay;
use super::producer_state::ProducerStateManager;
use super::segment::Segment;
use super::shared::{Flusher, LogShared};
use super::unsynced::Unsynced;
use klamm_base::config::topic::TopicConfig;
use klamm_base::ids::{Offset, TimestampMs, TopicId, TopicPartition};

/// How the previous process that used the log directory stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastStop {
    /// It closed its logs.
    Clean,
    /// It was killed, but the page cache has provably survived: no written data is lost.
    Killed,
    /// Data that was not synced may be lost: the machine crashed, the file system was mounted again,
    /// a write failed, or the directory is a copy.
    Lost,
    /// Another program, or an unknown earlier run, did not close its logs.
    Foreign,
}

/// The checkpointed values of a log; `None` if missing.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Checkpoints {
    pub recovery_point: Option<Offset>,
    pub log_start: Option<Offset>,
    pub high_watermark: Option<Offset>,
    /// Size of the active segment at the last clean shutdown.
    pub active_size: Option<u64>,
}

impl Checkpoints {
    /// Records below this offset were durable or visible to consumers.
    pub fn promised(&self) -> Offset {
        self.high_watermark.max(self.recovery_point).unwrap_or(0)
    }
}

/// Why a log was not created.
#[derive(Debug, thiserror::Error)]
pub(super) enum CreateError {
    #[error(transparent)]
    File(#[from] FileError),
    /// This file belongs to an unknown log.
    #[error("cannot create a log: {} already exists", file.display())]
    Occupied { file: PathBuf },
}

/// The context shared by all logs that are opened.
pub(super) struct Loader<'a> {
    pub directory: &'a Arc<LogDirectory>,
    pub flusher: &'a Arc<Flusher>,
    /// After a stop that was not clean, records that the segments may lack.
    pub journal: &'a Replay,
    pub settings: &'a Arc<LogSettings>,
    pub last_stop: LastStop,
    pub now: TimestampMs,
}

impl Loader<'_> {
    /// Creates the directory of a new log. It becomes durable with the log's first flush.
    pub fn create(
        &self,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: &Arc<TopicConfig>,
    ) -> Result<Log, CreateError> {
        let (disk, dir) = (
            self.directory.disk(),
            self.directory.path().join(log_dir_name(partition)),
        );
        self.check_vacant(&dir)?;
        let created = self.create_in(&dir, partition, topic_id, config);
        if created.is_err() {
            // Do not leave an empty log for the next start. If the directory cannot be removed now,
            // the next attempt reuses it.
            let _ = disk.remove_dir_all(&dir);
        }
        Ok(created?)
    }

    /// Updates the producer state from its current offset to the end of `offsets`.
    fn replay_producers(
        &self,
        partition: &TopicPartition,
        config: &TopicConfig,
        producers: &mut ProducerStateManager,
        segments: &[Arc<Segment>],
        offsets: Range<Offset>,
    ) -> Result<(), FileError> {
        let cleaned = self.directory.checkpointed(offsets::CLEANER, partition);
        let replay = ProducerReplay::new(producers, config, offsets.start, cleaned.unwrap_or(0));
        replay.finish(producers, segments, offsets.end)
    }

    /// Rejects a directory that contains files of a log. Files of an interrupted creation are empty
    /// and can be reused.
    fn check_vacant(&self, dir: &Path) -> Result<(), CreateError> {
        let listing = match self.directory.disk().list(dir) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            listing => listing.map_err(FileError::io("list", dir))?,
        };
        for entry in listing {
            // The base offset of a later segment is the log end offset, even if the segment is
            // empty.
            if SegmentFile::parse(&entry.name)
                .is_some_and(|file| file.base_offset > 0 || entry.len > 0)
            {
                return Err(CreateError::Occupied {
                    file: dir.join(entry.name),
                });
            }
        }
        Ok(())
    }

    fn create_in(
        &self,
        dir: &Path,
        partition: &TopicPartition,
        topic_id: Option<TopicId>,
        config: &Arc<TopicConfig>,
    ) -> Result<Log, FileError> {
        let disk = self.directory.disk();
        disk.create_dir_all(dir)
            .map_err(FileError::io("create", dir))?;
        if let Some(id) = topic_id {
            partition_metadata::write(&Unsynced(disk.clone()), dir, id)?;
        }
        let home = LogHome::new(self.directory.clone(), dir.to_owned());
        let shared = Arc::new(LogShared::new(
            partition.clone(),
            topic_id,
            home.clone(),
            self.flusher.clone(),
        ));
        shared.files_are_new.store(true, Ordering::Relaxed);
        let segment = Segment::create(&home, 0, config.segment_bytes.max(0) as u64, self.now)?;
        let parts = LoadedParts {
            segments: vec![segment],
            epochs: LeaderEpochCache::new(),
            producers: ProducerStateManager::new([]),
            topic_id,
            log_start: 0,
            log_end: 0,
            recovery_point: 0,
            high_watermark: 0,
        };
        Ok(Log::assemble(
            shared,
            self.settings.clone(),
            config.clone(),
            parts,
            self.now,
        ))
    }
}

/// Removes the files of a segment immediately.
fn remove(segment: &Segment) -> Result<(), FileError> {
    for path in segment.mark_deleted()? {
        let removed = segment.home().disk().remove_file(&path);
        removed.map_err(FileError::io("remove", &path))?;
    }
    Ok(())
}
