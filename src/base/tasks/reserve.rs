//! Keeps the spare worker out of the way until it is needed. With more running workers than processors, small
//! requests take a tenth more processor time, and tokio cannot add a worker later.
//!
//! A task blocks its worker for that. Invariant: no other task is left in the queues of that worker.

use std::future::pending;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use tokio::runtime::Handle;
use tokio::task::{JoinSet, block_in_place, yield_now};

use super::workers::{regular_count, wake_one};

/// The time that other workers have to show that they are idle.
const TRIAL: Duration = Duration::from_millis(5);
const RETRY_AFTER: Duration = Duration::from_millis(200);

static RESERVED_MICROS: AtomicU64 = AtomicU64::new(0);

/// The worker continues when this is dropped.
pub(crate) struct Reserve {
    _release: Release,
    _tasks: JoinSet<()>,
}

struct Release(Sender<()>);

impl Drop for Release {
    fn drop(&mut self) {
        let _ = self.0.send(());
    }
}

impl Reserve {
    pub fn hold_a_worker(runtime: &Handle) -> Self {
        let (release, released) = channel();
        let mut tasks = JoinSet::new();
        // A runtime that ends drops its tasks, and then waits for all workers.
        let at_the_end = Release(release.clone());
        let waiting = async move {
            let _release = at_the_end;
            pending().await
        };
        let holding = async move {
            while !hold(&released) {
                tokio::time::sleep(RETRY_AFTER).await;
            }
        };
        if regular_count(runtime) > 0 {
            tasks.spawn_on(waiting, runtime);
            tasks.spawn_on(holding, runtime);
        }
        Self {
            _release: Release(release),
            _tasks: tasks,
        }
    }

    /// The time of all ended reserves, which tokio counts as busy.
    pub fn total_time() -> Duration {
        Duration::from_micros(RESERVED_MICROS.load(Relaxed))
    }
}

/// Blocks this worker until its release. Returns false if that is not possible now.
fn hold(released: &Receiver<()>) -> bool {
    // This moves all tasks of the worker to the queue from which others can take them.
    block_in_place(|| ());
    if !has_its_worker() {
        return false;
    }
    let runtime = Handle::current();
    let metrics = runtime.metrics();
    let idle_times = || -> u64 {
        (0..metrics.num_workers())
            .map(|it| metrics.worker_park_count(it))
            .sum()
    };
    let begin = Instant::now();
    // A worker becomes idle only when it finds that queue empty. The first time, it may have looked too early.
    let is_empty = (0..2).all(|_| {
        let before = idle_times();
        runtime.spawn_blocking(|| wake_one(&Handle::current()));
        std::thread::sleep(TRIAL);
        idle_times() > before
    });
    if is_empty {
        let _ = released.recv();
    }
    RESERVED_MICROS.fetch_add(begin.elapsed().as_micros() as u64, Relaxed);
    is_empty
}

/// Another thread may have taken it in `block_in_place`. A yield then wakes its task at once.
fn has_its_worker() -> bool {
    let woken = Arc::new(Woken::default());
    let _ = pin!(yield_now()).poll(&mut Context::from_waker(&Waker::from(woken.clone())));
    !woken.0.load(Relaxed)
}

#[derive(Default)]
struct Woken(AtomicBool);

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tasks::workers::runtime_for;

    /// This depends on details of tokio.
    #[test]
    fn worker_rests_until_its_release_and_takes_no_task_with_it() {
        let runtime = runtime_for(1).build().unwrap();
        let reserve = Reserve::hold_a_worker(runtime.handle());
        let deadline = Instant::now() + Duration::from_secs(60);
        // An attempt fails while this test blocks the other worker. With equal pauses, each one could hit that time.
        let mut pauses = [3, 11, 5, 7].into_iter().cycle();
        let (_block, has_run) = loop {
            assert!(Instant::now() < deadline, "both workers keep running");
            let yielding = Vec::from_iter((0..20).map(|_| runtime.spawn(yield_now())));
            runtime.block_on(futures_util::future::join_all(yielding));
            let (block, blocked) = channel::<()>();
            let (report, has_run) = channel();
            let first = report.clone();
            runtime.spawn(async move { first.send(()).is_ok() && blocked.recv().is_ok() });
            has_run.recv().unwrap();
            runtime.spawn(async move { report.send(()) });
            if has_run.recv_timeout(Duration::from_secs(1)).is_err() {
                break (block, has_run);
            }
            drop(block);
            std::thread::sleep(pauses.next().unwrap() * TRIAL);
        };
        drop(reserve);
        has_run.recv_timeout(Duration::from_secs(60)).unwrap();
    }
}
