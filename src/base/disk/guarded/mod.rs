//! The disk of a node's logs. It keeps the workers from waiting for it (decision 59).
//!
//! | Call | On a worker |
//! |---|---|
//! | usually needs only the page cache, as a write does | direct while its directory is fast; otherwise steps aside |
//! | may need the disk, as a small read does | steps aside |
//! | always needs it: a sync, or a read of cold records | a mistake, which fails debug builds. Others step aside |

#[cfg(test)]
mod tests;
mod watchdog;

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use self::watchdog::Watchdog;
use super::{DirEntry, Disk, DiskFile, DiskMap, LockAttempt, OpenMode, Space};
use crate::ids::TimestampMs;
use crate::tasks::{step_aside, workers};

pub struct GuardedDisk {
    inner: Arc<dyn Disk>,
    directories: Vec<PathBuf>,
    watchdog: Arc<Watchdog>,
}

impl GuardedDisk {
    /// Guards the workers of the current runtime. Each of the directories is fast or slow by itself.
    pub fn new(inner: Arc<dyn Disk>, directories: &[PathBuf]) -> io::Result<Self> {
        Ok(Self {
            inner,
            directories: directories.to_vec(),
            watchdog: Watchdog::start(directories.len().max(1))?,
        })
    }

    fn directory_of(&self, path: &Path) -> usize {
        self.directories
            .iter()
            .position(|it| path.starts_with(it))
            .unwrap_or(0)
    }

    fn short<T>(&self, path: &Path, call: impl FnOnce() -> T) -> T {
        self.watchdog.call(self.directory_of(path), call)
    }
}

fn long_wait<T>(call: impl FnOnce() -> T) -> T {
    debug_assert!(
        workers::may_wait(),
        "a sync or a cold read on a worker, or under the lock of a partition"
    );
    step_aside(call)
}

impl Disk for GuardedDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        let directory = self.directory_of(path);
        Ok(Arc::new(GuardedFile {
            inner: self
                .watchdog
                .call(directory, || self.inner.open(path, mode))?,
            directory,
            watchdog: self.watchdog.clone(),
        }))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        step_aside(|| self.inner.list(dir))
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        step_aside(|| self.inner.create_dir_all(dir))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        step_aside(|| self.inner.rename(from, to))
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        step_aside(|| self.inner.link(from, to))
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        step_aside(|| self.inner.remove_file(path))
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        step_aside(|| self.inner.remove_dir_all(path))
    }

    fn exists(&self, path: &Path) -> bool {
        self.short(path, || self.inner.exists(path))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        self.short(path, || self.inner.space(path))
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        long_wait(|| self.inner.sync_dir(dir))
    }

    fn syncs_file_systems(&self) -> bool {
        self.inner.syncs_file_systems()
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        long_wait(|| self.inner.sync_all(path))
    }

    fn check_writes(&self, dir: &Path) -> io::Result<()> {
        long_wait(|| self.inner.check_writes(dir))
    }

    fn read_uncached(&self, path: &Path, buf: &mut [u8], offset: u64) -> io::Result<()> {
        long_wait(|| self.inner.read_uncached(path, buf, offset))
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<LockAttempt> {
        step_aside(|| self.inner.lock(path, note))
    }

    fn cache_identity(&self, file: &Path) -> Option<String> {
        step_aside(|| self.inner.cache_identity(file))
    }

    fn forget_cache(&self, dir: &Path) {
        step_aside(|| self.inner.forget_cache(dir))
    }
}

struct GuardedFile {
    inner: Arc<dyn DiskFile>,
    directory: usize,
    watchdog: Arc<Watchdog>,
}

impl GuardedFile {
    fn short<T>(&self, call: impl FnOnce() -> T) -> T {
        self.watchdog.call(self.directory, call)
    }
}

impl DiskFile for GuardedFile {
    fn len(&self) -> io::Result<u64> {
        self.short(|| self.inner.len())
    }

    fn write_unit(&self) -> usize {
        self.inner.write_unit()
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.short(|| self.inner.write_all_at(parts, offset))
    }

    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        self.short(|| self.inner.reserve(offset, len))
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.short(|| self.inner.set_len(len))
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        self.short(|| self.inner.set_modified(time))
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        step_aside(|| self.inner.read_exact_at(buf, offset))
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        step_aside(|| self.inner.read_at(buf, offset))
    }

    fn sync_data(&self) -> io::Result<()> {
        long_wait(|| self.inner.sync_data())
    }

    fn check_file_system(&self) -> io::Result<()> {
        long_wait(|| self.inner.check_file_system())
    }

    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        long_wait(|| self.inner.start_writeback(offset, len))
    }

    fn finish_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        long_wait(|| self.inner.finish_writeback(offset, len))
    }

    fn map(&self, len: u64) -> io::Result<Arc<dyn DiskMap>> {
        let inner = self.short(|| self.inner.map(len))?;
        Ok(Arc::new(GuardedMap { inner }))
    }
}

struct GuardedMap {
    inner: Arc<dyn DiskMap>,
}

impl DiskMap for GuardedMap {
    fn slice(&self, start: u64, end: u64) -> Bytes {
        self.inner.slice(start, end)
    }

    fn check(&self) -> io::Result<()> {
        self.inner.check()
    }

    fn is_resident(&self, start: u64, end: u64) -> bool {
        self.inner.is_resident(start, end)
    }

    fn load(&self, start: u64, end: u64) -> io::Result<()> {
        long_wait(|| self.inner.load(start, end))
    }

    fn watch(&self) -> Weak<()> {
        self.inner.watch()
    }
}
