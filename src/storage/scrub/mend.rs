//! Writes a damaged segment again, with batches of other replicas in place of the damaged ones.
//!
//! Invariants:
//! - a batch of another replica is used only if it has the leader epoch that this log has for its
//!   offset. Batches with the same offset and epoch contain the same records (KIP-101);
//! - a patch has no gap between offsets, so it omits no record;
//! - replicas of a compacted log differ, and a mixture could lack a tombstone or marker. So a patch
//!   must fill the damaged bytes exactly, or come from a part in which neither replica has removed one.
//!   Otherwise all segments are copied from one replica;
//! - the log does not change unless all damage in the segment is repaired.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;

use super::check::Damage;
use super::copy::Copied;
use super::view::RepairView;
use crate::checkpoint::offsets;
use crate::cleaner::audit::audit;
use crate::cleaner::rewrite::{Output, prepare, rewrite};
use crate::cleaner::{CleanError, LogCleaner, LogOwner, with_log};
use crate::cursor::{Cursor, NoBatch, ReadFrom, is_within};
use crate::file_error::FileError;
use crate::flusher;
use crate::log::Log;
use crate::transaction_index::AbortedTxn;
use klamm_base::ids::{Offset, TimestampMs};
use klamm_protocol::record::batch::BatchHeader;
use klamm_protocol::record::batches::{Batch, batches};

/// Another replica: returns the result of [`copy_out`](super::copy_out) there.
pub type Source<'a> = &'a dyn Fn(Offset) -> Option<Copied>;

/// Why damage was not repaired.
#[derive(Debug, thiserror::Error)]
pub enum MendError {
    #[error("no other replica has provided an intact copy of offset {0}")]
    NoCopy(Offset),
    #[error("the other replicas are compacted differently, and the log is too large to copy it")]
    Differs,
    #[error(transparent)]
    Rewrite(#[from] CleanError),
}

/// Repairs the segment with this damage. An active segment is rolled first.
pub fn mend(
    cleaner: &LogCleaner,
    owner: &dyn LogOwner,
    damage: &Damage,
    sources: &[Source<'_>],
    is_stopped: &dyn Fn() -> bool,
    now: TimestampMs,
) -> Result<(), MendError> {
    let mender = Mender {
        owner,
        sources,
        is_stopped,
        now,
    };
    let shared = mender.view()?.log.shared;
    cleaner.repair(&shared, || mender.mend(damage))
}

/// Rebuilds the transaction indexes that differ from the records. Reads the whole log.
pub fn mend_indexes(
    cleaner: &LogCleaner,
    owner: &dyn LogOwner,
    is_stopped: &dyn Fn() -> bool,
) -> Result<(), MendError> {
    let shared = with_log(owner, |log| {
        // If the log is being compacted, its next compaction does the work.
        log.set_audited(false);
        log.shared().clone()
    });
    let shared = shared.ok_or(CleanError::Aborted)?;
    let pace = |_| match is_stopped() {
        true => Err(CleanError::Stopped),
        false => Ok(()),
    };
    cleaner.repair(&shared, || Ok(audit(owner, &pace)?))
}

struct Mender<'a> {
    owner: &'a dyn LogOwner,
    sources: &'a [Source<'a>],
    is_stopped: &'a dyn Fn() -> bool,
    now: TimestampMs,
}

/// What other replicas have provided.
#[derive(Default)]
struct Patches {
    /// Batches that were not needed yet.
    rest: Bytes,
    aborted: Aborted,
}

/// Aborted transactions by the offset of their marker.
type Aborted = BTreeMap<Offset, AbortedTxn>;

impl Mender<'_> {
    fn mend(&self, damage: &Damage) -> Result<(), MendError> {
        let view = self.view()?;
        let offset = damage.place.offset();
        let patch = |gaps_below| {
            let mut patches = Patches::default();
            // Nothing is rolled or written unless a copy exists.
            self.patch_at(
                &view,
                &mut patches,
                offset..view.log.log_end,
                offset < gaps_below,
            )?;
            self.patch_segment(offset.max(view.log.log_start), gaps_below, patches)
        };
        let patched = match damage.is_gap {
            // Nothing tells which of the gaps is the loss.
            true if view.is_shortened && view.may_have_gaps() => Err(MendError::Differs),
            true => patch(view.compacted_to),
            false => match patch(view.compacted_to) {
                // The segment may have been copied with gaps.
                Err(MendError::Differs) => patch(Offset::MAX),
                patched => patched,
            },
        };
        let is_copyable = view.log.shared.size() <= i32::MAX as u64;
        match patched {
            Err(MendError::Differs) if (damage.is_certain || damage.is_gap) && is_copyable => {
                self.copy_log(offset)
            }
            patched => patched,
        }
    }

    fn view(&self) -> Result<RepairView, CleanError> {
        with_log(self.owner, RepairView::of).ok_or(CleanError::Aborted)
    }

    /// Makes the segments up to the one with `offset` replaceable. Returns the index of that one.
    fn seal(&self, offset: Offset) -> Result<(RepairView, usize), CleanError> {
        let rolled = with_log(self.owner, |log| {
            let active = log.segments().last().map(|active| active.base_offset());
            match active <= Some(offset) {
                true => log.roll(self.now).map(|()| RepairView::of(log)),
                false => Ok(RepairView::of(log)),
            }
        });
        let view = rolled.ok_or(CleanError::Aborted)??;
        let last_sealed = view.log.segments.len().checked_sub(2);
        let at = view
            .segment_of(offset)
            .min(last_sealed.ok_or(CleanError::Aborted)?);
        let (shared, end) = (&view.log.shared, view.extent(at).0.end);
        if shared.recovery_point() < end {
            flusher::sync(shared)?;
        }
        if shared.recovery_point() < end {
            return Err(CleanError::Aborted);
        }
        prepare(self.owner, &view.log, end)?;
        Ok((view, at))
    }

    fn check_running(&self) -> Result<(), CleanError> {
        match (self.is_stopped)() {
            true => Err(CleanError::Stopped),
            false => Ok(()),
        }
    }

    /// The batch of another replica that starts at `wanted.start`, or contains the log start offset
    /// if that is higher. Unless it `must_fit` the damaged bytes, it must have all its tombstones.
    fn patch_at(
        &self,
        view: &RepairView,
        patches: &mut Patches,
        wanted: Range<Offset>,
        must_fit: bool,
    ) -> Result<(BatchHeader, Bytes), MendError> {
        let offset = wanted.start.max(view.log.log_start);
        let take = |records: &Bytes| {
            let all = batches(records).map_while(Result::ok);
            let mut all = all.filter(|batch| is_usable(view, batch, wanted.clone()));
            let batch = all.find(|batch| batch.header.last_offset() >= offset)?;
            let bytes = records.slice_ref(batch.bytes());
            let start = bytes.as_ptr().addr() - records.as_ptr().addr();
            Some((batch.header, bytes, records.slice(start..)))
        };
        let mut error = MendError::NoCopy(offset);
        let mut found = take(&patches.rest).filter(|(it, ..)| it.base_offset <= offset);
        let mut sources = self.sources.iter();
        while found.is_none()
            && let Some(source) = sources.next()
        {
            let Some(copied) = source(offset).filter(|copied| copied.log_end > offset) else {
                continue;
            };
            if !must_fit && copied.purged_to > offset {
                error = MendError::Differs;
                continue;
            }
            found = take(&copied.records).filter(|(it, ..)| it.base_offset <= offset);
            match found {
                Some(_) => add_aborted(&mut patches.aborted, copied.aborted),
                None if view.may_have_gaps() => error = MendError::Differs,
                None => {}
            }
        }
        let (header, bytes, rest) = found.ok_or(error)?;
        patches.rest = rest;
        Ok((header, bytes))
    }

    /// Replaces the segment with `offset`. Keeps its intact batches, and the gaps that begin below
    /// `gaps_below`.
    fn patch_segment(
        &self,
        offset: Offset,
        gaps_below: Offset,
        mut patches: Patches,
    ) -> Result<(), MendError> {
        let (view, at) = self.seal(offset)?;
        let (segment, (offsets, size)) = (&view.log.segments[at], view.extent(at));
        let unreadable = |error: FileError| CleanError::File(error);
        let fill = |output: &mut Output<'_>| {
            let mut cursor = Cursor::new(segment, size, ReadFrom::Disk);
            let (mut position, mut next, mut is_patching) = (0, offsets.start, false);
            let mut must_fit = false;
            while next < offsets.end && !(next < gaps_below && position >= size) {
                self.check_running()?;
                let has_gaps = next < gaps_below;
                let own = match cursor.batch_at(position) {
                    Err(NoBatch::Unavailable(error)) => return Err(unreadable(error).into()),
                    own => own.ok().filter(|Batch { header, .. }| {
                        let epoch = view.epoch_of(header.base_offset);
                        is_within(header, next, offsets.end)
                            && epoch.is_none_or(|epoch| epoch == header.leader_epoch)
                            && (header.base_offset == next || (has_gaps && !is_patching))
                    }),
                };
                is_patching = own.is_none();
                must_fit |= is_patching && has_gaps;
                let header = match own {
                    Some(own) => {
                        output.bytes.extend_from_slice(own.bytes());
                        own.header
                    }
                    None => {
                        let wanted = next..offsets.end;
                        let (header, bytes) =
                            self.patch_at(&view, &mut patches, wanted, has_gaps)?;
                        output.bytes.extend_from_slice(&bytes);
                        header
                    }
                };
                output.add(header)?;
                // Equal batches have equal lengths, so the next intact one is expected here.
                position += header.size() as u64;
                next = header.next_offset();
            }
            if must_fit && (position != size || (is_patching && next < offsets.end)) {
                return Err(MendError::Differs);
            }
            let (mut own, disk) = (Vec::new(), segment.home().disk());
            let read = (segment.transactions()).collect_aborted(&**disk, 0, Offset::MAX, &mut own);
            read.map_err(unreadable)?;
            add_aborted(&mut patches.aborted, own);
            Ok(write_aborted(output, &patches.aborted, offsets.clone())?)
        };
        let old = &view.log.segments[at..=at];
        rewrite(self.owner, &view.log, old, self.now, fill, |_, ()| Ok(true))
    }

    /// Replaces all records with those of one other replica.
    fn copy_log(&self, damaged: Offset) -> Result<(), MendError> {
        let (view, last) = self.seal(Offset::MAX)?;
        let offsets = view.extent(0).0.start..view.extent(last).0.end;
        let (directory, partition) = (view.log.shared.directory(), view.log.shared.partition());
        for source in self.sources {
            let fill = |output: &mut Output<'_>| {
                let purged_to = self.copy_from(*source, &view, offsets.clone(), output)?;
                // The copy may contain records that were compacted away here.
                (directory.lower_checkpoint(offsets::CLEANER, partition, view.log.log_start))
                    .map_err(|error| CleanError::of_write(error, directory))?;
                Ok(purged_to)
            };
            let permit = |log: &mut Log, purged_to| {
                log.note_gaps_below(offsets.end);
                log.set_shortened(false);
                log.raise_purged_to(purged_to).map(|()| true)
            };
            let old = &view.log.segments[..=last];
            match rewrite(self.owner, &view.log, old, self.now, fill, permit) {
                Err(MendError::NoCopy(_)) => {}
                copied => return copied,
            }
        }
        Err(MendError::NoCopy(damaged))
    }

    /// Returns the source's [`Copied::purged_to`].
    fn copy_from(
        &self,
        source: Source<'_>,
        view: &RepairView,
        offsets: Range<Offset>,
        output: &mut Output<'_>,
    ) -> Result<Offset, MendError> {
        let (mut next, mut purged_to, mut aborted) = (offsets.start, None, Aborted::new());
        'log: while next < offsets.end {
            self.check_running()?;
            let offset = next.max(view.log.log_start);
            // A tombstone that the source removes meanwhile may delete a record that was copied.
            let copied = source(offset).filter(|copied| {
                copied.log_end >= offsets.end
                    && *purged_to.get_or_insert(copied.purged_to) == copied.purged_to
            });
            let copied = copied.ok_or(MendError::NoCopy(offset))?;
            add_aborted(&mut aborted, copied.aborted);
            if copied.records.is_empty() {
                break;
            }
            for batch in batches(&copied.records).map_while(Result::ok) {
                if batch.header.base_offset >= offsets.end {
                    break 'log;
                }
                if !is_usable(view, &batch, next..offsets.end) {
                    return Err(MendError::NoCopy(offset));
                }
                output.bytes.extend_from_slice(batch.bytes());
                output.add(batch.header)?;
                next = batch.header.next_offset();
            }
            if next <= offset {
                return Err(MendError::NoCopy(offset));
            }
        }
        write_aborted(output, &aborted, offsets)?;
        Ok(purged_to.unwrap_or(0))
    }
}

/// Whether a batch of another replica is intact, and has the records that this log had within
/// `offsets`.
fn is_usable(view: &RepairView, batch: &Batch<'_>, offsets: Range<Offset>) -> bool {
    let header = &batch.header;
    is_within(header, offsets.start, offsets.end)
        && match view.epoch_of(header.last_offset()) {
            Some(epoch) => epoch == header.leader_epoch,
            None => header.last_offset() < view.high_watermark,
        }
        && batch.verify_checksum().is_ok()
}

fn add_aborted(aborted: &mut Aborted, more: Vec<AbortedTxn>) {
    aborted.extend(more.into_iter().map(|txn| (txn.last_offset, txn)));
}

/// Writes the transaction index of a segment with these offsets.
fn write_aborted(
    output: &Output<'_>,
    aborted: &Aborted,
    offsets: Range<Offset>,
) -> Result<(), CleanError> {
    let mut entries: Vec<AbortedTxn> = aborted.range(offsets).map(|(_, txn)| *txn).collect();
    // Last stable offsets must not decrease. A lower one only makes readers search longer.
    let mut lowest = Offset::MAX;
    for txn in entries.iter_mut().rev() {
        lowest = lowest.min(txn.last_stable_offset);
        txn.last_stable_offset = lowest;
    }
    entries.iter().try_for_each(|txn| output.add_aborted(txn))
}
