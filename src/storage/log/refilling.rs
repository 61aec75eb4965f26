//! Puts downloaded segments before the first one (decision 0064).
//!
//! The checkpoint of the log start offset is the commit point:
//! 1. it gets the present start, so that all earlier segments count as deleted;
//! 2. the new segments get their names, and the leader epochs are extended;
//! 3. it gets the new start.
//!
//! After a crash before step 3, retention removes whatever step 2 has left.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::Log;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::flusher::patiently;
use crate::leader_epochs::{self, EpochEntry};
use crate::names::FileState;
use crate::segment::Segment;
use klamm_base::disk::OpenMode;
use klamm_base::ids::Offset;

impl Log {
    /// Lowers the log start offset to `start`. `new` are complete, durable and `.download`, and end where the
    /// first segment begins. They are taken once the log owns their files, also if a later step fails.
    pub(crate) fn prepend(
        &mut self,
        new: &mut Vec<Arc<Segment>>,
        epochs: &[EpochEntry],
        start: Offset,
    ) -> Result<(), LogError> {
        self.check_online()?;
        let old_start = self.log_start_offset();
        let first = new.first().unwrap_or(&self.segments[0]).base_offset();
        assert!(
            (first..old_start).contains(&start),
            "{}: {first} ≤ {start} < {old_start}",
            self.partition()
        );
        // The periodic checkpoint leaves out a log that starts with its first segment.
        self.shared.first_segment.store(first, Ordering::Release);
        if let Err(error) = self.store_log_start_offset() {
            self.publish_sizes();
            return Err(error);
        }
        let new = std::mem::take(new);
        for segment in &new {
            let renamed = segment.rename_to(FileState::Live);
            renamed.map_err(|error| self.must_not_fail(error))?;
        }
        self.change_segments(|segments| drop(segments.splice(..0, new)));
        self.epochs.prepend(epochs);
        self.epochs.truncate_from_start(start);
        let committed = self.store_names_and_epochs().and_then(|()| {
            self.shared.log_start.store(start, Ordering::Release);
            self.store_log_start_offset()
        });
        if let Err(error) = committed {
            // No other node may learn of a start that a crash would undo.
            self.shared.log_start.store(old_start, Ordering::Release);
            self.epochs.truncate_from_start(old_start);
            self.hand_over_epochs();
            return Err(error);
        }
        self.assert_invariants();
        // Without a snapshot, the next start would read all downloaded records.
        self.producers.on_log_start_offset_incremented(start);
        self.take_snapshot()
    }

    fn store_names_and_epochs(&mut self) -> Result<(), LogError> {
        self.hand_over_epochs();
        let is_written = self.shared.write_epochs();
        if !is_written.map_err(|error| self.error(error))? {
            return Err(LogError::Refused {
                path: self.dir(),
                source: std::io::ErrorKind::StorageFull.into(),
            });
        }
        let (disk, dir) = (self.home().disk(), self.dir());
        let path = dir.join(leader_epochs::FILE_NAME);
        let sync = || {
            if disk.exists(&path) {
                let synced = disk
                    .open(&path, OpenMode::Read)
                    .and_then(|file| file.sync_data());
                synced.map_err(FileError::io("sync", &path))?;
            }
            disk.sync_dir(&dir).map_err(FileError::io("sync", &dir))
        };
        patiently(sync).map_err(|error| self.error(error))
    }
}
