//! The checkpointed values that a log takes along to its new directory.
//!
//! They are written before the switch, for many logs at once. Without them, a start right after the
//! switch would bring back deleted records, and take the gaps of a compacted log for damage.

use std::sync::Arc;

use crate::checkpoint::offsets;
use crate::directory::LogDirectory;
use crate::file_error::FileError;
use crate::log::MoveView;
use crate::shared::LogShared;
use klamm_base::ids::Offset;

/// The values for a copy that equals a [`MoveView`].
#[derive(Clone)]
pub(super) struct Carried {
    log: Arc<LogShared>,
    truncations: u64,
    /// The whole copy is durable.
    recovery_point: Offset,
    high_watermark: Offset,
    log_start: Option<Offset>,
    cleaner: Option<Offset>,
    delete_horizon: Option<Offset>,
    flush_mark: Option<Offset>,
}

impl Carried {
    pub fn of(view: &MoveView) -> Self {
        let log = view.shared.clone();
        let stored = |name| log.directory().checkpointed(name, log.partition());
        let first_segment = view.segments[0].0.base_offset();
        Self {
            truncations: view.truncations,
            recovery_point: view.log_end,
            high_watermark: view.high_watermark,
            log_start: Some(view.log_start).filter(|start| *start > first_segment),
            cleaner: stored(offsets::CLEANER),
            delete_horizon: stored(offsets::DELETE_HORIZON),
            flush_mark: stored(offsets::FLUSH_ON_ACK),
            log,
        }
    }

    pub fn has_flush_mark(&self) -> bool {
        self.flush_mark.is_some()
    }

    /// Whether these values still suit the log, whose current ones are `now`. They do if records
    /// were only appended.
    pub fn suits(&self, now: &Self) -> bool {
        let (directory, partition) = (self.log.directory(), self.log.partition());
        // Compaction stays below the checkpointed recovery point.
        let may_have_gaps_below = directory.checkpointed(offsets::RECOVERY_POINT, partition);
        self.truncations == now.truncations
            && may_have_gaps_below <= Some(self.recovery_point)
            && now.log_start <= self.log_start
            && (now.cleaner, now.delete_horizon) == (self.cleaner, self.delete_horizon)
    }

    fn values(&self) -> [(&'static str, Option<Offset>); 6] {
        [
            (offsets::RECOVERY_POINT, Some(self.recovery_point)),
            (offsets::HIGH_WATERMARK, Some(self.high_watermark)),
            (offsets::LOG_START, self.log_start),
            (offsets::CLEANER, self.cleaner),
            (offsets::DELETE_HORIZON, self.delete_horizon),
            (offsets::FLUSH_ON_ACK, self.flush_mark),
        ]
    }
}

/// Durably writes the values of these logs to the checkpoints of their new directory.
pub(super) fn store(to: &LogDirectory, all: &[&Carried]) -> Result<(), FileError> {
    let Some(first) = all.first() else {
        return Ok(());
    };
    for carried in all {
        to.keep_checkpoints_of(carried.log.partition().clone());
    }
    for (n, (name, _)) in first.values().into_iter().enumerate() {
        let value = |carried: &Carried| carried.values()[n].1;
        if (all.iter()).all(|it| to.checkpointed(name, it.log.partition()) == value(it)) {
            continue;
        }
        to.change_checkpoint(name, |stored| {
            // A new log in this directory may have taken the name of a deleted one.
            for carried in all.iter().filter(|it| !it.log.is_deleted()) {
                let partition = carried.log.partition();
                match value(carried) {
                    Some(value) => stored.insert(partition.clone(), value),
                    None => stored.remove(partition),
                };
            }
        })?;
    }
    Ok(())
}
