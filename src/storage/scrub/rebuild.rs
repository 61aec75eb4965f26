//! Rebuilds the state that a replay could not derive from damaged batches.

use std::sync::Arc;

use crate::cleaner::{CleanError, LogOwner, with_log};

/// Replays a log from its last producer snapshot. Afterwards, [`crate::Log::incomplete`] names the
/// next damage, if there is any.
pub fn rebuild_state(
    owner: &dyn LogOwner,
    is_stopped: &dyn Fn() -> bool,
) -> Result<(), CleanError> {
    let begun = with_log(owner, |log| (log.cleaner_view(), log.begin_rebuild()));
    let (view, begun) = begun.ok_or(CleanError::Aborted)?;
    let (mut producers, mut replay) = begun?;
    let later = view.segments.iter().skip(1);
    for end in later.map(|it| it.base_offset()).chain([view.log_end]) {
        if is_stopped() {
            return Err(CleanError::Stopped);
        }
        let replayed = replay.advance(&mut producers, &view.segments, end);
        replayed.map_err(|error| CleanError::of_read(error, view.shared.directory()))?;
        if producers.incomplete().is_some() {
            break;
        }
    }
    let finished = with_log(owner, |log| {
        if view.is_outdated() || !Arc::ptr_eq(log.shared(), &view.shared) {
            return Err(CleanError::Aborted);
        }
        Ok(log.finish_rebuild(producers, replay)?)
    });
    finished.unwrap_or(Err(CleanError::Aborted))
}
