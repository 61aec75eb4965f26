//! The only ways in which a node starts work. Each says what a panic means; `tests/tidy/` rejects others.
//!
//! | A panic | Started with | For |
//! |---|---|---|
//! | ends the process | [`spawn_vital`], [`spawn_vital_thread`] | work without which the node breaks its guarantees |
//! | begins the work again, with a concern | [`Restarts`], inside a vital task | work that can load its state again |
//! | ends one connection or request | [`spawn_isolated`], [`catching`] | work on a client's input |
//! | becomes that of the caller | [`blocking`], [`Subtasks`], [`wait_for_task`], [`ThreadHandle::run`] | parts of any of these |
//!
//! They erase the type of the work, because tokio compiles its tasks once for each type (decision 29).

mod disk_mutex;
mod joining;
mod own_thread;
mod panics;
mod reserve;
mod restart;
pub mod workers;

use std::thread;
use std::{io, process};

use futures_util::FutureExt;
use futures_util::future::{self, BoxFuture};
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tracing::error;

pub use self::disk_mutex::DiskMutex;
pub use self::joining::{join_all, try_join_all};
pub use self::own_thread::{OwnThread, ThreadHandle};
pub use self::panics::{Panicked, Subtasks, blocking, catching, catching_now, wait_for_task};
pub(crate) use self::reserve::Reserve;
pub use self::restart::{Restarter, Restarts};
pub use self::workers::step_aside;
use crate::crash_point::panic_point;

/// Spawns a task that the broker needs. If it panics, the process exits: without its controller or
/// flusher, a broker could not keep its guarantees, and a restart recovers.
pub fn spawn_vital<T: Send + 'static>(
    name: &'static str,
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    spawn_boxed_vital(name, Box::pin(task))
}

fn spawn_boxed_vital<T: Send + 'static>(
    name: &'static str,
    task: BoxFuture<'static, T>,
) -> JoinHandle<T> {
    tokio::spawn(async move {
        let running = catching(async {
            panic_point(name);
            task.await
        });
        running.await.unwrap_or_else(|Panicked| end_process(name))
    })
}

/// Spawns the task of one connection or request. If it panics, its client gets an error or a closed
/// connection. It must clean up by dropping what it owns.
pub fn spawn_isolated<T: Send + 'static>(
    task: impl Future<Output = T> + Send + 'static,
) -> JoinHandle<T> {
    tokio::spawn(task.boxed())
}

/// Spawns a thread that the broker needs; see [`spawn_vital`].
pub fn spawn_vital_thread<T: Send + 'static>(
    name: &str,
    run: impl FnOnce() -> T + Send + 'static,
) -> io::Result<thread::JoinHandle<T>> {
    spawn_boxed_thread(name.to_owned(), Box::new(run))
}

fn spawn_boxed_thread<T: Send + 'static>(
    name: String,
    run: Box<dyn FnOnce() -> T + Send>,
) -> io::Result<thread::JoinHandle<T>> {
    let thread = thread::Builder::new().name(name.clone());
    thread.spawn(move || catching_now(run).unwrap_or_else(|Panicked| end_process(&name)))
}

/// Waits for one future for each entry of a request. `join_all` alone takes quadratic time: tokio lets
/// a task complete 128 operations in a turn, and all other futures are polled in vain in each turn.
pub async fn join_many<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    unconstrained(future::join_all(futures)).await
}

fn end_process(task: &str) -> ! {
    error!(task, "a vital task panicked; the process ends");
    process::abort()
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::future::poll_fn;
    use std::pin::Pin;
    use std::process::Command;

    use tokio::sync::oneshot;

    use super::*;

    /// Set in the child process that is expected to exit.
    const DIE: &str = "KLAMM_TEST_OF_VITAL_THREADS";

    #[test]
    fn process_exits_if_and_only_if_a_vital_thread_panics() {
        if std::env::var_os(DIE).is_some() {
            spawn_vital_thread("careful", || ())
                .unwrap()
                .join()
                .unwrap();
            println!("still here");
            let _ = spawn_vital_thread::<()>("doomed", || panic!("an unexpected state"))
                .unwrap()
                .join();
            process::exit(0);
        }
        let this = "tasks::tests::process_exits_if_and_only_if_a_vital_thread_panics";
        let mut child = Command::new(std::env::current_exe().unwrap());
        let died = child
            .args(["--exact", this, "--nocapture"])
            .env(DIE, "1")
            .output()
            .unwrap();
        let said = String::from_utf8_lossy(&died.stdout).into_owned()
            + &String::from_utf8_lossy(&died.stderr);
        assert!(
            said.contains("still here") && said.contains("an unexpected state"),
            "{said}"
        );
        assert!(!died.status.success(), "{said}");
    }

    #[tokio::test]
    async fn panic_of_a_part_restarts_its_task_with_a_concern() {
        let restarter = Restarter::default();
        let runs = Cell::new(0);
        let run = async || {
            let is_first = runs.replace(runs.get() + 1) == 0;
            let mut parts = Subtasks::default();
            parts.start(blocking(move || assert!(!is_first, "an unexpected state")));
            parts.join_next().await;
            assert!(restarter.concerns.all()[0].2.problem.contains("'uploads'"));
        };
        let running = restarter.task("uploads").keep_running(run);
        tokio::time::timeout(std::time::Duration::from_secs(30), running)
            .await
            .unwrap();
        assert_eq!(runs.get(), 2);
        assert_eq!(restarter.concerns.all(), []);
    }

    #[tokio::test]
    async fn each_of_many_ready_futures_is_polled_once() {
        let polls = &Cell::new(0);
        let futures = (0..10_000).map(|n| {
            let (sender, mut receiver) = oneshot::channel();
            sender.send(n).unwrap();
            poll_fn(move |cx| {
                polls.set(polls.get() + 1);
                Pin::new(&mut receiver).poll(cx)
            })
        });
        let all = join_many(futures.collect()).await;
        assert!(all.into_iter().eq((0..10_000).map(Ok)));
        assert_eq!(polls.get(), 10_000);
    }
}
