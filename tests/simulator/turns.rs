//! Lets the real threads run one at a time, in the order that the kernel chooses.

use std::cell::Cell;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use rustix::thread::futex;

use crate::kernel::Kernel;
use crate::kernel::threads::{Queue, ThreadId, WakeUp};

/// Only the thread whose turn it is locks them.
static KERNEL: OnceLock<Mutex<Kernel>> = OnceLock::new();
static TURNS: Mutex<Vec<Arc<RunPermit>>> = Mutex::new(Vec::new());

thread_local! {
    static IS_SIMULATED: Cell<bool> = const { Cell::new(false) };
    static EXIT: Exit = const { Exit };
}

/// Whether a thread may run. rustix calls the real kernel without the C library.
#[derive(Default)]
pub(crate) struct RunPermit(AtomicU32);

impl RunPermit {
    fn give(&self) {
        self.0.store(1, Ordering::Release);
        futex::wake(&self.0, futex::Flags::PRIVATE, 1).expect("a valid futex");
    }

    fn take(&self) {
        while self.0.swap(0, Ordering::Acquire) == 0 {
            let _ = futex::wait(&self.0, futex::Flags::PRIVATE, 0, None);
        }
    }

    /// The first thing that a new thread does.
    pub fn enter(&self) {
        self.take();
        IS_SIMULATED.set(true);
        // Thread-local values are dropped in reverse order, so all others are still dropped in the thread's turn.
        EXIT.with(|_| ());
    }
}

struct Exit;

impl Drop for Exit {
    fn drop(&mut self) {
        let next = with_kernel(|kernel| {
            kernel.threads.exit();
            kernel.next_turn()
        });
        IS_SIMULATED.set(false);
        turn_of(next).give();
    }
}

/// Dropping it takes the first thread out of the simulation, with the turn.
pub(crate) struct FirstThread;

impl Drop for FirstThread {
    fn drop(&mut self) {
        IS_SIMULATED.set(false);
    }
}

pub(crate) fn begin(kernel: Kernel) -> FirstThread {
    assert!(
        KERNEL.set(Mutex::new(kernel)).is_ok(),
        "a real process has only one simulation"
    );
    TURNS.lock().expect("no panic").push(Arc::default());
    IS_SIMULATED.set(true);
    FirstThread
}

pub(crate) fn is_simulated() -> bool {
    IS_SIMULATED.get()
}

/// Calls of the C library are real meanwhile, for example those of a panic.
pub(crate) fn with_kernel<T>(work: impl FnOnce(&mut Kernel) -> T) -> T {
    assert!(IS_SIMULATED.replace(false), "this thread is not simulated");
    let kernel = KERNEL.get().expect("the simulation has begun");
    let result = work(&mut kernel.try_lock().expect("only one thread runs"));
    IS_SIMULATED.set(true);
    result
}

pub(crate) fn add_thread(handle: libc::pthread_t, turn: Arc<RunPermit>) {
    let id = with_kernel(|kernel| kernel.threads.add(handle as usize));
    let mut turns = TURNS.lock().expect("no panic");
    assert_eq!(id, turns.len());
    turns.push(turn);
}

fn turn_of(thread: ThreadId) -> Arc<RunPermit> {
    TURNS.lock().expect("no panic")[thread].clone()
}

/// Returns at the next turn of this thread, which `leave` must arrange.
fn switch(leave: impl FnOnce(&mut Kernel)) {
    let (own, next) = with_kernel(|kernel| {
        let own = kernel.threads.current();
        leave(kernel);
        (own, kernel.next_turn())
    });
    if own != next {
        let own_turn = turn_of(own);
        turn_of(next).give();
        own_turn.take();
    }
}

pub(crate) fn wait(queue: Queue, limit: Option<Duration>) -> WakeUp {
    switch(|kernel| kernel.threads.wait(queue, limit));
    with_kernel(|kernel| kernel.threads.wake_up())
}

pub(crate) fn yield_now() {
    switch(|kernel| kernel.threads.requeue());
}

/// The end of a call that does not wait.
pub(crate) fn maybe_yield() {
    if with_kernel(|kernel| kernel.threads.is_preempted()) {
        yield_now();
    }
}

/// Like [`maybe_yield`], but it may take milliseconds, as on a busy machine.
pub(crate) fn maybe_stall() {
    if let Some(time) = with_kernel(|kernel| kernel.threads.stall()) {
        wait(Queue::Sleep, Some(time));
    }
    maybe_yield();
}
