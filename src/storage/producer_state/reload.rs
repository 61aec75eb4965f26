//! Producer snapshot files: writing, loading and removing them.
//!
//! Invariants: before the state is loaded, snapshots at or below the log start offset and above the
//! log end offset are removed. If a snapshot is damaged, the previous one is used; if there is
//! none, the whole log is replayed.

use std::collections::{BTreeSet, HashMap};
use std::io::{self, IoSlice};
use std::path::Path;

use smallvec::SmallVec;

use super::append::TxnMetadata;
use super::entry::ProducerStateEntry;
use super::{ProducerStateManager, snapshot};
use crate::file_error::FileError;
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::ids::{Offset, ProducerId};

impl ProducerStateManager {
    /// Offsets of the snapshots in the directory.
    pub fn snapshots(&self) -> &BTreeSet<Offset> {
        &self.snapshots
    }

    pub fn latest_snapshot_offset(&self) -> Option<Offset> {
        self.snapshots.last().copied()
    }

    /// Writes a snapshot at the end offset, unless it exists already or the state is incomplete. It is
    /// not synced: a partly written one is detected by its checksum.
    pub fn take_snapshot(&mut self, disk: &dyn Disk, dir: &Path) -> Result<(), FileError> {
        let offset = self.map_end_offset;
        if offset <= self.last_snapshot_offset || self.incomplete.is_some() {
            return Ok(());
        }
        let path = dir.join(snapshot::file_name(offset));
        let contents = snapshot::encode(self.producers());
        overwrite(disk, &path, &contents).map_err(FileError::io("write", &path))?;
        self.snapshots.insert(offset);
        self.last_snapshot_offset = offset;
        Ok(())
    }

    /// Updates the state after the log was truncated to `log_end` or opened. If the state is at
    /// another offset, replaces it with the latest snapshot in `log_start..=log_end`; the log then
    /// replays the records from [`Self::map_end_offset`] on. Removes snapshots outside this range.
    pub fn truncate_and_reload(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        (log_start, log_end): (Offset, Offset),
    ) -> Result<(), FileError> {
        self.remove_snapshots(disk, dir, |offset| offset > log_end || offset <= log_start)?;
        if log_end == self.map_end_offset {
            self.on_log_start_offset_incremented(log_start);
            return Ok(());
        }
        self.forget();
        self.load(disk, dir, log_start)
    }

    /// A second state, loaded as by [`Self::truncate_and_reload`].
    pub(crate) fn at_last_snapshot(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        offsets: (Offset, Offset),
    ) -> Result<Self, FileError> {
        let mut loaded = Self::new(self.snapshots.iter().copied());
        let result = loaded.truncate_and_reload(disk, dir, offsets);
        self.snapshots.clone_from(&loaded.snapshots);
        result.map(|()| loaded)
    }

    /// Takes the producers of a replay up to the end offset. If the replay has met damage, only notes
    /// its offset.
    pub(crate) fn adopt(&mut self, replayed: Self) {
        if let Some(found) = replayed.incomplete {
            if let Some(known) = &mut self.incomplete {
                known.offset = found.offset;
            }
            return;
        }
        debug_assert_eq!(replayed.map_end_offset, self.map_end_offset);
        self.producers = replayed.producers;
        self.ongoing = replayed.ongoing;
        self.unreplicated = replayed.unreplicated;
        self.last_snapshot_offset = replayed.last_snapshot_offset;
        self.incomplete = None;
    }

    /// Clears the state and restarts at `offset` without any snapshot.
    pub fn truncate_fully_and_start_at(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        offset: Offset,
    ) -> Result<(), FileError> {
        self.forget();
        self.remove_snapshots(disk, dir, |_| true)?;
        self.last_snapshot_offset = 0;
        self.map_end_offset = offset;
        Ok(())
    }

    /// Updates the state after records below `log_start` were removed. Keeps the producers, so that
    /// their retries are still detected.
    pub fn on_log_start_offset_incremented(&mut self, log_start: Offset) {
        self.on_high_watermark_updated(log_start);
        self.map_end_offset = self.map_end_offset.max(log_start);
        self.last_snapshot_offset = self.latest_snapshot_offset().unwrap_or(log_start);
    }

    /// Removes the snapshots above `offset`, so that the next replay includes it.
    pub(crate) fn delete_snapshots_after(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        offset: Offset,
    ) -> Result<(), FileError> {
        self.remove_snapshots(disk, dir, |at| at > offset)
    }

    /// Stops tracking the snapshot at `offset`, whose file is deleted with its segment. Returns
    /// whether there was one.
    pub fn release_snapshot(&mut self, offset: Offset) -> bool {
        self.snapshots.remove(&offset)
    }

    fn forget(&mut self) {
        self.producers = HashMap::default();
        self.ongoing.clear();
        self.unreplicated.clear();
        self.incomplete = None;
    }

    fn load(&mut self, disk: &dyn Disk, dir: &Path, log_start: Offset) -> Result<(), FileError> {
        while let Some(offset) = self.latest_snapshot_offset() {
            let path = dir.join(snapshot::file_name(offset));
            let decoded = match disk.read(&path) {
                Ok(contents) => snapshot::decode(&contents),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {
                    Err("the file is missing".into())
                }
                Err(error) => return Err(FileError::io("read", &path)(error)),
            };
            match decoded {
                Ok(entries) => {
                    // Idle producers expire later. At start, the clock has not been checked yet.
                    for (id, entry) in entries {
                        self.load_entry(id, entry);
                    }
                    self.last_snapshot_offset = offset;
                    self.map_end_offset = offset;
                    return Ok(());
                }
                Err(reason) => {
                    tracing::warn!(path = %path.display(), reason, "removing a damaged producer snapshot");
                    self.remove_snapshots(disk, dir, |at| at == offset)?;
                }
            }
        }
        self.last_snapshot_offset = log_start;
        self.map_end_offset = log_start;
        Ok(())
    }

    fn load_entry(&mut self, producer_id: ProducerId, entry: ProducerStateEntry) {
        if let Some(first_offset) = entry.txn_first_offset {
            self.ongoing.insert(
                first_offset,
                TxnMetadata {
                    producer_id,
                    first_offset,
                    last_offset: None,
                },
            );
        }
        self.producers.insert(producer_id, entry);
    }

    pub(crate) fn remove_snapshots(
        &mut self,
        disk: &dyn Disk,
        dir: &Path,
        which: impl Fn(Offset) -> bool,
    ) -> Result<(), FileError> {
        let removed: SmallVec<Offset, 4> = self
            .snapshots
            .iter()
            .copied()
            .filter(|offset| which(*offset))
            .collect();
        for offset in removed {
            let path = dir.join(snapshot::file_name(offset));
            match disk.remove_file(&path) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => {
                    return Err(FileError::io("remove", &path)(error));
                }
                Ok(()) | Err(_) => self.snapshots.remove(&offset),
            };
        }
        Ok(())
    }
}

fn overwrite(disk: &dyn Disk, path: &Path, contents: &[u8]) -> io::Result<()> {
    let file = disk.open(path, OpenMode::ReadWrite)?;
    // After a truncation, ext4 writes the file to the disk when it is closed.
    if !file.is_empty()? {
        file.set_len(0)?;
    }
    file.write_all_at(&[IoSlice::new(contents)], 0)
}
