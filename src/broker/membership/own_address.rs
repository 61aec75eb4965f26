//! Whether the addresses that this node gives to clients lead to its own cluster.

use std::sync::atomic::{AtomicBool, Ordering};

use tokio::sync::Notify;

/// While it is in doubt, no client is served: its next request would go to another cluster.
#[derive(Default)]
pub struct OwnAddress {
    is_in_doubt: AtomicBool,
    cleared: Notify,
}

impl OwnAddress {
    pub fn is_in_doubt(&self) -> bool {
        self.is_in_doubt.load(Ordering::Acquire)
    }

    pub fn set_in_doubt(&self, is_in_doubt: bool) {
        self.is_in_doubt.store(is_in_doubt, Ordering::Release);
        if !is_in_doubt {
            self.cleared.notify_waiters();
        }
    }

    /// Waits until it is not in doubt.
    pub async fn wait(&self) {
        // Created before the check, so that it sees every later change.
        let cleared = self.cleared.notified();
        if self.is_in_doubt() {
            cleared.await;
        }
    }
}
