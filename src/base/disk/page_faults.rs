//! Keeps the process alive when a page of a mapped file cannot be read.
//!
//! The kernel sends SIGBUS to a thread that accesses such a page. Causes are a failed disk, a file
//! that was truncated by another process, or broken memory. The handler maps an empty page at this
//! address and marks the map as failed, and the thread continues. Every SIGBUS outside of klamm's
//! maps keeps its previous action.
//!
//! Invariants: readers check the mark after reading and before using the data
//! ([`super::DiskMap::check`]). A failed map is never used again, because its empty pages remain.
//! If the kernel itself accesses such a page (`writev` from a map), there is no signal; the call
//! fails with EFAULT.
//!
//! The handler runs in a signal, so it takes no lock and allocates no memory. It finds the map in a
//! list that only grows, whose entries are read and written as single words.

#![allow(unsafe_code)]

use std::ffi::{c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr;
use std::sync::atomic::{AtomicBool, AtomicPtr, AtomicU64, AtomicUsize, Ordering, fence};
use std::sync::{Once, OnceLock};

use parking_lot::Mutex;

/// The unit of [`Entry::range`], whatever the system's page size is.
const UNIT_BITS: u32 = 12;
/// Bits of [`Entry::range`] for the length; the rest hold the start, which is below 2⁴⁸ because klamm
/// never asks for addresses above.
const LEN_BITS: u32 = 28;
const ENTRIES_PER_BLOCK: usize = 512;

/// Number of failed maps that still exist. While it is 0, readers do not have to check their own
/// map.
static FAILED: AtomicUsize = AtomicUsize::new(0);
static BLOCKS: AtomicPtr<Block> = AtomicPtr::new(ptr::null_mut());
static FREE: Mutex<Vec<&'static Entry>> = Mutex::new(Vec::new());
static FORMER_ACTION: OnceLock<libc::sigaction> = OnceLock::new();
static PAGE_SIZE: AtomicUsize = AtomicUsize::new(4096);

/// A map, or a free entry.
struct Entry {
    /// Start and length in units. They share one word, so that the handler never sees a partial
    /// change. 0 if the entry is free.
    range: AtomicU64,
    failed: AtomicBool,
}

struct Block {
    entries: [Entry; ENTRIES_PER_BLOCK],
    next: *mut Block,
}

impl Entry {
    /// Start and end of the map.
    fn bounds(&self) -> (usize, usize) {
        let range = self.range.load(Ordering::Acquire);
        let start = (range >> LEN_BITS) << UNIT_BITS;
        let len = (range & ((1 << LEN_BITS) - 1)) << UNIT_BITS;
        (start as usize, (start + len) as usize)
    }

    fn fail(&self) {
        if !self.failed.swap(true, Ordering::AcqRel) {
            FAILED.fetch_add(1, Ordering::AcqRel);
        }
    }
}

/// Registers a map for the handler until it is dropped. Drop it before the memory is unmapped.
pub(super) struct Guarded(&'static Entry);

impl Guarded {
    /// Registers a new map. Its start is page-aligned.
    pub(super) fn new(start: *const u8, len: usize) -> Self {
        install_handler();
        let entry = take_entry();
        entry.failed.store(false, Ordering::Release);
        let (start, len) = (
            start as u64 >> UNIT_BITS,
            (len as u64).div_ceil(1 << UNIT_BITS),
        );
        assert!(
            start < 1 << (64 - LEN_BITS) && len < 1 << LEN_BITS,
            "a map outside of the address space that the system gives"
        );
        entry
            .range
            .store(start << LEN_BITS | len, Ordering::Release);
        Self(entry)
    }

    /// Whether a page of the map was unreadable.
    pub(super) fn has_failed(&self) -> bool {
        after_reading();
        self.0.failed.load(Ordering::Acquire)
    }
}

impl Drop for Guarded {
    fn drop(&mut self) {
        self.0.range.store(0, Ordering::Release);
        if self.has_failed() {
            FAILED.fetch_sub(1, Ordering::AcqRel);
        }
        FREE.lock().push(self.0);
    }
}

/// Keeps the check of a mark after the reads that it vouches for. ARM could reorder them.
fn after_reading() {
    fence(Ordering::Acquire);
}

fn take_entry() -> &'static Entry {
    let mut free = FREE.lock();
    if let Some(entry) = free.pop() {
        return entry;
    }
    let new: &'static Block = Box::leak(Box::new(Block {
        entries: [const {
            Entry {
                range: AtomicU64::new(0),
                failed: AtomicBool::new(false),
            }
        }; ENTRIES_PER_BLOCK],
        next: BLOCKS.load(Ordering::Relaxed),
    }));
    BLOCKS.store(ptr::from_ref(new).cast_mut(), Ordering::Release);
    let (first, others) = new.entries.split_first().expect("a block has entries");
    free.extend(others);
    first
}

/// The registered map that contains an address. Safe to call in a signal handler.
fn entry_of(address: usize) -> Option<&'static Entry> {
    let mut next = BLOCKS.load(Ordering::Acquire);
    // SAFETY: blocks are leaked and never changed but through their atomics.
    while let Some(block) = unsafe { next.as_ref() } {
        let holds = |entry: &&Entry| {
            let (start, end) = entry.bounds();
            (start..end).contains(&address)
        };
        if let Some(found) = block.entries.iter().find(holds) {
            return Some(found);
        }
        next = block.next;
    }
    None
}

/// Whether `bytes` belong to a failed map, so that they may be zeros instead of the file's
/// contents. Costs one load while no map has failed.
pub fn is_lost(bytes: &[u8]) -> bool {
    after_reading();
    FAILED.load(Ordering::Acquire) > 0
        && entry_of(bytes.as_ptr() as usize)
            .is_some_and(|entry| entry.failed.load(Ordering::Acquire))
}

/// Reads one byte of every page of `bytes`, so that an unreadable page fails now and not later in
/// the kernel.
pub fn touch(bytes: &[u8]) {
    let page = PAGE_SIZE.load(Ordering::Relaxed);
    let to_next_page = page - bytes.as_ptr() as usize % page;
    let starts = std::iter::once(0).chain((to_next_page..bytes.len()).step_by(page));
    for at in starts {
        if let Some(byte) = bytes.get(at) {
            // SAFETY: a reference is valid for reads; volatile, because nothing uses the value.
            unsafe { ptr::read_volatile(byte) };
        }
    }
}

fn install_handler() {
    static INSTALLED: Once = Once::new();
    INSTALLED.call_once(|| {
        PAGE_SIZE.store(rustix::param::page_size(), Ordering::Relaxed);
        let mut former = MaybeUninit::<libc::sigaction>::zeroed();
        // SAFETY: all zeros is a valid `sigaction`; both structures outlive the calls, and the
        // handler keeps to what is allowed in one.
        unsafe {
            let mut action: libc::sigaction = std::mem::zeroed();
            action.sa_sigaction = on_sigbus as *const () as usize;
            action.sa_flags = libc::SA_SIGINFO | libc::SA_ONSTACK | libc::SA_RESTART;
            libc::sigemptyset(&mut action.sa_mask);
            // Registered before the handler can need it.
            libc::sigaction(libc::SIGBUS, ptr::null(), former.as_mut_ptr());
            let _ = FORMER_ACTION.set(former.assume_init());
            libc::sigaction(libc::SIGBUS, &action, ptr::null_mut());
        }
    });
}

extern "C" fn on_sigbus(signal: c_int, info: *mut libc::siginfo_t, _context: *mut c_void) {
    // SAFETY: the kernel passes a valid `siginfo_t`; `si_addr` is set where a fault raised the
    // signal, which a positive code says.
    let fault = unsafe { ((*info).si_code > 0).then(|| (*info).si_addr() as usize) };
    if let Some(address) = fault
        && let Some(entry) = entry_of(address)
    {
        // Marks the map before mapping the page, so that a reader of its zeros finds the mark.
        entry.fail();
        if replace_page(address, entry) {
            return;
        }
    }
    // The fault is outside of klamm's maps. Restores the previous action: a fault then repeats
    // immediately, and a signal that was sent is sent again.
    // SAFETY: plain system calls, allowed in a signal handler.
    unsafe {
        if let Some(former) = FORMER_ACTION.get() {
            libc::sigaction(signal, former, ptr::null_mut());
        }
        if fault.is_none() {
            libc::raise(signal);
        }
    }
}

/// Maps an empty page at `address`, or over the whole map if the system allows no further mapping.
fn replace_page(address: usize, entry: &Entry) -> bool {
    let page = PAGE_SIZE.load(Ordering::Relaxed);
    let (start, end) = entry.bounds();
    let replace = |at: usize, len: usize| {
        // SAFETY: the range is part of klamm's own map that the faulting thread holds, and is only
        // ever read.
        let mapped = unsafe {
            libc::mmap(
                at as *mut c_void,
                len,
                libc::PROT_READ,
                libc::MAP_PRIVATE | libc::MAP_ANONYMOUS | libc::MAP_FIXED,
                -1,
                0,
            )
        };
        mapped != libc::MAP_FAILED
    };
    // SAFETY: the thread's own `errno`, which a handler has to leave as it was.
    let errno = unsafe { crate::system::errno_location() };
    let before = unsafe { *errno };
    let replaced = replace(address / page * page, page) || replace(start, end - start);
    unsafe { *errno = before };
    replaced
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Set in the child process that is expected to die.
    const DIE: &str = "TEST_OF_PAGE_FAULTS";

    #[test]
    fn sigbus_outside_of_maps_ends_the_process() {
        use std::os::unix::process::ExitStatusExt;
        if std::env::var_os(DIE).is_some() {
            let file = tempfile::tempfile().unwrap();
            // SAFETY: no other code has the file.
            let map = unsafe { memmap2::MmapOptions::new().len(4096).map(&file).unwrap() };
            install_handler();
            // This page is beyond the end of the file.
            touch(&map);
            return;
        }
        let name = "disk::page_faults::tests::sigbus_outside_of_maps_ends_the_process";
        let run = std::process::Command::new(std::env::current_exe().unwrap())
            .args(["--exact", name])
            .env(DIE, "1")
            .output()
            .unwrap();
        assert_eq!(run.status.signal(), Some(libc::SIGBUS), "{run:?}");
    }
}
