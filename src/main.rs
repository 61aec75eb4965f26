//! The klamm binary.

#![allow(unsafe_code)]

use std::process::ExitCode;

/// Returns freed memory to the system continuously and separates small allocations of many threads;
/// glibc's allocator does neither.
#[cfg(target_os = "linux")]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Without a background thread, the allocator frees memory only while it is used, so an idle broker
/// would keep the memory of its last burst. By default, a thread tidies its cache after allocating 64 KiB, which
/// are only four buffers of connections.
#[cfg(target_os = "linux")]
// SAFETY: the allocator reads exactly this symbol and expects a pointer to a zero-terminated string.
#[unsafe(export_name = "_rjem_malloc_conf")]
pub static MALLOC_CONF: Option<&'static std::ffi::c_char> = Some(unsafe {
    &*c"background_thread:true,dirty_decay_ms:3000,muzzy_decay_ms:0,tcache_gc_incr_bytes:1048576"
        .as_ptr()
});

/// A static binary would load the modules that /etc/nsswitch.conf names. They belong to another version
/// of glibc, and can crash it. /etc/hosts and DNS are built in.
#[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
fn resolve_names_without_modules() {
    use std::ffi::{c_char, c_int};
    unsafe extern "C" {
        fn __nss_configure_lookup(database: *const c_char, services: *const c_char) -> c_int;
    }
    // SAFETY: both are zero-terminated strings, and no thread resolves a name yet.
    unsafe { __nss_configure_lookup(c"hosts".as_ptr(), c"files dns".as_ptr()) };
}

fn main() -> ExitCode {
    #[cfg(all(target_env = "gnu", target_feature = "crt-static"))]
    resolve_names_without_modules();
    let source = klamm_cli::Source {
        commit: Some(env!("BUILD_COMMIT")).filter(|commit| !commit.is_empty()),
        is_modified: env!("BUILD_MODIFIED") == "true",
    };
    klamm_cli::run(std::env::args_os().collect(), source)
}
