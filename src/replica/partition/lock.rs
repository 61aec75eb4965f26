//! The lock of a partition. Its holder may be stuck in an append, so workers step aside instead of waiting for it.

use std::ops::{Deref, DerefMut};
use std::time::Duration;

use parking_lot::MutexGuard;

use klamm_base::tasks::DiskMutex;
use klamm_base::tasks::workers::PartitionLocked;

pub(super) struct PartitionLock<T>(DiskMutex<T>);

pub(super) struct Locked<'a, T> {
    guard: MutexGuard<'a, T>,
    _noted: PartitionLocked,
}

impl<T> PartitionLock<T> {
    pub fn new(state: T) -> Self {
        Self(DiskMutex::new(state))
    }

    pub fn lock(&self) -> Locked<'_, T> {
        Locked::of(self.0.lock())
    }

    pub fn try_lock_for(&self, limit: Duration) -> Option<Locked<'_, T>> {
        self.0.try_lock_for(limit).map(Locked::of)
    }

    pub fn is_stuck(&self) -> bool {
        self.0.is_stuck()
    }
}

impl<'a, T> Locked<'a, T> {
    fn of(guard: MutexGuard<'a, T>) -> Self {
        Self {
            guard,
            _noted: PartitionLocked::note(),
        }
    }
}

impl<T> Deref for Locked<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for Locked<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}
