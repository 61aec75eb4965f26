//! The connections that exceed a limit on the listener that other nodes use. They cannot wait in the
//! backlog of the socket, because a node would wait there after the clients.
//!
//! Invariants:
//! - a new connection always gets a place. If the queue is full, the oldest client loses its place,
//!   or else the oldest connection of any kind
//! - clients are admitted one at a time, in the order of their arrival

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::{BoxFuture, MaybeDone, maybe_done};
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::coop::unconstrained;
use tokio_util::sync::CancellationToken;

use crate::limit_check::LimitCheck;
use crate::limits::Admission;

pub struct OverflowQueue {
    places: Arc<Semaphore>,
    /// Held by the connection that the limits admit next.
    turn: tokio::sync::Mutex<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    arrivals: u64,
    /// In the order of eviction.
    present: BTreeMap<(Kind, u64), CancellationToken>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Client,
    Unknown,
}

/// How a new connection continues.
pub(super) enum Entry {
    Admitted(Admission),
    Waiting(Waiting),
}

/// A connection in the queue. It leaves when this is dropped.
pub(super) struct Waiting {
    /// What the limits say if it is a client.
    pub pending_check: MaybeDone<BoxFuture<'static, LimitCheck>>,
    pub place: Place,
}

pub(super) struct Place {
    overflow_queue: Arc<OverflowQueue>,
    number: u64,
    /// Cancelled when the connection must be closed.
    pub evicted: CancellationToken,
    _permit: OwnedSemaphorePermit,
}

impl OverflowQueue {
    pub fn new(places: usize) -> Arc<Self> {
        Arc::new(Self {
            places: Arc::new(Semaphore::new(places.max(1))),
            turn: tokio::sync::Mutex::default(),
            state: Mutex::default(),
        })
    }

    /// Admits a connection at once if `passing` does, or else finds a place for it. Waits only until
    /// an evicted connection is closed.
    pub(super) async fn enter(
        self: &Arc<Self>,
        pending_check: impl Future<Output = LimitCheck> + Send + 'static,
    ) -> Entry {
        let overflow_queue = self.clone();
        let mut pending_check = Box::pin(async move {
            let _turn = overflow_queue.turn.lock().await;
            pending_check.await
        }) as BoxFuture<'static, LimitCheck>;
        // A task that has used up its budget would have to wait even for a free lock.
        let pending_check = match unconstrained(&mut pending_check).now_or_never() {
            Some(LimitCheck::Admitted(admission)) => return Entry::Admitted(admission),
            Some(rejected) => MaybeDone::Done(rejected),
            None => maybe_done(pending_check),
        };
        let place = self.place().await;
        Entry::Waiting(Waiting {
            pending_check,
            place,
        })
    }

    async fn place(self: &Arc<Self>) -> Place {
        if self.places.available_permits() == 0 {
            let first = self.state.lock().present.pop_first();
            if let Some((_, evicted)) = first {
                evicted.cancel();
            }
        }
        let permit = self.places.clone().acquire_owned().await;
        let evicted = CancellationToken::new();
        let mut state = self.state.lock();
        state.arrivals += 1;
        let number = state.arrivals;
        state
            .present
            .insert((Kind::Unknown, number), evicted.clone());
        Place {
            overflow_queue: self.clone(),
            number,
            evicted,
            _permit: permit.expect("the semaphore is never closed"),
        }
    }
}

impl Place {
    /// Records that the connection does not come from a node.
    pub(super) fn mark_as_client(&self) {
        let present = &mut self.overflow_queue.state.lock().present;
        if let Some(evicted) = present.remove(&(Kind::Unknown, self.number)) {
            present.insert((Kind::Client, self.number), evicted);
        }
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let present = &mut self.overflow_queue.state.lock().present;
        for kind in [Kind::Client, Kind::Unknown] {
            present.remove(&(kind, self.number));
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::poll;

    use super::*;

    #[tokio::test]
    async fn full_queue_evicts_clients_first_and_then_the_oldest_connection() {
        let overflow_queue = OverflowQueue::new(2);
        let (oldest, client) = (overflow_queue.place().await, overflow_queue.place().await);
        client.mark_as_client();
        let mut third = Box::pin(overflow_queue.place());
        assert!(poll!(&mut third).is_pending());
        assert!(client.evicted.is_cancelled() && !oldest.evicted.is_cancelled());
        drop(client);
        let third = third.await;
        assert!(poll!(Box::pin(overflow_queue.place())).is_pending());
        assert!(oldest.evicted.is_cancelled() && !third.evicted.is_cancelled());
        drop((oldest, third));
        assert!(overflow_queue.state.lock().present.is_empty());
    }
}
