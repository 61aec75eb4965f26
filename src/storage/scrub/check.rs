//! Verifies a log in steps: checksums, and the fields that they do not cover.

use std::cell::LazyCell;
use std::path::PathBuf;
use std::sync::{Arc, Weak};

use super::cursor::{Cursor, NoBatch, ReadFrom, is_within};
use super::view::RepairView;
use crate::base::ids::Offset;
use crate::storage::cleaner::{LogOwner, with_log};
use crate::storage::log::Log;
use crate::storage::segment::Segment;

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
    /// False if only another replica can tell: offsets are missing, or a leader epoch is unexpected.
    pub is_certain: bool,
}

#[derive(Debug, Default)]
pub struct Checked {
    /// Where to continue; `None` at the end of the log. After damage, that is the next segment.
    pub next: Option<Place>,
    pub bytes: u64,
    pub damage: Option<Damage>,
}

/// Verifies the batches of one segment from `place` on, until `max_bytes` are reached.
pub fn check(owner: &dyn LogOwner, place: &Place, max_bytes: u64, from: ReadFrom) -> Checked {
    let view = with_log(owner, RepairView::of);
    let Some(view) = view.filter(|view| view.log.shared.check_online().is_ok()) else {
        return Checked::default();
    };
    let (at, start) = place.resolve(&view);
    let segment = &view.log.segments[at];
    let mut checked = check_segment(&view, at, start, (place.next, max_bytes), from);
    // The file may have been truncated or replaced while it was read.
    let is_current = || {
        let has_it = |log: &mut Log| {
            !view.log.is_outdated() && log.segments().iter().any(|it| Arc::ptr_eq(it, segment))
        };
        with_log(owner, has_it) == Some(true)
    };
    checked.damage = checked.damage.filter(|_| is_current());
    checked
}

/// Only batches from the offset `wanted` on count for `max_bytes`.
fn check_segment(
    view: &RepairView,
    at: usize,
    mut place: Place,
    (wanted, max_bytes): (Offset, u64),
    from: ReadFrom,
) -> Checked {
    let (segment, (offsets, size)) = (&view.log.segments[at], view.extent(at));
    let damage = |place: &Place, reason: &str, is_certain| Damage {
        place: place.clone(),
        path: segment.path(),
        segment: offsets.start,
        reason: reason.to_owned(),
        is_certain,
    };
    let mut checked = Checked {
        next: view.log.segments.get(at + 1).map(Place::start_of),
        ..Checked::default()
    };
    let may_have_gaps = LazyCell::new(|| view.may_have_gaps());
    let mut cursor = Cursor::new(segment, size, from);
    // The previous batch, if it follows a gap. Its base offset may be too high.
    let mut after_gap = None;
    while place.position < size {
        if checked.bytes >= max_bytes && (after_gap.is_none() || checked.bytes / 2 >= max_bytes) {
            checked.next = Some(place);
            return checked;
        }
        let header = match cursor.batch_at(place.position) {
            Ok(batch) => batch.header,
            Err(NoBatch::Unavailable(_)) => return checked,
            Err(NoBatch::Damaged(reason)) => {
                checked.damage = Some(damage(&place, &reason, true));
                return checked;
            }
        };
        if !is_within(&header, place.next, offsets.end) {
            let first = after_gap.as_ref().unwrap_or(&place);
            checked.damage = Some(damage(first, "its offsets are out of order", true));
            return checked;
        }
        let epoch = view.epoch_of(header.base_offset);
        if checked.damage.is_none() && epoch.is_some_and(|epoch| epoch != header.leader_epoch) {
            checked.damage = Some(damage(&place, "a leader epoch is wrong", false));
        }
        let is_gap = header.base_offset > place.next.max(view.log.log_start);
        if is_gap && checked.damage.is_none() && !*may_have_gaps {
            checked.damage = Some(damage(&place, "records are missing", false));
        }
        after_gap = (header.base_offset > place.next).then(|| place.clone());
        place.position += header.size() as u64;
        place.next = header.next_offset();
        if place.next > wanted {
            checked.bytes += header.size() as u64;
        }
    }
    if place.next < offsets.end && checked.damage.is_none() && !*may_have_gaps {
        checked.damage = Some(damage(&place, "records are missing", view.has_lost_records));
    }
    checked
}
