//! Opens the existing log of a partition.
//!
//! After a clean shutdown no records are read: file names and sizes describe the segments, the
//! checkpoint contains the log end offset, and the last snapshot the producer state. If they
//! disagree, and after any other stop, the records after the recovery point are verified
//! ([`crate::recovery`]).

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::verification::Verification;
use super::{Checkpoints, LastStop, Loader, completion, remove};
use crate::checkpoint::{offsets, partition_metadata};
use crate::directory::LogHome;
use crate::file_error::FileError;
use crate::leader_epochs::{self, LeaderEpochCache};
use crate::log::{Condition, LoadedParts, Log, store_damage};
use crate::names::{DAMAGED, FileKind, FileState, SegmentFile, log_dir_name};
use crate::producer_state::ProducerStateManager;
use crate::recovery::{Loss, complete_epochs, next_offset_of, rebuild_epochs};
use crate::segment::{LookupError, Segment, SegmentFiles};
use crate::shared::LogShared;
use klamm_base::config::topic::TopicConfig;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::DirEntry;
use klamm_base::ids::{Offset, TopicId, TopicPartition};

/// A log while it is opened.
struct Opening<'a> {
    loader: &'a Loader<'a>,
    partition: &'a TopicPartition,
    config: &'a Arc<TopicConfig>,
    checkpoints: Checkpoints,
    dir: PathBuf,
    home: Arc<LogHome>,
    listing: Vec<DirEntry>,
}

impl Loader<'_> {
    pub fn open(
        &self,
        partition: &TopicPartition,
        config: &Arc<TopicConfig>,
        checkpoints: Checkpoints,
    ) -> Result<(Log, Option<Loss>), FileError> {
        let dir = self.directory.path().join(log_dir_name(partition));
        let home = LogHome::new(self.directory.clone(), dir.clone());
        let listing = self.tidy(&home)?;
        let unwritable = listing.iter().filter(|entry| !entry.writable);
        let unwritable = unwritable.map(|entry| dir.join(&entry.name));
        self.directory.unwritable.lock().extend(unwritable);
        Opening {
            loader: self,
            partition,
            config,
            checkpoints,
            dir,
            home,
            listing,
        }
        .open()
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

impl Opening<'_> {
    fn open(&self) -> Result<(Log, Option<Loss>), FileError> {
        let (loader, partition, checkpoints) = (self.loader, self.partition, self.checkpoints);
        let is_clean = loader.last_stop == LastStop::Clean;
        let topic_id = match self.has(partition_metadata::FILE_NAME) {
            true => loader.read_topic_id(&self.dir)?,
            false => None,
        };
        let mut segments = loader.segments(&self.home, &self.listing);
        let first_base = segments.first().map_or(0, |segment| segment.base_offset());
        let is_without_segments = segments.is_empty();
        let log_start = self.prepare(&mut segments, first_base)?;
        let closed_end = match is_clean {
            true => loader.end_of_closed(&segments, checkpoints)?,
            false => None,
        };
        if is_clean && closed_end.is_none() {
            tracing::warn!(%partition, "a log was changed while the broker was stopped; recovering it");
            if is_without_segments {
                // Otherwise the new segment would hide the loss.
                segments
                    .drain(..)
                    .try_for_each(|segment| remove(&segment))?;
            }
            let recovering = Loader {
                last_stop: LastStop::Lost,
                ..*loader
            };
            return recovering.open(partition, self.config, checkpoints);
        }
        let mut producers = ProducerStateManager::new(snapshots(&self.listing));
        let epochs_found = self.load_epochs(&segments, &mut producers)?;
        // Retention shortens the leader epochs before it deletes a segment.
        let may_lack_start = checkpoints.log_start.unwrap_or(0) < first_base
            && epochs_found
                .earliest()
                .is_some_and(|first| first.start_offset < first_base);
        let shared = Arc::new(LogShared::new(
            partition.clone(),
            topic_id,
            self.home.clone(),
            loader.flusher.clone(),
        ));
        shared.files_are_new.store(!is_clean, Ordering::Relaxed);
        shared.is_rooted.store(is_clean, Ordering::Relaxed);
        let mut parts = LoadedParts {
            segments,
            epochs: epochs_found.clone(),
            producers,
            topic_id,
            log_start,
            log_end: log_start,
            recovery_point: checkpoints.recovery_point.unwrap_or(0).max(first_base),
            high_watermark: 0,
        };
        let mut loss = match closed_end {
            Some(end) => self.end_at(&mut parts, end).map(|()| None)?,
            None => self.verify(&mut parts, &shared)?,
        };

        let key = shared.journal_key();
        let journaled = key.filter(|key| loader.journal.continues(*key, parts.log_end));
        let promised =
            (checkpoints.promised()).max(key.map_or(0, |key| loader.journal.end_of(key)));
        let found = match (&loss, journaled) {
            (Some(_), _) => Condition::Torn,
            (None, Some(_)) => Condition::Extended,
            (None, None) => Condition::Intact,
        };
        if journaled.is_some() {
            // Deleted records may be the only ones in the segments. The records after them are
            // appended first.
            parts.log_start = log_start.min(parts.log_end);
        } else if loss.as_ref().is_some_and(|loss| loss.damaged) {
            // Before the checkpoint is lowered, which removes the sign of the loss.
            store_damage(&self.home);
        }
        let mut log = self.assemble(parts, shared, epochs_found)?;
        if may_lack_start {
            log.doubt_start();
        }
        if let Some(key) = journaled {
            completion::complete(&mut log, loader.journal.parts(key), loader.now)?;
            loader.restore_offsets(&mut log, log_start, checkpoints)?;
            loss = loss.filter(|_| log.log_end_offset() < promised);
        }
        log.shared().write_epochs()?;
        self.judge(&mut log, loss.as_mut(), promised, found);
        Ok((log, loss))
    }

    fn has(&self, name: &str) -> bool {
        self.listing.iter().any(|entry| entry.name == name)
    }

    fn segment_bytes(&self) -> u64 {
        self.config.segment_bytes.max(0) as u64
    }

    fn new_segment(&self, base_offset: Offset) -> Result<Arc<Segment>, FileError> {
        Segment::create(
            &self.home,
            base_offset,
            self.segment_bytes(),
            self.loader.now,
        )
    }

    /// Makes sure that there is an active segment, and seals the others. Returns the log start offset.
    fn prepare(
        &self,
        segments: &mut Vec<Arc<Segment>>,
        first_base: Offset,
    ) -> Result<Offset, FileError> {
        let mut log_start = self.checkpoints.log_start.unwrap_or(0).max(first_base);
        if segments.is_empty() {
            segments.push(self.new_segment(log_start)?);
            // The records are lost, and recovery reports it. Start the log after the old offsets,
            // so that they are not assigned again.
            log_start = log_start.max(self.checkpoints.recovery_point.unwrap_or(0));
        }
        let (active, sealed) = segments.split_last().expect("one was added");
        for segment in sealed {
            segment.expect_whole_index();
            segment.mark_sealed();
        }
        if self.loader.last_stop == LastStop::Clean {
            active.expect_whole_index();
        }
        Ok(log_start)
    }

    fn load_epochs(
        &self,
        segments: &[Arc<Segment>],
        producers: &mut ProducerStateManager,
    ) -> Result<LeaderEpochCache, FileError> {
        if !self.has(leader_epochs::FILE_NAME) {
            return Ok(LeaderEpochCache::new());
        }
        match LeaderEpochCache::load(&**self.loader.directory.disk(), &self.dir) {
            Err(FileError::Damaged { path, reason }) => {
                tracing::warn!(path = %path.display(), reason, "rebuilding the leader epochs from the log");
                let end = match self.loader.last_stop {
                    LastStop::Clean => Offset::MAX,
                    _ => self.checkpoints.recovery_point.unwrap_or(0),
                };
                let (epochs, damage) = rebuild_epochs(segments, end)?;
                if let Some(offset) = damage {
                    // The replay of the producers then meets the damage, and the log is incomplete.
                    let disk = &**self.loader.directory.disk();
                    producers.delete_snapshots_after(disk, &self.dir, offset)?;
                }
                Ok(epochs)
            }
            loaded => loaded,
        }
    }

    /// Takes the end of a log that was closed cleanly, and loads its producers.
    fn end_at(&self, parts: &mut LoadedParts, end: Offset) -> Result<(), FileError> {
        let (disk, producers) = (self.loader.directory.disk(), &mut parts.producers);
        producers.truncate_and_reload(&**disk, &self.dir, (parts.log_start, end))?;
        if producers.map_end_offset() < end {
            let (segments, offsets) = (&parts.segments, parts.log_start..end);
            (self.loader).replay_producers(
                self.partition,
                self.config,
                producers,
                segments,
                offsets,
            )?;
        }
        (parts.log_end, parts.recovery_point) = (end, end);
        Ok(())
    }

    /// Finds the end of a log that was not closed, by checking the records after the recovery point.
    fn verify(
        &self,
        parts: &mut LoadedParts,
        shared: &Arc<LogShared>,
    ) -> Result<Option<Loss>, FileError> {
        let (log_start, recovery_point) = (parts.log_start, parts.recovery_point);
        // After a machine crash, segments may contain damaged data below the log start offset
        // if the records were deleted before they were durable. Verification scans that part
        // too. After a kill, all written data is intact.
        let from = match self.loader.last_stop {
            LastStop::Killed | LastStop::Clean => log_start,
            LastStop::Lost | LastStop::Foreign => log_start.min(recovery_point),
        };
        let verification = Verification {
            loader: self.loader,
            shared,
            home: &self.home,
            config: self.config,
            checkpoints: self.checkpoints,
            log_start: from,
            recovery_point: recovery_point.max(from),
        };
        let segments = &mut parts.segments;
        let (end, loss) = verification.run(segments, &mut parts.epochs, &mut parts.producers)?;
        complete_epochs(&mut parts.epochs, segments, log_start)?;
        for (n, segment) in segments.iter().enumerate().filter(|(_, it)| it.size() > 0) {
            let next = segments.get(n + 1);
            // A segment that ends at the recovery point may have been sealed there without a
            // durable index.
            if next.is_none_or(|next| next.base_offset() >= recovery_point) {
                shared.mark_dirty(segment);
            }
        }
        (parts.log_end, parts.recovery_point) = (end, recovery_point.min(end));
        Ok(loss)
    }

    /// Makes the segments, the leader epochs and the checkpoint agree on where the log starts and ends.
    fn assemble(
        &self,
        mut parts: LoadedParts,
        shared: Arc<LogShared>,
        epochs_found: LeaderEpochCache,
    ) -> Result<Log, FileError> {
        let (loader, partition, log_start) = (self.loader, self.partition, parts.log_start);
        let disk = loader.directory.disk();
        if parts.log_end < log_start {
            tracing::warn!(%partition, log_end = parts.log_end, log_start, "the log ends below its start offset; restarting it empty at the start offset");
            (parts.segments.drain(..)).try_for_each(|segment| remove(&segment))?;
            parts.segments.push(self.new_segment(log_start)?);
            (parts.producers).truncate_fully_and_start_at(&**disk, &self.dir, log_start)?;
            parts.epochs.clear();
            parts.log_end = log_start;
        }
        parts.epochs.truncate_from_end(parts.log_end);
        parts.epochs.truncate_from_start(log_start);
        // The checkpoint must not exceed the log end offset if the broker stops before the next
        // checkpoint.
        (loader.directory).lower_checkpoint(offsets::RECOVERY_POINT, partition, parts.log_end)?;
        if parts.epochs.entries() == epochs_found.entries() {
            // Recovery removed and re-added the same epochs. Writing the unchanged file would take
            // most of the time for a small log.
            parts.epochs = epochs_found;
        }
        *shared.unwritten_epochs.lock() = parts.epochs.take_changes();
        let active = parts.segments.last();
        active
            .expect("there is always an active segment")
            .mark_active(self.segment_bytes());
        parts.high_watermark = self.checkpoints.high_watermark.unwrap_or(log_start);
        let (settings, config) = (loader.settings.clone(), self.config.clone());
        Ok(Log::assemble(shared, settings, config, parts, loader.now))
    }

    /// Notes and reports what the log lacks. It must have the records below `promised`.
    fn judge(&self, log: &mut Log, loss: Option<&mut Loss>, promised: Offset, found: Condition) {
        log.note_condition(found);
        if self.has(DAMAGED) || loss.as_ref().is_some_and(|loss| loss.damaged) {
            log.note_condition(Condition::Damaged);
        }
        if log.log_end_offset() < promised && !has_bug(Bug::MissingLogIsComplete) {
            tracing::error!(partition = %self.partition, from = log.log_end_offset(), to = promised, "a log lacks records that were flushed or committed; they are missing on this node");
            log.mark_damaged();
        }
        if let Some(loss) = loss {
            loss.log_end_offset = log.log_end_offset();
            loss.report();
        }
    }
}

fn snapshots(listing: &[DirEntry]) -> impl Iterator<Item = Offset> + '_ {
    listing.iter().filter_map(|entry| {
        let file = SegmentFile::parse(&entry.name)?;
        (file.kind == FileKind::ProducerSnapshot && file.state == FileState::Live)
            .then_some(file.base_offset)
    })
}
