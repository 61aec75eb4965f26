//! Results of a compaction (Kafka's `CleanerStats`), for log messages and metrics.

use super::filter::Filtered;
use klamm_base::ids::{Offset, TimestampMs};

/// Results of one compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CleanerStats {
    /// Bytes read to build the offset map.
    pub map_bytes_read: u64,
    /// Bytes and records read from the old segments, and written to the new ones.
    pub bytes_read: u64,
    pub bytes_written: u64,
    pub records_read: u64,
    pub records_written: u64,
    /// Records without a key.
    pub invalid_records: u64,
    /// When the next remaining tombstone or marker may be deleted.
    pub next_delete_horizon: Option<TimestampMs>,
    /// The first tombstone or marker that was kept only because a replica may lack it.
    pub held_from: Option<Offset>,
    /// Utilization of the offset map, from 0 to 1.
    pub buffer_utilization: f64,
    /// Duration in seconds.
    pub elapsed_secs: f64,
}

impl CleanerStats {
    pub(super) fn mapped(&mut self, utilization: f64) {
        self.buffer_utilization = utilization;
    }

    pub(super) fn filtered(&mut self, read: u64, written: u64, batch: &Filtered, now: TimestampMs) {
        // An expired delete horizon stays in the header, but its tombstones are gone or held.
        let horizon = batch.written.and_then(|header| header.delete_horizon_ms());
        let known = self.next_delete_horizon.into_iter();
        self.next_delete_horizon = known
            .chain(horizon.filter(|at| *at > now || batch.is_held))
            .min();
        let held = batch.written.filter(|_| batch.is_held);
        self.held_from = self.held_from.or(held.map(|header| header.last_offset()));
        self.bytes_read += read;
        self.bytes_written += written;
        self.records_read += batch.records_read;
        self.records_written += batch.records_retained;
        self.invalid_records += batch.invalid_records;
    }
}
