//! The state of a log's entry in `flush-on-ack-checkpoint`. The entry promises that the replica has
//! confirmed only durable records, so it proves after a power failure that the log is complete.
//!
//! Invariants: the flusher adds the entry only after everything that the replica confirmed earlier
//! is durable; confirmations wait for the disk as long as the entry may exist.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};

/// The log's owner wants the entry.
const WANTED: u8 = 1;
/// The entry may exist.
const HELD: u8 = 2;

/// See the module.
#[derive(Default)]
pub(super) struct FlushMark {
    state: AtomicU8,
    /// The last change could not be written; the next tick requests it again.
    pub needs_retry: AtomicBool,
}

impl FlushMark {
    /// For a log whose entry was found at start.
    pub fn restore(&self) {
        self.state.store(WANTED | HELD, Ordering::Release);
    }

    /// Called by the owner. Returns whether the flusher has to act.
    pub fn want(&self, wanted: bool) -> bool {
        let before = match wanted {
            true => self.state.fetch_or(WANTED, Ordering::AcqRel),
            false => self.state.fetch_and(!WANTED, Ordering::AcqRel),
        };
        (before & WANTED != 0) != wanted
    }

    /// Whether confirmations must wait for the disk because the entry may exist.
    pub fn is_held(&self) -> bool {
        self.state.load(Ordering::Acquire) & HELD != 0
    }

    /// Called by the flusher before it adds the entry. False if the entry is not wanted.
    pub fn hold(&self) -> bool {
        let held = |state| (state & WANTED != 0).then_some(state | HELD);
        self.state
            .try_update(Ordering::AcqRel, Ordering::Acquire, held)
            .is_ok()
    }

    /// Called by the flusher after it has removed the entry. False if the owner wants it again.
    pub fn release(&self) -> bool {
        self.state
            .compare_exchange(HELD, 0, Ordering::AcqRel, Ordering::Acquire)
            .is_ok()
    }
}
