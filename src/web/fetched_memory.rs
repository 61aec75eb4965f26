//! The memory of large batches that were fetched for callers. Their size is known only when they begin to arrive,
//! so the connections take turns.
//!
//! Invariant: a batch that is kept for a later call is dropped when [another one waits](FetchedMemory::until_wanted).

use std::sync::Arc;

use tokio::sync::{Semaphore, watch};

use klamm_network::connection::{Admission, Admitted};

pub struct FetchedMemory {
    /// Has a permit for each KiB.
    free: Arc<Semaphore>,
    permits: usize,
    waiting: watch::Sender<usize>,
}

/// Counts as waiting until it is dropped.
struct Waiting<'a>(&'a watch::Sender<usize>);

impl FetchedMemory {
    pub(crate) fn new(bytes: usize) -> Arc<Self> {
        Arc::new(Self {
            free: Arc::new(Semaphore::new(bytes >> 10)),
            permits: bytes >> 10,
            waiting: watch::Sender::new(0),
        })
    }

    pub(crate) fn admission(self: &Arc<Self>) -> Admission {
        let memory = self.clone();
        Admission(Arc::new(move |size| Box::pin(memory.clone().take(size))))
    }

    pub async fn until_wanted(&self) {
        // The sender is a part of `self`.
        let _ = self.waiting.subscribe().wait_for(|count| *count > 0).await;
    }

    /// A batch that exceeds the memory takes all of it.
    async fn take(self: Arc<Self>, size: usize) -> Admitted {
        let permits = (size >> 10).min(self.permits) as u32;
        if let Ok(taken) = self.free.clone().try_acquire_many_owned(permits) {
            return Box::new(taken);
        }
        self.waiting.send_modify(|count| *count += 1);
        let _waiting = Waiting(&self.waiting);
        let taken = self.free.clone().acquire_many_owned(permits).await;
        Box::new(taken.expect("the semaphore is never closed"))
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.0.send_modify(|count| *count -= 1);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn batches_take_turns_and_say_when_they_wait() {
        let memory = FetchedMemory::new(32 << 20);
        let take = |mib: usize| memory.admission().0(mib << 20);
        let is_wanted = || memory.until_wanted().now_or_never().is_some();
        let first = take(4).now_or_never().unwrap();
        assert!(!is_wanted());
        let (mut huge, mut later) = (take(99), take(4));
        assert!((&mut huge).now_or_never().is_none() && is_wanted());
        assert!((&mut later).now_or_never().is_none());
        drop(first);
        assert!(huge.now_or_never().is_some() && later.now_or_never().is_some());
        assert!(!is_wanted());
    }
}
