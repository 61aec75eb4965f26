//! A monotonic clock that moves only every few milliseconds, and is much cheaper to read than others.
#![allow(unsafe_code)]

/// Milliseconds since an arbitrary time. It asks the C library, where a simulation can answer.
#[inline]
pub fn now_ms() -> u64 {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the call only writes to `now`.
    let status = unsafe { libc::clock_gettime(libc::CLOCK_MONOTONIC_COARSE, &mut now) };
    debug_assert_eq!(status, 0, "Linux has this clock");
    now.tv_sec as u64 * 1000 + now.tv_nsec as u64 / 1_000_000
}
