//! One segment of a log: a `.log` file and its indexes (Kafka's `LogSegment`).
//!
//! The file is written with `pwrite` at its end and read through a memory map. Invariants:
//! - bytes below [`Segment::size`] are complete batches and never change; readers access nothing
//!   after them;
//! - a file that a reader has mapped is never truncated in place: a truncated copy replaces it.
//!   Every truncation first increments `generation`, and a reader compares it after obtaining the
//!   map;
//! - every batch has `base_offset ≤ first offset` and `last offset ≤ base_offset + 2³¹ − 1`.
//!
//! All methods take `&self`. Appends, rolls and truncations happen under the log's lock; reads
//! happen at any time.

mod append;
mod cleaned;
mod flaws;
mod index;
mod lookup;
mod recent;
mod repair;
mod truncate;
mod twin;

use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU32, AtomicU64, Ordering, fence};
use std::sync::{Arc, OnceLock};

use self::index::SegmentIndex;
use self::recent::RecentWrites;
use super::directory::LogHome;
use super::file_cache::Slot;
use super::file_error::FileError;
use super::names::{FileKind, FileState, SegmentFile};
use super::transaction_index::{AbortedTxn, TransactionIndex};
use klamm_base::crash_point::crash_point;
use klamm_base::disk::{DiskFile, OpenMode};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::tasks::DiskMutex;

pub(super) use flaws::{Bodies, Expected, Flaw, Intact};
pub(super) use lookup::{BatchAt, LookupError};
pub(super) use twin::{Stamp, Twin};

/// A segment of a log; see the module.
pub struct Segment {
    base_offset: Offset,
    home: Arc<LogHome>,
    /// Bytes that readers may access.
    end: AtomicU64,
    /// Incremented by every truncation.
    generation: AtomicU32,
    /// How many bytes to map, at least the size. An active segment is mapped at its maximum size,
    /// so that it is not mapped again as it grows, except while it is very small.
    map_len: AtomicU64,
    /// Reserved disk space, measured from the start of the file; 0 if none.
    reserved: AtomicU64,
    /// A [`FileState`]: determines the current file names.
    state: AtomicU8,
    /// In state Deleted: the number that makes the file names unique.
    removal: AtomicU64,
    sealed: AtomicBool,
    /// Whether the log's list of segments to sync contains this one.
    pub(super) dirty: AtomicBool,
    /// The file's name may not be durable yet.
    name_is_new: AtomicBool,
    /// Positions up to which write-back was requested, and has begun.
    pub(super) write_back_requested: AtomicU64,
    pub(super) written_back: AtomicU64,
    pub(super) recent: RecentWrites,
    size_when_opened: u64,
    /// Held while space is reserved or released. Space that is reserved after sealing would never be released.
    reserving: DiskMutex<()>,
    /// The index files are from an earlier process, and this one has not checked them.
    is_index_unverified: AtomicBool,
    log: Arc<Slot>,
    /// For the offset index and the time index. Small segments rarely open them.
    indexes: OnceLock<Box<[Arc<Slot>; 2]>>,
    index: DiskMutex<SegmentIndex>,
    transactions: DiskMutex<TransactionIndex>,
    /// The transaction index has entries that are not durable.
    transactions_are_new: AtomicBool,
}

/// File sizes of a segment, from a directory listing; `None` for missing files.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct SegmentFiles {
    pub log: u64,
    pub offset_index: Option<u64>,
    pub time_index: Option<u64>,
    pub transaction_index: Option<u64>,
    /// When the `.log` file was last written.
    pub modified: TimestampMs,
}

impl Segment {
    /// Creates an empty segment that may grow to `map_len` bytes. Removes existing files of the
    /// same names. After an error none of the new files remains: readers would search the empty
    /// segment for records of the previous one.
    pub(super) fn create(
        home: &Arc<LogHome>,
        base_offset: Offset,
        map_len: u64,
        now: TimestampMs,
    ) -> Result<Arc<Self>, FileError> {
        Self::create_as(FileState::Live, home, base_offset, map_len, now)
    }

    fn create_as(
        state: FileState,
        home: &Arc<LogHome>,
        base_offset: Offset,
        map_len: u64,
        now: TimestampMs,
    ) -> Result<Arc<Self>, FileError> {
        let disk = home.disk();
        for kind in FileKind::OF_SEGMENT {
            let path = home.file(base_offset, kind, state);
            if disk.exists(&path) {
                tracing::warn!(path = %path.display(), "removing an existing file with the name of a new segment");
                disk.remove_file(&path)
                    .map_err(FileError::io("remove", &path))?;
            }
            if kind != FileKind::TransactionIndex
                && let Err(error) = disk.open(&path, OpenMode::ReadWrite)
            {
                Self::remove_files(home, base_offset, state)?;
                return Err(FileError::io("create", &path)(error));
            }
        }
        let files = SegmentFiles {
            offset_index: Some(0),
            time_index: Some(0),
            modified: now,
            ..SegmentFiles::default()
        };
        let segment = Self::open_as(state, home, base_offset, files, now);
        segment.map_len.store(map_len, Ordering::Relaxed);
        segment.name_is_new.store(true, Ordering::Relaxed);
        Ok(segment)
    }

    /// Removes the existing files of a segment.
    fn remove_files(
        home: &LogHome,
        base_offset: Offset,
        state: FileState,
    ) -> Result<(), FileError> {
        for kind in FileKind::OF_SEGMENT {
            let path = home.file(base_offset, kind, state);
            match home.disk().remove_file(&path) {
                Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                    return Err(FileError::io("remove", &path)(error));
                }
                Ok(()) | Err(_) => {}
            }
        }
        Ok(())
    }

    /// A segment with existing files. Opens none of them.
    pub(super) fn open(
        home: &Arc<LogHome>,
        base_offset: Offset,
        files: SegmentFiles,
        now: TimestampMs,
    ) -> Arc<Self> {
        Self::open_as(FileState::Live, home, base_offset, files, now)
    }

    fn open_as(
        state: FileState,
        home: &Arc<LogHome>,
        base_offset: Offset,
        files: SegmentFiles,
        now: TimestampMs,
    ) -> Arc<Self> {
        let mut transactions = home.file(base_offset, FileKind::TransactionIndex, state);
        transactions.shrink_to_fit();
        Arc::new(Self {
            base_offset,
            home: home.clone(),
            end: AtomicU64::new(files.log),
            generation: AtomicU32::new(0),
            map_len: AtomicU64::new(files.log),
            reserved: AtomicU64::new(0),
            state: AtomicU8::new(state as u8),
            removal: AtomicU64::new(0),
            sealed: AtomicBool::new(false),
            dirty: AtomicBool::new(false),
            name_is_new: AtomicBool::new(false),
            written_back: AtomicU64::new(files.log),
            write_back_requested: AtomicU64::new(files.log),
            recent: RecentWrites::default(),
            size_when_opened: files.log,
            reserving: DiskMutex::default(),
            is_index_unverified: AtomicBool::new(files.log > 0),
            log: Arc::default(),
            indexes: OnceLock::new(),
            index: DiskMutex::new(SegmentIndex::new(&files, now)),
            transactions: DiskMutex::new(TransactionIndex::new(
                transactions,
                base_offset,
                files.transaction_index.unwrap_or(0),
            )),
            transactions_are_new: AtomicBool::new(false),
        })
    }

    pub fn base_offset(&self) -> Offset {
        self.base_offset
    }

    /// Bytes of complete batches, which readers may access.
    pub fn size(&self) -> u64 {
        self.end.load(Ordering::Acquire)
    }

    /// Current path of the `.log` file.
    pub fn path(&self) -> PathBuf {
        self.path_of(FileKind::Log)
    }

    pub(super) fn home(&self) -> &Arc<LogHome> {
        &self.home
    }

    pub(super) fn generation(&self) -> u32 {
        // Readers check it after they have read. On ARM, the load could pass those reads.
        fence(Ordering::Acquire);
        self.generation.load(Ordering::Acquire)
    }

    fn path_of(&self, kind: FileKind) -> PathBuf {
        self.path_in(kind, self.state())
    }

    fn path_in(&self, kind: FileKind, state: FileState) -> PathBuf {
        let file = SegmentFile {
            base_offset: self.base_offset,
            kind,
            state,
        };
        let name = match state {
            FileState::Deleted => file.removed_name(self.removal.load(Ordering::Acquire)),
            _ => file.name(),
        };
        self.home.dir().join(name)
    }

    fn slot(&self, kind: FileKind) -> &Arc<Slot> {
        match kind {
            FileKind::OffsetIndex => &self.indexes.get_or_init(Box::default)[0],
            FileKind::TimeIndex => &self.indexes.get_or_init(Box::default)[1],
            FileKind::Log | FileKind::TransactionIndex | FileKind::ProducerSnapshot => &self.log,
        }
    }

    /// Closes the files and their maps.
    pub(crate) fn close_files(&self) {
        self.log.close();
        let indexes = self.indexes.get().into_iter();
        indexes.flat_map(|it| &**it).for_each(|slot| slot.close());
    }

    /// The open file of the log or an index.
    fn file(&self, kind: FileKind, mode: OpenMode) -> Result<Arc<dyn DiskFile>, FileError> {
        let open = || {
            self.slot(kind)
                .file(self.home.cache(), mode, || self.path_of(kind))
        };
        // The files may have been renamed between building the path and opening it.
        let opened = open().or_else(|error| {
            if error.kind() == std::io::ErrorKind::NotFound {
                open()
            } else {
                Err(error)
            }
        });
        opened.map_err(|error| FileError::io("open", &self.path_of(kind))(error))
    }

    /// The `.log` file, for syncing and scanning. Never creates it: it may have been deleted.
    pub(super) fn log_file(&self) -> Result<Arc<dyn DiskFile>, FileError> {
        self.file(FileKind::Log, OpenMode::Read)
    }

    /// Adds an aborted transaction to the transaction index.
    pub(super) fn append_aborted(&self, txn: &AbortedTxn) -> Result<(), FileError> {
        let mut transactions = self.transactions.lock();
        // Set under the lock, as where a sync resets it: if that sync misses the entry, the next
        // one includes it.
        self.transactions_are_new.store(true, Ordering::Release);
        transactions.append(&**self.home.disk(), txn)
    }

    /// Whether a power failure can still remove the file's name.
    pub(super) fn has_new_name(&self) -> bool {
        self.name_is_new.load(Ordering::Acquire)
    }

    /// Makes the segment's files durable: the log, the transaction index and, for a sealed segment,
    /// the other indexes, which recovery then trusts. Returns whether file names still have to be
    /// synced. After an error everything still has to be synced.
    pub(super) fn sync(&self) -> Result<bool, FileError> {
        let sync = |kind| {
            let file = self.file(kind, OpenMode::Read)?;
            file.sync_data()
                .map_err(FileError::io("sync", &self.path_of(kind)))
        };
        self.written_back.fetch_max(self.size(), Ordering::Relaxed);
        sync(FileKind::Log)?;
        if self.sealed.load(Ordering::Relaxed) {
            sync(FileKind::OffsetIndex)?;
            sync(FileKind::TimeIndex)?;
        }
        let transactions_were_new = self.sync_transactions()?;
        // Last, after everything that can fail. The caller syncs the file names.
        Ok(self.name_is_new.swap(false, Ordering::AcqRel) || transactions_were_new)
    }

    /// Returns whether there was anything to sync. Releases the lock during the sync:
    /// read_committed consumers need it.
    fn sync_transactions(&self) -> Result<bool, FileError> {
        let path = {
            let transactions = self.transactions.lock();
            if !self.transactions_are_new.swap(false, Ordering::AcqRel) || transactions.is_empty() {
                return Ok(false);
            }
            transactions.path().to_owned()
        };
        let file = self.home.disk().open(&path, OpenMode::Read);
        let synced = file
            .map_err(FileError::io("open", &path))
            .and_then(|file| file.sync_data().map_err(FileError::io("sync", &path)));
        if synced.is_err() {
            self.transactions_are_new.store(true, Ordering::Release);
        }
        synced.map(|()| true)
    }

    /// The index of this segment's aborted transactions.
    pub(super) fn transactions(&self) -> parking_lot::MutexGuard<'_, TransactionIndex> {
        self.transactions.lock()
    }

    /// Size of the file when it was opened, before recovery.
    pub(super) fn size_when_opened(&self) -> u64 {
        self.size_when_opened
    }

    /// Marks the segment as complete: there are no further appends.
    pub(super) fn mark_sealed(&self) {
        self.sealed.store(true, Ordering::Relaxed);
    }

    fn state(&self) -> FileState {
        let state = self.state.load(Ordering::Acquire);
        FileState::ALL
            .into_iter()
            .find(|known| *known as u8 == state)
            .expect("only valid states are stored")
    }

    /// Renames the files to `.deleted` and closes them and their maps. Returns the new paths.
    pub(super) fn mark_deleted(&self) -> Result<Vec<PathBuf>, FileError> {
        self.mark_deleted_of(&FileKind::ALL)
    }

    /// Like [`Self::mark_deleted`], but keeps the producer snapshot at the base offset: the
    /// replacing segment uses it.
    pub(super) fn mark_replaced(&self) -> Result<Vec<PathBuf>, FileError> {
        self.mark_deleted_of(&FileKind::OF_SEGMENT)
    }

    fn mark_deleted_of(&self, kinds: &[FileKind]) -> Result<Vec<PathBuf>, FileError> {
        let _reserving = self.reserving.lock();
        let _index = self.index.lock();
        self.removal.store(
            self.home.directory.deletions.next_number(),
            Ordering::Release,
        );
        let renamed = self.rename_files(kinds, FileState::Deleted)?;
        self.close_files();
        Ok(renamed)
    }

    /// Renames files for another state, the log first, and returns the new paths. If one rename
    /// fails, the earlier ones are undone. The caller holds the index lock.
    fn rename_files(
        &self,
        kinds: &[FileKind],
        to_state: FileState,
    ) -> Result<Vec<PathBuf>, FileError> {
        let from_state = self.state();
        let mut renamed: Vec<PathBuf> = Vec::new();
        let mut undo: Vec<PathBuf> = Vec::new();
        for kind in kinds {
            let from = self.path_in(*kind, from_state);
            let to = self.path_in(*kind, to_state);
            match self.home.disk().rename(&from, &to) {
                Ok(()) => {
                    renamed.push(to);
                    undo.push(from);
                    crash_point("segment-file-renamed");
                }
                Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
                Err(error) => {
                    for (to, from) in renamed.iter().zip(&undo).rev() {
                        let _ = self.home.disk().rename(to, from);
                    }
                    return Err(FileError::io("rename", &from)(error));
                }
            }
        }
        self.state.store(to_state as u8, Ordering::Release);
        self.transactions
            .lock()
            .set_path(self.path_of(FileKind::TransactionIndex));
        Ok(renamed)
    }

    /// Updates paths after the log's directory was renamed. Open files remain valid.
    pub(super) fn follow_directory(&self) {
        self.transactions
            .lock()
            .set_path(self.path_of(FileKind::TransactionIndex));
    }
}

impl std::fmt::Debug for Segment {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Segment")
            .field("base_offset", &self.base_offset)
            .field("size", &self.size())
            .finish()
    }
}
