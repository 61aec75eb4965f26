//! The deletions of records that a partition can still undo.

use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metadata::trash::Trim;

/// A partition has about this many trims at most, however often its records are deleted.
const TRIMS_PER_RETENTION: i64 = 24;

/// The trims after another deletion. One in the same part of the `retention_ms` as the last one replaces that.
pub(crate) fn with_trim(
    trims: &[Trim],
    before: Offset,
    now: TimestampMs,
    retention_ms: i64,
) -> Vec<Trim> {
    let period = |time: TimestampMs| time / (retention_ms / TRIMS_PER_RETENTION).max(1);
    let time = trims.last().map_or(now, |last| now.max(last.time));
    let mut trims = trims.to_vec();
    trims.pop_if(|last| period(last.time) == period(time));
    trims.push(Trim { before, time });
    trims
}
