//! Finds out whether bytes are in the page cache.

use std::fs::File;
use std::io::IoSlice;
use std::os::fd::AsRawFd;

use super::read_ahead::SMALLEST_STEP;
use crate::disk::page_faults::touch;
use crate::tasks::step_aside;

/// A socket rarely takes more with one write.
const RELOADED_AT_ONCE: usize = 4 << 20;

/// Loads the beginning of a response again if the kernel has evicted it while it waited for its socket. The write
/// would read it page by page, on a worker.
pub fn reload_evicted(parts: &[IoSlice<'_>]) {
    let mut left = RELOADED_AT_ONCE;
    for part in parts {
        let part = &part[..part.len().min(left)];
        left -= part.len();
        if !part.is_empty() && !has_pages(part) {
            step_aside(|| {
                part.chunks(SMALLEST_STEP as usize).for_each(request);
                touch(part);
            });
        }
    }
}

fn request(mapped: &[u8]) {
    let before = mapped.as_ptr() as usize % rustix::param::page_size();
    let start = mapped.as_ptr().wrapping_sub(before);
    // SAFETY: this advice changes no memory.
    unsafe { libc::madvise(start as *mut _, before + mapped.len(), libc::MADV_WILLNEED) };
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
pub(super) fn has_cached(file: &File, offset: u64, len: u64) -> bool {
    const SYS_CACHESTAT: i64 = 451;
    let page = rustix::param::page_size() as u64;
    let range = CachestatRange { off: offset, len };
    let mut stat = Cachestat::default();
    // SAFETY: both structures have the kernel's layout and outlive the call.
    let rc = unsafe { libc::syscall(SYS_CACHESTAT, file.as_raw_fd(), &range, &mut stat, 0u32) };
    rc == 0 && stat.cache >= (offset + len).div_ceil(page) - offset / page
}

/// Whether all pages of a mapped range are in the page cache, by `mincore(2)`: up to 20 µs per MiB.
pub(super) fn has_pages(mapped: &[u8]) -> bool {
    let page = rustix::param::page_size();
    let mut present = [0; 1024];
    let mut at = mapped.as_ptr() as usize / page * page;
    let end = mapped.as_ptr() as usize + mapped.len();
    while at < end {
        let len = (end - at).min(present.len() * page);
        // SAFETY: the range is part of a map that `mapped` keeps alive, and there is a byte for each of
        // its pages.
        let rc = unsafe { libc::mincore(at as *mut _, len, present.as_mut_ptr()) };
        let pages = &present[..len.div_ceil(page)];
        if rc != 0 || pages.iter().any(|page| page & 1 == 0) {
            return false;
        }
        at += len;
    }
    true
}
