//! The journal of a log directory: one sequential file that makes the new records of all logs
//! durable with one write.
//!
//! An append writes to its segment, into the page cache. The flusher copies the new bytes of all
//! logs whose producers wait into one round of the journal, and acknowledges them when this round
//! is on the disk. The segments are synced later, in the background. After every stop that
//! was not clean, recovery completes the logs from the journal ([`replay`]).
//!
//! Each log has two ends: everything below its recovery point is durable in its segments, and
//! everything below its durable end is durable in the segments or in the journal.
//! `recovery_point ≤ durable_end ≤ log_end`.
//!
//! Invariants:
//! 1. The entries of a log cover `recovery_point..durable_end` without a gap. The group commit asserts it.
//! 2. A round is overwritten only when the recovery points of its logs have passed its entries
//!    ([`Journal::assert_invariants`]).
//! 3. An entry belongs to a topic id and a partition, and recovery applies it only at the log end
//!    offset. A batch in a segment is never overwritten (test `journal_survives_a_power_failure_at_every_disk_change`).
//! 4. Before a log is truncated, or created again, a round invalidates its entries. Otherwise
//!    truncated records could return after a power failure. The flusher asserts it.
//! 5. Compaction stays below the recovery point. So recovery finds a compacted log complete and
//!    skips the entries of removed records (test `stable_and_durable_segments_before_the_active_one_are_cleanable`).
//! 6. A round begins after the previous one is durable. So only the last one can be incomplete
//!    ([`Journal::assert_invariants`]).
//! 7. A log uses the journal only after its directory and topic id are durable. The group commit asserts it.
//! 8. Records are overwritten with zeros only when recovery no longer reads their round
//!    (test `journal_survives_a_power_failure_at_every_disk_change`).
//!
//! A start, a clean stop and the removal of the file invalidate all rounds; each of them syncs the
//! segments first. Records that recovery no longer needs do not stay in the file ([`wiping`]).

mod contents;
pub mod format;
mod growth;
pub mod replay;
mod ring;
mod round;
mod wiping;

use std::io::{self, IoSlice};
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard};
use uuid::Uuid;

use self::contents::Contents;
use self::format::{Blocks, FileHeader, LogKey, RoundBuffer};
use self::ring::Ring;
pub(super) use self::round::{NotWritten, Round};
use super::file_error::FileError;
use klamm_base::disk::{BLOCK, Disk, DiskFile, OpenMode, Space};
use klamm_base::ids::Offset;
use klamm_base::tasks::DiskMutex;

/// Name of the file in its log directory.
pub const FILE_NAME: &str = "journal";
/// A log with more new bytes is synced in its segments: writing them twice would take longer than
/// the sync that the journal saves. Both take 0.1 to 0.2 ms on an SSD.
pub(super) const LARGEST_PART: u64 = 128 << 10;
/// A round with this many bytes is written without waiting for further logs.
const FULL_ROUND: usize = 1 << 20;
const WAITS_BEFORE_CREATION: u64 = 1024;
const SMALLEST_FILE: u64 = 1 << 20;
const LARGEST_NEW_FILE: u64 = 64 << 20;
/// The size of a new journal is a multiple of this.
const LARGEST_SECTOR: u64 = 64 << 10;
/// A new journal takes at most one part in this many of the free space.
const SHARE_OF_FREE_SPACE: u64 = 16;

/// The journal of a log directory; see the module. `L` is a log, which itself refers to the journal.
pub(super) struct Journal<L> {
    /// `log.journal.bytes`; [`NOT_CONFIGURED`] keeps an existing file.
    wanted: AtomicU64,
    /// Held while a round is built and written.
    file: DiskMutex<Option<JournalFile>>,
    ring: Mutex<Ring<Weak<L>>>,
    /// Changed only with the lock of `file`.
    contents: Mutex<Contents>,
    /// The size and the unit of the file, for metrics, which must not wait for a round.
    shape: Mutex<(u64, usize)>,
    /// Sequence number of the round that is being written, or of the next one.
    written: AtomicU64,
    /// See [`Journal::would_have_saved`].
    waits: AtomicU64,
    /// Writing has failed. The journal is not used again before a restart.
    failed: AtomicBool,
    /// The file is reserved for logs that could not be opened at start.
    is_kept: AtomicBool,
}

const NOT_CONFIGURED: u64 = u64::MAX;

struct JournalFile {
    file: Arc<dyn DiskFile>,
    id: Uuid,
    size: u64,
    /// Bytes of one block of the ring. Rounds share no sector, so a torn write damages only its own.
    unit: usize,
    round: RoundBuffer,
    /// False after an attempt has failed.
    may_grow: bool,
}

impl<L> Default for Journal<L> {
    fn default() -> Self {
        Self {
            wanted: AtomicU64::new(NOT_CONFIGURED),
            file: DiskMutex::default(),
            ring: Mutex::new(Ring::new(0, 0)),
            contents: Mutex::default(),
            shape: Mutex::default(),
            written: AtomicU64::new(0),
            waits: AtomicU64::new(0),
            failed: AtomicBool::new(false),
            is_kept: AtomicBool::new(false),
        }
    }
}

impl JournalFile {
    /// Invalidates all rounds of an open file by giving it a new id.
    fn begin(file: Arc<dyn DiskFile>, size: u64) -> io::Result<Self> {
        let id = Uuid::new_v4();
        write_header(&*file, FileHeader { id, size })?;
        // One log more than a full round fits, and its headers.
        let capacity = FULL_ROUND + LARGEST_PART as usize + BLOCK;
        let unit = file.write_unit();
        Ok(Self {
            file,
            id,
            size,
            unit,
            may_grow: true,
            round: RoundBuffer::new(capacity.min(size as usize).max(1), unit),
        })
    }
}

fn write_header(file: &dyn DiskFile, header: FileHeader) -> io::Result<()> {
    let mut block = Blocks::new(1, file.write_unit());
    header.write_to(block.bytes());
    file.write_all_at(&[IoSlice::new(block.bytes())], 0)
}

impl<L> Journal<L> {
    /// Call it after every change of the file, and with its lock, so that no round is being written.
    fn assert_invariants(&self, file: Option<&JournalFile>) {
        if !cfg!(debug_assertions) {
            return;
        }
        let (size, unit) = file.map_or((0, 0), |it| (it.size, it.unit));
        assert_eq!(
            *self.shape.lock(),
            (size, unit),
            "the metrics describe the file"
        );
        let ring = self.ring.lock();
        // The first block of the file is its header.
        let blocks = size
            .checked_div(unit as u64)
            .map_or(0, |all| all.saturating_sub(1));
        assert_eq!(ring.blocks(), blocks, "the ring fills the file");
        assert_eq!(
            ring.next(),
            self.written(),
            "rounds are written one at a time"
        );
        ring.assert_invariants();
    }

    /// Sets `log.journal.bytes`; 0 means no journal.
    pub fn configure(&self, bytes: u64) {
        self.wanted.store(bytes, Ordering::Relaxed);
    }

    /// The size of the file; 0 if there is none.
    pub fn size(&self) -> u64 {
        self.file.lock().as_ref().map_or(0, |file| file.size)
    }

    /// Counts a round that synced the segments of this many logs. Returns whether a journal is worth
    /// its creation now. Small and idle brokers stay without one.
    pub fn would_have_saved(&self, logs: u64) -> bool {
        // Each log waited for the syncs of all.
        let waits = logs * logs;
        let before = self.waits.fetch_add(waits, Ordering::Relaxed);
        before / WAITS_BEFORE_CREATION != (before + waits) / WAITS_BEFORE_CREATION
            && !self.failed.load(Ordering::Relaxed)
    }

    /// Whether the configuration requires another file, or none.
    pub fn is_misconfigured(&self, disk: &dyn Disk, dir: &Path) -> bool {
        let size = self.size();
        let is_too_large = size > self.wanted.load(Ordering::Relaxed);
        size > 0 && (is_too_large || self.size_of_new(disk, dir) >= size * 2)
    }

    /// The size of a new journal: as configured, or less if the disk is nearly full.
    fn size_of_new(&self, disk: &dyn Disk, dir: &Path) -> u64 {
        let wanted = match self.wanted.load(Ordering::Relaxed) {
            NOT_CONFIGURED => 0,
            wanted => wanted.min(LARGEST_NEW_FILE),
        };
        let free = disk.space(dir).map_or(0, |space| space.free);
        let size = wanted.min(free / SHARE_OF_FREE_SPACE) / LARGEST_SECTOR * LARGEST_SECTOR;
        if size < wanted.min(SMALLEST_FILE) {
            return 0;
        }
        size
    }

    /// Uses the existing file of a directory, if there is one. All segments are synced, so its
    /// rounds become invalid, and their records [old](Self::wipe_old).
    pub fn open(&self, disk: &dyn Disk, dir: &Path) -> Result<(), FileError> {
        let path = dir.join(FILE_NAME);
        // An interrupted `replay::retain` leaves records in this file.
        let unfinished = path.with_extension("tmp");
        if disk.exists(&unfinished) {
            let removed = disk.remove_file(&unfinished);
            (removed.and_then(|()| disk.sync_dir(dir)))
                .map_err(FileError::io("remove", &unfinished))?;
        }
        if !disk.exists(&path) {
            return Ok(());
        }
        let file = disk
            .open(&path, OpenMode::Durable)
            .map_err(FileError::io("open", &path))?;
        let len = file.len().map_err(FileError::io("read", &path))?;
        // A part of a block at the end could never be overwritten.
        let unit = file.write_unit() as u64;
        let size = if len > unit { len / unit * unit } else { len };
        let begun = self.begin(file.clone(), size, Contents::inherited);
        let cut = || match size < len {
            true => file.set_len(size).and_then(|()| file.sync_data()),
            false => Ok(()),
        };
        (begun.and_then(|()| cut())).map_err(FileError::io("write", &path))
    }

    /// Creates the file unless it exists, is not wanted, or has failed before. Returns whether
    /// there is a journal now. Writes the whole file once, so that rounds change no metadata.
    pub fn create(&self, disk: &dyn Disk, dir: &Path) -> Result<bool, FileError> {
        if self.size() > 0 {
            return Ok(true);
        }
        let size = self.size_of_new(disk, dir);
        if size == 0 || self.failed.load(Ordering::Relaxed) {
            return Ok(false);
        }
        let (path, aside) = (
            dir.join(FILE_NAME),
            dir.join(FILE_NAME).with_extension("tmp"),
        );
        let created = Self::write_file(disk, &aside, size);
        let file = created.inspect_err(|_| {
            // After an error, for example on a full disk, there is no second attempt.
            self.failed.store(true, Ordering::Relaxed);
            let _ = disk.remove_file(&aside);
        })?;
        disk.rename(&aside, &path)
            .map_err(FileError::io("rename", &aside))?;
        disk.sync_dir(dir).map_err(FileError::io("sync", dir))?;
        self.begin(file, size, Contents::blank)
            .map_err(FileError::io("write", &path))?;
        tracing::info!(path = %path.display(), size, "created the journal of a log directory");
        Ok(true)
    }

    fn write_file(disk: &dyn Disk, path: &Path, size: u64) -> Result<Arc<dyn DiskFile>, FileError> {
        let file = disk
            .open(path, OpenMode::Durable)
            .map_err(FileError::io("create", path))?;
        let write = || {
            let mut zeros = Blocks::new(SMALLEST_FILE.min(size) as usize, file.write_unit());
            let mut at = 0;
            while at < size {
                let len = (size - at).min(SMALLEST_FILE) as usize;
                file.write_all_at(&[IoSlice::new(&zeros.bytes()[..len])], at)?;
                at += len as u64;
            }
            // A leftover file may have been longer.
            file.set_len(size)?;
            write_header(
                &*file,
                FileHeader {
                    id: Uuid::nil(),
                    size,
                },
            )?;
            file.sync_data()
        };
        write().map_err(FileError::io("write", path))?;
        Ok(file)
    }

    fn begin(
        &self,
        file: Arc<dyn DiskFile>,
        size: u64,
        contents: fn(u64) -> Contents,
    ) -> io::Result<()> {
        let opened = JournalFile::begin(file, size)?;
        let blocks = (size / opened.unit as u64).saturating_sub(1);
        let mut current = self.file.lock();
        *self.ring.lock() = Ring::new(blocks, self.written.load(Ordering::Relaxed));
        *self.contents.lock() = contents(blocks);
        *self.shape.lock() = (size, opened.unit);
        *current = Some(opened);
        self.assert_invariants(current.as_ref());
        Ok(())
    }

    /// Invalidates all rounds at a clean stop, and overwrites their records.
    pub fn close(&self) -> io::Result<()> {
        let mut current = self.file.lock();
        let Some(closed) = current.take() else {
            return Ok(());
        };
        let (id, size) = (Uuid::nil(), closed.size);
        write_header(&*closed.file, FileHeader { id, size })?;
        self.wipe_all(&closed)
    }

    /// Begins the next round; `None` if there is no journal. Waits for the previous round.
    pub fn begin_round(&self) -> Option<Round<'_, L>> {
        let file = MutexGuard::try_map(self.file.lock(), Option::as_mut).ok()?;
        Some(Round::begin(self, file))
    }

    /// The sequence number of the current round. Earlier rounds contain nothing above the log end
    /// offsets of this moment.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }

    /// Records that the segments of a log have everything that rounds before `sequence` contain.
    pub fn release(&self, key: LogKey, sequence: u64) {
        self.ring.lock().release(key, sequence);
    }

    /// Like [`Self::release`] for a deleted log. Does nothing if the key has a new log, which needs
    /// its entries.
    pub fn release_deleted(&self, key: LogKey, log: &Arc<L>, sequence: u64) {
        let mut ring = self.ring.lock();
        if ring.log(key).map(Weak::as_ptr) == Some(Arc::as_ptr(log)) {
            ring.release(key, sequence);
        }
    }

    /// Invalidates the entries of a log from `offset` on, if there are any. On return this is
    /// durable, and no round with such entries is being written.
    pub fn forget(&self, key: LogKey, offset: Offset) -> Result<(), NotWritten> {
        let Some(mut round) = self.begin_round() else {
            return Ok(());
        };
        if !self.ring.lock().holds(key, offset) {
            return Ok(());
        }
        round.add_forget(key, offset);
        round.write()?;
        self.ring.lock().forgotten(key, offset);
        Ok(())
    }

    /// Whether recovery would find records of a log at or above `offset`.
    pub fn holds(&self, key: LogKey, offset: Offset) -> bool {
        self.ring.lock().holds(key, offset)
    }

    /// Whether enough was written since the last time to look for [due logs](Self::due_logs).
    pub fn take_upkeep_request(&self) -> bool {
        self.ring.lock().take_upkeep_request()
    }

    /// The logs whose segments must be synced now. From `many` logs on, they are due together.
    pub fn due_logs(&self, many: usize) -> Vec<(LogKey, Weak<L>)> {
        let mut ring = self.ring.lock();
        if ring.log_count() < many {
            return ring.due_logs();
        }
        let is_due = ring.is_half_full();
        drop(ring);
        if is_due {
            self.oldest_logs()
        } else {
            Vec::new()
        }
    }

    pub fn space(&self) -> Space {
        let (total, unit) = *self.shape.lock();
        let used = self.ring.lock().used() * unit as u64;
        Space {
            total,
            free: total.saturating_sub(used),
        }
    }

    /// The logs that need the older half of the rounds in use.
    pub fn oldest_logs(&self) -> Vec<(LogKey, Weak<L>)> {
        let mut ring = self.ring.lock();
        let middle = ring.oldest().midpoint(ring.next()) + 1;
        ring.logs_before(middle)
    }

    /// Stops using the journal and removes its file. `sync` syncs the segments of a log. Rounds and
    /// truncations wait until this is done.
    pub fn remove<E>(
        &self,
        disk: &dyn Disk,
        dir: &Path,
        sync: impl Fn(&Arc<L>) -> Result<(), E>,
    ) -> Result<Result<(), FileError>, E> {
        let mut file = self.file.lock();
        if file.is_none() {
            return Ok(Ok(()));
        }
        let next = self.written();
        // A truncation meanwhile makes a sync void; the next attempt then succeeds.
        for _ in 0..REMOVAL_TRIES {
            let logs = self.ring.lock().logs_before(next);
            for (key, log) in &logs {
                match log.upgrade() {
                    Some(log) => sync(&log)?,
                    None => self.release(*key, next),
                }
            }
            if logs.is_empty() {
                *file = None;
                *self.shape.lock() = (0, 0);
                *self.ring.lock() = Ring::new(0, next);
                *self.contents.lock() = Contents::default();
                self.assert_invariants(None);
                let path = dir.join(FILE_NAME);
                let removed = disk
                    .remove_file(&path)
                    .and_then(|()| disk.sync_dir(dir))
                    .map_err(FileError::io("remove", &path));
                return Ok(removed);
            }
        }
        let path = dir.join(FILE_NAME);
        let reason = "it cannot be written, and some logs cannot be synced without it";
        Ok(Err(FileError::damaged(&path, reason)))
    }

    /// Prevents a new journal before the next start.
    pub fn give_up(&self) {
        self.failed.store(true, Ordering::Relaxed);
    }

    /// Records that the file has only records of logs that could not be opened.
    pub fn keep_for_unopened(&self) {
        self.give_up();
        self.is_kept.store(true, Ordering::Relaxed);
    }

    pub fn is_kept_for_unopened(&self) -> bool {
        self.is_kept.load(Ordering::Relaxed)
    }
}

const REMOVAL_TRIES: usize = 3;
