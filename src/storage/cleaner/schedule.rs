//! Finds out what the cleaner can do for a log now, and records when it must return.

use super::candidate::{LogToClean, Situation, log_to_clean};
use super::error::CleanError;
use super::{LogOwner, with_log, write_checkpoint};
use crate::checkpoint::offsets;
use crate::file_error::FileError;
use crate::log::CleanerView;
use klamm_base::ids::{Offset, TimestampMs};

/// Rolls an active segment that is older than `segment.ms` without an append. Returns the updated
/// view.
pub(super) fn roll_if_overdue(
    owner: &dyn LogOwner,
    view: CleanerView,
    now: TimestampMs,
) -> CleanerView {
    let partition = view.shared.partition();
    match view.is_roll_overdue(now) {
        Ok(false) => return view,
        Ok(true) => {}
        Err(error) => {
            tracing::warn!(%partition, %error, "cannot determine whether the active segment must roll");
            return view;
        }
    }
    let rolled = with_log(owner, |log| {
        log.roll_as_seen(&view, now).map(|_| log.cleaner_view())
    });
    match rolled {
        Some(Ok(rolled)) => rolled,
        Some(Err(error)) => {
            tracing::warn!(%partition, %error, "cannot roll the active segment; its records are not compacted yet");
            view
        }
        None => view,
    }
}

/// Checkpoints when the log must be cleaned again even without new records.
pub(super) fn write_delete_horizon(
    owner: &dyn LogOwner,
    view: &CleanerView,
    next: Option<TimestampMs>,
) -> Result<(), CleanError> {
    let (directory, partition) = (view.shared.directory(), view.shared.partition());
    let known = directory.checkpointed(offsets::DELETE_HORIZON, partition);
    let next = next.unwrap_or(TimestampMs::MAX);
    if known.unwrap_or(TimestampMs::MAX) == next {
        return Ok(());
    }
    write_checkpoint(owner, view, offsets::DELETE_HORIZON, next)
}

/// The cleanable part of a log.
pub(super) fn judge(view: &CleanerView, now: TimestampMs) -> Result<LogToClean, FileError> {
    let segments: Vec<(Offset, u64)> = view
        .segments
        .iter()
        .map(|segment| (segment.base_offset(), segment.size()))
        .collect();
    let situation = Situation {
        segments: &segments,
        log_start: view.log_start,
        log_end: view.log_end,
        last_stable_offset: view.last_stable_offset,
        recovery_point: view.recovery_point,
        checkpoint: view
            .shared
            .directory()
            .checkpointed(offsets::CLEANER, view.shared.partition()),
        config: &view.config,
        now,
    };
    let segment = |n: usize| &view.segments[n];
    log_to_clean(
        &situation,
        |n| segment(n).largest_timestamp(),
        |n| segment(n).first_timestamp(),
    )
}
