//! Writes a new segment and replaces old ones with it, for compaction, repairs and erasure.
//!
//! Invariant: at any time the log contains either the old segments or the new one. Files of a failed
//! attempt are removed immediately, or at the latest when the log is opened again.

use std::io::{self, IoSlice};
use std::sync::Arc;

use super::error::{BadReason, CleanError};
use super::{LogOwner, with_log, write_checkpoint};
use crate::checkpoint::offsets;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::log::{CleanerView, Log};
use crate::offset_index::relative_offset;
use crate::segment::Segment;
use crate::transaction_index::AbortedTxn;
use crate::write_back::{WINDOW, WriteBack, unwritten};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::batch::BatchHeader;

/// Bytes per write.
const WRITE_BYTES: usize = 1 << 20;

/// Prepares a log for replacements of segments below `end`, which is not above its recovery point.
pub(crate) fn prepare(
    owner: &dyn LogOwner,
    view: &CleanerView,
    end: Offset,
) -> Result<(), CleanError> {
    // Otherwise, recovery would treat the gaps left by compaction as damage after a power failure.
    let (directory, partition) = (view.shared.directory(), view.shared.partition());
    let known = directory.checkpointed(offsets::RECOVERY_POINT, partition);
    if known.is_none_or(|known| known < end) {
        write_checkpoint(owner, view, offsets::RECOVERY_POINT, end)?;
    }
    // After a power failure, the files of the previous replacement could otherwise revert to
    // `.swap`, and swap files above an unfinished replacement are treated as part of it.
    let (disk, dir) = (view.shared.home.disk(), view.shared.home.dir());
    disk.sync_dir(&dir)
        .map_err(|error| write_error(FileError::io("sync", &dir)(error), view))
}

/// Replaces `old`, adjacent sealed segments of `view`, with one that `fill` writes. `permit` gets the
/// result of `fill` under the log's lock, and decides whether the replacement happens.
pub(crate) fn rewrite<T, E: From<CleanError>>(
    owner: &dyn LogOwner,
    view: &CleanerView,
    old: &[Arc<Segment>],
    now: TimestampMs,
    fill: impl FnOnce(&mut Output<'_>) -> Result<T, E>,
    permit: impl FnOnce(&mut Log, T) -> Result<bool, LogError>,
) -> Result<(), E> {
    let created = Segment::create_cleaned(old[0].home(), old[0].base_offset(), now);
    let new = created.map_err(|error| write_error(error, view))?;
    let mut output = Output::new(view, &new, now);
    // After the replacement has started, the new segment may hold the only copy of the records.
    let mut is_needed = false;
    let result = fill(&mut output).and_then(|filled| {
        output.flush()?;
        let arrival = old.iter().map(|it| it.modified()).max();
        let finished = new.finish_cleaned(arrival.expect("it replaces a segment"));
        finished.map_err(|error| write_error(error, view))?;
        let replaced = with_log(owner, |log| {
            if view.is_outdated() || !permit(log, filled)? {
                return Ok(false);
            }
            let replaced = log.replace_segments(&new, old, view, now);
            is_needed = !matches!(replaced, Ok(false));
            replaced
        });
        match replaced.transpose().map_err(CleanError::from)? {
            Some(true) => Ok(()),
            Some(false) | None => Err(CleanError::Aborted.into()),
        }
    });
    if !is_needed && let Err(error) = new.discard_cleaned() {
        tracing::warn!(%error, "cannot remove the files of an unfinished segment; the next start removes them");
    }
    result
}

/// The unwritten end of the new segment.
pub(crate) struct Output<'a> {
    view: &'a CleanerView,
    new: &'a Arc<Segment>,
    /// Append a batch here, then call [`Self::add`].
    pub bytes: Vec<u8>,
    /// The headers of the batches in `bytes`.
    batches: Vec<BatchHeader>,
    now: TimestampMs,
}

impl<'a> Output<'a> {
    pub fn new(view: &'a CleanerView, new: &'a Arc<Segment>, now: TimestampMs) -> Self {
        Self {
            view,
            new,
            bytes: Vec::new(),
            batches: Vec::new(),
            now,
        }
    }

    /// Records a batch that was appended to `bytes`.
    pub fn add(&mut self, header: BatchHeader) -> Result<(), CleanError> {
        if relative_offset(header.last_offset(), self.new.base_offset()).is_none() {
            return Err(self.unfit(BadReason::OffsetOverflow(header.last_offset())));
        }
        self.batches.push(header);
        if self.bytes.len() >= WRITE_BYTES {
            self.flush()
        } else {
            Ok(())
        }
    }

    /// Adds an entry to the transaction index.
    pub fn add_aborted(&self, txn: &AbortedTxn) -> Result<(), CleanError> {
        let added = self.new.append_aborted(txn);
        added.map_err(|error| write_error(error, self.view))
    }

    pub fn flush(&mut self) -> Result<(), CleanError> {
        if self.new.size() + self.bytes.len() as u64 > i32::MAX as u64 {
            return Err(self.unfit(BadReason::TooLarge));
        }
        let (path, view) = (self.new.path(), self.view);
        let written = self.new.write(&[IoSlice::new(&self.bytes)]);
        let mut position = written
            .and_then(|written| written.map_err(FileError::io("write", &path)))
            .map_err(|error| write_error(error, view))?;
        for header in self.batches.drain(..) {
            self.new
                .index_batch(&header, position, &view.config, self.now);
            position += header.size() as u64;
        }
        if unwritten(self.new, position) >= WINDOW {
            let mut write_back = WriteBack::default();
            write_back.start(self.new, position);
            write_back.finish();
        }
        self.new.publish(position);
        self.bytes.clear();
        let indexed = self.new.write_index_blocks();
        indexed.map_err(|error| write_error(error, view))
    }

    fn unfit(&self, reason: BadReason) -> CleanError {
        CleanError::Bad {
            path: self.new.path(),
            position: self.new.size(),
            reason,
        }
    }
}

/// Classifies a write error. A missing file is no disk error if the log was deleted meanwhile and
/// its directory renamed or removed.
pub(crate) fn write_error(error: FileError, view: &CleanerView) -> CleanError {
    match error {
        FileError::Io { source, .. }
            if source.kind() == io::ErrorKind::NotFound && view.is_outdated() =>
        {
            CleanError::Aborted
        }
        error => CleanError::of_write(error, view.shared.directory()),
    }
}
