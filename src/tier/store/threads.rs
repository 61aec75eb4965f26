//! The threads of a store, so that signing and a store that hangs do not delay clients.

use std::sync::Arc;

use tokio::runtime::{Builder, Runtime};
use tokio_util::task::AbortOnDropHandle;

use super::{Failure, ResponseFuture};
use klamm_base::tasks::{blocking, spawn_isolated};

/// A shared directory that hangs occupies no more threads than this.
const BLOCKING_THREADS: usize = 16;

pub(super) struct Threads(Option<Runtime>);

impl Threads {
    pub fn start() -> Result<Self, String> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .max_blocking_threads(BLOCKING_THREADS)
            .thread_name("bucket")
            .enable_all()
            .build();
        let runtime = runtime.map_err(|error| format!("cannot start a thread: {error}"))?;
        Ok(Self(Some(runtime)))
    }

    pub fn run<T: Send + 'static>(
        &self,
        request: impl Future<Output = Result<T, Failure>> + Send + 'static,
    ) -> ResponseFuture<T> {
        let _on_runtime = self.0.as_ref().expect("only a drop takes it").enter();
        let task = AbortOnDropHandle::new(spawn_isolated(request));
        let ended = |_| {
            Err(Failure::Lasting(
                "the request could not be made; check the configs rsm.config.*".into(),
            ))
        };
        Box::pin(async move { task.await.unwrap_or_else(ended) })
    }

    pub fn run_blocking<T: Send + 'static>(
        &self,
        request: impl FnOnce() -> Result<T, Failure> + Send + 'static,
    ) -> ResponseFuture<T> {
        self.run(async {
            // A request that is abandoned while it waits for a thread must not run later.
            let is_awaited = Arc::new(());
            let awaited = Arc::downgrade(&is_awaited);
            let abandoned = || Failure::Lasting("the request was abandoned".into());
            blocking(move || {
                awaited
                    .upgrade()
                    .ok_or_else(abandoned)
                    .and_then(|_| request())
            })
            .await
        })
    }
}

impl Drop for Threads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
