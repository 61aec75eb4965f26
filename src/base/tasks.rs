//! Named background tasks and threads, what happens when they panic, and waiting for many futures.

use std::thread;
use std::{io, process};

use futures_util::future::join_all;
use tokio::task::JoinHandle;
use tokio::task::coop::unconstrained;
use tracing::error;

/// Spawns a task that the broker needs. If it panics, the process exits: without its controller or
/// flusher, a broker could not keep its guarantees, and a restart recovers.
pub fn spawn_vital(
    name: &'static str,
    task: impl Future<Output = ()> + Send + 'static,
) -> JoinHandle<()> {
    tokio::spawn(async move {
        let guard = AbortOnPanic(name);
        task.await;
        std::mem::forget(guard);
    })
}

/// Spawns a thread that the broker needs; see [`spawn_vital`].
pub fn spawn_vital_thread(
    name: &str,
    run: impl FnOnce() + Send + 'static,
) -> io::Result<thread::JoinHandle<()>> {
    let guard = AbortOnPanic(name.to_owned());
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        let _guard = guard;
        run();
    })
}

/// Waits for one future for each entry of a request. `join_all` alone takes quadratic time: tokio lets
/// a task complete 128 operations in a turn, and all other futures are polled in vain in each turn.
pub async fn join_many<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    unconstrained(join_all(futures)).await
}

struct AbortOnPanic<N: AsRef<str>>(N);

impl<N: AsRef<str>> Drop for AbortOnPanic<N> {
    fn drop(&mut self) {
        if thread::panicking() {
            error!(
                task = self.0.as_ref(),
                "a vital task panicked; the process ends"
            );
            process::abort();
        }
    }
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
            let _ = spawn_vital_thread("doomed", || panic!("an unexpected state"))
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
