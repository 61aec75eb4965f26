//! Keeps long work away from the threads of the runtime.

use std::sync::{Arc, LazyLock};

use tokio::sync::Semaphore;

use crate::error::Error;
use crate::permits::UserPermits;
use crate::quota;
use klamm_base::tasks::{blocking, catching};

/// For work without a limit of its own. Requests must leave threads for the disks.
static SHARED: LazyLock<Threads> = LazyLock::new(|| Threads::new(32));

/// Limits how much work of one kind runs at the same time. Users take turns, and the time counts for
/// their quotas.
#[derive(Clone)]
pub struct Threads {
    free: Arc<Semaphore>,
    permits: Arc<UserPermits>,
}

impl Threads {
    pub fn new(count: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(count)),
            permits: Arc::new(UserPermits::new(count)),
        }
    }

    /// Waits for a free thread, and runs `work` on it.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Error> {
        let (session, mut permit) = (quota::charged_session(), None);
        if let Some(session) = &session {
            permit = Some(self.permits.take(session).await);
            quota::wait_for_request_time(session).await;
        }
        let thread = self.free.clone().acquire_owned().await;
        let running = catching(blocking(move || {
            // The work continues if the caller disconnects.
            let _permits = (permit, thread);
            match session {
                Some(session) => quota::timed(&session, work),
                None => work(),
            }
        }));
        let bug = |_| Error::new(500, "an internal error; the node's log has details");
        running.await.map_err(bug)
    }
}

/// Runs `work` on one of the threads that all requests share.
pub async fn compute<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Error> {
    SHARED.run(work).await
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
