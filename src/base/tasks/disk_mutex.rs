//! A mutex whose holder may wait for a disk. A worker waits for it only briefly, and then steps aside.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};

use super::workers::step_aside;

/// Longer than a large write to the page cache.
const BRIEF_WAIT: Duration = Duration::from_millis(5);

#[derive(Debug, Default)]
pub struct DiskMutex<T> {
    inner: Mutex<T>,
    /// A brief wait for the current holder was in vain, so others need not try it.
    is_held_long: AtomicBool,
}

impl<T> DiskMutex<T> {
    pub const fn new(value: T) -> Self {
        Self {
            inner: Mutex::new(value),
            is_held_long: AtomicBool::new(false),
        }
    }

    #[inline]
    pub fn lock(&self) -> MutexGuard<'_, T> {
        self.try_lock().unwrap_or_else(|| self.wait())
    }

    #[inline]
    pub fn try_lock(&self) -> Option<MutexGuard<'_, T>> {
        self.inner.try_lock().map(|guard| self.taken(guard))
    }

    pub fn try_lock_for(&self, limit: Duration) -> Option<MutexGuard<'_, T>> {
        self.inner
            .try_lock_for(limit)
            .map(|guard| self.taken(guard))
    }

    /// Whether it stays locked during a brief wait.
    pub fn is_stuck(&self) -> bool {
        self.inner.is_locked() && self.wait_briefly().is_none()
    }

    #[cold]
    fn wait(&self) -> MutexGuard<'_, T> {
        self.wait_briefly()
            .unwrap_or_else(|| self.taken(step_aside(|| self.inner.lock())))
    }

    fn wait_briefly(&self) -> Option<MutexGuard<'_, T>> {
        if self.is_held_long.load(Relaxed) {
            return None;
        }
        let guard = self.try_lock_for(BRIEF_WAIT);
        self.is_held_long.store(guard.is_none(), Relaxed);
        guard
    }

    fn taken<'a>(&self, guard: MutexGuard<'a, T>) -> MutexGuard<'a, T> {
        self.is_held_long.store(false, Relaxed);
        guard
    }
}
