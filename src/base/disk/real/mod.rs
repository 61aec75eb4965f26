//! The disk of the operating system.

#![allow(unsafe_code)]

mod read_ahead;
mod residency;

use std::fs::{self, File, OpenOptions};
use std::io::{self, IoSlice, Read as _, Write as _};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Weak};
use std::time::{Duration, UNIX_EPOCH};

use bytes::Bytes;

use self::read_ahead::ReadAhead;
use self::residency::has_pages;
pub use self::residency::reload_evicted;
use super::page_faults::Guarded;
use super::{BLOCK, DirEntry, Disk, DiskFile, DiskMap, LockAttempt, OpenMode, Space};
use crate::ids::TimestampMs;
use crate::system::{System, system, write_to_drive};

fn may_write(path: &Path) -> bool {
    rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_ok()
}

/// The real disk.
#[derive(Clone, Copy, Debug, Default)]
pub struct RealDisk;

impl Disk for RealDisk {
    fn open(&self, path: &Path, mode: OpenMode) -> io::Result<Arc<dyn DiskFile>> {
        Ok(Arc::new(RealFile::open(system(), path, mode)?))
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<DirEntry>> {
        let user = rustix::process::geteuid().as_raw();
        fs::read_dir(dir)?
            .map(|entry| {
                let entry = entry?;
                let name = entry.file_name().to_string_lossy().into_owned();
                if entry.file_type()?.is_dir() {
                    return Ok(DirEntry {
                        name,
                        len: 0,
                        is_dir: true,
                        modified: 0,
                        writable: may_write(&entry.path()),
                    });
                }
                let metadata = entry.metadata()?;
                let modified = metadata
                    .modified()?
                    .duration_since(UNIX_EPOCH)
                    .map_or(0, |since| since.as_millis() as i64);
                Ok(DirEntry {
                    name,
                    len: metadata.len(),
                    is_dir: false,
                    modified,
                    // For files of this user the mode is sufficient. There may be a hundred
                    // thousand files, so a further system call for each would be slow.
                    writable: metadata.uid() == user && metadata.mode() & 0o200 != 0
                        || may_write(&entry.path()),
                })
            })
            .collect()
    }

    fn read_uncached(&self, path: &Path, buf: &mut [u8], offset: u64) -> io::Result<()> {
        let direct = system().open_uncached(path);
        // Position, length and memory address must be multiples of the sector size.
        let unit = direct.as_ref().map_or(BLOCK, direct_unit);
        let skip = (offset % unit as u64) as usize;
        let len = (skip + buf.len()).next_multiple_of(unit);
        let mut memory = vec![0; len + unit];
        let start = memory.as_ptr().align_offset(unit);
        let blocks = &mut memory[start..start + len];
        match direct.and_then(|file| file.read_at(blocks, offset - skip as u64)) {
            Ok(read) if read >= skip + buf.len() => {
                buf.copy_from_slice(&blocks[skip..skip + buf.len()]);
                Ok(())
            }
            Err(error) if error.kind() != io::ErrorKind::InvalidInput => Err(error),
            // A short read, or a file system without direct reads.
            _ => File::open(path)?.read_exact_at(buf, offset),
        }
    }

    fn create_dir_all(&self, dir: &Path) -> io::Result<()> {
        fs::create_dir_all(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::hard_link(from, to)
    }

    fn remove_file(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn remove_dir_all(&self, path: &Path) -> io::Result<()> {
        fs::remove_dir_all(path)
    }

    fn exists(&self, path: &Path) -> bool {
        path.exists()
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        File::open(dir)?.sync_all()
    }

    fn sync_all(&self, path: &Path) -> io::Result<()> {
        let dir = File::open(path)?;
        system().sync_file_system(&dir)?;
        if !self.syncs_file_systems() {
            write_each_file(path)?;
            dir.sync_all()?;
        }
        Ok(())
    }

    fn syncs_file_systems(&self) -> bool {
        system().syncs_file_systems()
    }

    fn cache_identity(&self, file: &Path) -> Option<String> {
        system().cache_identity(file)
    }

    fn check_writes(&self, dir: &Path) -> io::Result<()> {
        let mut first = Ok(());
        for file in files(dir) {
            first = first.and(system().check_writes(&file));
        }
        first
    }

    fn forget_cache(&self, dir: &Path) {
        files(dir).for_each(|file| system().forget_cache(&file));
    }

    fn lock(&self, path: &Path, note: &str) -> io::Result<LockAttempt> {
        let mut file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)?;
        if !lock_whole_file(&file)? {
            let mut left = String::new();
            file.take(1024).read_to_string(&mut left)?;
            return Ok(LockAttempt::Taken {
                note: left.trim().to_owned(),
            });
        }
        file.set_len(0)?;
        file.write_all(note.as_bytes())?;
        Ok(LockAttempt::Held(Box::new(file)))
    }

    fn space(&self, path: &Path) -> io::Result<Space> {
        let stat = rustix::fs::statvfs(path)?;
        let reserved = stat.f_bfree.saturating_sub(stat.f_bavail);
        Ok(Space {
            total: stat.f_blocks.saturating_sub(reserved) * stat.f_frsize,
            free: stat.f_bavail * stat.f_frsize,
        })
    }
}

/// The files directly in a directory that this process can open.
fn files(dir: &Path) -> impl Iterator<Item = File> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries
        .filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_file()))
        .filter_map(|entry| File::open(entry.path()).ok())
}

/// The unit of reads and writes that bypass the page cache.
fn direct_unit(file: &File) -> usize {
    system()
        .direct_alignment(file)
        .map_or(BLOCK, |alignment| alignment.next_multiple_of(BLOCK))
}

/// Hands all files below a directory to the drive, one by one. This returns write errors that were not
/// reported before.
fn write_each_file(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        let kind = entry.file_type()?;
        let written = if kind.is_dir() {
            write_each_file(&entry.path())
        } else if kind.is_file() {
            File::open(entry.path()).and_then(|file| write_to_drive(&file))
        } else {
            Ok(())
        };
        match written {
            // The file was deleted meanwhile.
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            // A volume has directories that belong to the system, such as `lost+found`.
            Err(error)
                if error.kind() == io::ErrorKind::PermissionDenied && !may_write(&entry.path()) => {
            }
            written => written?,
        }
    }
    write_to_drive(&File::open(dir)?)
}

/// Uses an open file description lock (`F_OFD_SETLK`). It excludes a second klamm, also in this
/// process, and Kafka, whose JVM locks with `F_SETLK`. `flock` would not detect both on every file
/// system.
fn lock_whole_file(file: &File) -> io::Result<bool> {
    // SAFETY: `flock` is plain data, and all zeros is a valid value of it.
    let mut range: libc::flock = unsafe { std::mem::zeroed() };
    range.l_type = libc::F_WRLCK as libc::c_short;
    range.l_whence = libc::SEEK_SET as libc::c_short;
    // SAFETY: plain system call on an open descriptor; `range` outlives it.
    let rc = unsafe { libc::fcntl(file.as_raw_fd(), libc::F_OFD_SETLK, &range) };
    if rc == 0 {
        return Ok(true);
    }
    match io::Error::last_os_error() {
        e if matches!(e.raw_os_error(), Some(libc::EAGAIN) | Some(libc::EACCES)) => Ok(false),
        e => Err(e),
    }
}

struct RealFile {
    file: Arc<File>,
    /// It was opened as [`OpenMode::Durable`], on a system that has no flag for that.
    syncs_each_write: bool,
}

impl RealFile {
    fn open(system: &dyn System, path: &Path, mode: OpenMode) -> io::Result<Self> {
        let mut options = OpenOptions::new();
        options.read(true);
        if mode != OpenMode::Read {
            options.write(true).create(true);
        }
        let is_durable = mode == OpenMode::Durable;
        let durable = if is_durable {
            system.open_durable(&options, path)?
        } else {
            None
        };
        Ok(Self {
            syncs_each_write: is_durable && durable.is_none(),
            file: Arc::new(durable.map_or_else(|| options.open(path), Ok)?),
        })
    }

    fn write_parts(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        let total: usize = parts.iter().map(|p| p.len()).sum();
        let written = rustix::io::retry_on_intr(|| rustix::io::pwritev(&self.file, parts, offset))?;
        if written == total {
            return Ok(());
        }
        // A short write means a nearly full disk or a signal. Continues with the remaining parts,
        // so that the system returns the error.
        let mut skip = written;
        let mut at = offset + written as u64;
        for part in parts {
            if skip >= part.len() {
                skip -= part.len();
                continue;
            }
            self.file.write_all_at(&part[skip..], at)?;
            at += (part.len() - skip) as u64;
            skip = 0;
        }
        Ok(())
    }
}

impl DiskFile for RealFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn write_unit(&self) -> usize {
        direct_unit(&self.file)
    }

    fn write_all_at(&self, parts: &[IoSlice<'_>], offset: u64) -> io::Result<()> {
        self.write_parts(parts, offset)?;
        if self.syncs_each_write {
            self.sync_data()?;
        }
        Ok(())
    }

    fn read_exact_at(&self, buf: &mut [u8], offset: u64) -> io::Result<()> {
        self.file.read_exact_at(buf, offset)
    }

    fn read_at(&self, buf: &mut [u8], offset: u64) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.file.read_at(&mut buf[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.file.sync_data()
    }

    fn check_file_system(&self) -> io::Result<()> {
        system().sync_file_system(&self.file)
    }

    fn start_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        system().start_writeback(&self.file, offset, len)
    }

    fn finish_writeback(&self, offset: u64, len: u64) -> io::Result<()> {
        system().finish_writeback(&self.file, offset, len)
    }

    fn reserve(&self, offset: u64, len: u64) -> io::Result<()> {
        system().reserve(&self.file, offset, len)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.file.set_len(len)
    }

    fn set_modified(&self, time: TimestampMs) -> io::Result<()> {
        let since_epoch = Duration::from_millis(time.max(0) as u64);
        self.file.set_modified(UNIX_EPOCH + since_epoch)
    }

    fn map(&self, len: u64) -> io::Result<Arc<dyn DiskMap>> {
        let space = AddressSpace::take(len)?;
        // SAFETY: only klamm writes these files; published bytes never change and are never cut
        // while a map is held (module invariants), so the mapped memory behaves as immutable. A page
        // that cannot be read, or was cut from outside, is replaced (`page_faults`).
        let map = unsafe {
            memmap2::MmapOptions::new()
                .len(len as usize)
                .map(&*self.file)?
        };
        // The first access must not read ahead in large folios, which takes 6 to 24 ms per file on
        // recent kernels.
        map.advise(memmap2::Advice::Random)?;
        let mapped = Arc::new(Mapped {
            guarded: Guarded::new(map.as_ptr(), map.len()),
            map,
            _space: space,
            alive: Arc::new(()),
        });
        Ok(Arc::new(RealMap {
            file: self.file.clone(),
            whole: Bytes::from_owner(Holder(mapped.clone())),
            mapped,
            read_ahead: ReadAhead::default(),
        }))
    }
}

struct RealMap {
    file: Arc<File>,
    whole: Bytes,
    mapped: Arc<Mapped>,
    read_ahead: ReadAhead,
}

/// State that a map shares with its slices. The fields are dropped in this order.
struct Mapped {
    guarded: Guarded,
    map: memmap2::Mmap,
    _space: AddressSpace,
    alive: Arc<()>,
}

/// The address space for all maps: half of the process' address space, so that memory can still be
/// allocated. With 47-bit addresses this is plenty, but not with the 39 bits of some ARM systems or
/// with `ulimit -v`.
struct AddressSpace(u64);

static MAPPED: AtomicU64 = AtomicU64::new(0);

impl AddressSpace {
    fn take(len: u64) -> io::Result<Self> {
        static MAX: LazyLock<u64> = LazyLock::new(|| {
            let addresses = system().address_space();
            let limit = rustix::process::getrlimit(rustix::process::Resource::As).current;
            limit.map_or(addresses, |limit| limit.min(addresses)) / 2
        });
        let taken = Self(len);
        if MAPPED.fetch_add(len, Ordering::Relaxed) + len > *MAX {
            return Err(io::ErrorKind::OutOfMemory.into());
        }
        Ok(taken)
    }
}

impl Drop for AddressSpace {
    fn drop(&mut self) {
        MAPPED.fetch_sub(self.0, Ordering::Relaxed);
    }
}

struct Holder(Arc<Mapped>);

impl AsRef<[u8]> for Holder {
    fn as_ref(&self) -> &[u8] {
        &self.0.map
    }
}

impl RealMap {
    /// Whether the read at `start` is sequential: it is at the beginning of the file, or the
    /// previous page is in the page cache.
    fn is_sequential(&self, start: u64) -> bool {
        start == 0 || has_pages(&self.whole[start as usize - 1..start as usize])
    }
}

impl DiskMap for RealMap {
    fn slice(&self, start: u64, end: u64) -> Bytes {
        self.whole.slice(start as usize..end as usize)
    }

    fn check(&self) -> io::Result<()> {
        if self.mapped.guarded.has_failed() {
            return Err(io::Error::from(rustix::io::Errno::IO));
        }
        Ok(())
    }

    fn is_resident(&self, start: u64, end: u64) -> bool {
        // The second way is slower, but the first also counts pages that are still being read.
        (!self.read_ahead.has_begun() && system().has_cached(&self.file, start..end))
            || has_pages(&self.whole[start as usize..end as usize])
    }

    fn load(&self, start: u64, end: u64) -> io::Result<()> {
        if !self.is_resident(start, end) {
            self.read_ahead
                .request(&self.file, start..end, self.is_sequential(start));
        }
        // A plain read would keep appends to this file waiting on XFS. It is needed on some systems, and
        // to learn the cause of an error. That of the last byte finds a file that is too short.
        let is_loaded = start < end
            && system().populate(&self.mapped.map, start as usize..end as usize)
            && self.check().is_ok();
        let start = if is_loaded { end - 1 } else { start };
        let mut unused = [0; 64 << 10];
        for at in (start..end).step_by(unused.len()) {
            let part = (end - at).min(unused.len() as u64) as usize;
            self.file
                .read_exact_at(&mut unused[..part], at)
                .map_err(|error| match error.kind() {
                    io::ErrorKind::UnexpectedEof => io::Error::new(
                        error.kind(),
                        "the file is shorter than what was written to it",
                    ),
                    _ => error,
                })?;
        }
        Ok(())
    }

    fn watch(&self) -> Weak<()> {
        Arc::downgrade(&self.mapped.alive)
    }
}

#[cfg(test)]
mod tests;
