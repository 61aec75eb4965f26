//! Decides whether a worker may call a disk directly, and notices when such a call hangs.
//!
//! Invariant: one worker is never in a direct call. No thread can be taken out of a system call, so that worker keeps
//! the node running.

use std::io;
use std::sync::atomic::{
    AtomicBool, AtomicU64, AtomicUsize,
    Ordering::{Relaxed, SeqCst},
};
use std::sync::{Arc, OnceLock, Weak};
use std::thread::{self, Thread};
use std::time::Duration;

use tokio::runtime::Handle;

use crate::stripe::{STRIPES, Stripe};
use crate::tasks::{Reserve, spawn_vital_thread, step_aside, workers};

/// A call that lasts from one check to the next makes its directory slow.
const CHECK_INTERVAL: Duration = Duration::from_millis(25);
/// A directory stays slow for this many checks.
const SLOW_CHECKS: u64 = 5;
/// The thread sleeps after this many checks without a call.
const IDLE_CHECKS: u64 = 40;

pub(super) struct Watchdog {
    runtime: Handle,
    directories: Box<[Directory]>,
    /// Workers in a direct call.
    direct: AtomicUsize,
    max_direct: usize,
    checks: AtomicU64,
    is_asleep: AtomicBool,
    thread: OnceLock<Thread>,
}

#[derive(Default)]
struct Directory {
    calls: [Calls; STRIPES],
    /// The number of the check at which it counts as fast again.
    slow_until: AtomicU64,
}

/// The calls of one thread, or of all that share the last stripe. They have their own cache line.
#[derive(Default)]
#[repr(align(128))]
struct Calls {
    begun: AtomicU64,
    ended: AtomicU64,
    /// The value of `begun` at the last check.
    checked: AtomicU64,
}

/// What has happened since the last check.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Activity {
    Idle,
    Calls,
    Stuck,
}

impl Calls {
    fn check(&self) -> Activity {
        let ended = self.ended.load(Relaxed);
        let begun = self.begun.load(SeqCst);
        let before = self.checked.swap(begun, Relaxed);
        if ended < before {
            Activity::Stuck
        } else if begun > before {
            Activity::Calls
        } else {
            Activity::Idle
        }
    }
}

impl Watchdog {
    /// For the workers of the current runtime.
    pub fn start(directories: usize) -> io::Result<Arc<Self>> {
        let runtime = Handle::current();
        let watchdog = Arc::new(Self {
            max_direct: workers::regular_count(&runtime),
            runtime,
            directories: (0..directories).map(|_| Directory::default()).collect(),
            direct: AtomicUsize::new(0),
            checks: AtomicU64::new(0),
            is_asleep: AtomicBool::new(false),
            thread: OnceLock::new(),
        });
        let weak = Arc::downgrade(&watchdog);
        let thread = spawn_vital_thread("disk-watchdog", move || watch(&weak))?;
        watchdog.thread.get_or_init(|| thread.thread().clone());
        Ok(watchdog)
    }

    /// Makes a call that usually needs only the page cache.
    pub fn call<T>(&self, directory: usize, call: impl FnOnce() -> T) -> T {
        if !workers::runs_tasks() {
            return call();
        }
        let directory = &self.directories[directory];
        let calls = &directory.calls[Stripe::of_this_thread().index()];
        calls.begun.fetch_add(1, SeqCst);
        if self.is_asleep.load(SeqCst) {
            self.wake();
        }
        let counted = || {
            let result = call();
            calls.ended.fetch_add(1, Relaxed);
            result
        };
        if !self.begin_direct(directory) {
            return step_aside(counted);
        }
        let result = counted();
        self.direct.fetch_sub(1, Relaxed);
        result
    }

    fn begin_direct(&self, directory: &Directory) -> bool {
        if directory.slow_until.load(Relaxed) > self.checks.load(Relaxed) {
            return false;
        }
        let has_room = self.direct.fetch_add(1, Relaxed) < self.max_direct;
        if !has_room {
            self.direct.fetch_sub(1, Relaxed);
        }
        has_room
    }

    fn set_slow(&self, directory: &Directory) {
        directory
            .slow_until
            .store(self.checks.load(Relaxed) + SLOW_CHECKS, Relaxed);
    }

    fn check(&self) -> Activity {
        self.checks.fetch_add(1, Relaxed);
        let mut activity = Activity::Idle;
        for directory in &self.directories {
            let own = directory
                .calls
                .iter()
                .map(Calls::check)
                .fold(Activity::Idle, Ord::max);
            if own == Activity::Stuck {
                self.set_slow(directory);
            }
            activity = activity.max(own);
        }
        if self.direct.load(Relaxed) > 0 {
            workers::wake_one(&self.runtime);
        }
        activity
    }

    fn wake(&self) {
        self.thread.get().into_iter().for_each(Thread::unpark);
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.wake();
    }
}

fn watch(watchdog: &Weak<Watchdog>) {
    let mut idle_checks = 0;
    let mut reserve = None;
    while let Some(watchdog) = watchdog.upgrade() {
        // Before the check, so that a call is either seen or wakes this thread.
        watchdog.is_asleep.store(idle_checks >= IDLE_CHECKS, SeqCst);
        let activity = watchdog.check();
        idle_checks = if activity == Activity::Idle {
            idle_checks + 1
        } else {
            0
        };
        if watchdog.direct.load(Relaxed) == 0 {
            reserve.get_or_insert_with(|| Reserve::hold_a_worker(&watchdog.runtime));
        } else if activity == Activity::Stuck {
            reserve = None;
        }
        drop(watchdog);
        if idle_checks > IDLE_CHECKS {
            thread::park();
        } else {
            thread::sleep(CHECK_INTERVAL);
        }
    }
}
