//! Brings records from the bucket back before the start of a log (decision 0064). Everything here blocks on the
//! disk. The log's lock is held only to look at the log and to commit, as in a compaction.
//!
//! ```text
//! Refill::begin(owner, …)?  →  .add(records, aborted)? for each download  →  .finish(…)? until it returns no markers
//! ```
//!
//! A log has no holes, so it grows downwards: each [`Refill`] covers a window that ends at the log start offset.
//! Its segments are `.download` files until the commit, so a start removes those of an unfinished one.

mod joining;
mod outcomes;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use self::outcomes::Outcomes;
pub use self::outcomes::Unmarked;
use crate::cleaner::rewrite::{Output, write_error};
use crate::cleaner::{CleanError, LogOwner, with_log};
use crate::error::LogError;
use crate::leader_epochs::LeaderEpochCache;
use crate::log::{CleanerView, Log};
use crate::segment::Segment;
use crate::transaction_index::AbortedTxn;
use crate::transaction_ledger::Ledger;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::tasks::step_aside;
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};

/// Limits what an interruption downloads again, and the files that one commit renames.
const WINDOW_BYTES: u64 = 256 << 20;
const WINDOW_SEGMENTS: u64 = 16;

#[derive(Debug, thiserror::Error)]
pub enum RefillError {
    #[error("the log directory {} has too little free space", .0.display())]
    NoRoom(PathBuf),
    #[error("the bucket has a batch at offset {0} that does not fit the log")]
    Misfit(Offset),
    #[error("the marker of the transaction at offset {0} is lost, and a later one contradicts it")]
    Contradiction(Offset),
    #[error("the log is damaged at offset {0}")]
    Damaged(Offset),
    #[error("the log has changed meanwhile")]
    Changed,
    #[error(transparent)]
    Disk(CleanError),
}

impl From<CleanError> for RefillError {
    fn from(error: CleanError) -> Self {
        match error {
            CleanError::Aborted => Self::Changed,
            error => Self::Disk(error),
        }
    }
}

impl From<LogError> for RefillError {
    fn from(error: LogError) -> Self {
        CleanError::from(error).into()
    }
}

/// One window while it is written. Dropping it removes its files.
pub struct Refill {
    view: CleanerView,
    /// The offsets that are still to download. They end at the log start offset.
    rest: Range<Offset>,
    /// The first offset of the window. It is lowered to the start of its first batch.
    start: Offset,
    /// The last one is being written, unless `is_written`.
    staged: Vec<Arc<Segment>>,
    is_written: bool,
    epochs: LeaderEpochCache,
    ledger: Ledger,
    outcomes: Outcomes,
    /// The ledger has seen the batches below this offset.
    seen_to: Offset,
    /// The transaction indexes are right below this offset.
    settled_to: Offset,
    now: TimestampMs,
}

/// The first offset of the next window, which ends with `missing`.
fn window_start(missing: &Range<Offset>, bytes: u64, bytes_per_offset: u64) -> Offset {
    let offsets = (bytes / bytes_per_offset.max(1)).max(1);
    (missing.end - offsets as i64).max(missing.start)
}

impl Refill {
    /// `None` if the log lacks nothing.
    pub fn begin(owner: &dyn LogOwner, now: TimestampMs) -> Result<Option<Self>, RefillError> {
        let look = |log: &mut Log| {
            // They may be left from an interrupted commit.
            while log.to_refill().is_some()
                && log.delete_oldest_segment(log.log_start_offset(), now)?
            {}
            let (Some(missing), Some(manifest)) = (log.to_refill(), log.served_manifest()) else {
                return Ok(None);
            };
            let offsets = (manifest.end - manifest.start).max(1) as u64;
            let bytes_per_offset = (manifest.bytes.max(0) as u64).div_ceil(offsets);
            Ok::<_, LogError>(Some((log.cleaner_view(), missing, bytes_per_offset)))
        };
        let Some((view, missing, bytes_per_offset)) = with_log(owner, look).transpose()?.flatten()
        else {
            return Ok(None);
        };
        let segment_bytes = view.config.segment_bytes.max(0) as u64;
        let bytes = WINDOW_BYTES.min(WINDOW_SEGMENTS * segment_bytes);
        let first_base = view.segments[0].base_offset();
        let below = missing.start.min(first_base)..first_base;
        // The first segment may have records below the log start offset. The download provides their epochs.
        let start = window_start(&below, bytes, bytes_per_offset).max(missing.start);
        let refill = Self {
            rest: start..missing.end,
            start,
            staged: Vec::new(),
            is_written: start >= first_base,
            epochs: LeaderEpochCache::new(),
            ledger: Ledger::default(),
            outcomes: Outcomes::default(),
            seen_to: missing.end,
            settled_to: start.max(first_base),
            view,
            now,
        };
        refill.check_room(((first_base - start).max(0) as u64).saturating_mul(bytes_per_offset))?;
        Ok(Some(refill))
    }

    /// The offsets to download next; empty if the window has all.
    pub fn rest(&self) -> Range<Offset> {
        self.rest.clone()
    }

    /// The bucket has no records from the start of the [rest](Self::rest) up to `offset`.
    pub fn skip_to(&mut self, offset: Offset) {
        self.rest.start = offset.clamp(self.rest.start, self.rest.end);
    }

    /// Adds whole batches from the start of the [rest](Self::rest) on. `aborted` overlap them.
    pub fn add(&mut self, records: &[u8], aborted: &[AbortedTxn]) -> Result<(), RefillError> {
        if self.view.is_outdated() {
            return Err(CleanError::Aborted.into());
        }
        self.check_room(records.len() as u64)?;
        let mut all: Vec<Batch<'_>> = Vec::new();
        for batch in batches(records) {
            let batch = batch.map_err(|_| RefillError::Misfit(self.rest.start))?;
            self.admit(&batch)?;
            all.push(batch);
        }
        if all.is_empty() {
            return Err(RefillError::Misfit(self.rest.start));
        }
        let first_base = self.first_base();
        let (mut new, present) =
            all.split_at(all.partition_point(|it| it.header.base_offset < first_base));
        while !new.is_empty() {
            new = &new[self.write_run(new, aborted)?..];
        }
        if !present.is_empty() {
            self.end_writing()?;
        }
        present
            .iter()
            .try_for_each(|batch| self.note(batch, aborted))
    }

    fn first_base(&self) -> Offset {
        self.view.segments[0].base_offset()
    }

    fn check_room(&self, bytes: u64) -> Result<(), RefillError> {
        let directory = self.view.shared.directory();
        let (disk, path) = (&**directory.disk(), directory.path());
        if directory
            .room
            .admit_in_background(bytes, disk, path)
            .is_ok()
        {
            return Ok(());
        }
        Err(RefillError::NoRoom(path.to_owned()))
    }

    /// Checks the position of the next batch.
    fn admit(&mut self, batch: &Batch<'_>) -> Result<(), RefillError> {
        let (offsets, first_base) = (
            batch.header.base_offset..batch.header.next_offset(),
            self.first_base(),
        );
        let is_first = self.rest.start == self.start;
        let fits = (offsets.start >= self.rest.start || (is_first && offsets.start >= 0))
            && offsets.end > self.rest.start.max(offsets.start)
            && offsets.start < self.rest.end
            && !(offsets.start < first_base && (offsets.end > first_base || self.is_written))
            && batch.verify_checksum().is_ok();
        if !fits {
            return Err(RefillError::Misfit(offsets.start));
        }
        self.start = self.start.min(offsets.start);
        self.rest.start = offsets.end.min(self.rest.end);
        self.seen_to = self.seen_to.max(offsets.end);
        Ok(())
    }

    fn note(&mut self, batch: &Batch<'_>, aborted: &[AbortedTxn]) -> Result<(), RefillError> {
        if batch.header.leader_epoch >= 0 {
            (self.epochs).assign(batch.header.leader_epoch, batch.header.base_offset);
        }
        self.ledger.add(batch);
        (self.outcomes.add(batch, aborted)).map_err(RefillError::Contradiction)
    }

    /// Writes the first batches that belong to one segment. Returns their number.
    fn write_run(
        &mut self,
        all: &[Batch<'_>],
        aborted: &[AbortedTxn],
    ) -> Result<usize, RefillError> {
        if self.staged.is_empty() {
            self.begin_segment(self.start)?;
        }
        if self.must_roll(&all[0].header, 0)? {
            self.begin_segment(all[0].header.base_offset)?;
        }
        // The first batch of a segment decides when it is too old.
        let most = if self.last().size() == 0 {
            1
        } else {
            all.len()
        };
        let (mut count, mut bytes) = (0, 0);
        while count < most && (count == 0 || !self.must_roll(&all[count].header, bytes)?) {
            self.note(&all[count], aborted)?;
            bytes += all[count].bytes().len() as u64;
            count += 1;
        }
        let mut output = Output::new(&self.view, self.last(), self.now);
        for batch in &all[..count] {
            output.bytes.extend_from_slice(batch.bytes());
            output.add(batch.header)?;
        }
        output.flush()?;
        Ok(count)
    }

    fn last(&self) -> &Arc<Segment> {
        self.staged.last().expect("a segment was begun")
    }

    /// `unwritten` bytes precede the batch.
    fn must_roll(&self, header: &BatchHeader, unwritten: u64) -> Result<bool, CleanError> {
        let size = unwritten + header.size() as u64;
        let newest = (header.max_timestamp, header.last_offset());
        let reason = (self.last()).should_roll(&self.view.config, size, newest, 0, self.now);
        Ok(reason
            .map_err(|error| write_error(error, &self.view))?
            .is_some())
    }

    fn begin_segment(&mut self, base_offset: Offset) -> Result<(), CleanError> {
        self.seal_last()?;
        let created = Segment::create_download(&self.view.shared.home, base_offset, self.now);
        self.staged
            .push(created.map_err(|error| write_error(error, &self.view))?);
        Ok(())
    }

    fn seal_last(&mut self) -> Result<(), CleanError> {
        let Some(segment) = self.staged.last() else {
            return Ok(());
        };
        let aborted = self.ledger.settle(&[]).unwrap_or_default();
        let written = aborted
            .iter()
            .try_for_each(|txn| segment.append_aborted(txn));
        let sealed = written.and_then(|()| segment.finish_cleaned(self.now));
        sealed.map_err(|error| write_error(error, &self.view))
    }

    fn end_writing(&mut self) -> Result<(), CleanError> {
        if self.is_written {
            return Ok(());
        }
        if self.staged.is_empty() {
            // The window has only a gap.
            self.begin_segment(self.start)?;
        }
        self.seal_last()?;
        self.is_written = true;
        Ok(())
    }
}

impl Drop for Refill {
    fn drop(&mut self) {
        for segment in &self.staged {
            if let Err(error) = step_aside(|| segment.discard_cleaned()) {
                tracing::warn!(%error, "cannot remove the files of an unfinished segment; the next start removes them");
            }
        }
    }
}
