//! Keeps the workers of the runtime free while their tasks wait for a disk (decision 59).

use std::cell::Cell;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use tokio::runtime::{Builder, Handle, RuntimeFlavor};

/// Workers that take over while all others are stuck in calls to a disk.
const SPARE_WORKERS: usize = 1;
/// From this many waiting threads on, requests queue for their disks instead of taking a thread each.
const MANY_WAITING: usize = 16;
/// A task that steps aside needs a thread for its worker, so this limit must stay out of reach.
const MAX_THREADS: usize = 8192;

/// Threads that have given up their worker.
static WAITING: AtomicUsize = AtomicUsize::new(0);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// A worker, if the thread runs a task.
    Undeclared,
    Blocking,
    /// Inside [`step_aside`].
    Aside,
}

thread_local! {
    static ROLE: Cell<Role> = const { Cell::new(Role::Undeclared) };
    static PARTITION_LOCKS: Cell<u32> = const { Cell::new(0) };
}

/// The processors that this process may use.
pub fn processors() -> usize {
    static COUNT: LazyLock<usize> =
        LazyLock::new(|| std::thread::available_parallelism().map_or(1, usize::from));
    *COUNT
}

/// The runtime of a node.
pub fn runtime_for(processors: usize) -> Builder {
    let mut builder = Builder::new_multi_thread();
    builder
        .worker_threads(processors + SPARE_WORKERS)
        .max_blocking_threads(MAX_THREADS)
        .enable_all();
    builder
}

/// The workers of a runtime without the spare ones.
pub fn regular_count(runtime: &Handle) -> usize {
    runtime
        .metrics()
        .num_workers()
        .saturating_sub(SPARE_WORKERS)
}

/// Wakes an idle worker. While another one is stuck, none may be watching the sockets and timers.
pub(crate) fn wake_one(runtime: &Handle) {
    runtime.spawn(async {});
}

/// Whether other tasks need this thread.
pub(crate) fn runs_tasks() -> bool {
    ROLE.get() == Role::Undeclared && tokio::task::try_id().is_some()
}

fn is_worker() -> bool {
    runs_tasks()
        && Handle::try_current().is_ok_and(|it| it.runtime_flavor() == RuntimeFlavor::MultiThread)
}

/// Runs work that may wait for a disk. If this thread is a worker, another one takes over its other tasks, which
/// costs about as much as a small request.
pub fn step_aside<T>(work: impl FnOnce() -> T) -> T {
    let was_worker = is_worker();
    let _role = RoleGuard::enter(Role::Aside, was_worker);
    if was_worker {
        tokio::task::block_in_place(work)
    } else {
        work()
    }
}

/// Runs the work of a thread in the pool for blocking work.
pub(super) fn in_pool<T>(work: impl FnOnce() -> T) -> T {
    let _role = RoleGuard::enter(Role::Blocking, false);
    work()
}

/// Whether requests must queue for their disks.
pub fn are_many_waiting() -> bool {
    WAITING.load(Relaxed) >= MANY_WAITING
}

/// Whether a sync or a cold read is in order here: not on a worker and not under the lock of a partition, unless
/// the caller has stepped aside.
pub(crate) fn may_wait() -> bool {
    ROLE.get() == Role::Aside || !(is_worker() || PARTITION_LOCKS.get() > 0)
}

struct RoleGuard {
    before: Role,
    was_worker: bool,
}

impl RoleGuard {
    fn enter(role: Role, was_worker: bool) -> Self {
        if was_worker {
            WAITING.fetch_add(1, Relaxed);
        }
        Self {
            before: ROLE.replace(role),
            was_worker,
        }
    }
}

impl Drop for RoleGuard {
    fn drop(&mut self) {
        ROLE.set(self.before);
        if self.was_worker {
            WAITING.fetch_sub(1, Relaxed);
        }
    }
}

/// Tells the assertions of debug builds that this thread has locked a partition, until it is dropped.
pub struct PartitionLocked(());

impl PartitionLocked {
    #[inline]
    pub fn note() -> Self {
        if cfg!(debug_assertions) {
            PARTITION_LOCKS.set(PARTITION_LOCKS.get() + 1);
        }
        Self(())
    }
}

impl Drop for PartitionLocked {
    #[inline]
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            PARTITION_LOCKS.set(PARTITION_LOCKS.get() - 1);
        }
    }
}
