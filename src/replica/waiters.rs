//! Requests that wait for an offset of a partition: producers for its commit, fetches for records.
//! Pure.
//!
//! Invariants: waiters are sorted by offset; an advance touches exactly the waiters that it wakes;
//! cancelled waiters are removed. A woken waiter does not learn the reason: it checks the partition
//! again, under its lock. Waking removes a waiter, so one that continues to wait must register again.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use futures_util::task::AtomicWaker;
use smallvec::SmallVec;

use klamm_base::ids::Offset;

/// Wakes one task. It can be registered with any number of partitions.
#[derive(Debug, Default)]
pub struct Signal {
    raised: AtomicBool,
    waker: AtomicWaker,
}

impl Signal {
    pub fn raise(&self) {
        self.raised.store(true, Ordering::Release);
        self.waker.wake();
    }

    /// Whether the signal was raised since the last time.
    #[cfg(debug_assertions)]
    pub fn take(&self) -> bool {
        self.raised.swap(false, Ordering::AcqRel)
    }

    /// Resolves if the signal was raised since the last time.
    pub fn poll_raised(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.waker.register(cx.waker());
        if self.raised.swap(false, Ordering::AcqRel) {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    }

    pub async fn raised(&self) {
        std::future::poll_fn(|cx| self.poll_raised(cx)).await
    }
}

/// Signals to raise when no lock is held.
pub type Signals = SmallVec<Arc<Signal>, 2>;

/// A position in [`OffsetWaiters`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket {
    offset: Offset,
    number: u64,
}

impl Ticket {
    pub fn offset(self) -> Offset {
        self.offset
    }
}

/// Signals by the offset they wait for.
#[derive(Debug, Default)]
pub struct OffsetWaiters {
    waiting: BTreeMap<Ticket, Arc<Signal>>,
    next: u64,
}

impl OffsetWaiters {
    /// Registers a signal that is raised when the offset reaches `offset`.
    pub fn add(&mut self, offset: Offset, signal: Arc<Signal>) -> Ticket {
        let ticket = Ticket {
            offset,
            number: self.next,
        };
        self.next += 1;
        self.waiting.insert(ticket, signal);
        ticket
    }

    /// Registers a signal again, if it was woken.
    pub fn renew(&mut self, ticket: Ticket, signal: &Arc<Signal>) {
        self.waiting.entry(ticket).or_insert_with(|| signal.clone());
    }

    pub fn remove(&mut self, ticket: Ticket) {
        self.waiting.remove(&ticket);
    }

    /// Takes the signals of all requests that wait for `to` or a lower offset.
    pub fn reached(&mut self, to: Offset, woken: &mut Signals) {
        while let Some(first) = self.waiting.first_entry()
            && first.key().offset <= to
        {
            woken.push(first.remove());
        }
    }

    /// Takes all signals, because the offsets will not be reached here.
    pub fn all(&mut self, woken: &mut Signals) {
        woken.extend(std::mem::take(&mut self.waiting).into_values());
    }

    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub fn len(&self) -> usize {
        self.waiting.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn advance_wakes_only_reached_waiters() {
        let mut waiters = OffsetWaiters::default();
        let signals: Vec<_> = (0..4).map(|_| Arc::new(Signal::default())).collect();
        let tickets: Vec<_> = [5, 3, 5, 9]
            .iter()
            .zip(&signals)
            .map(|(o, s)| waiters.add(*o, s.clone()))
            .collect();
        waiters.remove(tickets[2]);
        let mut woken = Signals::new();
        waiters.reached(2, &mut woken);
        assert!(woken.is_empty());
        waiters.reached(8, &mut woken);
        assert_eq!(woken.len(), 2);
        assert!(Arc::ptr_eq(&woken[0], &signals[1]) && Arc::ptr_eq(&woken[1], &signals[0]));
        waiters.all(&mut woken);
        assert!(Arc::ptr_eq(&woken[2], &signals[3]) && waiters.is_empty());
    }

    #[test]
    fn signal_raised_before_the_wait_is_seen_once() {
        let signal = Signal::default();
        let mut cx = Context::from_waker(std::task::Waker::noop());
        assert!(signal.poll_raised(&mut cx).is_pending());
        signal.raise();
        assert!(signal.poll_raised(&mut cx).is_ready());
        assert!(signal.poll_raised(&mut cx).is_pending());
    }
}
