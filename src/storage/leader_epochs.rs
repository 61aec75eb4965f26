//! The start offset of each leader epoch of a partition (KIP-101, KIP-279, KIP-320; Kafka's
//! `LeaderEpochFileCache`).
//!
//! Invariants: epochs and start offsets are ≥ 0, and both strictly increase from entry to entry.
//! Only the last entry can start at the log end offset: an epoch without records.
//!
//! Changes are made in memory; [`LeaderEpochCache::flush`] writes them to the checkpoint. The
//! checkpoint must have every epoch that starts below the recovery point. Recovery finds later ones
//! in the records, so no append waits for the file. An epoch without records may be lost. After a
//! truncation the flush may be delayed because loading a log truncates the cache again.

use std::path::Path;

use super::checkpoint::{read_lines, write_lines};
use super::file_error::FileError;
use klamm_base::disk::Disk;
use klamm_base::ids::{LeaderEpoch, NO_LEADER_EPOCH, Offset};

/// File name in a partition's directory: a checkpoint with lines `epoch start_offset`.
pub const FILE_NAME: &str = "leader-epoch-checkpoint";

/// A leader epoch and its first offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEntry {
    pub epoch: LeaderEpoch,
    pub start_offset: Offset,
}

/// The epoch of the record at `offset`; `None` before the first entry.
#[inline]
pub(crate) fn epoch_at(entries: &[EpochEntry], offset: Offset) -> Option<LeaderEpoch> {
    entries[..entries.partition_point(|e| e.start_offset <= offset)]
        .last()
        .map(|e| e.epoch)
}

/// The end of an epoch, as returned by OffsetForLeaderEpoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochEnd {
    /// The largest known epoch up to the requested one.
    pub epoch: LeaderEpoch,
    /// The offset after its last record.
    pub end_offset: Offset,
}

/// The leader epochs of a log; see the module.
#[derive(Clone, Debug, Default)]
pub struct LeaderEpochCache {
    entries: Vec<EpochEntry>,
    dirty: bool,
}

impl LeaderEpochCache {
    pub fn new() -> Self {
        Self::default()
    }

    /// Reads the checkpoint from a partition's directory. If entries violate the invariants, later
    /// ones win.
    pub fn load(disk: &dyn Disk, dir: &Path) -> Result<Self, FileError> {
        let path = dir.join(FILE_NAME);
        let entries = read_lines(disk, &path, |line| {
            let (epoch, start_offset) = line.split_once(' ')?;
            Some(EpochEntry {
                epoch: epoch.parse().ok()?,
                start_offset: start_offset.trim().parse().ok()?,
            })
        })?;
        let mut cache = Self::new();
        for EpochEntry {
            epoch,
            start_offset,
        } in entries
        {
            if epoch < 0 || start_offset < 0 {
                return Err(FileError::damaged(
                    &path,
                    format!("negative entry {epoch} {start_offset}"),
                ));
            }
            cache.assign(epoch, start_offset);
        }
        cache.dirty = false;
        Ok(cache)
    }

    /// Writes the checkpoint if there are changes.
    pub fn flush(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), FileError> {
        if self.dirty {
            write_lines(
                disk,
                &dir.join(FILE_NAME),
                self.entries
                    .iter()
                    .map(|e| format!("{} {}", e.epoch, e.start_offset)),
            )?;
            self.dirty = false;
        }
        Ok(())
    }

    /// Returns a copy to flush later, if there are changes.
    pub(crate) fn take_changes(&mut self) -> Option<Box<Self>> {
        let copy = self.dirty.then(|| Box::new(self.clone()));
        self.dirty = false;
        copy
    }

    /// Whether [`Self::flush`] has changes to write.
    pub fn is_dirty(&self) -> bool {
        self.dirty
    }

    /// Records that `epoch` starts at `start_offset`, and removes contradicting entries. Returns
    /// whether this changed anything.
    ///
    /// # Panics
    /// If either is negative.
    pub fn assign(&mut self, epoch: LeaderEpoch, start_offset: Offset) -> bool {
        assert!(
            epoch >= 0 && start_offset >= 0,
            "invalid leader epoch {epoch} at offset {start_offset}"
        );
        let news = self
            .latest()
            .is_none_or(|last| epoch != last.epoch || start_offset < last.start_offset);
        if news {
            while self
                .entries
                .pop_if(|e| e.epoch >= epoch || e.start_offset >= start_offset)
                .is_some()
            {}
            // Most logs have few epochs.
            self.entries
                .reserve_exact(usize::from(self.entries.len() < 4));
            self.entries.push(EpochEntry {
                epoch,
                start_offset,
            });
            self.dirty = true;
        }
        news
    }

    pub fn entries(&self) -> &[EpochEntry] {
        &self.entries
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn earliest(&self) -> Option<EpochEntry> {
        self.entries.first().copied()
    }

    pub fn latest(&self) -> Option<EpochEntry> {
        self.entries.last().copied()
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.latest().map(|entry| entry.epoch)
    }

    pub fn get(&self, epoch: LeaderEpoch) -> Option<EpochEntry> {
        self.entries
            .binary_search_by_key(&epoch, |e| e.epoch)
            .ok()
            .map(|at| self.entries[at])
    }

    /// The largest known epoch below `epoch`.
    pub fn previous(&self, epoch: LeaderEpoch) -> Option<EpochEntry> {
        self.entries[..self.entries.partition_point(|e| e.epoch < epoch)]
            .last()
            .copied()
    }

    /// The smallest known epoch above `epoch`.
    pub fn next(&self, epoch: LeaderEpoch) -> Option<EpochEntry> {
        self.entries[self.entries.partition_point(|e| e.epoch <= epoch)..]
            .first()
            .copied()
    }

    /// The epoch of the record at `offset`, if known.
    pub fn epoch_for_offset(&self, offset: Offset) -> Option<LeaderEpoch> {
        epoch_at(&self.entries, offset)
    }

    /// The end offset of `epoch`: the start of the next larger epoch, or the log end offset for the
    /// latest one. An epoch below all known ones ends where the first known one starts, because
    /// older entries were removed. `None` for −1 and for unknown later epochs.
    pub fn end_offset_for(&self, epoch: LeaderEpoch, log_end_offset: Offset) -> Option<EpochEnd> {
        if epoch == NO_LEADER_EPOCH {
            return None;
        }
        if self.latest_epoch() == Some(epoch) {
            return Some(EpochEnd {
                epoch,
                end_offset: log_end_offset,
            });
        }
        let above = self.entries.partition_point(|e| e.epoch <= epoch);
        let end_offset = self.entries.get(above)?.start_offset;
        let floor = above
            .checked_sub(1)
            .map_or(epoch, |below| self.entries[below].epoch);
        Some(EpochEnd {
            epoch: floor,
            end_offset,
        })
    }

    /// Adds the epochs of records before the first one.
    pub(crate) fn prepend(&mut self, earlier: &[EpochEntry]) {
        let later = std::mem::take(&mut self.entries);
        for entry in earlier.iter().chain(&later) {
            self.assign(entry.epoch, entry.start_offset);
        }
    }

    /// Removes epochs that start at or after `end_offset`, the new log end offset.
    pub fn truncate_from_end(&mut self, end_offset: Offset) {
        let kept = self
            .entries
            .partition_point(|e| e.start_offset < end_offset);
        if end_offset >= 0 && kept < self.entries.len() {
            self.entries.truncate(kept);
            self.dirty = true;
        }
    }

    /// Removes epochs that ended before `start_offset`, the new log start offset. The epoch that
    /// contains it now starts there.
    pub fn truncate_from_start(&mut self, start_offset: Offset) {
        let Some(holder) = self
            .entries
            .partition_point(|e| e.start_offset <= start_offset)
            .checked_sub(1)
        else {
            return;
        };
        if holder > 0 || self.entries[0].start_offset != start_offset {
            self.entries.drain(..holder);
            self.entries[0].start_offset = start_offset;
            self.dirty = true;
        }
    }

    /// Removes all entries, for a full truncation.
    pub fn clear(&mut self) {
        self.dirty |= !self.entries.is_empty();
        self.entries.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use klamm_base::disk::RealDisk;

    fn cache(entries: &[(LeaderEpoch, Offset)]) -> LeaderEpochCache {
        let mut cache = LeaderEpochCache::new();
        for (epoch, start_offset) in entries {
            cache.assign(*epoch, *start_offset);
        }
        cache
    }

    fn listed(cache: &LeaderEpochCache) -> Vec<(LeaderEpoch, Offset)> {
        cache
            .entries()
            .iter()
            .map(|e| (e.epoch, e.start_offset))
            .collect()
    }

    fn end_of(
        cache: &LeaderEpochCache,
        epoch: LeaderEpoch,
        log_end: Offset,
    ) -> Option<(LeaderEpoch, Offset)> {
        cache
            .end_offset_for(epoch, log_end)
            .map(|end| (end.epoch, end.end_offset))
    }

    // The cases are those of Kafka's LeaderEpochFileCacheTest.

    #[test]
    fn assign_keeps_epochs_and_offsets_increasing() {
        type Entries = &'static [(LeaderEpoch, Offset)];
        let cases: [(Entries, Entries); 10] = [
            (&[(2, 10)], &[(2, 10)]),
            (&[(2, 9), (2, 10)], &[(2, 9)]),
            (&[(2, 9), (3, 9)], &[(3, 9)]),
            (&[(2, 6), (3, 5)], &[(3, 5)]),
            (&[(1, 5), (2, 6), (1, 7)], &[(1, 7)]),
            (&[(5, 11), (6, 12), (7, 13), (7, 12)], &[(5, 11), (7, 12)]),
            (&[(0, 0), (1, 0), (2, 5)], &[(1, 0), (2, 5)]),
            (
                &[(0, 0), (0, 1), (1, 3), (1, 4), (2, 6), (2, 8)],
                &[(0, 0), (1, 3), (2, 6)],
            ),
            (&[(1, 10), (3, 20), (2, 15)], &[(1, 10), (2, 15)]),
            (&[(1, 10), (2, 20), (5, 0)], &[(5, 0)]),
        ];
        for (assigned, expected) in cases {
            assert_eq!(listed(&cache(assigned)), expected, "{assigned:?}");
        }
    }

    #[test]
    fn epoch_ends_where_the_next_larger_one_starts() {
        let one = cache(&[(2, 11)]);
        assert_eq!(
            end_of(&one, 2, 14),
            Some((2, 14)),
            "the latest epoch ends at the log end offset"
        );
        assert_eq!(end_of(&one, 3, 14), None, "not yet known");
        assert_eq!(end_of(&one, -1, 14), None);
        assert_eq!(
            end_of(&one, 1, 14),
            Some((1, 11)),
            "earlier epochs were removed"
        );

        let gaps = cache(&[(0, 10), (2, 13), (4, 17)]);
        assert_eq!(end_of(&gaps, 0, 20), Some((0, 13)));
        assert_eq!(
            end_of(&gaps, 1, 20),
            Some((0, 13)),
            "the largest known epoch below the requested one"
        );
        assert_eq!(end_of(&gaps, 2, 20), Some((2, 17)));
        assert_eq!(end_of(&gaps, 3, 20), Some((2, 17)));
        assert_eq!(end_of(&gaps, 4, 20), Some((4, 20)));

        let empty = LeaderEpochCache::new();
        assert_eq!((end_of(&empty, 0, 0), end_of(&empty, -1, 73)), (None, None));
    }

    #[test]
    fn truncate_from_end_removes_epochs_from_that_offset_on() {
        for (end_offset, expected) in [(12, 3), (11, 2), (9, 2), (8, 1), (6, 0), (0, 0), (-1, 3)] {
            let mut cache = cache(&[(2, 6), (3, 8), (4, 11)]);
            cache.truncate_from_end(end_offset);
            assert_eq!(
                listed(&cache),
                [(2, 6), (3, 8), (4, 11)][..expected],
                "to {end_offset}"
            );
        }
    }

    #[test]
    fn truncate_from_start_moves_the_epoch_that_contains_the_new_start() {
        type Entries = &'static [(LeaderEpoch, Offset)];
        let cases: [(Offset, Entries); 7] = [
            (-1, &[(2, 6), (3, 8), (4, 11)]),
            (1, &[(2, 6), (3, 8), (4, 11)]),
            (6, &[(2, 6), (3, 8), (4, 11)]),
            (7, &[(2, 7), (3, 8), (4, 11)]),
            (9, &[(3, 9), (4, 11)]),
            (11, &[(4, 11)]),
            (15, &[(4, 15)]),
        ];
        for (start_offset, expected) in cases {
            let mut cache = cache(&[(2, 6), (3, 8), (4, 11)]);
            cache.truncate_from_start(start_offset);
            assert_eq!(listed(&cache), expected, "to {start_offset}");
        }
        LeaderEpochCache::new().truncate_from_start(5);
    }

    #[test]
    fn epochs_are_found_by_offset_previous_and_next() {
        let cache = cache(&[(2, 6), (3, 8), (5, 11)]);
        for (offset, epoch) in [
            (5, None),
            (6, Some(2)),
            (7, Some(2)),
            (8, Some(3)),
            (10, Some(3)),
            (11, Some(5)),
            (99, Some(5)),
        ] {
            assert_eq!(cache.epoch_for_offset(offset), epoch, "{offset}");
        }
        let neighbours = |epoch| {
            (
                cache.previous(epoch).map(|e| e.epoch),
                cache.next(epoch).map(|e| e.epoch),
            )
        };
        assert_eq!(neighbours(2), (None, Some(3)));
        assert_eq!(neighbours(4), (Some(3), Some(5)));
        assert_eq!(neighbours(5), (Some(3), None));
        assert_eq!(
            cache.get(3),
            Some(EpochEntry {
                epoch: 3,
                start_offset: 8
            })
        );
        assert_eq!(cache.get(4), None);
        assert_eq!(
            (cache.earliest().unwrap().epoch, cache.latest_epoch()),
            (2, Some(5))
        );
    }

    #[test]
    fn checkpoint_matches_kafka_and_is_written_only_after_changes() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join(FILE_NAME);
        let mut cache = cache(&[(0, 0), (4, 1234567890123)]);
        cache.flush(&RealDisk, dir.path()).unwrap();
        assert_eq!(
            std::fs::read_to_string(&path).unwrap(),
            "0\n2\n0 0\n4 1234567890123\n"
        );

        let mut again = LeaderEpochCache::load(&RealDisk, dir.path()).unwrap();
        assert_eq!(listed(&again), listed(&cache));
        std::fs::remove_file(&path).unwrap();
        assert!(!again.assign(4, 1234567890200) && !again.is_dirty());
        again.flush(&RealDisk, dir.path()).unwrap();
        assert!(!path.exists());

        again.truncate_from_end(5);
        again.flush(&RealDisk, dir.path()).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "0\n1\n0 0\n");
        again.clear();
        again.flush(&RealDisk, dir.path()).unwrap();
        assert!(
            LeaderEpochCache::load(&RealDisk, dir.path())
                .unwrap()
                .is_empty()
        );
    }

    #[test]
    fn damaged_checkpoint_is_an_error_and_a_missing_one_is_empty() {
        let dir = tempfile::tempdir().unwrap();
        assert!(
            LeaderEpochCache::load(&RealDisk, dir.path())
                .unwrap()
                .is_empty()
        );
        for damaged in [
            "1\n0\n",
            "0\nx\n",
            "0\n2\n0 0\n",
            "0\n1\n0 0 0\n",
            "0\n1\n-1 0\n",
            "0\n1\n1 -5\n",
            "0\n1\n0\n",
        ] {
            std::fs::write(dir.path().join(FILE_NAME), damaged).unwrap();
            let error = LeaderEpochCache::load(&RealDisk, dir.path()).expect_err(damaged);
            assert!(error.to_string().contains(FILE_NAME), "{error}");
        }
    }
}
