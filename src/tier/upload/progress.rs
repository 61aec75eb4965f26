//! How far the uploads of a partition are from its cut. Pure.

use std::ops::Range;

use super::due::{self, Circumstances};
use super::review::committed_sequence;
use crate::format::point::{Saved, TailPart};
use klamm_base::ids::Offset;
use klamm_replica::partition::UploadState;

/// The records after the manifest that this lead has uploaded for restore points. They have no outcomes, so the
/// next restore point can use them again while the transaction stays open.
#[derive(Clone, Debug, Default)]
pub struct Tail {
    /// The committed sequence and the first offset that the parts belong to.
    base: (i64, Offset),
    pub parts: Vec<TailPart>,
    /// A log may have no records at its last offsets.
    pub end: Offset,
}

/// Where the tail of the cut begins; `None` while the manifest has not reached that, or the replicas lack records.
fn tail_start(state: &UploadState) -> Option<Offset> {
    let cut = state.cut.as_ref()?;
    let start = due::summary(state)
        .map_or(0, |it| it.end)
        .max(state.local_start);
    let is_outdated = state.differs && due::is_compacted(state);
    (start >= cut.stable_end && state.high_watermark >= cut.end && !is_outdated).then_some(start)
}

/// The offsets to add to `tail`, which is emptied if it no longer fits.
pub fn missing_tail(state: &UploadState, tail: &mut Tail) -> Option<Range<Offset>> {
    let (start, end) = (tail_start(state)?, state.cut.as_ref()?.end);
    let base = (committed_sequence(state), start);
    if tail.base != base || tail.end > end.max(start) {
        (tail.base, tail.parts, tail.end) = (base, Vec::new(), start);
    }
    Some(tail.end..end).filter(|offsets| !offsets.is_empty())
}

/// The partition in the restore point; `None` while the bucket lacks some of it.
pub fn reached(state: &UploadState, tail: &mut Tail) -> Option<Saved> {
    let (cut, tail_start) = (state.cut.as_ref()?, tail_start(state)?);
    let due = due::due(state, Circumstances::default());
    if due.appends || due.replaces || due.lists || missing_tail(state, tail).is_some() {
        return None;
    }
    let manifest = due::summary(state).filter(|it| it.end == tail_start);
    let start = manifest.map_or(tail_start, |it| it.start);
    let end = cut.end.max(tail_start);
    Some(Saved {
        start: start.max(state.deleted_before).min(end),
        end,
        behind: None,
        tail: tail.parts.clone(),
        open: cut.open.clone(),
    })
}

/// Why no job will bring the uploads to the cut; `None` if they have reached it, or a job has work.
pub fn obstacle(state: &UploadState, tail: &mut Tail) -> Option<&'static str> {
    let cut = state.cut.as_ref()?;
    let has_work =
        due::due(state, Circumstances::default()).any() || missing_tail(state, tail).is_some();
    if !state.config.is_uploaded() {
        Some("its uploads were switched off")
    } else if state.log_end < cut.end {
        Some("its log has lost records")
    } else if state.high_watermark < cut.end {
        Some("its replicas have not confirmed its last records")
    } else if state.stable_end < cut.stable_end {
        Some("its log is damaged")
    } else if !has_work && reached(state, tail).is_none() {
        Some(
            "its whole log must be uploaded again, which waits for an open transaction or the next restore point",
        )
    } else {
        None
    }
}
