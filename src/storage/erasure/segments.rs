//! Erases records in the segments of a log, with the [rewrite](crate::cleaner::rewrite) of the cleaner.
//!
//! Invariants:
//! - no compaction or repair of the log runs meanwhile, so none can bring the records back;
//! - only segments that have such records are rewritten, oldest first;
//! - success means that a read of the segments has found none of the records.

use std::sync::Arc;

use super::error::EraseError;
use super::selection::Selection;
use crate::cleaner::rewrite::{Output, prepare, rewrite, write_error};
use crate::cleaner::{CleanError, LogCleaner, LogOwner, Mapped, each_batch, with_log};
use crate::file_error::FileError;
use crate::flusher;
use crate::log::{CleanerView, Log};
use crate::names::{FileState, SegmentFile};
use crate::segment::Segment;
use klamm_base::ids::{Offset, TimestampMs};

/// Removes the deleted records from the segments of a log that starts at `offset` or later.
///
/// The first segment keeps the records that consumers still read from the bucket, because the log
/// start offset may be lowered to them again.
pub fn erase_before(
    cleaner: &LogCleaner,
    owner: &dyn LogOwner,
    offset: Offset,
    now: TimestampMs,
) -> Result<(), EraseError> {
    let below = locked(owner, |log| {
        check_deleted(log, offset).map(|()| log.partition_start())
    })?;
    let eraser = Eraser {
        cleaner,
        owner,
        selection: Selection { below, key: None },
        now,
    };
    alone(cleaner, owner, || {
        while locked(owner, |log| delete_first_segment(log, now))? {}
        eraser.erase()
    })
}

/// Removes the values of `key` before the offset `below` from the segments of a compacted log, including those of
/// aborted transactions. The caller knows that the key has no current value among them.
pub fn erase_key(
    cleaner: &LogCleaner,
    owner: &dyn LogOwner,
    key: &[u8],
    below: Offset,
    now: TimestampMs,
) -> Result<(), EraseError> {
    // An attempt that has to wait must not abort a compaction.
    locked(owner, |log| check_superseded(log, below))?;
    let key = Some(key);
    let eraser = Eraser {
        cleaner,
        owner,
        selection: Selection { below, key },
        now,
    };
    alone(cleaner, owner, || eraser.erase())
}

fn locked<T>(
    owner: &dyn LogOwner,
    visit: impl FnOnce(&mut Log) -> Result<T, EraseError>,
) -> Result<T, EraseError> {
    let visited = with_log(owner, |log| {
        log.check_online()?;
        visit(log)
    });
    visited.unwrap_or(Err(EraseError::Changed))
}

/// Runs `erase` while no compaction or repair of the log runs.
fn alone(
    cleaner: &LogCleaner,
    owner: &dyn LogOwner,
    erase: impl FnOnce() -> Result<(), EraseError>,
) -> Result<(), EraseError> {
    let shared = locked(owner, |log| Ok(log.shared().clone()))?;
    let erased = cleaner.preempt(&shared, erase);
    erased.unwrap_or(Err(EraseError::Busy))?;
    // After a move to another log directory, the cleaner takes the log for a new one.
    match shared.is_deleted() {
        true => Err(EraseError::Changed),
        false => Ok(()),
    }
}

fn check_deleted(log: &Log, offset: Offset) -> Result<(), EraseError> {
    match log.partition_start() {
        start if start < offset => Err(EraseError::NotDeleted { offset, start }),
        _ => Ok(()),
    }
}

/// Fails unless all records before `offset` are settled.
fn check_superseded(log: &Log, offset: Offset) -> Result<(), EraseError> {
    let (high_watermark, stable) = (log.high_watermark(), log.last_stable_offset());
    if !log.config().cleanup_compact {
        Err(EraseError::NotCompacted)
    } else if let Some(incomplete) = log.producers().incomplete() {
        Err(EraseError::Incomplete(incomplete.offset))
    } else if high_watermark < offset {
        Err(EraseError::Uncommitted {
            offset,
            high_watermark,
        })
    } else if stable < offset {
        Err(EraseError::OpenTransaction(stable))
    } else if log.settled_end() < offset {
        Err(EraseError::RestorePoint)
    } else {
        Ok(())
    }
}

/// Deletes the first segment if it is below the log start offset. Returns whether it was.
fn delete_first_segment(log: &mut Log, now: TimestampMs) -> Result<bool, EraseError> {
    let (first, start) = (log.segments()[0].clone(), log.log_start_offset());
    let next = log.segments().get(1);
    let end = next.map_or(log.log_end_offset(), |next| next.base_offset());
    if end > start || (next.is_none() && first.size() == 0) {
        return Ok(false);
    }
    match log.delete_oldest_segment(start, now)? {
        true => Ok(true),
        false => Err(EraseError::Kept(first.path())),
    }
}

struct Eraser<'a> {
    cleaner: &'a LogCleaner,
    owner: &'a dyn LogOwner,
    selection: Selection<'a>,
    now: TimestampMs,
}

impl Eraser<'_> {
    fn erase(&self) -> Result<(), EraseError> {
        let view = self.view()?;
        remove_unfinished(&view)?;
        let affected = self.affected(&view)?;
        let Some(last) = affected.last() else {
            return Ok(());
        };
        let view = self.seal(last)?;
        for segment in &affected {
            self.rewrite(&view, segment)?;
        }
        match self.affected(&self.view()?)?.first() {
            Some(segment) => Err(EraseError::StillThere(segment.path())),
            None => Ok(()),
        }
    }

    /// Fails unless the selected records may be removed now.
    fn check(&self, log: &Log) -> Result<(), EraseError> {
        match self.selection.key {
            Some(_) => check_superseded(log, self.selection.below),
            None => check_deleted(log, self.selection.below),
        }
    }

    fn view(&self) -> Result<CleanerView, EraseError> {
        locked(self.owner, |log| {
            self.check(log).map(|()| log.cleaner_view())
        })
    }

    /// Reads the log, and returns the segments that have selected records.
    fn affected(&self, view: &CleanerView) -> Result<Vec<Arc<Segment>>, EraseError> {
        let (below, mut affected) = (self.selection.below, Vec::new());
        for segment in (view.segments.iter()).take_while(|it| it.base_offset() < below) {
            let mut is_affected = false;
            each_batch(self.owner, view, segment, 0, |batch| {
                self.cleaner.check_running()?;
                is_affected = self.selection.find(batch)?.selected;
                Ok(match is_affected || batch.header.next_offset() >= below {
                    true => Mapped::Partly,
                    false => Mapped::Wholly,
                })
            })?;
            affected.extend(is_affected.then(|| segment.clone()));
        }
        match view.is_outdated() {
            true => Err(EraseError::Changed),
            false => Ok(affected),
        }
    }

    /// Makes the segments up to `last` replaceable.
    fn seal(&self, last: &Arc<Segment>) -> Result<CleanerView, EraseError> {
        let view = locked(self.owner, |log| {
            if self.selection.key.is_none() {
                // Otherwise, a crash could make a part of a deleted batch visible again.
                log.store_log_start_offset()?;
            }
            if (log.segments().last()).is_some_and(|active| Arc::ptr_eq(active, last)) {
                log.roll(self.now)?;
            }
            Ok(log.cleaner_view())
        })?;
        let mut bases = view.segments.iter().map(|it| it.base_offset());
        let end = bases.find(|base| *base > last.base_offset());
        let end = end.ok_or(EraseError::Changed)?;
        flusher::sync(&view.shared)?;
        if view.shared.recovery_point() < end {
            return Err(match view.is_outdated() {
                true => EraseError::Changed,
                false => EraseError::Unflushed,
            });
        }
        prepare(self.owner, &view, end)?;
        Ok(view)
    }

    fn rewrite(&self, view: &CleanerView, segment: &Arc<Segment>) -> Result<(), EraseError> {
        let fill = |output: &mut Output<'_>| {
            each_batch(self.owner, view, segment, 0, |batch| {
                self.cleaner.check_running()?;
                let header = self.selection.remove(batch, &mut output.bytes)?;
                output.add(header)?;
                Ok(Mapped::Wholly)
            })?;
            let aborted = segment.transactions().all(&**segment.home().disk());
            let aborted = aborted.map_err(|it| CleanError::of_read(it, view.shared.directory()))?;
            aborted.iter().try_for_each(|txn| output.add_aborted(txn))
        };
        // The deleted records may have been restored meanwhile.
        let permit = |log: &mut Log, ()| Ok(self.check(log).is_ok());
        let old = std::slice::from_ref(segment);
        Ok(rewrite(self.owner, view, old, self.now, fill, permit)?)
    }
}

/// Removes the files that a failed compaction or repair could not remove.
fn remove_unfinished(view: &CleanerView) -> Result<(), CleanError> {
    let (disk, dir) = (view.shared.home.disk(), view.shared.home.dir());
    let listing = disk.list(&dir).map_err(FileError::io("list", &dir));
    let listing = listing.map_err(|it| CleanError::of_read(it, view.shared.directory()))?;
    for entry in listing {
        if SegmentFile::parse(&entry.name).is_some_and(|file| file.state == FileState::Cleaned) {
            let path = dir.join(&entry.name);
            let removed = disk.remove_file(&path);
            removed.map_err(|error| write_error(FileError::io("remove", &path)(error), view))?;
        }
    }
    Ok(())
}
