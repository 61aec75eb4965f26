//! The locks that the tasks of this crate share.
//!
//! Invariant: a thread takes them in the order of their ranks, and holds only one of each rank. Debug builds
//! assert that, so a test fails where a node could deadlock.

use std::cell::Cell;
use std::ops::{Deref, DerefMut};

use parking_lot::{Mutex, MutexGuard};

/// The partitions that the node leads.
pub const LED: u8 = 0;
/// The present cut.
pub const CUT: u8 = 1;
/// All others.
pub const LAST: u8 = 2;

thread_local! {
    /// One bit for each rank.
    static HELD: Cell<u8> = const { Cell::new(0) };
}

#[derive(Default)]
pub struct Ranked<T, const RANK: u8 = LAST>(Mutex<T>);

pub struct Guard<'a, T, const RANK: u8>(MutexGuard<'a, T>);

impl<T, const RANK: u8> Ranked<T, RANK> {
    #[track_caller]
    pub fn lock(&self) -> Guard<'_, T, RANK> {
        if cfg!(debug_assertions) {
            assert!(HELD.get() >> RANK == 0, "locks are taken out of order");
            HELD.set(HELD.get() | 1 << RANK);
        }
        Guard(self.0.lock())
    }
}

impl<T, const RANK: u8> Drop for Guard<'_, T, RANK> {
    fn drop(&mut self) {
        if cfg!(debug_assertions) {
            HELD.set(HELD.get() & !(1 << RANK));
        }
    }
}

impl<T, const RANK: u8> Deref for Guard<'_, T, RANK> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T, const RANK: u8> DerefMut for Guard<'_, T, RANK> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[should_panic(expected = "out of order")]
    fn second_lock_of_a_rank_panics_instead_of_hanging() {
        let lock = Ranked::<()>::default();
        let _held = lock.lock();
        let _again = lock.lock();
    }
}
