//! Verifies a log in steps: checksums, and the fields that they do not cover.

use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::view::RepairView;
use crate::cleaner::{LogOwner, with_log};
use crate::cursor::{Cursor, NoBatch, ReadFrom, is_within};
use crate::log::Log;
use crate::segment::Segment;
use crate::transaction_ledger::Ledger;
use klamm_base::ids::Offset;

/// Where a check starts. After a change of its segment, only the offset counts.
#[derive(Clone, Debug)]
pub struct Place {
    segment: Weak<Segment>,
    generation: u32,
    position: u64,
    /// The lowest offset of the batch at `position`.
    next: Offset,
}

impl Place {
    pub fn at(offset: Offset) -> Self {
        Self {
            segment: Weak::new(),
            generation: 0,
            position: 0,
            next: offset,
        }
    }

    pub fn offset(&self) -> Offset {
        self.next
    }

    fn start_of(segment: &Arc<Segment>) -> Self {
        Self {
            segment: Arc::downgrade(segment),
            generation: segment.generation(),
            position: 0,
            next: segment.base_offset(),
        }
    }

    /// The index of the segment, and the place in it.
    fn resolve(&self, view: &RepairView) -> (usize, Self) {
        let offset = self.next.max(view.log.log_start);
        let at = view.segment_of(offset);
        let segment = &view.log.segments[at];
        let mut place = Self::start_of(segment);
        let is_same = self.segment.ptr_eq(&place.segment) && self.generation == place.generation;
        if is_same && offset == self.next {
            return (at, self.clone());
        }
        if offset > place.next
            && let Ok(Some(batch)) = segment.find(offset, view.extent(at).1, place.generation)
            && (place.next..=offset).contains(&batch.header.base_offset)
        {
            (place.position, place.next) = (batch.position, batch.header.base_offset);
        }
        (at, place)
    }
}

/// The first damaged batch in a part of a segment.
#[derive(Clone, Debug)]
pub struct Damage {
    /// A check from here finds it again.
    pub place: Place,
    /// The file and the base offset of the segment.
    pub path: PathBuf,
    pub segment: Offset,
    pub reason: String,
    /// False if only another replica can tell: offsets are missing, or a leader epoch is unexpected but possible.
    pub is_certain: bool,
    /// The batches are intact, but some are missing.
    pub is_gap: bool,
    /// The log is compacted, so it may have been copied with gaps.
    pub may_be_compacted: bool,
}

#[derive(Debug, Default)]
pub struct Checked {
    /// Where to continue; `None` at the end of the log. After damage, that is the next segment.
    pub next: Option<Place>,
    pub bytes: u64,
    pub damage: Option<Damage>,
    /// A transaction index or the open transactions seem to differ from the records.
    pub doubts_index: bool,
}

/// Verifies the batches of one segment from `place` on, until `max_bytes` are reached.
pub fn check(owner: &dyn LogOwner, place: &Place, max_bytes: u64, from: ReadFrom) -> Checked {
    check_from(owner, place, max_bytes, |_| from, &mut None)
}

/// A step of the scrub. Also verifies the transaction index, if `ledger` has seen the log up to `place`.
/// Damage ends the ledger.
pub fn check_with(
    owner: &dyn LogOwner,
    place: &Place,
    max_bytes: u64,
    ledger: &mut Option<Ledger>,
) -> Checked {
    // A direct read locks the file against appends, and first writes its new pages.
    let from = |has_appends| {
        if has_appends {
            ReadFrom::Cache
        } else {
            ReadFrom::Disk
        }
    };
    check_from(owner, place, max_bytes, from, ledger)
}

/// `from` learns whether the segment is being written.
fn check_from(
    owner: &dyn LogOwner,
    place: &Place,
    max_bytes: u64,
    from: impl FnOnce(bool) -> ReadFrom,
    ledger: &mut Option<Ledger>,
) -> Checked {
    let view = with_log(owner, RepairView::of);
    let Some(view) = view.filter(|view| view.log.shared.check_online().is_ok()) else {
        return Checked::default();
    };
    let (at, start) = place.resolve(&view);
    let segment = &view.log.segments[at];
    let from = from(at + 1 == view.log.segments.len() && segment.recent.is_busy());
    let mut checked = check_segment(&view, at, start, (place.next, max_bytes), from, ledger);
    ledger.take_if(|_| checked.damage.is_some());
    if let Some(ledger) = ledger {
        let (mut indexed, offsets) = (Vec::new(), ledger.unsettled());
        let disk = &**segment.home().disk();
        let read = (segment.transactions()).collect_aborted(
            disk,
            offsets.start,
            offsets.end,
            &mut indexed,
        );
        indexed.retain(|txn| offsets.contains(&txn.last_offset));
        checked.doubts_index = ledger.settle(&indexed).is_some() || read.is_err();
        if checked.next.is_none() {
            let stale = with_log(owner, |log| ledger.stale_transaction(log.producers()));
            checked.doubts_index |= stale.flatten().is_some();
        }
    }
    // The file may have been truncated or replaced while it was read.
    let is_current = || {
        let has_it = |log: &mut Log| {
            !view.log.is_outdated() && log.segments().iter().any(|it| Arc::ptr_eq(it, segment))
        };
        with_log(owner, has_it) == Some(true)
    };
    checked.damage = checked.damage.filter(|_| is_current());
    checked.doubts_index = checked.doubts_index && is_current();
    checked
}

/// Only batches from the offset `wanted` on count for `max_bytes`.
fn check_segment(
    view: &RepairView,
    at: usize,
    mut place: Place,
    (wanted, max_bytes): (Offset, u64),
    from: ReadFrom,
    ledger: &mut Option<Ledger>,
) -> Checked {
    let (segment, (offsets, size)) = (&view.log.segments[at], view.extent(at));
    let damage = |place: &Place, reason: &str, is_certain| Damage {
        place: place.clone(),
        path: segment.path(),
        segment: offsets.start,
        reason: reason.to_owned(),
        is_certain,
        is_gap: false,
        may_be_compacted: view.may_have_gaps() && !view.is_shortened,
    };
    let gap = |place: &Place, is_certain| {
        (place.next >= view.compacted_to || view.is_shortened).then(|| Damage {
            is_gap: true,
            ..damage(place, "records are missing", is_certain)
        })
    };
    let mut checked = Checked {
        next: view.log.segments.get(at + 1).map(Place::start_of),
        ..Checked::default()
    };
    let mut cursor = Cursor::new(segment, size, from);
    // The previous batch, if it follows a gap. Its base offset may be too high.
    let mut after_gap = None;
    while place.position < size {
        if checked.bytes >= max_bytes && (after_gap.is_none() || checked.bytes / 2 >= max_bytes) {
            checked.next = Some(place);
            return checked;
        }
        let batch = match cursor.batch_at(place.position) {
            Ok(batch) => batch,
            Err(NoBatch::Unavailable(_)) => {
                *ledger = None;
                return checked;
            }
            Err(NoBatch::Damaged(reason)) => {
                checked.damage = Some(damage(&place, &reason, true));
                return checked;
            }
        };
        let header = batch.header;
        if !is_within(&header, place.next, offsets.end) {
            let first = after_gap.as_ref().unwrap_or(&place);
            checked.damage = Some(damage(first, "its offsets are out of order", true));
            return checked;
        }
        if let Some(ledger) = ledger {
            ledger.add(&batch);
        }
        let epoch = view.epoch_of(header.base_offset);
        if checked.damage.is_none() && epoch.is_some_and(|epoch| epoch != header.leader_epoch) {
            // Followers refuse an epoch that has not begun, so such a batch must not stay.
            let is_certain = Some(header.leader_epoch) > view.epoch_of(Offset::MAX);
            checked.damage = Some(damage(&place, "a leader epoch is wrong", is_certain));
        }
        let is_gap = header.base_offset > place.next.max(view.log.log_start);
        if is_gap && checked.damage.is_none() {
            checked.damage = gap(&place, false);
        }
        after_gap = (header.base_offset > place.next).then(|| place.clone());
        place.position += header.size() as u64;
        place.next = header.next_offset();
        if place.next > wanted {
            checked.bytes += header.size() as u64;
        }
    }
    if place.next < offsets.end && checked.damage.is_none() {
        checked.damage = gap(&place, view.has_lost_records && !view.may_have_gaps());
    }
    checked
}
