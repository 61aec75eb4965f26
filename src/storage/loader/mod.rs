//! Opens and creates logs (Kafka's `LogLoader`).
//!
//! After a clean shutdown no records are read: file names and sizes describe the segments, the
//! checkpoint contains the log end offset, and the last snapshot the producer state. If they
//! disagree, and after any other stop, the records after the recovery point are verified
//! ([`super::recovery`]).

mod completion;
mod tidy;
mod verification;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use self::verification::Verification;
use super::checkpoint::{offsets, partition_metadata};
use super::directory::{LogDirectory, LogHome};
use super::file_error::FileError;
use super::journal::replay::Replay;
use super::leader_epochs::LeaderEpochCache;
use super::log::{Condition, LoadedParts, Log, LogSettings, store_damage};
use super::names::{DAMAGED, FileKind, FileState, SegmentFile, log_dir_name};
use super::producer_state::ProducerStateManager;
use super::recovery::{Loss, complete_epochs, next_offset_of, rebuild_epochs, replay_producers};
use super::segment::{LookupError, Segment, SegmentFiles};
use super::shared::{Flusher, LogShared};
use super::unsynced::Unsynced;
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::DirEntry;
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

    /// Opens the existing log of a partition.
    pub fn open(
        &self,
        partition: &TopicPartition,
        config: &Arc<TopicConfig>,
        checkpoints: Checkpoints,
    ) -> Result<(Log, Option<Loss>), FileError> {
        let (disk, dir) = (
            self.directory.disk(),
            self.directory.path().join(log_dir_name(partition)),
        );
        let home = LogHome::new(self.directory.clone(), dir.clone());
        let listing = self.tidy(&home)?;
        let unwritable = listing.iter().filter(|entry| !entry.writable);
        self.directory
            .unwritable
            .lock()
            .extend(unwritable.map(|entry| dir.join(&entry.name)));
        let has = |name: &str| listing.iter().any(|entry| entry.name == name);
        let topic_id = if has(partition_metadata::FILE_NAME) {
            self.read_topic_id(&dir)?
        } else {
            None
        };

        let mut segments = self.segments(&home, &listing);
        let first_base = segments.first().map_or(0, |segment| segment.base_offset());
        let mut log_start = checkpoints.log_start.unwrap_or(0).max(first_base);
        let is_without_segments = segments.is_empty();
        if is_without_segments {
            segments.push(Segment::create(
                &home,
                log_start,
                config.segment_bytes.max(0) as u64,
                self.now,
            )?);
            // The records are lost, and recovery reports it. Start the log after the old offsets,
            // so that they are not assigned again.
            log_start = log_start.max(checkpoints.recovery_point.unwrap_or(0));
        }
        let closed = if self.last_stop == LastStop::Clean {
            segments.len()
        } else {
            segments.len() - 1
        };
        segments[..closed]
            .iter()
            .for_each(|segment| segment.expect_whole_index());
        segments[..segments.len() - 1]
            .iter()
            .for_each(|segment| segment.mark_sealed());
        let mut closed_end = None;
        if self.last_stop == LastStop::Clean {
            closed_end = self.end_of_closed(&segments, checkpoints)?;
            if closed_end.is_none() {
                tracing::warn!(%partition, "a log was changed while the broker was stopped; recovering it");
                let recovering = Loader {
                    last_stop: LastStop::Lost,
                    ..*self
                };
                if is_without_segments {
                    // Otherwise the new segment would hide the loss.
                    segments
                        .drain(..)
                        .try_for_each(|segment| remove(&segment))?;
                }
                return recovering.open(partition, config, checkpoints);
            }
        }
        let mut epochs = match has(super::leader_epochs::FILE_NAME)
            .then(|| LeaderEpochCache::load(&**disk, &dir))
        {
            None => LeaderEpochCache::new(),
            Some(Ok(epochs)) => epochs,
            Some(Err(FileError::Damaged { path, reason })) => {
                tracing::warn!(path = %path.display(), reason, "rebuilding the leader epochs from the log");
                let closed = self.last_stop == LastStop::Clean;
                rebuild_epochs(
                    &segments,
                    if closed {
                        Offset::MAX
                    } else {
                        checkpoints.recovery_point.unwrap_or(0)
                    },
                )?
            }
            Some(Err(error)) => return Err(error),
        };
        let epochs_found = epochs.clone();
        // Retention shortens the leader epochs before it deletes a segment.
        let may_lack_start = checkpoints.log_start.unwrap_or(0) < first_base
            && epochs
                .earliest()
                .is_some_and(|first| first.start_offset < first_base);
        let mut producers = ProducerStateManager::new(snapshots(&listing));
        let shared = Arc::new(LogShared::new(
            partition.clone(),
            topic_id,
            home.clone(),
            self.flusher.clone(),
        ));
        let is_durable = self.last_stop == LastStop::Clean;
        shared.files_are_new.store(!is_durable, Ordering::Relaxed);
        shared.is_rooted.store(is_durable, Ordering::Relaxed);

        let (log_end, recovery_point, mut loss) = if let Some(end) = closed_end {
            producers.truncate_and_reload(&**disk, &dir, (log_start, end))?;
            if producers.map_end_offset() < end {
                replay_producers(&mut producers, &segments, log_start, end)?;
            }
            (end, end, None)
        } else {
            let recovery_point = checkpoints.recovery_point.unwrap_or(0).max(first_base);
            // After a machine crash, segments may contain damaged data below the log start offset
            // if the records were deleted before they were durable. Verification scans that part
            // too. After a kill, all written data is intact.
            let verified_from = match self.last_stop {
                LastStop::Killed | LastStop::Clean => log_start,
                LastStop::Lost | LastStop::Foreign => log_start.min(recovery_point),
            };
            let verified = Verification {
                loader: self,
                shared: &shared,
                home: &home,
                config,
                checkpoints,
                log_start: verified_from,
                recovery_point: recovery_point.max(verified_from),
            };
            let (end, loss) = verified.run(&mut segments, &mut epochs, &mut producers)?;
            complete_epochs(&mut epochs, &segments, log_start)?;
            for segment in segments.iter().filter(|segment| segment.size() > 0) {
                let next = segments
                    .iter()
                    .find(|next| next.base_offset() > segment.base_offset());
                // A segment that ends at the recovery point may have been sealed there without a
                // durable index.
                if next.is_none_or(|next| next.base_offset() >= recovery_point) {
                    shared.mark_dirty(segment);
                }
            }
            (end, recovery_point.min(end), loss)
        };
        let key = shared.journal_key();
        let journaled = key.filter(|key| self.journal.continues(*key, log_end));
        let start_offset = log_start;
        let promised = checkpoints
            .promised()
            .max(key.map_or(0, |key| self.journal.end_of(key)));
        let is_repaired = loss.is_some() || journaled.is_some();
        let was_damaged = has(DAMAGED);
        // Before the checkpoint is lowered, which removes the sign of the loss.
        if journaled.is_none() && loss.as_ref().is_some_and(|loss| loss.damaged) {
            store_damage(&home);
        }
        if journaled.is_some() {
            // Deleted records may be the only ones in the segments. The records after them are
            // appended first.
            log_start = log_start.min(log_end);
        }
        if log_end < log_start {
            tracing::warn!(%partition, log_end, log_start, "the log ends below its start offset; restarting it empty at the start offset");
            for segment in segments.drain(..) {
                remove(&segment)?;
            }
            segments.push(Segment::create(
                &home,
                log_start,
                config.segment_bytes.max(0) as u64,
                self.now,
            )?);
            producers.truncate_fully_and_start_at(&**disk, &dir, log_start)?;
            epochs.clear();
        }
        let log_end = log_end.max(log_start);
        log_start = log_start.min(log_end);
        epochs.truncate_from_end(log_end);
        epochs.truncate_from_start(log_start);
        // The checkpoint must not exceed the log end offset if the broker stops before the next
        // checkpoint.
        self.directory
            .lower_checkpoint(offsets::RECOVERY_POINT, partition, log_end)?;
        if epochs.entries() == epochs_found.entries() {
            // Recovery removed and re-added the same epochs. Writing the unchanged file would take
            // most of the time for a small log.
            epochs = epochs_found;
        }
        if epochs.is_dirty() {
            epochs.flush(&Unsynced(disk.clone()), &dir)?;
            shared.files_are_new.store(true, Ordering::Relaxed);
        }
        let active = segments.last().expect("there is always an active segment");
        active.mark_active(config.segment_bytes.max(0) as u64);
        let parts = LoadedParts {
            segments,
            epochs,
            producers,
            topic_id,
            log_start,
            log_end,
            recovery_point,
            high_watermark: checkpoints.high_watermark.unwrap_or(log_start),
        };
        let mut log = Log::assemble(
            shared,
            self.settings.clone(),
            config.clone(),
            parts,
            self.now,
        );
        if may_lack_start {
            log.doubt_start();
        }
        if let Some(key) = journaled {
            completion::complete(&mut log, self.journal.parts(key), self.now)?;
            self.restore_offsets(&mut log, start_offset, checkpoints)?;
            loss = loss.filter(|_| log.log_end_offset() < promised);
        }
        if was_damaged || loss.as_ref().is_some_and(|loss| loss.damaged) {
            log.note_condition(Condition::Damaged);
        } else if is_repaired {
            log.note_condition(Condition::Repaired);
        }
        if log.log_end_offset() < promised && !has_bug(Bug::MissingLogIsComplete) {
            tracing::error!(%partition, from = log.log_end_offset(), to = promised, "a log lacks records that were flushed or committed; they are missing on this node");
            log.mark_damaged();
        }
        if let Some(loss) = &mut loss {
            loss.log_end_offset = log.log_end_offset();
            loss.report();
        }
        Ok((log, loss))
    }

    /// Sets the checkpointed offsets of a log that was completed from the journal.
    fn restore_offsets(
        &self,
        log: &mut Log,
        start_offset: Offset,
        checkpoints: Checkpoints,
    ) -> Result<(), FileError> {
        let high_watermark = checkpoints.high_watermark.unwrap_or(0).max(start_offset);
        log.set_high_watermark(high_watermark);
        let restored = if start_offset <= log.log_end_offset() {
            log.maybe_increment_log_start_offset(start_offset).map(drop)
        } else {
            log.truncate_fully_and_start_at(start_offset, self.now)
        };
        restored.map_err(|error| FileError::damaged(&log.dir(), error.to_string()))
    }

    /// The log end offset after a clean shutdown: the checkpointed one if the active segment still
    /// has its checkpointed size. Otherwise (Kafka closed the log, or the file was changed) the end
    /// of its last batch. `None` if the log needs recovery.
    fn end_of_closed(
        &self,
        segments: &[Arc<Segment>],
        checkpoints: Checkpoints,
    ) -> Result<Option<Offset>, FileError> {
        let active = segments.last().expect("there is always an active segment");
        let base_offset = active.base_offset();
        if let (Some(end), Some(size)) = (checkpoints.recovery_point, checkpoints.active_size)
            && size == active.size()
            && (end > base_offset) == (size > 0)
            && end >= base_offset
            // The checkpoints have no checksum, so two of them must agree.
            && checkpoints.high_watermark == Some(end)
        {
            return Ok(Some(end));
        }
        match next_offset_of(active) {
            Ok(end) if has_bug(Bug::MissingLogIsComplete) => Ok(Some(end)),
            Ok(end) => Ok((end >= checkpoints.promised()).then_some(end)),
            Err(LookupError::File(error)) => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Reads the topic ID. After an unclean stop, removes a damaged file that was never synced:
    /// after the next clean shutdown it would be reported as corrupted. The owner knows the topic
    /// and writes the file again ([`Log::assign_topic_id`]).
    fn read_topic_id(&self, dir: &Path) -> Result<Option<TopicId>, FileError> {
        let disk = self.directory.disk();
        match partition_metadata::read(&**disk, dir) {
            Err(FileError::Damaged { path, reason }) if self.last_stop != LastStop::Clean => {
                tracing::warn!(path = %path.display(), reason, "removing a file that was not synced before a crash");
                disk.remove_file(&path)
                    .map_err(FileError::io("remove", &path))?;
                Ok(None)
            }
            read => read,
        }
    }

    /// The segments of a directory in offset order.
    fn segments(&self, home: &Arc<LogHome>, listing: &[DirEntry]) -> Vec<Arc<Segment>> {
        let mut found: BTreeMap<Offset, SegmentFiles> = BTreeMap::new();
        for entry in listing.iter().filter(|entry| !entry.is_dir) {
            let Some(file) =
                SegmentFile::parse(&entry.name).filter(|file| file.state == FileState::Live)
            else {
                continue;
            };
            if file.kind == FileKind::ProducerSnapshot {
                continue;
            }
            let files = found.entry(file.base_offset).or_default();
            match file.kind {
                FileKind::Log => (files.log, files.modified) = (entry.len, entry.modified),
                FileKind::OffsetIndex => files.offset_index = Some(entry.len),
                FileKind::TimeIndex => files.time_index = Some(entry.len),
                FileKind::TransactionIndex => files.transaction_index = Some(entry.len),
                FileKind::ProducerSnapshot => {}
            }
        }
        found
            .into_iter()
            .map(|(base_offset, files)| Segment::open(home, base_offset, files, self.now))
            .collect()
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

fn snapshots(listing: &[DirEntry]) -> impl Iterator<Item = Offset> + '_ {
    listing.iter().filter_map(|entry| {
        let file = SegmentFile::parse(&entry.name)?;
        (file.kind == FileKind::ProducerSnapshot && file.state == FileState::Live)
            .then_some(file.base_offset)
    })
}
