//! Runs unchanged code in simulated time, so that a seed repeats a run exactly (decision 9).
//!
//! A test program that links this crate gets its own versions of the C library's [`calls`] for threads, clocks,
//! TCP and random bytes. In the threads of [`run`], they ask a simulated [`kernel`]. All other threads get the
//! real calls, and files are always real.
//!
//! Invariants:
//! - Exactly one thread runs at a time ([`turns`]). It can lose its turn only in one of these calls.
//! - Each call takes some microseconds. If all threads wait, the time jumps to the next timer or packet.
//! - No choice depends on a memory address, the real time, or the real scheduler.
//!
//! It assumes this of the standard library, parking_lot, mio and tokio. A new version of them may break it:
//! - Every wait for another thread ends in `syscall(SYS_futex)` or a join, through the C library. Spinning is bounded.
//! - Every other wait is a sleep or an `epoll_wait`, and every clock is read through the C library.
//! - The seeds of hash maps come from `getrandom`.
//!
//! A wait that the simulator does not replace keeps the turn for ever. [`child`] then ends the process, and says so.

#![cfg(target_os = "linux")]

mod calls;
pub mod child;
mod kernel;
mod process;
mod turns;

use std::ffi::CStr;
use std::time::{Duration, Instant};

use self::kernel::Kernel;
pub use self::kernel::tcp::{Connection, Direction, Network, Packet, Segment};
pub use self::kernel::threads::Process;
use self::turns::with_kernel;

/// Runs `main` as the first thread of a simulation. All other threads stop for good when it returns.
///
/// Libraries keep locks and counters in statics, so this must be all that the real process does; see [`child`].
pub fn run<T: Send>(seed: u64, main: impl FnOnce() -> T + Send) -> T {
    child::confine();
    let simulate = || {
        let _first = turns::begin(Kernel::new(seed));
        assert_eq!(
            Instant::now(),
            Instant::now(),
            "the linker has chosen the real calls"
        );
        main()
    };
    // This thread may have random numbers from the real system already.
    let ended = std::thread::scope(|scope| scope.spawn(simulate).join());
    ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

/// The simulated time since the start.
pub fn elapsed() -> Duration {
    with_kernel(|kernel| kernel.threads.now())
}

/// Moves all clocks forward at once, as if all machines had been suspended.
pub fn skip(time: Duration) {
    with_kernel(|kernel| kernel.threads.advance(time));
}

/// A hash of every turn of a thread and every byte sent so far, with their times.
pub fn trace() -> u64 {
    with_kernel(|kernel| kernel.trace())
}

/// Without a network, all packets arrive at once.
pub fn set_network(network: impl Network + 'static) {
    with_kernel(|kernel| kernel.tcp.set_network(Box::new(network)));
}

/// Offers the held packets to the [`Network`] again.
pub fn network_has_changed() {
    with_kernel(|kernel| kernel.tcp.offer_held(kernel.threads.now()));
}

/// From now on, opening the first file opens the second one.
pub fn substitute_file(path: &CStr, substitute: &CStr) {
    with_kernel(|kernel| kernel.substitutes.insert(path.into(), substitute.into()));
}
