//! How the fetches and partitions of a group reach its [wakeup task](super::worker_wakeup).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use klamm_replica::waiters::Signal;

#[derive(Default)]
pub(super) struct WakeupHandle {
    pub signal: Arc<Signal>,
    /// Whether a fetch has found nothing since the coordinator was last told.
    pub has_idle_workers: AtomicBool,
}

impl WakeupHandle {
    pub fn wake(&self) {
        self.signal.raise();
    }

    pub fn note_idle_worker(&self) {
        if !self.has_idle_workers.swap(true, Relaxed) {
            self.wake();
        }
    }
}
