//! The functions of the C library that this crate replaces. They only translate their arguments for the kernel.
//!
//! The linker prefers a program's own function to that of a shared library. All `unsafe` here relies on one
//! thing: the callers pass what the manual page of each function requires.
#![allow(unsafe_code)]

use std::ffi::c_void;
use std::sync::atomic::{AtomicPtr, Ordering::Relaxed};

use libc::c_int;
use rustix::io::Result;

use crate::kernel::descriptors::FIRST;

/// The C library's own version of a function.
macro_rules! real {
    ($name:ident: fn($($type:ty),*) -> $result:ty) => {{
        static ADDRESS: std::sync::atomic::AtomicPtr<libc::c_void> =
            std::sync::atomic::AtomicPtr::new(std::ptr::null_mut());
        let address = $crate::calls::find(&ADDRESS, concat!(stringify!($name), "\0"));
        std::mem::transmute::<*mut libc::c_void, unsafe extern "C" fn($($type),*) -> $result>(address)
    }};
}

/// Defines C functions. In a simulated thread, and if its condition holds, each returns the `Result<usize>`
/// after its arrow. Variadic ones have fixed arguments here, which Linux passes in the same way.
macro_rules! replace {
    ($( fn $name:ident($($argument:ident: $type:ty),*) -> $result:ty $(where $condition:expr)? => $simulated:expr; )*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name($($argument: $type),*) -> $result {
            unsafe {
                if $crate::turns::is_simulated() $(&& $condition)? {
                    $crate::calls::to_c($simulated) as $result
                } else {
                    real!($name: fn($($type),*) -> $result)($($argument),*)
                }
            }
        }
    )*};
}

mod descriptors;
mod files;
mod sockets;
mod threads;

/// Without a lock, because locks make these calls.
fn find(cache: &AtomicPtr<c_void>, name: &str) -> *mut c_void {
    if cache.load(Relaxed).is_null() {
        let address = unsafe { libc::dlsym(libc::RTLD_NEXT, name.as_ptr().cast()) };
        assert!(!address.is_null(), "the C library lacks {name}");
        cache.store(address, Relaxed);
    }
    cache.load(Relaxed)
}

fn to_c(result: Result<usize>) -> isize {
    match result {
        Ok(value) => value as isize,
        Err(error) => {
            unsafe { *libc::__errno_location() = error.raw_os_error() };
            -1
        }
    }
}

fn is_own(fd: c_int) -> bool {
    fd >= FIRST
}

unsafe fn bytes<'a>(start: *const c_void, length: usize) -> &'a [u8] {
    if length == 0 {
        &[]
    } else {
        unsafe { std::slice::from_raw_parts(start.cast(), length) }
    }
}

unsafe fn bytes_mut<'a>(start: *mut c_void, length: usize) -> &'a mut [u8] {
    if length == 0 {
        &mut []
    } else {
        unsafe { std::slice::from_raw_parts_mut(start.cast(), length) }
    }
}
