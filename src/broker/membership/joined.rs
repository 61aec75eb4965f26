//! Whether this broker has joined its cluster. Requests can wait for it.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

#[derive(Default)]
pub struct Joined {
    is_set: AtomicBool,
    set: Notify,
}

impl Joined {
    pub fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Acquire)
    }

    pub fn set(&self) {
        self.is_set.store(true, Ordering::Release);
        self.set.notify_waiters();
    }

    /// Waits until the broker has joined.
    pub async fn wait(&self) {
        // Created before the check, so that it sees every later change.
        let set = self.set.notified();
        if !self.is_set() {
            set.await;
        }
    }
}
