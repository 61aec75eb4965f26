//! Lets request threads run during a long copy. The scheduler would make them wait for milliseconds.

use std::time::{Duration, Instant};

/// A copy of this size takes about 0.1 ms.
pub const PIECE_BYTES: usize = 128 << 10;

/// One copy. It yields for at most half of its time, so that uploads continue on a busy machine.
pub struct Yielding {
    began: Instant,
    yielded: Duration,
    bytes: usize,
}

impl Yielding {
    pub fn begin() -> Self {
        Self {
            began: Instant::now(),
            yielded: Duration::ZERO,
            bytes: 0,
        }
    }

    /// Call this after each step of the copy, without holding a lock.
    pub fn after(&mut self, bytes: usize) {
        self.bytes += bytes;
        if self.bytes < PIECE_BYTES {
            return;
        }
        self.bytes = 0;
        let now = Instant::now();
        if self.yielded * 2 <= now - self.began {
            std::thread::yield_now();
            self.yielded += now.elapsed();
        }
    }
}
