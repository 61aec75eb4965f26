//! Files are real, but a test can put its own in the place of one that describes the real machine.

use std::ffi::{CStr, CString};

use libc::{c_char, c_int, mode_t};
use rustix::io::{Errno, Result};

use crate::turns::with_kernel;

replace! {
    fn open64(path: *const c_char, flags: c_int, mode: mode_t) -> c_int where substitute(path).is_some()
        => open(&substitute(path).expect("it was found"), flags, mode);
}

unsafe fn substitute(path: *const c_char) -> Option<CString> {
    let path = unsafe { CStr::from_ptr(path) };
    with_kernel(|kernel| kernel.substitutes.get(path).cloned())
}

fn open(path: &CStr, flags: c_int, mode: mode_t) -> Result<usize> {
    let fd = unsafe { libc::openat(libc::AT_FDCWD, path.as_ptr(), flags, mode) };
    usize::try_from(fd).map_err(|_| Errno::NOENT)
}
