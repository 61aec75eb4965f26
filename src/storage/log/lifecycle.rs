//! Topic ID, rolling, closing and deletion of a log.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::checkpoint::partition_metadata;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher;
use crate::segment::Segment;
use crate::unsynced::Unsynced;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::{Offset, TimestampMs, TopicId};
use klamm_base::tasks::step_aside;
use klamm_base::topic_name::is_trash_name;

impl Log {
    /// Records the topic ID of a log whose directory has none (Kafka's `assignTopicId`). It becomes
    /// durable with the next append. If there is no space for the file, the next start does not
    /// find it and the owner assigns the ID again.
    pub fn assign_topic_id(&mut self, topic_id: TopicId) -> Result<(), LogError> {
        debug_assert_eq!(self.topic_id, None);
        self.check_online()?;
        self.topic_id = Some(topic_id);
        let written =
            partition_metadata::write(&Unsynced(self.home().disk().clone()), &self.dir(), topic_id);
        self.shared.files_are_new.store(true, Ordering::Release);
        written.map_err(|error| self.error(error))
    }

    /// Rolls a new active segment at the log end offset, unless the current one is empty. For
    /// retention of an idle log, and for tools.
    pub fn roll(&mut self, now: TimestampMs) -> Result<(), LogError> {
        if self.active().size() == 0 {
            return Ok(());
        }
        self.roll_at(self.log_end_offset(), now)
    }

    /// Rolls a new active segment at `base_offset`, which is not below the log end offset. Changes
    /// nothing if there is no disk space.
    pub(super) fn roll_at(
        &mut self,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        self.check_online()?;
        let base_offset = base_offset.max(self.log_end_offset());
        let old = self.active().clone();
        if old.base_offset() == base_offset {
            // The active segment is empty and has this base offset already.
            return Ok(());
        }
        old.seal().map_err(|error| self.error(error))?;
        // Sealing wrote to the indexes. They must be synced before the recovery point passes them:
        // from then on recovery trusts them.
        self.shared.mark_dirty(&old);
        self.begin_segment(base_offset, now)
    }

    /// The second half of a roll. Skips sealing if the previous segment is about to be deleted: on
    /// a full disk, sealing could prevent the deletion that frees space.
    pub(super) fn begin_segment(
        &mut self,
        base_offset: Offset,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let old = self.active().clone();
        let created = self
            .sync_new_name(&old)
            .and_then(|()| Segment::create(self.home(), base_offset, self.map_len(), now));
        let new = created.map_err(|error| {
            // Later batches may still fit into the old segment.
            old.mark_active(0);
            self.error(error)
        })?;
        self.push_segment(new);
        self.producers.set_map_end_offset(base_offset);
        self.assert_invariants();
        self.take_snapshot()?;
        self.shared.flush_in_background();
        tracing::debug!(partition = %self.partition(), base_offset, "rolled a new segment");
        Ok(())
    }

    /// Makes the name of a segment durable before there is a next one. Otherwise, a power failure
    /// could remove the first segments of a log and keep later ones, as if the records had been
    /// deleted. Usually the flusher has done it long before.
    fn sync_new_name(&self, segment: &Segment) -> Result<(), FileError> {
        if !segment.has_new_name() && !self.shared.files_are_new.load(Ordering::Acquire) {
            return Ok(());
        }
        let dir = self.dir();
        let synced = step_aside(|| self.home().disk().sync_dir(&dir));
        synced.map_err(FileError::io("sync", &dir))
    }

    /// The maximum size of a new segment.
    pub(super) fn map_len(&self) -> u64 {
        self.config.segment_bytes.max(0) as u64
    }

    /// How much earlier than `segment.ms` this segment rolls, so that partitions do not all roll at
    /// once (`segment.jitter.ms`).
    pub(super) fn roll_jitter(&self, segment: &Segment) -> i64 {
        let most = self
            .config
            .segment_jitter_ms
            .min(self.config.max_segment_ms());
        if most <= 0 {
            return 0;
        }
        let mut hash = stable_hash(&self.partition().topic);
        hash ^= (self.partition().partition as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        hash = (hash ^ segment.base_offset() as u64).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        ((hash >> 17) % most as u64) as i64
    }

    /// Writes everything that is still in memory, so that the log can be opened again without
    /// reading its records. [`crate::LogManager::shutdown`] then makes the files durable.
    /// A closed log rejects appends.
    pub fn close(&mut self) -> Result<(), LogError> {
        if self.shared.closed.load(Ordering::Relaxed) || self.shared.is_deleted() {
            return Ok(());
        }
        self.check_online()?;
        for segment in self.segments.iter() {
            if segment.has_unwritten_index() {
                segment
                    .write_whole_index()
                    .map_err(|error| self.error(error))?;
            }
        }
        self.active()
            .give_back_reservation()
            .map_err(|error| self.error(error))?;
        if self.lacks_epochs() {
            self.hand_over_epochs();
        }
        let has_epochs = (self.shared.write_epochs()).map_err(|error| self.error(error))?;
        if !has_epochs || self.segments.iter().any(|it| it.has_unwritten_index()) {
            return Err(LogError::Refused {
                path: self.dir(),
                source: std::io::ErrorKind::StorageFull.into(),
            });
        }
        self.take_snapshot()?;
        for offset in self.snapshots_replaced_at(self.log_end_offset()) {
            self.remove_snapshot(offset)?;
        }
        self.shared.closed.store(true, Ordering::Release);
        Ok(())
    }

    /// Renames the directory for deletion. The caller makes the name durable, and then schedules the
    /// removal. Existing read plans still work.
    pub(crate) fn mark_deleted(&mut self, unique: u128) -> Result<(), LogError> {
        self.check_online()?;
        let name = crate::names::delete_dir_name(self.partition(), unique);
        let to = self.directory().path().join(name);
        self.shared.deleted.store(true, Ordering::Release);
        self.rename_directory(&to)
    }

    /// Has the files of a retired log removed, `file.delete.delay.ms` after its deletion.
    pub(crate) fn remove_files_later(&self, deleted_ms: TimestampMs) {
        assert!(
            self.shared.is_deleted(),
            "only a retired log loses its files"
        );
        // No client reads from the trash.
        let delay_ms = if is_trash_name(&self.partition().topic) {
            0
        } else {
            self.config.file_delete_delay_ms
        };
        let due = deleted_ms.saturating_add(delay_ms);
        self.directory().deletions.schedule_dir(self.dir(), due);
    }

    /// Renames the directory so that the log is no longer served but keeps its data; an operator
    /// decides what happens to it. Returns the new path.
    pub(crate) fn put_aside(&mut self, unique: u128) -> Result<PathBuf, LogError> {
        // Recovery completes only logs that are in use.
        flusher::sync(&self.shared)?;
        let to = self
            .directory()
            .path()
            .join(crate::names::stray_dir_name(self.partition(), unique));
        self.shared.deleted.store(true, Ordering::Release);
        self.rename_directory(&to)?;
        let synced = self.directory().sync_names();
        synced.map_err(|error| self.error(error))?;
        Ok(to)
    }

    fn rename_directory(&mut self, to: &Path) -> Result<(), LogError> {
        self.home()
            .rename_unsynced(to.to_owned())
            .map_err(|error| self.error(error))?;
        for segment in self.segments.iter() {
            segment.follow_directory();
        }
        Ok(())
    }

    /// Removes segments from the log in the given order and schedules their files for deletion.
    /// Each removal is durable before the next, so that a power failure cannot leave a gap.
    pub(super) fn remove_segments<'a>(
        &mut self,
        removed: impl Iterator<Item = &'a Arc<Segment>>,
        now: TimestampMs,
    ) -> Result<(), LogError> {
        let due = now.saturating_add(self.config.file_delete_delay_ms);
        for segment in removed {
            tracing::info!(partition = %self.partition(), ?segment, "deleting a segment");
            // Rename first: if it fails, the segment stays in the log under its old name.
            let renamed = segment.mark_deleted().map_err(|error| self.error(error))?;
            self.change_segments(|segments| segments.retain(|kept| !Arc::ptr_eq(kept, segment)));
            self.producers.release_snapshot(segment.base_offset());
            for path in renamed {
                self.directory().deletions.schedule_file(path, due);
            }
            self.sync_names()?;
        }
        Ok(())
    }

    /// Makes created, renamed and removed file names in the log's directory durable.
    pub(super) fn sync_names(&self) -> Result<(), LogError> {
        if has_bug(Bug::UnsyncedTruncation) {
            return Ok(());
        }
        let dir = self.dir();
        self.home()
            .disk()
            .sync_dir(&dir)
            .map_err(|error| self.error(FileError::io("sync", &dir)(error)))
    }
}

fn stable_hash(text: &str) -> u64 {
    // FNV-1a gives the same result in every process: a restart does not change the roll time.
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
    })
}
