//! Overwrites old records with zeros, so that deleted data does not stay readable in the journal.
//!
//! Invariant: a round is overwritten only after a durable round has excluded it from recovery, or
//! after the id in the header has changed. So an interrupted write damages nothing that recovery reads.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Weak;

use parking_lot::MutexGuard;

use super::format::{Blocks, LogKey};
use super::{FILE_NAME, Journal, JournalFile, NotWritten};
use klamm_base::disk::Disk;

/// Rounds wait while one step is written.
const STEP: u64 = 1 << 20;
/// The first empty round replaces the last round with records, and the second one excludes it.
const EMPTY_ROUNDS: usize = 2;

impl JournalFile {
    fn blocks_per_step(&self) -> u64 {
        (STEP / self.unit as u64).max(1)
    }

    /// The position of blocks of the ring in the file, and their length.
    fn extent(&self, blocks: &Range<u64>) -> (u64, usize) {
        // The first block of the file is its header.
        let position = (blocks.start + 1) * self.unit as u64;
        (position, (blocks.end - blocks.start) as usize * self.unit)
    }

    fn write_zeros(&self, blocks: &Range<u64>) -> io::Result<()> {
        let (position, len) = self.extent(blocks);
        let mut zeros = Blocks::new(len, self.unit);
        self.file
            .write_all_at(&[IoSlice::new(zeros.bytes())], position)
    }

    /// False if the blocks cannot be read.
    fn has_zeros(&self, disk: &dyn Disk, dir: &Path, blocks: &Range<u64>) -> bool {
        let (position, len) = self.extent(blocks);
        let mut bytes = vec![0; len];
        let read = disk.read_uncached(&dir.join(FILE_NAME), &mut bytes, position);
        read.is_ok() && bytes == vec![0; len]
    }
}

impl<L> Journal<L> {
    /// Whether the file may contain records, valid or not.
    pub fn has_records(&self) -> bool {
        self.contents.lock().has_records()
    }

    /// Makes the records of all rounds so far old. Waits for a round that is being written.
    pub fn age(&self) {
        let _file = self.file.lock();
        self.contents.lock().age(self.written());
    }

    /// The logs whose segments must be synced before the old records can be wiped.
    pub fn logs_with_old_records(&self) -> Vec<(LogKey, Weak<L>)> {
        let old_before = self.contents.lock().old_before();
        self.ring.lock().logs_before(old_before)
    }

    /// Overwrites the old records. Returns false if a log still needs some of them.
    pub fn wipe_old(&self, disk: &dyn Disk, dir: &Path) -> Result<bool, NotWritten> {
        self.exclude_old_rounds()?;
        let mut from = 0;
        loop {
            let guard = self.file.lock();
            let Some(file) = guard.as_ref() else {
                return Ok(true);
            };
            let Some(old) = self.contents.lock().next_old(from, file.blocks_per_step()) else {
                return Ok(true);
            };
            if self.recovers_old_rounds() {
                return Ok(false);
            }
            if !(old.may_be_blank && file.has_zeros(disk, dir, &old.blocks)) {
                file.write_zeros(&old.blocks).map_err(NotWritten::Failed)?;
            }
            from = old.blocks.end;
            self.contents.lock().written(old.blocks, false);
            MutexGuard::unlock_fair(guard);
        }
    }

    fn recovers_old_rounds(&self) -> bool {
        let old_before = self.contents.lock().old_before();
        self.ring.lock().recovered_from() < old_before
    }

    /// Writes empty rounds until recovery no longer reads the old ones, unless a log needs these.
    fn exclude_old_rounds(&self) -> Result<(), NotWritten> {
        for _ in 0..EMPTY_ROUNDS {
            if !self.recovers_old_rounds() || !self.logs_with_old_records().is_empty() {
                break;
            }
            if let Some(mut round) = self.begin_round() {
                round.write()?;
            }
        }
        Ok(())
    }

    /// Overwrites all records of a file whose header has invalidated its rounds.
    pub(super) fn wipe_all(&self, file: &JournalFile) -> io::Result<()> {
        let mut contents = std::mem::take(&mut *self.contents.lock());
        contents.age(self.written());
        let mut from = 0;
        while let Some(old) = contents.next_old(from, file.blocks_per_step()) {
            file.write_zeros(&old.blocks)?;
            from = old.blocks.end;
        }
        Ok(())
    }
}
