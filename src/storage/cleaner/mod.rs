//! Log compaction: keeps the last record of each key (Kafka's `LogCleaner`;
//! `cleanup.policy=compact`).
//!
//! ```text
//! LogCleaner::new(clock, config)     .run(n, owners, time): the main loop of thread n, until .stop()
//! candidate     which part of a log is cleanable, and which log is the filthiest    decides
//! grouping      which segments are merged                                           decides
//! offset_map    the latest offset of each key
//! filter        which batches and records are kept                                  decides
//! transactions  aborted records, markers without records                            decides
//! audit         verifies what compaction relies on, once per process
//! cleaner       reads the log's segments and filters them
//! rewrite       writes a new segment, and replaces the old ones
//! ```
//!
//! [`super::log`] (`compaction.rs`) describes how segments are replaced crash-safely, and
//! [`super::loader`] (`tidy.rs`) what a start completes or undoes.

pub(super) mod audit;
pub mod candidate;
#[expect(clippy::module_inception, reason = "Kafka's name")]
mod cleaner;
mod error;
pub mod filter;
pub mod grouping;
mod log_cleaner;
pub mod offset_map;
pub(super) mod rewrite;
mod schedule;
mod stats;
mod throttle;
pub mod transactions;

pub(super) use cleaner::{Mapped, each_batch};
pub use error::CleanError;
pub use log_cleaner::{CleanerLag, CleanerState, LogCleaner};
pub use offset_map::OffsetMap;
pub use stats::CleanerStats;

use super::log::{CleanerView, Log};
use klamm_base::ids::{Offset, TimestampMs};

/// The owner of a log, which guards it with a lock: a partition, or a test.
pub trait LogOwner: Send + Sync {
    /// Calls `visit` with the locked log; false if the log no longer exists.
    fn visit_log(&self, visit: &mut dyn FnMut(&mut Log)) -> bool;

    /// Reports that a read from `offset` on has met damage.
    fn suspect(&self, _offset: Offset) {}
}

/// The result of `visit` for the log; `None` if it no longer exists.
pub(super) fn with_log<T>(owner: &dyn LogOwner, visit: impl FnOnce(&mut Log) -> T) -> Option<T> {
    let (mut visit, mut told) = (Some(visit), None);
    owner.visit_log(&mut |log| told = visit.take().map(|visit| visit(log)));
    told
}

/// Applies retention to a log while `is_to` returns true (`UnifiedLog.deleteOldSegments`). Releases
/// the log's lock after each segment, and stops at the log end offset of the start.
pub fn delete_old_segments(owner: &dyn LogOwner, now: TimestampMs, is_to: impl Fn(&Log) -> bool) {
    let mut before = None;
    let mut delete_oldest = |log: &mut Log| {
        let before = *before.get_or_insert(log.log_end_offset());
        is_to(log)
            && log.delete_oldest_segment(before, now).unwrap_or_else(|error| {
                tracing::warn!(partition = %log.partition(), %error, "cannot delete old segments; retrying later");
                false
            })
    };
    while with_log(owner, &mut delete_oldest) == Some(true) {}
}

/// Writes an offset of the log to a checkpoint of its directory. Writes nothing if the log has
/// changed since `view`; reverts the value if the write fails.
fn write_checkpoint(
    owner: &dyn LogOwner,
    view: &CleanerView,
    name: &'static str,
    offset: Offset,
) -> Result<(), CleanError> {
    let (directory, partition) = (view.shared.directory(), view.shared.partition());
    let noted = with_log(owner, |_| {
        (!view.is_outdated()).then(|| directory.note_checkpoint(name, partition, offset))
    });
    let before = noted.flatten().ok_or(CleanError::Aborted)?;
    directory.write_noted(name).map_err(|error| {
        directory.take_back(name, partition, offset, before);
        CleanError::of_write(error, directory)
    })
}
