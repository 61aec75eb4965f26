//! Keeps long work away from the threads of the runtime.

use std::sync::Arc;

use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;

use crate::error::Error;

/// For work without a limit of its own. Requests must leave threads for the disks.
static SHARED: Semaphore = Semaphore::const_new(32);

/// Limits how much work of one kind runs at the same time.
#[derive(Clone)]
pub struct Threads(Arc<Semaphore>);

impl Threads {
    pub fn new(count: usize) -> Self {
        Self(Arc::new(Semaphore::new(count)))
    }

    /// Waits for a free thread, and runs `work` on it.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        run_with(self.0.clone().acquire_owned().await, work).await
    }
}

/// Runs `work` on one of the threads that all requests share.
pub async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    run_with(SHARED.acquire().await, work).await
}

/// The work keeps the permit, because it continues if the caller disconnects.
async fn run_with<T: Send + 'static>(
    permit: impl Send + 'static,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    let running = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    let bug = |_| Error::new(500, "an internal error; the node's log has details");
    running.await.map_err(bug)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn panic_is_an_error_and_frees_the_thread() {
        let threads = Threads::new(1);
        let failed = threads.run(|| panic!("a bug")).await;
        assert_eq!(failed.unwrap_err().code, 500);
        assert_eq!(threads.run(|| 7).await, Ok(7));
    }
}
