//! The aborted transactions of a segment, in Kafka's `.txnindex` format.
//!
//! ```text
//! { version i16 (0) · producer_id i64 · first_offset i64 · last_offset i64 · last_stable_offset i64 }*      34 bytes each
//! ```
//!
//! Invariants: `first_offset ≤ last_offset`; `last_offset` strictly increases from entry to entry,
//! and `last_stable_offset` never decreases, unless an earlier release wrote it. The file is created
//! with the first aborted transaction. Most segments have none and need neither a descriptor nor a
//! read.

use std::io::IoSlice;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::file_error::FileError;
use super::producer_state::CompletedTxn;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::disk::{Disk, DiskFile, OpenMode};
use klamm_base::ids::{Offset, ProducerId};

/// Bytes per entry.
pub const ENTRY_LEN: usize = 34;
const VERSION: i16 = 0;
/// Entries per read of a scan.
const SCAN_ENTRIES: usize = 120;

/// A transaction that read_committed consumers must skip.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AbortedTxn {
    pub producer_id: ProducerId,
    pub first_offset: Offset,
    /// Offset of the abort marker.
    pub last_offset: Offset,
    /// The last stable offset when the marker was written. Later index entries are irrelevant to
    /// reads below it.
    pub last_stable_offset: Offset,
}

impl AbortedTxn {
    pub fn new(txn: &CompletedTxn, last_stable_offset: Offset) -> Self {
        Self {
            producer_id: txn.producer_id,
            first_offset: txn.first_offset,
            last_offset: txn.last_offset,
            last_stable_offset,
        }
    }

    /// All transactions that begin below this offset had ended with this one. Followers of earlier
    /// releases stored the start of a later transaction as the last stable offset, which hid the
    /// transactions in between. Only such a wrong value lies beyond the marker.
    pub(super) fn decided_until(&self) -> Offset {
        if has_bug(Bug::WrongTransactionIndex) {
            return self.last_stable_offset;
        }
        self.last_stable_offset
            .min(self.last_offset.saturating_add(1))
    }

    pub fn encode(&self) -> [u8; ENTRY_LEN] {
        let mut bytes = [0; ENTRY_LEN];
        bytes[0..2].copy_from_slice(&VERSION.to_be_bytes());
        bytes[2..10].copy_from_slice(&self.producer_id.to_be_bytes());
        bytes[10..18].copy_from_slice(&self.first_offset.to_be_bytes());
        bytes[18..26].copy_from_slice(&self.last_offset.to_be_bytes());
        bytes[26..34].copy_from_slice(&self.last_stable_offset.to_be_bytes());
        bytes
    }

    /// `Err` with the version if it is unknown.
    fn decode(bytes: &[u8; ENTRY_LEN]) -> Result<Self, i16> {
        let long = |at: usize| {
            i64::from_be_bytes(
                *bytes[at..]
                    .first_chunk()
                    .expect("fields are within the entry"),
            )
        };
        match i16::from_be_bytes([bytes[0], bytes[1]]) {
            VERSION => Ok(Self {
                producer_id: long(2),
                first_offset: long(10),
                last_offset: long(18),
                last_stable_offset: long(26),
            }),
            other => Err(other),
        }
    }
}

/// The transaction index of a segment; see the module.
pub struct TransactionIndex {
    path: PathBuf,
    start_offset: Offset,
    entries: u64,
    /// `last_offset` of the last entry that this process has appended. Entries in the file may be damaged.
    last_offset: Option<Offset>,
    corrections: u32,
    /// The file, opened by [`Self::prepare_to_append`].
    prepared: Option<Arc<dyn DiskFile>>,
}

impl TransactionIndex {
    /// The index at `path` of the segment with base offset `start_offset`. `file_len` is the file's
    /// size, 0 if there is none. Bytes after the last complete entry come from an interrupted write
    /// and will be overwritten.
    pub fn new(path: PathBuf, start_offset: Offset, file_len: u64) -> Self {
        Self {
            path,
            start_offset,
            entries: file_len / ENTRY_LEN as u64,
            last_offset: None,
            corrections: 0,
            prepared: None,
        }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn is_empty(&self) -> bool {
        self.entries == 0
    }

    /// Whether it is known without a read that all transactions end before `offset`.
    pub(crate) fn ends_before(&self, offset: Offset) -> bool {
        self.is_empty() || self.last_offset.is_some_and(|last| last < offset)
    }

    /// Updates the path after the segment's files were renamed.
    pub fn set_path(&mut self, path: PathBuf) {
        self.path = path;
    }

    /// Performs the steps that can fail before `count` aborted transactions are appended: opens the
    /// file and reserves space.
    pub fn prepare_to_append(&mut self, disk: &dyn Disk, count: u64) -> Result<(), FileError> {
        let file = self.open(disk, OpenMode::ReadWrite)?;
        file.len()
            .and_then(|len| file.reserve(len, count * ENTRY_LEN as u64))
            .map_err(FileError::io("reserve space in", &self.path))?;
        self.prepared = Some(file);
        Ok(())
    }

    /// Appends an aborted transaction.
    ///
    /// # Panics
    /// If it does not end after the previous one that was appended.
    pub fn append(&mut self, disk: &dyn Disk, txn: &AbortedTxn) -> Result<(), FileError> {
        if let Some(last) = self.last_offset {
            assert!(
                last < txn.last_offset,
                "aborted transactions must be in order of their last offset, but {} is not above {last}",
                txn.last_offset
            );
        }
        let file = match self.prepared.take() {
            Some(file) => file,
            None => self.open(disk, OpenMode::ReadWrite)?,
        };
        file.write_all_at(
            &[IoSlice::new(&txn.encode())],
            self.entries * ENTRY_LEN as u64,
        )
        .map_err(FileError::io("append to", &self.path))?;
        self.entries += 1;
        self.last_offset = Some(txn.last_offset);
        Ok(())
    }

    /// Adds the aborted transactions that overlap `from..to` to `found`. Returns true if later
    /// segments cannot contain more of them.
    pub fn collect_aborted(
        &self,
        disk: &dyn Disk,
        from: Offset,
        to: Offset,
        found: &mut Vec<AbortedTxn>,
    ) -> Result<bool, FileError> {
        if self.is_empty() {
            return Ok(false);
        }
        let file = self.open(disk, OpenMode::Read)?;
        // Entries are ordered by their last offset: a binary search skips those that end before
        // `from`.
        let first = self.first_ending_at(&*file, from)?;
        let mut complete = false;
        self.scan(&*file, first, |txn| {
            if txn.first_offset < to {
                found.push(txn);
            }
            complete = txn.decided_until() >= to;
            !complete
        })?;
        Ok(complete)
    }

    /// Removes transactions that end at or after `offset`, the new log end offset.
    pub fn truncate_to(&mut self, disk: &dyn Disk, offset: Offset) -> Result<(), FileError> {
        if self.is_empty() {
            return Ok(());
        }
        let file = self.open(disk, OpenMode::ReadWrite)?;
        let kept = self.first_ending_at(&*file, offset)?;
        if kept < self.entries {
            file.set_len(kept * ENTRY_LEN as u64)
                .map_err(FileError::io("truncate", &self.path))?;
            self.entries = kept;
            self.last_offset = None;
        }
        Ok(())
    }

    /// Empties the index before the segment is scanned again.
    pub fn reset(&mut self, disk: &dyn Disk) -> Result<(), FileError> {
        if disk.exists(&self.path) {
            self.open(disk, OpenMode::ReadWrite)?
                .set_len(0)
                .map_err(FileError::io("truncate", &self.path))?;
        }
        self.entries = 0;
        self.last_offset = None;
        Ok(())
    }

    /// Checks the invariants of all entries. If this fails, the log rebuilds the index.
    pub fn sanity_check(&self, disk: &dyn Disk) -> Result<(), FileError> {
        if self.is_empty() {
            return Ok(());
        }
        let file = self.open(disk, OpenMode::Read)?;
        let mut previous = self.start_offset - 1;
        let mut bad = None;
        self.scan(&*file, 0, |txn| {
            if txn.last_offset <= previous || txn.first_offset > txn.last_offset {
                bad = Some(txn);
            }
            previous = txn.last_offset;
            bad.is_none()
        })?;
        bad.map_or(Ok(()), |txn| {
            Err(FileError::damaged(
                &self.path,
                format!("{txn:?} is out of order"),
            ))
        })
    }

    /// The entries that can be decoded, and whether these are all.
    pub(super) fn readable(&self, disk: &dyn Disk) -> Result<(Vec<AbortedTxn>, bool), FileError> {
        let bytes = match self.is_empty() || !disk.exists(&self.path) {
            true => Vec::new(),
            false => (disk.read(&self.path)).map_err(FileError::io("read", &self.path))?,
        };
        let stored = bytes.as_chunks::<ENTRY_LEN>().0.iter();
        let stored = stored.take(self.entries as usize);
        let found: Vec<_> = stored
            .filter_map(|it| AbortedTxn::decode(it).ok())
            .collect();
        let is_whole = found.len() as u64 == self.entries;
        Ok((found, is_whole))
    }

    /// Replaces all entries, atomically and durably.
    pub(super) fn replace(&mut self, disk: &dyn Disk, all: &[AbortedTxn]) -> Result<(), FileError> {
        let bytes: Vec<u8> = all.iter().flat_map(AbortedTxn::encode).collect();
        (disk.replace(&self.path, &bytes)).map_err(FileError::io("write", &self.path))?;
        (self.entries, self.last_offset, self.prepared) = (all.len() as u64, None, None);
        self.corrections = self.corrections.wrapping_add(1);
        Ok(())
    }

    /// How often this process has [replaced](Self::replace) the entries.
    pub(crate) fn corrections(&self) -> u32 {
        self.corrections
    }

    /// All entries; for tools.
    pub fn all(&self, disk: &dyn Disk) -> Result<Vec<AbortedTxn>, FileError> {
        let mut all = Vec::new();
        if !self.is_empty() {
            self.scan(&*self.open(disk, OpenMode::Read)?, 0, |txn| {
                all.push(txn);
                true
            })?;
        }
        Ok(all)
    }

    fn open(&self, disk: &dyn Disk, mode: OpenMode) -> Result<Arc<dyn DiskFile>, FileError> {
        disk.open(&self.path, mode)
            .map_err(FileError::io("open", &self.path))
    }

    fn first_ending_at(&self, file: &dyn DiskFile, offset: Offset) -> Result<u64, FileError> {
        let (mut low, mut high) = (0, self.entries);
        while low < high {
            let middle = low + (high - low) / 2;
            if self.entry(file, middle)?.last_offset < offset {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        Ok(low)
    }

    fn entry(&self, file: &dyn DiskFile, index: u64) -> Result<AbortedTxn, FileError> {
        let mut bytes = [0; ENTRY_LEN];
        file.read_exact_at(&mut bytes, index * ENTRY_LEN as u64)
            .map_err(FileError::io("read", &self.path))?;
        self.decode(&bytes)
    }

    fn decode(&self, bytes: &[u8; ENTRY_LEN]) -> Result<AbortedTxn, FileError> {
        AbortedTxn::decode(bytes).map_err(|version| {
            FileError::damaged(&self.path, format!("unexpected version {version}"))
        })
    }

    /// Reads entries from `index` on until `visit` returns false.
    fn scan(
        &self,
        file: &dyn DiskFile,
        mut index: u64,
        mut visit: impl FnMut(AbortedTxn) -> bool,
    ) -> Result<(), FileError> {
        let mut block = [0; SCAN_ENTRIES * ENTRY_LEN];
        while index < self.entries {
            let count = (self.entries - index).min(SCAN_ENTRIES as u64) as usize;
            let block = &mut block[..count * ENTRY_LEN];
            file.read_exact_at(block, index * ENTRY_LEN as u64)
                .map_err(FileError::io("read", &self.path))?;
            for bytes in block.as_chunks::<ENTRY_LEN>().0 {
                if !visit(self.decode(bytes)?) {
                    return Ok(());
                }
            }
            index += count as u64;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;
