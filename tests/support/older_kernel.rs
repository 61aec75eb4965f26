//! Has a process see Linux 4.18, the oldest that klamm serves, with a seccomp filter: system calls
//! that came later do not exist, and neither does later advice to `madvise`.

#![allow(unsafe_code)]

use std::io;
use std::os::unix::process::CommandExt;
use std::process::Command;

use crate::support::skip::skip;

/// Has the command run as on the older kernel.
pub fn pretend(command: &mut Command) {
    // SAFETY: between fork and exec only system calls are made, and the filter lies on the stack.
    unsafe { command.pre_exec(install) };
}

/// Whether processes may be filtered here; says so if not.
pub fn is_possible() -> bool {
    let mut command = Command::new("true");
    pretend(&mut command);
    let possible = command.status().is_ok_and(|status| status.success());
    if !possible {
        skip("system calls cannot be filtered here");
    }
    possible
}

#[cfg(not(target_os = "linux"))]
fn install() -> io::Result<()> {
    Err(io::ErrorKind::Unsupported.into())
}

#[cfg(target_os = "linux")]
fn install() -> io::Result<()> {
    #[cfg(target_arch = "x86_64")]
    const LAST_CALL: u32 = libc::SYS_rseq as u32;
    #[cfg(not(target_arch = "x86_64"))]
    const LAST_CALL: u32 = 293;
    /// `MADV_KEEPONFORK`; later ones are numbered on.
    const LAST_ADVICE: u32 = 19;
    /// `MADV_HWPOISON`; advice from here on is older again.
    const TEST_ADVICE: u32 = 100;
    const CALL: u32 = 0;
    const THIRD_ARGUMENT: u32 = 16 + 2 * 8;
    let load = |offset| step(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, offset, 0, 0);
    let answer = |value| step(libc::BPF_RET | libc::BPF_K, value, 0, 0);
    let is = |value, yes, no| step(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, value, yes, no);
    let above = |value, yes, no| step(libc::BPF_JMP | libc::BPF_JGT | libc::BPF_K, value, yes, no);
    let refuse = |errno: i32| answer(libc::SECCOMP_RET_ERRNO | errno as u32);
    let mut filter = [
        load(CALL),
        above(LAST_CALL, 5, 0),
        is(libc::SYS_madvise as u32, 0, 5),
        load(THIRD_ARGUMENT),
        above(LAST_ADVICE, 0, 3),
        above(TEST_ADVICE - 1, 2, 0),
        refuse(libc::EINVAL),
        refuse(libc::ENOSYS),
        answer(libc::SECCOMP_RET_ALLOW),
    ];
    let program = libc::sock_fprog {
        len: filter.len() as u16,
        filter: filter.as_mut_ptr(),
    };
    // SAFETY: plain system calls; the program outlives them.
    let refused = unsafe {
        libc::prctl(libc::PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) != 0
            || libc::prctl(libc::PR_SET_SECCOMP, libc::SECCOMP_MODE_FILTER, &program) != 0
    };
    if refused {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

#[cfg(target_os = "linux")]
fn step(code: u32, k: u32, jt: u8, jf: u8) -> libc::sock_filter {
    libc::sock_filter {
        code: code as u16,
        jt,
        jf,
        k,
    }
}
