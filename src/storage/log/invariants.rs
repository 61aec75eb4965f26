//! Checks the invariants in the header of [the log](super).

use std::sync::atomic::Ordering::Relaxed;

use super::Log;

impl Log {
    /// Call it at the end of every change. A release build checks only the offsets that clients see.
    pub(super) fn assert_invariants(&self) {
        let (start, high_watermark, end) = (
            self.log_start_offset(),
            self.high_watermark(),
            self.log_end_offset(),
        );
        assert!(
            start <= high_watermark && high_watermark <= end,
            "{}: {start} ≤ {high_watermark} ≤ {end}",
            self.partition()
        );
        // A log that has failed in the middle of a change stays like that until the next start.
        if cfg!(debug_assertions) && self.check_online().is_ok() {
            self.assert_segments();
            self.assert_durable_ends();
            self.assert_derived_state();
        }
    }

    fn assert_segments(&self) {
        let (segments, active) = (&self.segments, self.active());
        assert!(
            segments.is_sorted_by(|a, b| a.base_offset() < b.base_offset()),
            "the segments are in the order of their offsets: {self:?}"
        );
        assert!(
            active.size() == 0 || active.base_offset() < self.log_end_offset(),
            "the last batch is in the active segment: {self:?}"
        );
        let size: u64 = segments.iter().map(|segment| segment.size()).sum();
        assert_eq!(
            (
                self.size(),
                self.shared.active_size.load(Relaxed),
                self.shared.segments.load(Relaxed)
            ),
            (size, active.size(), segments.len() as u64),
            "the published sizes are those of the segments: {self:?}"
        );
    }

    fn assert_durable_ends(&self) {
        // In this order, because the flusher may raise both meanwhile.
        let (recovery_point, durable_end) = (self.recovery_point(), self.durable_end());
        assert!(
            recovery_point <= durable_end && durable_end <= self.log_end_offset(),
            "{recovery_point} ≤ {durable_end} ≤ the log end offset: {self:?}"
        );
    }

    fn assert_derived_state(&self) {
        // A follower rolls before it appends a batch after a gap, and that append may fail.
        let end = self.log_end_offset().max(self.active().base_offset());
        let epochs = self.epochs();
        assert!(
            epochs.is_sorted_by(|a, b| a.epoch < b.epoch && a.start_offset <= b.start_offset),
            "the leader epochs are in order: {epochs:?} of {self:?}"
        );
        assert!(
            epochs.last().is_none_or(|last| last.start_offset <= end),
            "no leader epoch begins after the log: {epochs:?} of {self:?}"
        );
        let (applied_to, open_from) = (
            self.producers.map_end_offset(),
            self.producers.first_unstable_offset(),
        );
        assert!(
            (self.log_end_offset()..=end).contains(&applied_to),
            "the producer state ends with the log, and not at {applied_to}: {self:?}"
        );
        assert!(
            open_from.is_none_or(|offset| offset < end),
            "no transaction begins after the log: {open_from:?} of {self:?}"
        );
    }
}
