//! A thread with its own sockets and timers, for tasks that must run however busy the workers are.

use std::future::Future;
use std::io;

use futures_util::FutureExt;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::panics::pass_on;

/// The thread and all its tasks end when this is dropped.
pub struct OwnThread {
    handle: ThreadHandle,
    _stop: oneshot::Sender<()>,
}

#[derive(Clone)]
pub struct ThreadHandle(Handle);

impl OwnThread {
    pub fn start(name: &str) -> io::Result<Self> {
        let (stop, stopped) = oneshot::channel();
        let (report, started) = std::sync::mpsc::channel();
        // A runtime must not be dropped in a task, as it would be after a failed start of the thread.
        let run = move || match Builder::new_current_thread().enable_all().build() {
            Ok(runtime) => {
                let _ = report.send(Ok(runtime.handle().clone()));
                let _ = runtime.block_on(stopped);
            }
            Err(error) => drop(report.send(Err(error))),
        };
        std::thread::Builder::new().name(name.into()).spawn(run)?;
        let handle = ThreadHandle(started.recv().map_err(io::Error::other)??);
        Ok(Self {
            handle,
            _stop: stop,
        })
    }

    pub fn handle(&self) -> ThreadHandle {
        self.handle.clone()
    }
}

impl ThreadHandle {
    /// Runs work on the thread until it is done or this future is dropped. Its panic becomes that of the caller.
    /// `None` if the thread has ended.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Option<T> {
        let mut task = JoinSet::new();
        task.spawn_on(work.boxed(), &self.0);
        pass_on(task.join_next().await?)
    }
}
