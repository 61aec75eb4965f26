//! Builds and writes a round of the journal.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use parking_lot::MappedMutexGuard;

use super::format::LogKey;
use super::{FULL_ROUND, Journal, JournalFile};
use klamm_base::ids::Offset;

/// Why a round was not written.
#[derive(Debug)]
pub(crate) enum NotWritten {
    /// Segments must be synced before there is space.
    Full,
    Failed(io::Error),
}

/// A round that is being built. Other users of the journal wait for it.
pub(crate) struct Round<'a, L> {
    journal: &'a Journal<L>,
    file: MappedMutexGuard<'a, JournalFile>,
    logs: Vec<(LogKey, Weak<L>, Offset)>,
}

impl<'a, L> Round<'a, L> {
    pub(super) fn begin(
        journal: &'a Journal<L>,
        mut file: MappedMutexGuard<'a, JournalFile>,
    ) -> Self {
        file.round.clear();
        Self {
            journal,
            file,
            logs: Vec::new(),
        }
    }

    /// Adds records of a log, which `fill` copies to the given memory.
    pub fn add<E>(
        &mut self,
        (key, log): (LogKey, &Arc<L>),
        offsets: Range<Offset>,
        len: usize,
        fill: impl FnOnce(&mut [u8]) -> Result<(), E>,
    ) -> Result<(), E> {
        let end = offsets.end;
        self.file.round.add_records(key, offsets, len, fill)?;
        self.logs.push((key, Arc::downgrade(log), end));
        Ok(())
    }

    pub fn has_room_for(&mut self, len: usize) -> bool {
        self.file.round.has_room_for(len)
    }

    pub fn size(&self) -> usize {
        self.file.round.size()
    }

    /// Whether to write the round before adding more.
    pub fn is_full(&self) -> bool {
        self.file.round.size() >= FULL_ROUND
    }

    pub(super) fn add_forget(&mut self, key: LogKey, offset: Offset) {
        self.file.round.add_forget(key, offset);
    }

    /// Writes the round. On success it is durable.
    pub fn write(&mut self) -> Result<(), NotWritten> {
        let JournalFile {
            file,
            id,
            unit,
            round,
            ..
        } = &mut *self.file;
        let blocks = round.size().div_ceil(*unit) as u64;
        let (start, sequence, oldest) = {
            let ring = self.journal.ring.lock();
            let start = ring.place(blocks).ok_or(NotWritten::Full)?;
            (start, ring.next(), ring.oldest())
        };
        let bytes = round.finish(*id, sequence, oldest);
        // The first block of the file is its header.
        let written = file.write_all_at(&[IoSlice::new(bytes)], (start + 1) * *unit as u64);
        // A failed write may leave new records, or old ones.
        let has_records = !self.logs.is_empty() || written.is_err();
        (self.journal.contents.lock()).written(start..start + blocks, has_records);
        written.map_err(NotWritten::Failed)?;
        let logs = self.logs.drain(..);
        let mut ring = self.journal.ring.lock();
        debug_assert_eq!(ring.next(), sequence, "two rounds were written at once");
        ring.written(start, blocks, oldest, logs);
        self.journal.written.store(ring.next(), Ordering::Release);
        drop(ring);
        self.journal.assert_invariants(Some(&self.file));
        Ok(())
    }
}
