//! Linux, from version 4.18 on.

mod addresses;
mod files;
mod kernel;
mod memory;
mod mounts;
mod processes;

use std::fs::{self, File, OpenOptions};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::num::NonZeroU64;
use std::ops::Range;
use std::os::fd::AsRawFd;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

pub(crate) use libc::__errno_location as errno_location;
use memmap2::Mmap;
use rustix::fs::{Advice, AtFlags, FallocateFlags, StatxFlags, fadvise};
use rustix::io::Errno;
use socket2::Socket;

use super::{ProcessUsage, System};

pub(super) const COARSE_CLOCK: libc::clockid_t = libc::CLOCK_MONOTONIC_COARSE;
/// Earlier kernels report success of `syncfs` even if data could not be written.
const SYNCFS_REPORTS_ERRORS: (u32, u32) = (5, 8);

pub(super) struct Native;

impl System for Native {
    fn warning(&self) -> Option<String> {
        let (major, minor) = kernel::OLDEST;
        (kernel::version() < kernel::OLDEST).then(|| {
            format!(
                "this Linux kernel is older than {major}.{minor}, the oldest that klamm is tested on; upgrade it if reads or writes fail"
            )
        })
    }

    fn boot_id(&self) -> Option<String> {
        let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
        Some(id.trim().to_owned())
    }

    fn mounts(&self) -> String {
        fs::read_to_string("/proc/self/mountinfo").unwrap_or_default()
    }

    fn open_durable(&self, options: &OpenOptions, path: &Path) -> io::Result<Option<File>> {
        files::open_durable(options.clone(), path).map(Some)
    }

    fn open_uncached(&self, path: &Path) -> io::Result<File> {
        File::options()
            .read(true)
            .custom_flags(libc::O_DIRECT)
            .open(path)
    }

    fn direct_alignment(&self, file: &File) -> Option<usize> {
        // Kernels that do not report it support no sectors above the page size.
        let found = rustix::fs::statx(file, "", AtFlags::EMPTY_PATH, StatxFlags::DIOALIGN).ok()?;
        let alignment = found.stx_dio_offset_align.max(found.stx_dio_mem_align);
        (alignment > 0).then_some(alignment as usize)
    }

    fn syncs_file_systems(&self) -> bool {
        kernel::version() >= SYNCFS_REPORTS_ERRORS
    }

    fn sync_file_system(&self, file: &File) -> io::Result<()> {
        Ok(rustix::fs::syncfs(file)?)
    }

    fn check_writes(&self, file: &File) -> io::Result<()> {
        // The files of an overlay have no pages of their own; only a sync reaches the real ones.
        if mounts::is_overlay(file) {
            return file.sync_data();
        }
        // This reports the same errors as a sync, but does not flush the cache of the device for each file.
        match files::sync_range(file, 0, 0, libc::SYNC_FILE_RANGE_WAIT_AFTER) {
            Err(error) if files::is_missing_call(&error) => file.sync_data(),
            waited => waited,
        }
    }

    fn start_writeback(&self, file: &File, offset: u64, len: u64) -> io::Result<()> {
        files::sync_range(file, offset, len, libc::SYNC_FILE_RANGE_WRITE)
    }

    fn finish_writeback(&self, file: &File, offset: u64, len: u64) -> io::Result<()> {
        match files::sync_range(file, offset, len, libc::SYNC_FILE_RANGE_WAIT_BEFORE) {
            Err(error) if files::is_missing_call(&error) => Ok(()),
            waited => waited,
        }
    }

    fn reserve(&self, file: &File, offset: u64, len: u64) -> io::Result<()> {
        match rustix::fs::fallocate(file, FallocateFlags::KEEP_SIZE, offset, len) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS) => Ok(()),
            other => Ok(other?),
        }
    }

    fn is_corruption(&self, errno: Errno) -> bool {
        errno == Errno::UCLEAN
    }

    fn cache_identity(&self, file: &Path) -> Option<String> {
        mounts::identity(file)
    }

    fn has_cached(&self, file: &File, range: Range<u64>) -> bool {
        files::has_cached(file, range.start, range.end - range.start)
    }

    fn read_ahead(&self, file: &File, range: Range<u64>) {
        let len = NonZeroU64::new(range.end - range.start);
        let _ = fadvise(file, range.start, len, Advice::WillNeed);
    }

    fn populate(&self, map: &Mmap, range: Range<usize>) -> bool {
        // This needs Linux 5.14.
        map.advise_range(memmap2::Advice::PopulateRead, range.start, range.len())
            .is_ok()
    }

    fn forget_cache(&self, file: &File) {
        // After a failed write the pages count as clean, so the kernel drops them too.
        let _ = fadvise(file, 0, None, Advice::DontNeed);
    }

    fn memory(&self) -> u64 {
        memory::of_process()
    }

    fn address_space(&self) -> u64 {
        let on_stack = 0u8;
        // Stacks are at its upper end.
        (&raw const on_stack as u64).next_power_of_two()
    }

    fn max_maps(&self) -> Option<usize> {
        fs::read_to_string("/proc/sys/vm/max_map_count")
            .ok()?
            .trim()
            .parse()
            .ok()
    }

    fn addresses(&self) -> Vec<IpAddr> {
        addresses::all()
    }

    fn main_ip(&self) -> Option<Ipv4Addr> {
        addresses::main_ip()
    }

    fn set_dead_after(&self, socket: &Socket, silence: Duration) {
        let _ = socket.set_tcp_user_timeout(Some(silence));
    }

    fn limit_unsent(&self, socket: &Socket, bytes: u32) {
        let _ = socket.set_tcp_notsent_lowat(bytes);
    }

    fn untaken_bytes(&self, socket: &File) -> u64 {
        let mut bytes: libc::c_int = 0;
        // SAFETY: the request writes one integer, and nothing if it fails.
        unsafe { libc::ioctl(socket.as_raw_fd(), libc::TIOCOUTQ, &mut bytes) };
        bytes as u64
    }

    fn return_large_blocks_at_once(&self) {
        use tikv_jemalloc_ctl::{opt, raw};
        // jemalloc has an arena for blocks of 8 MiB or more, after its ordinary ones. The first such block creates it.
        drop(std::hint::black_box(Vec::<u8>::with_capacity(8 << 20)));
        if let Ok(arena) = opt::narenas::read() {
            let name = format!("arena.{arena}.dirty_decay_ms\0");
            // SAFETY: the name ends with a zero, and this setting is an `ssize_t`.
            let _ = unsafe { raw::write(name.as_bytes(), 0_isize) };
        }
    }

    fn return_free_memory(&self) {
        use std::ptr::null_mut;
        // 4096 stands for all arenas (`MALLCTL_ARENAS_ALL`).
        let name = c"arena.4096.purge".as_ptr();
        // SAFETY: the name ends with a zero, and this command neither reads nor writes a value.
        unsafe { tikv_jemalloc_sys::mallctl(name, null_mut(), null_mut(), null_mut(), 0) };
    }

    fn usage_of(&self, pid: u32) -> io::Result<ProcessUsage> {
        processes::usage_of(pid)
    }

    fn maps_of(&self, pid: u32) -> io::Result<u64> {
        processes::maps_of(pid)
    }

    fn process_listening_on(&self, port: u16) -> Option<u32> {
        processes::listening_on(port)
    }

    fn allocator_bytes(&self) -> Vec<(&'static str, usize)> {
        use tikv_jemalloc_ctl::{epoch, stats};
        // jemalloc updates its statistics only when the epoch advances.
        if epoch::advance().is_err() {
            return Vec::new();
        }
        let figures = [
            ("allocated", stats::allocated::read()),
            ("active", stats::active::read()),
            ("resident", stats::resident::read()),
            ("retained", stats::retained::read()),
        ];
        figures
            .into_iter()
            .filter_map(|(kind, bytes)| Some((kind, bytes.ok()?)))
            .collect()
    }

    fn use_exact_timers(&self) {
        // Otherwise the kernel rounds them by 50 µs.
        let _ = rustix::thread::set_current_timer_slack(NonZeroU64::new(1));
    }
}
