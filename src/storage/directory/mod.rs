//! One log directory: its path, access to its files, and whether it is online.
//!
//! Invariant: a directory goes from online to offline and never back.
//! - The first disk error of a write (such as EIO, a failed sync, or a read-only file system) takes
//!   it offline. It is not used again before a restart because the state on disk is unknown after
//!   such an error.
//! - An error that concerns one file or a limit of this process fails only the request.
//! - A failed read changes nothing on disk. The directory is reported as failed, but only reads of
//!   the unreadable block get an error.

mod checkpoints;
mod slow_rounds;
mod verdicts;

use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::{Mutex, RwLock};
use uuid::Uuid;

use self::checkpoints::Checkpoints;
pub(super) use self::checkpoints::Offsets;
pub use self::slow_rounds::SlowRounds;
use self::verdicts::Verdicts;
use super::checkpoint::meta_properties;
use super::file_cache::FileCache;
use super::file_error::FileError;
use super::free_space::Room;
use super::names::{FileKind, FileState, SegmentFile};
use super::set_aside::SetAside;
use klamm_base::disk::{Disk, OpenMode};
use klamm_base::ids::{Offset, TimestampMs};
use klamm_base::metrics::log::FlushMetrics;
pub(super) use klamm_base::remedy::{is_out_of_descriptors, is_refusal};
use klamm_base::system::system;

/// An empty file in a log directory: a write has failed, so the page cache may show data that is not
/// on the disk.
pub(super) const WRITE_FAILED: &str = ".klamm-write-failed";

/// The log directory is offline.
#[derive(Clone, Debug, thiserror::Error)]
#[error("log directory {} is offline: {reason}", path.display())]
pub struct DirectoryOffline {
    pub path: PathBuf,
    pub reason: Arc<str>,
}

/// Called once with the first error, without any storage lock.
pub type OfflineListener = Arc<dyn Fn(&DirectoryOffline) + Send + Sync>;

/// A log directory; see the module.
pub struct LogDirectory {
    path: PathBuf,
    id: Uuid,
    ignores_case: bool,
    cache: Arc<FileCache>,
    offline: OnceLock<DirectoryOffline>,
    /// The first failed read.
    failed_read: OnceLock<String>,
    failed_logs: AtomicU64,
    listener: Mutex<Option<OfflineListener>>,
    flushes: FlushMetrics,
    pub(super) slow_rounds: Mutex<SlowRounds>,
    pub(super) deletions: Deletions,
    pub(super) set_aside: SetAside,
    pub(super) room: Room,
    /// Log files found at start that this process has no permission to write.
    pub(super) unwritable: Mutex<Vec<PathBuf>>,
    checkpoints: Checkpoints,
    verdicts: Mutex<Option<Verdicts>>,
}

impl LogDirectory {
    /// The existing directory at `path`, with the `directory.id` from its `meta.properties`.
    pub fn new(path: PathBuf, id: Uuid, cache: Arc<FileCache>) -> Arc<Self> {
        let in_other_case = path.join(meta_properties::FILE_NAME.to_ascii_uppercase());
        Arc::new(Self {
            ignores_case: cache.disk().exists(&in_other_case),
            path,
            id,
            cache,
            offline: OnceLock::new(),
            failed_read: OnceLock::new(),
            failed_logs: AtomicU64::new(0),
            listener: Mutex::default(),
            flushes: FlushMetrics::default(),
            slow_rounds: Mutex::default(),
            deletions: Deletions::default(),
            set_aside: SetAside::default(),
            room: Room::default(),
            unwritable: Mutex::default(),
            checkpoints: Checkpoints::default(),
            verdicts: Mutex::default(),
        })
    }

    /// Updates the free disk space; see [`super::free_space`].
    pub(super) fn refresh_room(&self) {
        self.room.refresh(&**self.disk(), &self.path);
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    /// `directory.id` (KIP-858).
    pub fn id(&self) -> Uuid {
        self.id
    }

    /// Whether `Orders-0` and `orders-0` would be the same directory here.
    pub fn ignores_case(&self) -> bool {
        self.ignores_case
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        self.cache.disk()
    }

    pub(super) fn cache(&self) -> &FileCache {
        &self.cache
    }

    /// Makes the names of the logs' directories durable.
    pub(super) fn sync_names(&self) -> Result<(), FileError> {
        let synced = self.disk().sync_dir(&self.path);
        synced.map_err(FileError::io("sync", &self.path))
    }

    pub fn slow_rounds(&self) -> SlowRounds {
        *self.slow_rounds.lock()
    }

    /// Durations of the directory's flushes.
    pub fn flushes(&self) -> &FlushMetrics {
        &self.flushes
    }

    /// Why the directory is offline, if it is.
    pub fn offline(&self) -> Option<&DirectoryOffline> {
        self.offline.get()
    }

    /// The first failure of the directory. It may still be online after a failed read.
    pub fn failure(&self) -> Option<&str> {
        let offline = self.offline().map(|offline| &*offline.reason);
        offline.or(self.failed_read.get().map(String::as_str))
    }

    /// Whether producers are rejected because the disk is nearly full.
    pub fn is_full(&self) -> bool {
        self.room.is_low()
    }

    pub fn check_online(&self) -> Result<(), DirectoryOffline> {
        self.offline()
            .map_or(Ok(()), |offline| Err(offline.clone()))
    }

    /// Sets the listener that is called when the directory goes offline.
    pub fn set_offline_listener(&self, listener: OfflineListener) {
        *self.listener.lock() = Some(listener);
    }

    /// Reports the directory as failed because of a failed read, and keeps it online.
    pub(super) fn read_failed(&self, error: &FileError) {
        self.failed_read.get_or_init(|| {
            tracing::error!(path = %self.path.display(), %error, "cannot read from the disk of a log directory: records in unreadable blocks are not served, all others are");
            error.to_string()
        });
    }

    /// Classifies a write error: returns the path and reason if only this operation failed
    /// ([`is_refusal`]); otherwise takes the directory offline.
    pub(super) fn judge(&self, error: FileError) -> Result<(PathBuf, io::Error), DirectoryOffline> {
        match error {
            FileError::Io { source, path, .. } if self.refuses_only_this(&source) => {
                Ok((path, source))
            }
            error => Err(self.fail(&error)),
        }
    }

    fn refuses_only_this(&self, error: &io::Error) -> bool {
        match error.kind() {
            // The whole directory is missing, for example after an unmount.
            io::ErrorKind::NotFound => self.disk().exists(&self.path),
            // A single file or log may be mounted read-only.
            io::ErrorKind::ReadOnlyFilesystem => self.can_create(&self.path.join("writable.tmp")),
            _ => is_refusal(error),
        }
    }

    /// Tests for a free inode, a free file descriptor, and the permission in the directory of a log.
    /// Only one thread at a time may call it.
    pub fn can_create_files(&self, log_dir: &Path) -> bool {
        self.can_create(&log_dir.join("creatable.tmp"))
    }

    fn can_create(&self, probe: &Path) -> bool {
        let created = self.disk().open(probe, OpenMode::ReadWrite);
        created.is_ok() && self.disk().remove_file(probe).is_ok()
    }

    /// Changes whenever a single log fails or recovers, while the directory stays online.
    pub fn failed_logs(&self) -> u64 {
        self.failed_logs.load(Ordering::Acquire)
    }

    /// Changes [`Self::failed_logs`].
    pub fn note_log_health(&self) {
        self.failed_logs.fetch_add(1, Ordering::AcqRel);
    }

    /// Tells the next start not to trust the page cache. The file need not be durable: it matters
    /// only as long as that cache exists. A file system that cannot create it has to be mounted
    /// again, which empties the cache.
    pub(super) fn note_failed_write(&self) {
        let path = self.path.join(WRITE_FAILED);
        let _ = self.disk().open(&path, OpenMode::ReadWrite);
    }

    /// Takes the directory offline because of `error`. Returns the first reason if it was already
    /// offline.
    pub(super) fn fail(&self, error: &FileError) -> DirectoryOffline {
        let mut first = false;
        let offline = self.offline.get_or_init(|| {
            first = true;
            DirectoryOffline {
                path: self.path.clone(),
                reason: error.to_string().into(),
            }
        });
        if first {
            self.note_failed_write();
            tracing::error!(path = %self.path.display(), %error, "log directory is offline; its partitions are no longer served");
            let listener = self.listener.lock().clone();
            if let Some(listener) = listener {
                listener(offline);
            }
        }
        offline.clone()
    }
}

/// Whether a read error means that the disk or its file system is broken, and not that this process
/// lacks a resource.
pub(super) fn is_disk_failure(error: &io::Error) -> bool {
    use rustix::io::Errno;
    let broken = [
        Errno::IO,
        Errno::BADMSG,
        Errno::ROFS,
        Errno::NODEV,
        Errno::NXIO,
    ];
    error.kind() == io::ErrorKind::ReadOnlyFilesystem
        || Errno::from_io_error(error)
            .is_some_and(|errno| broken.contains(&errno) || system().is_corruption(errno))
}

/// Whether the disk failed to read a file. The data on disk has not changed, and other files may be
/// readable.
pub(super) fn is_failed_read(error: &FileError) -> bool {
    match error {
        FileError::Io {
            operation, source, ..
        } => {
            matches!(*operation, "read" | "map" | "open")
                && (is_disk_failure(source) || source.kind() == io::ErrorKind::UnexpectedEof)
        }
        FileError::Damaged { .. } | FileError::Unsupported { .. } => false,
    }
}

/// The directory of one log within its log directory. It is renamed once, when the log is deleted.
pub(super) struct LogHome {
    pub directory: Arc<LogDirectory>,
    dir: RwLock<PathBuf>,
}

impl LogHome {
    pub fn new(directory: Arc<LogDirectory>, mut dir: PathBuf) -> Arc<Self> {
        dir.shrink_to_fit();
        Arc::new(Self {
            directory,
            dir: RwLock::new(dir),
        })
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        self.directory.disk()
    }

    pub fn cache(&self) -> &FileCache {
        self.directory.cache()
    }

    pub fn dir(&self) -> PathBuf {
        self.dir.read().clone()
    }

    /// Runs `work` on the directory, which is not renamed meanwhile.
    pub fn with_dir<T>(&self, work: impl FnOnce(&Path) -> T) -> T {
        work(&self.dir.read())
    }

    /// Durably renames the directory.
    pub fn rename(&self, to: PathBuf) -> Result<(), FileError> {
        self.rename_unsynced(to)?;
        self.directory.sync_names()
    }

    /// Renames the directory. [`LogDirectory::sync_names`] makes that durable.
    pub fn rename_unsynced(&self, to: PathBuf) -> Result<(), FileError> {
        let mut dir = self.dir.write();
        self.disk()
            .rename(&dir, &to)
            .map_err(FileError::io("rename", &dir))?;
        *dir = to;
        Ok(())
    }

    pub fn file(&self, base_offset: Offset, kind: FileKind, state: FileState) -> PathBuf {
        self.dir.read().join(
            SegmentFile {
                base_offset,
                kind,
                state,
            }
            .name(),
        )
    }
}

/// Removing a log can take milliseconds, during which checkpoints and a shutdown wait.
const REMOVALS_PER_RUN: usize = 5000;

/// Renamed files and directories that are removed after `file.delete.delay.ms`.
#[derive(Default)]
pub(super) struct Deletions {
    queue: Mutex<Vec<Deletion>>,
    numbers: AtomicU64,
}

struct Deletion {
    due: TimestampMs,
    path: PathBuf,
    is_dir: bool,
    /// An earlier attempt failed and was logged.
    refused: bool,
}

impl Deletions {
    /// A number that no other deleted file has.
    pub fn next_number(&self) -> u64 {
        self.numbers.fetch_add(1, Ordering::Relaxed)
    }

    pub fn schedule_file(&self, path: PathBuf, due: TimestampMs) {
        self.queue.lock().push(Deletion {
            due,
            path,
            is_dir: false,
            refused: false,
        });
    }

    pub fn schedule_dir(&self, path: PathBuf, due: TimestampMs) {
        self.queue.lock().push(Deletion {
            due,
            path,
            is_dir: true,
            refused: false,
        });
    }

    /// Removes up to [`REMOVALS_PER_RUN`] of what is due, and returns how much. Files that are already
    /// gone count as removed. Removals that fail for lack of descriptors or permissions are retried later.
    pub fn run(&self, disk: &dyn Disk, now: TimestampMs) -> Result<usize, FileError> {
        let due: Vec<Deletion> = self
            .queue
            .lock()
            .extract_if(.., |deletion| deletion.due <= now)
            .take(REMOVALS_PER_RUN)
            .collect();
        let mut removed = 0;
        for mut deletion in due {
            let path = &deletion.path;
            match if deletion.is_dir {
                disk.remove_dir_all(path)
            } else {
                disk.remove_file(path)
            } {
                Ok(()) => removed += 1,
                Err(error) if error.kind() == io::ErrorKind::NotFound => removed += 1,
                Err(error) if is_refusal(&error) => {
                    if !deletion.refused {
                        let error = FileError::io("remove", path)(error);
                        tracing::warn!(%error, "cannot remove deleted files; retrying later");
                    }
                    deletion.refused = true;
                    self.queue.lock().push(deletion);
                }
                Err(error) => return Err(FileError::io("remove", path)(error)),
            }
        }
        Ok(removed)
    }
}
