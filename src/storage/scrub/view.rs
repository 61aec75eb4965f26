//! What the scrub needs to know about a log to verify and repair its
//! segments without the log's lock.

use std::ops::Range;

use crate::leader_epochs::{EpochEntry, epoch_at};
use crate::log::{CleanerView, Log};
use klamm_base::ids::{LeaderEpoch, Offset};

/// A consistent snapshot of a log.
pub(super) struct RepairView {
    pub log: CleanerView,
    pub high_watermark: Offset,
    /// See [`Log::is_damaged`].
    pub has_lost_records: bool,
    /// Compaction explains gaps below this offset. Later ones can be filled without bringing back a
    /// deleted key.
    pub compacted_to: Offset,
    /// See [`Log::is_shortened`].
    pub is_shortened: bool,
    active_size: u64,
    epochs: Vec<EpochEntry>,
}

impl RepairView {
    pub fn of(log: &mut Log) -> Self {
        Self {
            log: log.cleaner_view(),
            high_watermark: log.high_watermark(),
            has_lost_records: log.is_damaged(),
            compacted_to: log.compacted_to().max(log.purged_to()),
            is_shortened: log.is_shortened(),
            active_size: log.segments().last().map_or(0, |active| active.size()),
            epochs: log.epochs().to_vec(),
        }
    }

    /// Index of the segment that would contain `offset`.
    pub fn segment_of(&self, offset: Offset) -> usize {
        let segments = &self.log.segments;
        let after = segments.partition_point(|segment| segment.base_offset() <= offset);
        after.saturating_sub(1)
    }

    /// The offsets that belong to a segment, and its size.
    pub fn extent(&self, at: usize) -> (Range<Offset>, u64) {
        let segment = &self.log.segments[at];
        match self.log.segments.get(at + 1) {
            Some(next) => (segment.base_offset()..next.base_offset(), segment.size()),
            None => (segment.base_offset()..self.log.log_end, self.active_size),
        }
    }

    /// The leader epoch in which this offset was written, if it is known.
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        epoch_at(&self.epochs, offset)
    }

    /// Whether compaction may have left gaps between offsets, also on the replica that was copied.
    pub fn may_have_gaps(&self) -> bool {
        self.log.config.cleanup_compact || self.compacted_to > 0
    }
}
