//! The clocks, limits and signals of this process.

use std::time::Duration;

use rustix::process::{Resource, Rlimit, Signal, getrlimit, setrlimit};

use super::{native, system};

/// What a process uses. A figure is `None` if the system hides it.
#[derive(Clone, Copy, Debug)]
pub struct ProcessUsage {
    /// User and system time of all threads.
    pub cpu: Duration,
    /// Since 1970.
    pub started_at: Option<Duration>,
    pub threads: u64,
    pub descriptors: Option<u64>,
    pub virtual_bytes: u64,
    pub resident_bytes: Option<u64>,
    /// Resident, without pages of files.
    pub anonymous_bytes: Option<u64>,
    pub disk_read_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
}

/// Milliseconds since an arbitrary time, by a clock that moves only every few of them, and is much cheaper
/// to read than others.
#[inline]
pub fn coarse_now_ms() -> u64 {
    let now = read_clock(native::COARSE_CLOCK);
    now.tv_sec as u64 * 1000 + now.tv_nsec as u64 / 1_000_000
}

/// User and system time of all threads of this process.
pub fn cpu_time() -> Duration {
    let used = read_clock(libc::CLOCK_PROCESS_CPUTIME_ID);
    Duration::new(used.tv_sec as u64, used.tv_nsec as u32)
}

/// Asks the C library, where a simulation can answer.
#[inline]
fn read_clock(clock: libc::clockid_t) -> libc::timespec {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the call only writes to `now`.
    let status = unsafe { libc::clock_gettime(clock, &mut now) };
    debug_assert_eq!(status, 0, "the system has this clock");
    now
}

/// Raises the soft limit on open files as far as possible, and returns it.
pub fn raise_descriptor_limit() -> u64 {
    let limit = getrlimit(Resource::Nofile);
    let highest = limit
        .maximum
        .into_iter()
        .chain(system().max_descriptors())
        .min();
    let raised = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: highest,
            ..limit
        },
    );
    let current = if raised.is_ok() {
        highest
    } else {
        limit.current
    };
    current.unwrap_or(u64::MAX)
}

/// Whether this process ignores a signal, as after `nohup`.
pub fn is_ignored(signal: Signal) -> bool {
    // SAFETY: all zeros is a valid `sigaction`, and the call only writes to it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal.as_raw(), std::ptr::null(), &mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}
