//! Counts how much the shards of a coordinator have grown, so that it can keep them within a share of the memory.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use klamm_base::memory::Share;

pub struct Growth {
    /// The bytes of state that the coordinator may keep.
    pub limit: usize,
    /// Since the last review.
    bytes: AtomicUsize,
    review: Notify,
    /// Of the loads that are running.
    loading: AtomicUsize,
    turn: Mutex<()>,
}

impl Default for Growth {
    fn default() -> Self {
        Self {
            limit: Share::IdleGroups.bytes() as usize,
            bytes: AtomicUsize::new(0),
            review: Notify::new(),
            loading: AtomicUsize::new(0),
            turn: Mutex::new(()),
        }
    }
}

impl Growth {
    pub fn add(&self, bytes: usize) {
        if bytes > 0 && self.bytes.fetch_add(bytes, Relaxed) + bytes > self.limit / 8 {
            self.bytes.store(0, Relaxed);
            self.review.notify_one();
        }
    }

    /// Waits until the shards have grown by an eighth of the limit.
    pub async fn review_is_due(&self) {
        self.review.notified().await;
    }

    pub fn begin_load(&self) -> Load<'_> {
        Load {
            growth: self,
            bytes: 0,
            turn: None,
        }
    }
}

/// A shard can shrink only after its load. So loads take turns if they exceed the limit together, for example
/// after a start with less memory.
pub struct Load<'a> {
    growth: &'a Growth,
    bytes: usize,
    turn: Option<MutexGuard<'a, ()>>,
}

impl Load<'_> {
    /// `bytes` is all that this shard has grown by. May block until other loads have ended.
    pub fn grown_to(&mut self, bytes: usize) {
        let added = bytes - std::mem::replace(&mut self.bytes, bytes);
        let all = self.growth.loading.fetch_add(added, Relaxed) + added;
        if added > 0 && all > self.growth.limit && self.turn.is_none() {
            self.turn = Some(self.growth.turn.lock());
        }
    }
}

impl Drop for Load<'_> {
    fn drop(&mut self) {
        self.growth.loading.fetch_sub(self.bytes, Relaxed);
    }
}
