//! Joins a downloaded window to its log.
//!
//! A transaction may begin in the window and end in the log, whose indexes and producer snapshots do not know
//! its first records. Invariant: they are corrected durably before the window is committed.

use std::sync::Arc;

use super::{Refill, RefillError, Unmarked};
use crate::cleaner::rewrite::{prepare, write_error};
use crate::cleaner::{CleanError, LogCleaner, LogOwner, with_log};
use crate::cursor::{Cursor, Found, ReadFrom};
use crate::flusher;
use crate::log::{CleanerView, Log};
use crate::segment::Segment;
use klamm_base::ids::Offset;

impl Refill {
    /// Commits a window that has all its records. If the log lacks markers for them, changes nothing that
    /// readers see, and returns these transactions. Call it again when the markers may have arrived.
    pub fn finish(
        &mut self,
        cleaner: &LogCleaner,
        owner: &dyn LogOwner,
    ) -> Result<Vec<Unmarked>, RefillError> {
        assert!(self.rest.is_empty(), "offsets {:?} are missing", self.rest);
        self.end_writing()?;
        let shared = self.view.shared.clone();
        // A repair would replace a segment with one that has its uncorrected index.
        cleaner.repair(&shared, || {
            self.find_markers(owner)?;
            if self.outcomes.is_settled() {
                self.commit(owner)?;
            }
            Ok::<_, RefillError>(())
        })?;
        Ok(self.outcomes.unmarked().collect())
    }

    /// Runs `visit` under the log's lock, if the window still belongs before the log.
    fn with_log<T>(
        &self,
        owner: &dyn LogOwner,
        visit: impl FnOnce(&mut Log) -> T,
    ) -> Result<T, CleanError> {
        let visited = with_log(owner, |log| {
            let fits = !self.view.is_outdated()
                && Arc::ptr_eq(log.shared(), &self.view.shared)
                && log.segments()[0].base_offset() == self.first_base()
                && log.to_refill().is_some_and(|it| it.end == self.rest.end);
            fits.then(|| visit(log))
        });
        visited.flatten().ok_or(CleanError::Aborted)
    }

    /// Reads the committed records of the log until all downloaded transactions have ended.
    fn find_markers(&mut self, owner: &dyn LogOwner) -> Result<(), RefillError> {
        let (view, committed) =
            self.with_log(owner, |log| (log.cleaner_view(), log.high_watermark()))?;
        for (at, segment) in view.segments.iter().enumerate() {
            let next = view.segments.get(at + 1);
            let end = next
                .map_or(view.log_end, |it| it.base_offset())
                .min(committed);
            if !self.outcomes.is_settled() && self.seen_to < end {
                let scanned = self.scan(segment, end);
                if let Err(RefillError::Damaged(offset)) = scanned {
                    owner.suspect(offset);
                }
                scanned?;
            }
            if self.settled_to < self.seen_to.min(end) {
                self.settle(owner, segment)?;
            }
        }
        Ok(())
    }

    fn scan(&mut self, segment: &Segment, end: Offset) -> Result<(), RefillError> {
        let mut result = Ok(());
        let mut cursor = Cursor::new(segment, segment.size(), ReadFrom::Cache);
        let position = segment.scan_start(self.seen_to, segment.generation());
        let walked = cursor.walk(position.unwrap_or(0), Offset::MAX, |found| {
            match found {
                Found::Intact(batch) if batch.header.base_offset < self.seen_to => {}
                Found::Intact(batch) if batch.header.next_offset() > end => return false,
                Found::Intact(batch) => {
                    self.seen_to = batch.header.next_offset();
                    self.ledger.add(&batch);
                    result = (self.outcomes.add_local(&batch)).map_err(RefillError::Contradiction);
                }
                Found::Damaged { offsets, .. } if offsets.end <= self.seen_to => {}
                Found::Damaged { .. } => result = Err(RefillError::Damaged(self.seen_to)),
            }
            result.is_ok() && !self.outcomes.is_settled() && self.seen_to < end
        });
        walked.map_err(|error| CleanError::of_read(error, self.view.shared.directory()))?;
        result
    }

    /// Corrects the entries of the segment's index for the markers that the ledger has seen since the last call.
    fn settle(&mut self, owner: &dyn LogOwner, segment: &Arc<Segment>) -> Result<(), CleanError> {
        let offsets = self.settled_to..self.seen_to;
        let mut ledger = std::mem::take(&mut self.ledger);
        let (disk, view): (_, &CleanerView) = (&**segment.home().disk(), &self.view);
        let settled = self.with_log(owner, |log| {
            if !log.segments().iter().any(|it| Arc::ptr_eq(it, segment)) {
                return Err(CleanError::Aborted);
            }
            let mut index = segment.transactions();
            let read = index.readable(disk);
            let (mut all, is_whole) =
                read.map_err(|it| CleanError::of_read(it, view.shared.directory()))?;
            if !is_whole {
                // A replacement would hide the damage from the scrub.
                owner.suspect(offsets.start);
                return Err(CleanError::Aborted);
            }
            let indexed: Vec<_> =
                (all.extract_if(.., |txn| offsets.contains(&txn.last_offset))).collect();
            let Some(right) = ledger.settle(&indexed) else {
                return Ok(());
            };
            all.extend(right);
            all.sort_by_key(|txn| txn.last_offset);
            (index.replace(disk, &all)).map_err(|error| write_error(error, view))
        });
        (self.ledger, self.settled_to) = (ledger, offsets.end);
        settled?
    }

    fn commit(&mut self, owner: &dyn LogOwner) -> Result<(), RefillError> {
        // Recovery must neither judge the gaps of the new segments, nor index the markers again.
        let shared = &self.view.shared;
        if shared.recovery_point() < self.seen_to {
            flusher::sync(shared).map_err(CleanError::from)?;
        }
        if shared.recovery_point() < self.seen_to {
            return Err(CleanError::Aborted.into());
        }
        prepare(owner, &self.view, self.seen_to)?;
        let mut staged = std::mem::take(&mut self.staged);
        let committed = self.with_log(owner, |log| {
            let uninformed = log.producers().snapshots().range(..self.seen_to);
            for offset in uninformed.copied().collect::<Vec<_>>() {
                log.remove_snapshot(offset)?;
            }
            let start = self.start.max(log.partition_start());
            log.prepend(&mut staged, self.epochs.entries(), start)
        });
        self.staged = staged;
        Ok(committed??)
    }
}
