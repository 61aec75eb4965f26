//! macOS takes the portable path. Keep this file small, because tests on Linux cannot run it.
//!
//! Rust's `sync_data` and `sync_all` use `F_FULLFSYNC` here, which also flushes the cache of the drive.

pub(crate) use libc::__error as errno_location;

use super::System;

pub(super) const COARSE_CLOCK: libc::clockid_t = libc::CLOCK_UPTIME_RAW_APPROX;
/// A limit on descriptors that every version of macOS grants.
const OPEN_MAX: u64 = 10_240;

pub(super) struct Native;

impl System for Native {
    fn max_descriptors(&self) -> Option<u64> {
        let mut limit: libc::c_int = 0;
        let mut size = size_of_val(&limit);
        // SAFETY: the name ends with a zero, and the call writes at most `size` bytes to `limit`.
        let status = unsafe {
            libc::sysctlbyname(
                c"kern.maxfilesperproc".as_ptr(),
                (&raw mut limit).cast(),
                &mut size,
                std::ptr::null_mut(),
                0,
            )
        };
        Some(if status == 0 && limit > 0 {
            limit as u64
        } else {
            OPEN_MAX
        })
    }
}
