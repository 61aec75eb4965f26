//! Threads, futexes, clocks and random bytes.

use std::ffi::c_void;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering::SeqCst};
use std::time::Duration;

use libc::{c_int, c_long, c_uint, clockid_t, pthread_attr_t, pthread_t, timespec};
use rustix::io::{Errno, Result};

use super::bytes_mut;
use crate::kernel::threads::{Queue, WakeUp};
use crate::turns::{RunPermit, add_thread, maybe_yield, wait, with_kernel, yield_now};

type Main = extern "C" fn(*mut c_void) -> *mut c_void;

replace! {
    fn pthread_create(handle: *mut pthread_t, options: *const pthread_attr_t, main: Main, argument: *mut c_void) -> c_int
        => Ok(create(handle, options, main, argument));
    fn pthread_join(handle: pthread_t, result: *mut *mut c_void) -> c_int
        => Ok(join(handle, result));
    fn sched_yield() -> c_int
        => { yield_now(); Ok(0) };
    fn syscall(number: c_long, a: usize, b: usize, c: usize, d: usize, e: usize, f: usize) -> c_long
        where matches!(number, libc::SYS_futex | libc::SYS_getrandom)
        => if number == libc::SYS_futex {
            futex(a, b as c_int, c as u32, d as *const timespec)
        } else {
            Ok(fill_randomly(bytes_mut(a as *mut c_void, b)))
        };
    fn getrandom(into: *mut c_void, length: usize, flags: c_uint) -> isize
        => Ok(fill_randomly(bytes_mut(into, length)));
    fn getpid() -> c_int
        => Ok(with_kernel(|kernel| kernel.threads.current_process().0 + 2));
    fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int
        => { time.write(to_timespec(read_clock(clock))); Ok(0) };
    fn nanosleep(time: *const timespec, left: *mut timespec) -> c_int
        => sleep(libc::CLOCK_MONOTONIC, 0, &*time);
    fn clock_nanosleep(clock: clockid_t, flags: c_int, time: *const timespec, left: *mut timespec) -> c_int
        => sleep(clock, flags, &*time);
}

struct Start {
    turn: Arc<RunPermit>,
    main: Main,
    argument: *mut c_void,
}

extern "C" fn start_in_turn(start: *mut c_void) -> *mut c_void {
    let start: Box<Start> = unsafe { Box::from_raw(start.cast()) };
    start.turn.enter();
    (start.main)(start.argument)
}

unsafe fn create(
    handle: *mut pthread_t,
    options: *const pthread_attr_t,
    main: Main,
    argument: *mut c_void,
) -> usize {
    let turn = Arc::new(RunPermit::default());
    let start = Box::into_raw(Box::new(Start {
        turn: turn.clone(),
        main,
        argument,
    }));
    unsafe {
        let create = real!(pthread_create: fn(*mut pthread_t, *const pthread_attr_t, Main, *mut c_void) -> c_int);
        let error = create(handle, options, start_in_turn, start.cast());
        assert_eq!(error, 0, "the real system has no room for another thread");
        add_thread(*handle, turn);
    }
    maybe_yield();
    0
}

unsafe fn join(handle: pthread_t, result: *mut *mut c_void) -> usize {
    if let Some(thread) = with_kernel(|kernel| kernel.threads.find(handle as usize)) {
        wait(Queue::Exit(thread), None);
    }
    unsafe {
        real!(pthread_join: fn(pthread_t, *mut *mut c_void) -> c_int)(handle, result) as usize
    }
}

unsafe fn futex(
    address: usize,
    operation: c_int,
    value: u32,
    time: *const timespec,
) -> Result<usize> {
    let time = || unsafe { time.as_ref() }.map(to_duration);
    // Only parking_lot uses the first kind of wait, and the standard library the second.
    let (queue, limit) = match operation & !libc::FUTEX_PRIVATE_FLAG {
        libc::FUTEX_WAIT => (Queue::Parked(address), time()),
        libc::FUTEX_WAIT_BITSET => {
            let now = read_clock(libc::CLOCK_MONOTONIC);
            (
                Queue::Futex(address),
                time().map(|it| it.saturating_sub(now)),
            )
        }
        libc::FUTEX_WAKE => return Ok(wake(address, value as usize)),
        other => panic!("the futex operation {other} is not simulated"),
    };
    if unsafe { AtomicU32::from_ptr(address as *mut u32) }.load(SeqCst) != value {
        return Err(Errno::AGAIN);
    }
    match wait(queue, limit) {
        WakeUp::Event => Ok(0),
        WakeUp::Timeout => Err(Errno::TIMEDOUT),
    }
}

fn wake(address: usize, limit: usize) -> usize {
    let woken = with_kernel(|kernel| {
        kernel.threads.wake(Queue::Futex(address), limit)
            + kernel.threads.wake(Queue::Parked(address), 1)
    });
    if woken > 0 {
        maybe_yield();
    }
    woken
}

fn fill_randomly(bytes: &mut [u8]) -> usize {
    with_kernel(|kernel| kernel.threads.fill_randomly(bytes));
    bytes.len()
}

fn read_clock(clock: clockid_t) -> Duration {
    with_kernel(|kernel| match clock {
        libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE => kernel.threads.wall_clock(),
        _ => kernel.threads.monotonic_clock(),
    })
}

fn sleep(clock: clockid_t, flags: c_int, time: &timespec) -> Result<usize> {
    let since = if flags == libc::TIMER_ABSTIME {
        read_clock(clock)
    } else {
        Duration::ZERO
    };
    wait(Queue::Sleep, Some(to_duration(time).saturating_sub(since)));
    Ok(0)
}

fn to_duration(time: &timespec) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

fn to_timespec(time: Duration) -> timespec {
    timespec {
        tv_sec: time.as_secs() as _,
        tv_nsec: time.subsec_nanos().into(),
    }
}
