//! What differs between operating systems (decision 69).
//!
//! The default methods of [`System`] are the portable path, which needs only what every Unix has. Linux replaces
//! them with faster calls, and with facts that only it reveals.
//!
//! Invariant: the portable path may be slower and know less, but it makes the same data durable.

#![allow(unsafe_code)]

#[cfg(target_os = "linux")]
mod linux;
#[cfg(target_os = "macos")]
mod macos;
mod process;

use std::fs::{File, OpenOptions};
use std::io;
use std::net::{IpAddr, Ipv4Addr};
use std::ops::Range;
use std::path::Path;
use std::sync::LazyLock;
use std::time::Duration;

use if_addrs::IfAddr;
use ipnet::IpNet;
use memmap2::Mmap;
use rustix::io::Errno;
use socket2::Socket;

#[cfg(target_os = "linux")]
use self::linux as native;
#[cfg(target_os = "macos")]
use self::macos as native;
pub(crate) use self::native::errno_location;
pub use self::process::{
    ProcessUsage, coarse_now_ms, cpu_time, is_ignored, raise_descriptor_limit,
};

/// The system that this process runs on.
#[inline]
pub fn system() -> &'static dyn System {
    if is_portable_by_choice() {
        &Portable
    } else {
        &native::Native
    }
}

/// With `PORTABLE_SYSTEM=1`, a debug build takes the portable path, so that Linux can test it.
#[inline]
fn is_portable_by_choice() -> bool {
    static IS_CHOSEN: LazyLock<bool> =
        LazyLock::new(|| std::env::var_os("PORTABLE_SYSTEM").is_some_and(|value| value == "1"));
    cfg!(debug_assertions) && *IS_CHOSEN
}

pub(crate) struct Portable;

impl System for Portable {}

pub trait System: Sync {
    /// What an operator should know before trusting a broker on this system.
    fn warning(&self) -> Option<String> {
        Some("on this system, klamm is meant for development; use Linux in production".into())
    }

    /// The ID of this boot of the machine. Without one, a killed process counts as a power failure.
    fn boot_id(&self) -> Option<String> {
        None
    }

    /// The mounts that this process sees, in the form of Linux's `mountinfo`. Empty if they are unknown.
    fn mounts(&self) -> String {
        String::new()
    }

    // Files

    /// Opens a file whose writes are durable when they return. With `None`, the caller must sync after each
    /// write: outside of Linux, `O_DSYNC` may leave the data in the cache of the drive.
    fn open_durable(&self, _options: &OpenOptions, _path: &Path) -> io::Result<Option<File>> {
        Ok(None)
    }

    /// Opens a file for reads that bypass the page cache, if possible.
    fn open_uncached(&self, path: &Path) -> io::Result<File> {
        File::open(path)
    }

    /// The alignment that reads and writes need to bypass the page cache, if it is known.
    fn direct_alignment(&self, _file: &File) -> Option<usize> {
        None
    }

    /// Whether [`Self::sync_file_system`] is sufficient. Otherwise each file needs a sync of its own.
    fn syncs_file_systems(&self) -> bool {
        false
    }

    /// Syncs the file system of `file`, as far as this system can.
    fn sync_file_system(&self, _file: &File) -> io::Result<()> {
        Ok(())
    }

    /// Reports the failed writes of a file whose file system is synced.
    fn check_writes(&self, file: &File) -> io::Result<()> {
        write_to_drive(file)
    }

    /// See [`crate::disk::DiskFile::start_writeback`].
    fn start_writeback(&self, _file: &File, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Waits for what [`Self::start_writeback`] has begun.
    fn finish_writeback(&self, _file: &File, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Reserves space without changing the size of the file, if possible. Otherwise writes allocate it.
    fn reserve(&self, _file: &File, _offset: u64, _len: u64) -> io::Result<()> {
        Ok(())
    }

    /// Whether this is the system's own error for a damaged file system.
    fn is_corruption(&self, _errno: Errno) -> bool {
        false
    }

    // The page cache

    /// See [`crate::disk::Disk::cache_identity`].
    fn cache_identity(&self, _file: &Path) -> Option<String> {
        None
    }

    /// Whether a whole range is cached or being read. False if there is no quick way to tell.
    fn has_cached(&self, _file: &File, _range: Range<u64>) -> bool {
        false
    }

    /// Begins to read a range into the cache. A hint only.
    fn read_ahead(&self, _file: &File, _range: Range<u64>) {}

    /// Loads the pages of a mapped range. False if the caller must read the file instead.
    fn populate(&self, _map: &Mmap, _range: Range<usize>) -> bool {
        false
    }

    /// Drops the cached pages of a synced file, if possible.
    fn forget_cache(&self, _file: &File) {}

    // Limits

    /// The bytes of memory that this process may use.
    fn memory(&self) -> u64 {
        // SAFETY: no memory is passed.
        let pages = unsafe { libc::sysconf(libc::_SC_PHYS_PAGES) };
        u64::try_from(pages).expect("Linux and macOS know their memory")
            * rustix::param::page_size() as u64
    }

    /// The bytes that this process can address.
    fn address_space(&self) -> u64 {
        1 << 46
    }

    /// A limit on the memory maps of a process.
    fn max_maps(&self) -> Option<usize> {
        None
    }

    /// A limit on the descriptors of a process that `getrlimit` does not show.
    fn max_descriptors(&self) -> Option<u64> {
        None
    }

    /// Has the allocator return blocks of several MiB to the system when they are freed, if it does not anyway.
    fn return_large_blocks_at_once(&self) {}

    /// Has the allocator return the free memory of all threads to the system now.
    fn return_free_memory(&self) {}

    // The network

    /// The addresses of all interfaces, without those that are valid on one link only.
    fn addresses(&self) -> Vec<IpAddr> {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        let usable = interfaces.iter().filter(|it| !it.is_link_local());
        usable.map(if_addrs::Interface::ip).collect()
    }

    /// The networks that the interfaces are attached to.
    fn subnets(&self) -> Vec<IpNet> {
        let interfaces = if_addrs::get_if_addrs().unwrap_or_default();
        let subnets = interfaces.iter().filter_map(|it| {
            let length = match &it.addr {
                IfAddr::V4(address) => address.prefixlen,
                IfAddr::V6(address) => address.prefixlen,
            };
            // An interface without a netmask has the length 0.
            IpNet::new(it.ip(), length).ok().filter(|_| length > 0)
        });
        subnets.collect()
    }

    /// The address of this machine on its main network.
    fn main_ip(&self) -> Option<Ipv4Addr> {
        self.addresses()
            .into_iter()
            .find_map(|address| match address {
                IpAddr::V4(ip) if !ip.is_loopback() => Some(ip),
                _ => None,
            })
    }

    /// Has the kernel end a connection whose bytes stay unacknowledged for this long, if possible.
    fn set_dead_after(&self, _socket: &Socket, _silence: Duration) {}

    /// Lets a socket take no further bytes while it has this many that it could not send, if possible.
    fn limit_unsent(&self, _socket: &Socket, _bytes: u32) {}

    /// At least the bytes in a socket that its peer has not taken. 0 if that is unknown.
    fn untaken_bytes(&self, _socket: &File) -> u64 {
        0
    }

    // Measurements

    /// What a process of this machine uses. Fails with [`io::ErrorKind::Unsupported`] where that is unknown.
    fn usage_of(&self, _pid: u32) -> io::Result<ProcessUsage> {
        Err(needs_linux())
    }

    /// The number of memory maps of a process. Counting them can take long.
    fn maps_of(&self, _pid: u32) -> io::Result<u64> {
        Err(needs_linux())
    }

    /// The process that listens on a TCP port, if this user may see it.
    fn process_listening_on(&self, _port: u16) -> Option<u32> {
        None
    }

    /// The bytes of the allocator, by kind.
    fn allocator_bytes(&self) -> Vec<(&'static str, usize)> {
        Vec::new()
    }

    /// Asks for timers of this thread that are not rounded.
    fn use_exact_timers(&self) {}
}

/// Hands a file to the drive, and reports failed writes. On macOS it is durable only after a later
/// [`File::sync_all`] of any file, which also flushes the cache of the drive and is much slower.
pub(crate) fn write_to_drive(file: &File) -> io::Result<()> {
    Ok(rustix::io::retry_on_intr(|| rustix::fs::fsync(file))?)
}

fn needs_linux() -> io::Error {
    io::Error::new(io::ErrorKind::Unsupported, "that is possible only on Linux")
}

/// The size of a page of memory. Asking the C library for it with every read would add up.
pub(crate) fn page_size() -> usize {
    static PAGE_SIZE: std::sync::LazyLock<usize> =
        std::sync::LazyLock::new(rustix::param::page_size);
    *PAGE_SIZE
}

#[cfg(test)]
mod tests {
    use super::*;

    #[cfg(target_os = "linux")]
    #[test]
    fn socket_of_a_client_that_does_not_read_takes_little() {
        use std::io::Write;
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = std::net::TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        let _paused = listener.accept().unwrap();
        socket.set_nonblocking(true).unwrap();
        native::Native.limit_unsent(&socket2::SockRef::from(&socket), 32 << 10);
        let taken: usize = std::iter::from_fn(|| socket.write(&[0; 1 << 16]).ok()).sum();
        assert!(taken < 1 << 20, "{taken} bytes");
    }

    #[test]
    fn portable_path_finds_the_memory_and_addresses_of_the_machine() {
        assert!((native::Native.memory()..1 << 50).contains(&Portable.memory()));
        let addresses = Portable.addresses();
        assert!(
            addresses.contains(&Ipv4Addr::LOCALHOST.into()),
            "{addresses:?}"
        );
        assert!(Portable.main_ip().is_none_or(|ip| !ip.is_loopback()));
    }
}
