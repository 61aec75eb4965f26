//! A newer connection of another node ends the previous one of the same purpose (decision 56).
//!
//! Invariant: no request of the newer connection is handled before the previous one has ended. So a
//! request is never handled after its own retry.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_util::sync::{CancellationToken, PollSemaphore, WaitForCancellationFutureOwned};
use uuid::Uuid;

use klamm_protocol::peer::Purpose;

/// By the process of the other node, and the purpose.
#[derive(Default)]
pub struct Fences(Mutex<HashMap<(Uuid, Purpose), Newest>>);

#[derive(Default)]
struct Newest {
    number: i64,
    replace: CancellationToken,
    /// Has one permit, and exists while any of the connections is open.
    exclusive: Weak<Semaphore>,
}

/// The claim of a connection to be the only one that handles requests.
pub(super) struct Fence {
    replaced: Pin<Box<WaitForCancellationFutureOwned>>,
    exclusive: PollSemaphore,
    permit: Option<OwnedSemaphorePermit>,
}

impl Fences {
    pub(super) fn enter(&self, process: Uuid, purpose: Purpose, number: i64) -> Fence {
        let mut all = self.0.lock();
        if all.len() == all.capacity() {
            all.retain(|_, newest| newest.exclusive.strong_count() > 0);
        }
        let newest = all.entry((process, purpose)).or_default();
        let exclusive = newest.exclusive.upgrade();
        let exclusive = exclusive.unwrap_or_else(|| Arc::new(Semaphore::new(1)));
        newest.exclusive = Arc::downgrade(&exclusive);
        let own = CancellationToken::new();
        let mut older = own.clone();
        if number > newest.number {
            newest.number = number;
            std::mem::swap(&mut newest.replace, &mut older);
        }
        drop(all);
        older.cancel();
        Fence {
            replaced: Box::pin(own.cancelled_owned()),
            exclusive: PollSemaphore::new(exclusive),
            permit: None,
        }
    }
}

impl Fence {
    /// Whether this is the newest connection. Pending while an older one is open.
    pub fn poll_is_newest(&mut self, cx: &mut Context<'_>) -> Poll<bool> {
        if self.replaced.as_mut().poll(cx).is_ready() {
            return Poll::Ready(false);
        }
        if self.permit.is_none() {
            self.permit = ready!(self.exclusive.poll_acquire(cx));
            assert!(self.permit.is_some(), "the semaphore is never closed");
        }
        Poll::Ready(true)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn newest_connection_begins_when_all_older_ones_have_ended() {
        let all = Fences::default();
        let enter = |purpose, number| all.enter(Uuid::nil(), purpose, number);
        let poll = |it: &mut Fence| it.poll_is_newest(&mut Context::from_waker(Waker::noop()));
        let mut first = enter(Purpose::Markers, 1);
        assert_eq!(poll(&mut enter(Purpose::Control, 2)), Poll::Ready(true));
        assert_eq!(poll(&mut first), Poll::Ready(true));

        drop(enter(Purpose::Markers, 3));
        let mut newest = enter(Purpose::Markers, 5);
        assert_eq!(poll(&mut newest), Poll::Pending);
        assert_eq!(poll(&mut first), Poll::Ready(false));
        drop(first);
        // Its handshake was delayed.
        assert_eq!(poll(&mut enter(Purpose::Markers, 4)), Poll::Ready(false));
        assert_eq!(poll(&mut newest), Poll::Ready(true));
    }
}
