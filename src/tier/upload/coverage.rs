//! How old the oldest record of a partition is that has no backup. Pure.
//!
//! Timestamps of records come from producers, so the leader notes where its log ended at some times.

use std::collections::VecDeque;

use klamm_base::ids::{Offset, TimestampMs};
use klamm_replica::partition::UploadState;

const MAX_MARKS: usize = 32;

/// A time on both clocks. Ages use the monotonic one, which may be negative for times before the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Moment {
    pub mono_ms: i64,
    pub wall_ms: TimestampMs,
}

#[derive(Clone, Debug)]
pub struct Coverage {
    /// Times with the log end offsets at them, for records that are not uploaded.
    marks: VecDeque<(i64, Offset)>,
    complete_at: i64,
    /// Otherwise, `complete_at` is an estimate.
    is_known: bool,
}

/// The offset below which nothing needs an upload.
pub fn covered_to(state: &UploadState) -> Offset {
    let manifest = state.uploads.as_ref().and_then(|it| it.manifest.as_ref());
    let end = manifest.filter(|_| !state.differs).map_or(0, |it| it.end);
    end.max(state.local_start)
}

impl Coverage {
    /// At the start of a lead.
    pub fn new(state: &UploadState, now: Moment) -> Self {
        let manifest = state.uploads.as_ref().and_then(|it| it.manifest.as_ref());
        let complete_ms = manifest.map(|it| it.complete_ms).filter(|time| *time > 0);
        let age = now
            .wall_ms
            .saturating_sub(complete_ms.unwrap_or(state.oldest_write_ms));
        Self {
            marks: VecDeque::new(),
            complete_at: now.mono_ms - age.max(0),
            is_known: complete_ms.is_some(),
        }
    }

    /// `state` must have been read after `now`. Marks are at least `spacing_ms` apart.
    pub fn observe(&mut self, state: &UploadState, now: Moment, spacing_ms: i64) {
        match self.marks.back_mut() {
            Some((time, end)) if *end == state.log_end => *time = now.mono_ms,
            Some((time, _)) if now.mono_ms - *time < spacing_ms => {}
            _ => self.marks.push_back((now.mono_ms, state.log_end)),
        }
        self.cover(covered_to(state));
        if state.log_end <= covered_to(state) {
            (self.complete_at, self.is_known) = (now.mono_ms, true);
        }
        if self.marks.len() > MAX_MARKS {
            self.marks = self.marks.iter().copied().step_by(2).collect();
        }
    }

    /// The records below `end` are uploaded.
    pub fn cover(&mut self, end: Offset) {
        while let Some((time, _)) = self.marks.pop_front_if(|(_, offset)| *offset <= end) {
            (self.complete_at, self.is_known) = (time, true);
        }
    }

    /// 0 if no record waits.
    pub fn age_ms(&self, now: Moment) -> i64 {
        if self.marks.is_empty() && self.is_known {
            return 0;
        }
        (now.mono_ms - self.complete_at).max(1)
    }

    /// The time before which all acknowledged records are uploaded; 0 if that is unknown.
    pub fn complete_ms(&self, now: Moment) -> TimestampMs {
        if self.is_known {
            now.wall_ms - (now.mono_ms - self.complete_at)
        } else {
            0
        }
    }

    pub fn is_known(&self) -> bool {
        self.is_known
    }
}
