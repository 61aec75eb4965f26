//! Turns a panic into a value, or passes it on to the task that waits for the work.

use std::any::Any;
use std::future::pending;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use futures_util::future::BoxFuture;
use futures_util::{FutureExt, TryFutureExt};
use tokio::task::{JoinError, JoinSet};

use super::workers::in_pool;

/// The log has the message and the place. They may quote records, so clients do not get them.
#[derive(Debug, thiserror::Error)]
#[error("an internal error")]
pub struct Panicked;

fn panicked(_: Box<dyn Any + Send>) -> Panicked {
    Panicked
}

/// For work whose caller discards what a panic may have left half changed.
pub fn catching<F: Future>(work: F) -> impl Future<Output = Result<F::Output, Panicked>> {
    AssertUnwindSafe(work).catch_unwind().map_err(panicked)
}

/// Like [`catching`], for work that does not wait.
pub fn catching_now<T>(work: impl FnOnce() -> T) -> Result<T, Panicked> {
    catch_unwind(AssertUnwindSafe(work)).map_err(panicked)
}

/// Runs work that takes long, waits for a disk, or locks partitions. It begins at once, and continues if
/// the future is dropped. Its panic becomes that of the caller.
pub fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = T> + Send + 'static {
    let running = start_blocking(Box::new(move || Box::new(work())));
    async {
        let done = running.await.downcast();
        *done.expect("the work has returned this type")
    }
}

type Anything = Box<dyn Any + Send>;

fn start_blocking(work: Box<dyn FnOnce() -> Anything + Send>) -> BoxFuture<'static, Anything> {
    let running = tokio::task::spawn_blocking(|| in_pool(work));
    Box::pin(async {
        match pass_on(running.await) {
            Some(done) => done,
            None => pending().await,
        }
    })
}

/// Runs work on the runtime, for a thread that may block. Its panic becomes that of the caller. `None` if
/// the runtime is ending.
pub fn wait_for_task<T: Send + 'static>(
    work: impl Future<Output = T> + Send + 'static,
) -> Option<T> {
    let runtime = tokio::runtime::Handle::current();
    pass_on(runtime.block_on(runtime.spawn(work.boxed())))
}

/// Tasks that end when their owner drops them. A panic becomes that of the owner when it takes the result.
pub struct Subtasks<T>(JoinSet<T>);

impl<T> Default for Subtasks<T> {
    fn default() -> Self {
        Self(JoinSet::new())
    }
}

impl<T: Send + 'static> Subtasks<T> {
    pub fn start(&mut self, task: impl Future<Output = T> + Send + 'static) {
        self.0.spawn(task.boxed());
    }

    pub fn count(&self) -> usize {
        self.0.len()
    }

    /// `None` only if all results were taken.
    pub async fn join_next(&mut self) -> Option<T> {
        match pass_on(self.0.join_next().await?) {
            None => pending().await,
            done => done,
        }
    }

    pub fn try_join_next(&mut self) -> Option<T> {
        pass_on(self.0.try_join_next()?)
    }
}

/// `None` if the runtime is ending.
pub(super) fn pass_on<T>(joined: Result<T, JoinError>) -> Option<T> {
    match joined {
        Err(error) if error.is_panic() => resume_unwind(error.into_panic()),
        joined => joined.ok(),
    }
}
