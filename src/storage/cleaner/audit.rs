//! Reads a whole log before its first compaction in a process, and when the scrub doubts an index.
//!
//! Compaction would make two kinds of damage final: with a wrong transaction index it keeps aborted
//! values in place of committed ones, and it makes lost records look compacted.

use std::sync::Arc;

use super::cleaner::{Mapped, Stop, each_batch};
use super::{CleanError, LogOwner, with_log};
use crate::log::CleanerView;
use crate::scan::BadBatchReason;
use crate::segment::Segment;
use crate::transaction_ledger::Ledger;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::Offset;

/// Rebuilds the transaction indexes that differ from the records. Fails at damaged or missing records,
/// and reports them to the owner. A wrong producer state becomes [incomplete](crate::Log::incomplete),
/// and is reported, too. No compaction or repair of the log may run meanwhile.
pub(crate) fn audit(
    owner: &dyn LogOwner,
    pace: &dyn Fn(u64) -> Result<(), CleanError>,
) -> Result<(), CleanError> {
    let seen = with_log(owner, |log| (log.cleaner_view(), log.complete_from()));
    let (view, complete_from) = seen.ok_or(CleanError::Aborted)?;
    let mut ledger = Ledger::default();
    // Fails if offsets are missing between `next` and `found`.
    let follows = |next: Offset, found: Offset| {
        let expected = next.max(complete_from);
        if found > expected {
            owner.suspect(expected);
            return Err(CleanError::Aborted);
        }
        Ok(())
    };
    for (n, segment) in view.segments.iter().enumerate() {
        let later = view.segments.get(n + 1);
        let end = later.map_or(view.log_end, |later| later.base_offset());
        let mut next = segment.base_offset();
        each_batch(owner, &view, segment, 0, |batch| {
            let base_offset = batch.header.base_offset;
            if later.is_none() && next >= end {
                return Ok(Mapped::Partly);
            }
            let bad = |reason: BadBatchReason| Stop::Bad(reason.into());
            if batch.header.last_offset() >= end {
                let next_offset = next;
                return Err(bad(BadBatchReason::OffsetsJump {
                    base_offset,
                    next_offset,
                }));
            }
            (batch.verify_checksum()).map_err(|wrong| bad(BadBatchReason::Checksum(wrong)))?;
            follows(next, base_offset)?;
            pace(batch.header.size() as u64)?;
            ledger.add(batch);
            next = batch.header.next_offset();
            Ok(Mapped::Wholly)
        })?;
        follows(next, end)?;
        settle(owner, &view, segment, end, &mut ledger)?;
    }
    let stale = with_log(owner, |log| {
        if view.is_outdated() {
            return Err(CleanError::Aborted);
        }
        let stale = ledger.stale_transaction(log.producers());
        let stale = stale.filter(|_| !has_bug(Bug::IncompleteProducerState));
        log.set_audited(stale.is_none());
        Ok(stale.map(|offset| (offset, log.distrust_state_from(offset))))
    });
    let Some((offset, distrusted)) = stale.transpose()?.flatten() else {
        return Ok(());
    };
    tracing::warn!(partition = %view.shared.partition(), offset, "a transaction counts as open although it has ended; rebuilding the producer state");
    owner.suspect(offset);
    distrusted?;
    Err(CleanError::Aborted)
}

/// Compares the index of a segment with `ledger`, which has seen the offsets below `end`.
fn settle(
    owner: &dyn LogOwner,
    view: &CleanerView,
    segment: &Arc<Segment>,
    end: Offset,
    ledger: &mut Ledger,
) -> Result<(), CleanError> {
    let (disk, directory) = (&**segment.home().disk(), view.shared.directory());
    let settled = with_log(owner, |log| {
        if view.is_outdated() {
            return Err(CleanError::Aborted);
        }
        // Retention may have deleted the segment.
        if !log.segments().iter().any(|it| Arc::ptr_eq(it, segment)) {
            ledger.settle(&[]);
            return Ok(());
        }
        let mut index = segment.transactions();
        let read = index.readable(disk);
        let (mut indexed, is_whole) = read.map_err(|it| CleanError::of_read(it, directory))?;
        // The segment that was active may have grown.
        let grown = match end == view.log_end {
            true => end..log.log_end_offset(),
            false => end..end,
        };
        let later: Vec<_> =
            (indexed.extract_if(.., |txn| grown.contains(&txn.last_offset))).collect();
        let right = match ledger.settle(&indexed) {
            None if is_whole => return Ok(()),
            right => right.unwrap_or(indexed),
        };
        let replaced = index.replace(disk, &[right, later].concat());
        replaced.map_err(|error| CleanError::of_write(error, directory))?;
        tracing::warn!(path = %index.path().display(), "rebuilt a transaction index that differed from the records");
        Ok(())
    });
    settled.unwrap_or(Err(CleanError::Aborted))
}
