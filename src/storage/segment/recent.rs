//! Which bytes of a segment were written so recently that they are still in the page cache. That saves readers at
//! the end of a busy log a system call.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use klamm_base::system::coarse_now_ms;

/// Even a small page cache keeps pages this long, because they must be written first.
const CACHED_MS: u64 = 200;
/// A segment counts as being written for this long.
const BUSY_MS: u64 = 10_000;

/// Changed and asked under the log's lock, except by [`Self::is_busy`].
#[derive(Default)]
pub(crate) struct RecentWrites {
    /// All bytes from `position` on were written after this time; 0 if none were.
    since_ms: AtomicU64,
    position: AtomicU64,
}

impl RecentWrites {
    pub fn note(&self, position: u64) {
        let now = now_ms();
        if now >= self.since_ms.load(Relaxed) + CACHED_MS {
            self.position.store(position, Relaxed);
            self.since_ms.store(now, Relaxed);
        }
    }

    pub fn contains(&self, position: u64) -> bool {
        position >= self.position.load(Relaxed)
            && now_ms() < self.since_ms.load(Relaxed) + CACHED_MS
    }

    pub fn is_busy(&self) -> bool {
        now_ms() < self.since_ms.load(Relaxed) + BUSY_MS
    }

    #[cfg(test)]
    pub fn forget(&self) {
        self.since_ms.store(0, Relaxed);
    }
}

/// Begins so late that the time 0 is long ago. Every append asks, and the coarse clock is much cheaper.
fn now_ms() -> u64 {
    coarse_now_ms() + BUSY_MS
}
