//! Finds out whether bytes are in the page cache.

use std::io::IoSlice;
use std::mem::MaybeUninit;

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
    let before = mapped.as_ptr() as usize % crate::system::page_size();
    let start = mapped.as_ptr().wrapping_sub(before);
    // SAFETY: this advice changes no memory.
    unsafe { libc::madvise(start as *mut _, before + mapped.len(), libc::MADV_WILLNEED) };
}

/// Whether all pages of a mapped range are in the page cache, by `mincore(2)`: up to 20 µs per MiB.
pub(super) fn has_pages(mapped: &[u8]) -> bool {
    let page = crate::system::page_size();
    let mut present = [MaybeUninit::<u8>::uninit(); 1024];
    let mut at = mapped.as_ptr() as usize / page * page;
    let end = mapped.as_ptr() as usize + mapped.len();
    while at < end {
        let len = (end - at).min(present.len() * page);
        // SAFETY: the range is part of a map that `mapped` keeps alive, and there is a byte for each of
        // its pages.
        let rc = unsafe { libc::mincore(at as *mut _, len, present.as_mut_ptr().cast()) };
        if rc != 0 {
            return false;
        }
        // SAFETY: the kernel has written a byte for each page.
        let pages = unsafe { present[..len.div_ceil(page)].assume_init_ref() };
        if pages.iter().any(|page| page & 1 == 0) {
            return false;
        }
        at += len;
    }
    true
}
