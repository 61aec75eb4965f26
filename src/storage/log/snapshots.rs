//! When a log takes producer snapshots, and which ones it keeps. Recovery and truncation read all records after the
//! last usable one.

use std::path::PathBuf;

use super::Log;
use crate::directory::is_refusal;
use crate::error::LogError;
use crate::file_error::FileError;
use crate::names::{FileKind, FileState};
use klamm_base::ids::Offset;

/// Bytes of records between two snapshots.
const SNAPSHOT_EVERY: u64 = 16 << 20;
/// With very many producers, the distance grows, so that snapshots stay a small part of the writes.
const BYTES_PER_PRODUCER: u64 = 1 << 10;

impl Log {
    pub(super) fn take_snapshot_if_due(&mut self) {
        let distance =
            SNAPSHOT_EVERY.max(self.producers.producer_count() as u64 * BYTES_PER_PRODUCER);
        if self.since_snapshot >= distance {
            // The append has succeeded. A failed disk is offline now, which the next one finds.
            let _ = self.ignore_refusal(self.active().write_most_of_index());
            let _ = self.take_snapshot();
        }
    }

    pub(crate) fn take_snapshot(&mut self) -> Result<(), LogError> {
        self.since_snapshot = 0;
        let home = &self.shared.home;
        let taken = self.producers.take_snapshot(&**home.disk(), &home.dir());
        self.ignore_refusal(taken)
    }

    /// The snapshot and the indexes with which a recovery from this offset begins.
    pub(crate) fn files_for(&self, recovery_point: Offset) -> Option<[PathBuf; 3]> {
        let snapshot = *self
            .producers
            .snapshots()
            .range(..=recovery_point)
            .next_back()?;
        let base = self.segments[self.floor_segment(snapshot)].base_offset();
        let files = [
            (snapshot, FileKind::ProducerSnapshot),
            (base, FileKind::OffsetIndex),
            (base, FileKind::TimeIndex),
        ];
        Some(files.map(|(offset, kind)| self.home().file(offset, kind, FileState::Live)))
    }

    /// The snapshots before that one. Those at the beginnings of segments stay, for deep truncations and repairs.
    pub(crate) fn snapshots_replaced_at(&self, recovery_point: Offset) -> Vec<Offset> {
        let earlier = self
            .producers
            .snapshots()
            .range(..=recovery_point)
            .rev()
            .skip(1)
            .copied();
        earlier
            .filter(|at| self.segments[self.floor_segment(*at)].base_offset() != *at)
            .collect()
    }

    pub(crate) fn remove_snapshot(&mut self, offset: Offset) -> Result<(), LogError> {
        self.check_online()?;
        let home = &self.shared.home;
        let removed = self
            .producers
            .remove_snapshots(&**home.disk(), &home.dir(), |at| at == offset);
        self.ignore_refusal(removed)
    }

    /// A snapshot can be rebuilt from the log, so missing disk space is no error.
    fn ignore_refusal(&self, result: Result<(), FileError>) -> Result<(), LogError> {
        match result {
            Err(FileError::Io { source, .. }) if is_refusal(&source) => Ok(()),
            result => result.map_err(|error| self.error(error)),
        }
    }
}
