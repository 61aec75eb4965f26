//! Calls for files that only Linux has.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

/// Opens a file whose writes bypass the page cache: then they do not wait for the write-back of
/// other files. Some file systems do not support this.
pub(super) fn open_durable(mut options: OpenOptions, path: &Path) -> io::Result<File> {
    match options
        .custom_flags(libc::O_DSYNC | libc::O_DIRECT)
        .open(path)
    {
        Err(error) if error.kind() == io::ErrorKind::InvalidInput => {
            options.custom_flags(libc::O_DSYNC).open(path)
        }
        opened => opened,
    }
}

pub(super) fn sync_range(
    file: &File,
    offset: u64,
    len: u64,
    flags: libc::c_uint,
) -> io::Result<()> {
    // SAFETY: plain system call on an open descriptor, no memory is passed.
    let rc = unsafe { libc::sync_file_range(file.as_raw_fd(), offset as i64, len as i64, flags) };
    if rc == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// A sandbox may lack a system call.
pub(super) fn is_missing_call(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::ENOSYS | libc::EPERM))
}

#[repr(C)]
struct CachestatRange {
    off: u64,
    len: u64,
}

#[repr(C)]
#[derive(Default)]
struct Cachestat {
    cache: u64,
    dirty: u64,
    writeback: u64,
    evicted: u64,
    recently_evicted: u64,
}

/// Whether a whole range is in the page cache, by `cachestat(2)`: 1 µs per MiB, needs Linux 6.5.
/// It finds nothing on overlayfs, whose files have no pages of their own.
pub(super) fn has_cached(file: &File, offset: u64, len: u64) -> bool {
    const SYS_CACHESTAT: i64 = 451;
    let page = crate::system::page_size() as u64;
    let range = CachestatRange { off: offset, len };
    let mut stat = Cachestat::default();
    // SAFETY: both structures have the kernel's layout and outlive the call.
    let rc = unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &range, &mut stat, 0u32) };
    rc == 0 && stat.cache >= (offset + len).div_ceil(page) - offset / page
}
