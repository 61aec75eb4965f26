//! The disk interface of klamm. The trait is small, so that a simulation can crash, tear and reject
//! every write.
//!
//! Invariants of every implementation:
//! - a write is visible to all later reads immediately. It is durable only after `sync_data`
//!   (contents and size) and, for names, after `sync_dir`;
//! - bytes returned by [`DiskMap::slice`] never change. The caller reads only what it has
//!   published, never rewrites it, and never truncates a file below a slice that is still in use
//!   ([`DiskMap::watch`] reports that);
//! - after an error of a write or a sync, the contents on the disk are unknown.

mod guarded;
mod page_faults;
mod real;
pub mod simulated;

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use super::ids::TimestampMs;

pub use guarded::GuardedDisk;
pub use page_faults::{is_lost, touch};
pub use real::{RealDisk, reload_evicted};

/// One entry of a directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirEntry {
    pub name: String,
    /// Size in bytes; 0 for directories.
    pub len: u64,
    pub is_dir: bool,
    /// Time of the last content change according to the file system.
    pub modified: TimestampMs,
    /// Whether this process may write to it.
    pub writable: bool,
}

/// How to open a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OpenMode {
    /// The file must exist; only reads.
    Read,
    /// Created if it does not exist; for reading and writing.
    ReadWrite,
    /// As `ReadWrite`, but every write is durable when it returns. Positions, lengths and memory
    /// addresses of writes must be multiples of [`DiskFile::write_unit`], and each write must have
    /// one part.
    Durable,
}

/// The smallest unit of writes to files opened as [`OpenMode::Durable`].
pub const BLOCK: usize = 4096;

/// The result of an attempt to lock a file.
pub enum LockAttempt {
    /// Held until the guard is dropped or the process ends.
    Held(Box<dyn Send + Sync>),
    /// Another process or handle has the lock; `note` is the text that it wrote to the file, if
    /// any.
    Taken { note: String },
}

/// Size and free space of a file system in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    /// Without the blocks that the file system reserves, so that percentages are those of `df`.
    pub total: u64,
    /// Bytes that this process can still write.
    pub free: u64,
}

pub trait Disk: Send + Sync + 'static {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>>;
    /// All entries of a directory, in no particular order.
    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>>;
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;
    /// Replaces `to` if it exists.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;
    fn remove_file(&self, path: &Path) -> io::Result<()>;
    fn remove_dir_all(&self, path: &Path) -> io::Result<()>;
    fn exists(&self, path: &Path) -> bool;
    /// Makes creations, renames and removals in `dir` durable.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;
    /// Makes everything written so far below the directory `path` durable, including names.
    fn sync_all(&self, path: &Path) -> io::Result<()>;
    /// Size and free space of the file system of `path`.
    fn space(&self, path: &Path) -> io::Result<Space>;
    /// Takes the exclusive lock on a file without waiting. Creates the file and writes `note` to
    /// it, for error messages of the next process that tries.
    fn lock(&self, path: &Path, note: &str) -> io::Result<LockAttempt>;

    /// Whether [`Self::sync_all`] is one call for the whole file system, and [`DiskFile::check_file_system`]
    /// finds its failed writes.
    fn syncs_file_systems(&self) -> bool {
        false
    }

    /// Identifies a file together with the mount that caches its file system. If two processes of
    /// one boot get the same text, the second one sees all that the first one wrote there, and the
    /// file is not a copy. `None` if that cannot be told. The default suits a disk that only a new
    /// boot can change.
    fn cache_identity(&self, _file: &Path) -> Option<String> {
        Some(String::new())
    }

    /// Fails if the system could not write one of the files directly in `dir`, and no sync of that
    /// file has reported it. Call it after [`Self::sync_all`], which misses a failure that another
    /// program has seen.
    fn check_writes(&self, dir: &Path) -> io::Result<()> {
        let mut first = Ok(());
        for entry in self.list(dir).unwrap_or_default() {
            if !entry.is_dir
                && let Ok(file) = self.open(&dir.join(entry.name), OpenMode::Read)
            {
                first = first.and(file.sync_data());
            }
        }
        first
    }

    /// Drops the cached contents of the files directly in `dir`, so that reads return what is on
    /// the disk. The files must be synced and not mapped.
    fn forget_cache(&self, _dir: &Path) {}

    /// Gives a file a second name. Not every disk can.
    fn link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Creates a directory and its missing parents, so that their names survive a power failure.
    fn create_durable_dir(&self, path: &Path) -> io::Result<()> {
        let missing = path
            .ancestors()
            .take_while(|dir| !dir.as_os_str().is_empty() && !self.exists(dir));
        let parents: Vec<PathBuf> = missing.map(parent_of).collect();
        self.create_dir_all(path)?;
        for parent in parents {
            match self.sync_dir(&parent) {
                // A directory may be writable without being readable, which a sync requires.
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
                synced => synced?,
            }
        }
        Ok(())
    }

    /// Fills `buf` from the disk itself, and leaves the page cache as it is. An ordinary read where
    /// that is not possible.
    fn read_uncached(&self, path: &Path, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.open(path, OpenMode::Read)?.read_exact_at(buf, offset)
    }

    /// Reads a small file completely.
    fn read(&self, path: &Path) -> io::Result<Vec<u8>> {
        let file = self.open(path, OpenMode::Read)?;
        let mut contents = vec![0; file.len()? as usize];
        file.read_exact_at(&mut contents, 0)?;
        Ok(contents)
    }

    /// Replaces a small file atomically, so that a crash leaves either the old or the new contents:
    /// writes a temporary file, syncs it, renames it, and syncs the directory.
    fn replace(&self, path: &Path, contents: &[u8]) -> io::Result<()> {
        let mut aside = path.as_os_str().to_owned();
        aside.push(".tmp");
        let aside = PathBuf::from(aside);
        if self.exists(&aside) {
            self.remove_file(&aside)?;
        }
        let file = self.open(&aside, OpenMode::ReadWrite)?;
        file.write_all_at(&[IoSlice::new(contents)], 0)?;
        file.sync_data()?;
        drop(file);
        self.rename(&aside, path)?;
        self.sync_dir(path.parent().unwrap_or(Path::new(".")))
    }
}

/// The directory that contains `path`.
fn parent_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}

pub trait DiskFile: Send + Sync {
    fn len(&self) -> io::Result<u64>;

    fn is_empty(&self) -> io::Result<bool> {
        Ok(self.len()? == 0)
    }

    /// The unit of writes if the file was opened as [`OpenMode::Durable`]: a multiple of [`BLOCK`].
    fn write_unit(&self) -> usize {
        BLOCK
    }

    /// Writes all `parts` one after the other from `offset` on, with a single system call if
    /// possible.
    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()>;
    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()>;
    /// Reads up to `buf.len()` bytes; fewer only at the end of the file.
    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize>;
    fn sync_data(&self) -> io::Result<()>;
    /// Fails if the system could not write any file of this file system since this one was opened,
    /// even if another program has seen the failure. Syncs the file system. Both need
    /// [`Disk::syncs_file_systems`].
    fn check_file_system(&self) -> io::Result<()> {
        Ok(())
    }

    /// Starts writing a range to the disk without waiting. A hint only.
    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Waits until a started range is written, which does not make it durable. A later sync through this handle
    /// does not report the same failure again.
    fn finish_writeback(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Reserves space up to `offset + len` without changing the file's size.
    fn reserve(&self, offset: u64, len: u64) -> io::Result<()>;
    /// Truncates or extends the file. Also frees space that was reserved after its end.
    fn set_len(&self, len: u64) -> io::Result<()>;
    /// Sets the time of the last write, which [`Disk::list`] returns.
    fn set_modified(&self, time: TimestampMs) -> io::Result<()>;
    /// A read-only map of the first `len` bytes, which may extend beyond the end of the file.
    fn map(&self, len: u64) -> io::Result<Arc<dyn DiskMap>>;
}

/// A mapped file. It is unmapped when the last handle and the last slice are dropped.
///
/// An unreadable page does not end the process: readers see zeros, and the map is marked as failed
/// from then on. `read` checks this.
pub trait DiskMap: Send + Sync {
    /// Bytes `start..end` of the file, for sending to a socket. The caller guarantees that they are
    /// written and will not change.
    fn slice(&self, start: u64, end: u64) -> Bytes;
    /// Fails if a page of the map was unreadable. Bytes that were read before this call may be
    /// zeros then.
    fn check(&self) -> io::Result<()>;
    /// Whether a whole range is in the page cache and was read without an error. Does not wait for
    /// the disk. Returns false if the system cannot tell.
    fn is_resident(&self, start: u64, end: u64) -> bool;
    /// Reads a range into the page cache, and starts to read what a sequential reader needs next.
    /// Blocks on the disk.
    fn load(&self, start: u64, end: u64) -> io::Result<()>;
    /// A weak reference that ends when the memory is unmapped, because neither the map nor a slice
    /// is in use.
    fn watch(&self) -> Weak<()>;
}

impl dyn DiskMap + '_ {
    /// Returns the result of `look` for the bytes `start..end`, or an error if a page of them was
    /// unreadable. `look` may have seen zeros then.
    pub fn read<T>(&self, start: u64, end: u64, look: impl FnOnce(&[u8]) -> T) -> io::Result<T> {
        let seen = look(&self.slice(start, end));
        self.check()?;
        Ok(seen)
    }
}
