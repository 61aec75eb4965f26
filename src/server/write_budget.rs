//! Turns of connections on the worker threads, so that producers do not wait for consumers that are
//! behind.
//!
//! A long transfer lets other connections continue after each turn, but only if there are as many
//! such transfers as workers. Otherwise a worker is free for the others, and short turns would cost a
//! fifth of the transfer's speed.

use std::pin::pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use tokio::runtime::Handle;

use klamm_base::tasks::workers;

/// Bytes that a connection sends and receives in a turn.
const BYTES_BEFORE_YIELD: usize = 256 << 10;
/// Maximum bytes of one write while a worker is free. Ordinary fetch responses have 1 MiB.
const LONG_WRITE: usize = 2 << 20;

/// Unfinished transfers that take more than one turn.
static LONG: AtomicUsize = AtomicUsize::new(0);

#[derive(Default)]
pub struct WriteBudget {
    left: usize,
    /// Counted in [`LONG`].
    is_long: bool,
    is_interrupted: bool,
}

impl WriteBudget {
    /// Called when the task of the connection begins to run.
    pub fn begin(&mut self) {
        self.left = BYTES_BEFORE_YIELD;
        self.is_interrupted = false;
    }

    pub fn used(&mut self, bytes: usize) {
        self.left = self.left.saturating_sub(bytes);
    }

    /// Maximum bytes of the next write, of `waiting` bytes.
    pub fn write_limit(&mut self, waiting: usize) -> usize {
        if waiting > BYTES_BEFORE_YIELD {
            self.count();
        }
        match is_worker_free() {
            true => LONG_WRITE,
            false => BYTES_BEFORE_YIELD,
        }
    }

    fn count(&mut self) {
        if !self.is_long {
            self.is_long = true;
            LONG.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Waits for other connections if the turn is over and no worker is free for them.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if self.left > 0 {
            return Poll::Ready(());
        }
        self.count();
        if is_worker_free() {
            self.left = BYTES_BEFORE_YIELD;
            return Poll::Ready(());
        }
        self.is_interrupted = true;
        // Unlike a wake-up, this lets the runtime look for new events first.
        pin!(tokio::task::yield_now()).poll(cx)
    }

    /// Called when the task of the connection stops running.
    pub fn end(&mut self) {
        if self.is_long && !self.is_interrupted {
            self.is_long = false;
            LONG.fetch_sub(1, Ordering::Relaxed);
        }
    }
}

fn is_worker_free() -> bool {
    let long = LONG.load(Ordering::Relaxed);
    long == 0 || long < workers::regular_count(&Handle::current())
}

impl Drop for WriteBudget {
    fn drop(&mut self) {
        self.is_interrupted = false;
        self.end();
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use super::*;

    #[tokio::test]
    async fn long_transfer_lets_others_continue_if_no_worker_is_free() {
        let mut write_budget = WriteBudget::default();
        let mut interruptions = 0;
        poll_fn(|cx| {
            write_budget.begin();
            write_budget.used(BYTES_BEFORE_YIELD - 1);
            assert!(write_budget.poll(cx).is_ready());
            assert_eq!(
                write_budget.write_limit(BYTES_BEFORE_YIELD + 1),
                BYTES_BEFORE_YIELD
            );
            write_budget.used(1);
            interruptions += u32::from(write_budget.poll(cx).is_pending());
            write_budget.end();
            match interruptions {
                3 => Poll::Ready(()),
                _ => Poll::Pending,
            }
        })
        .await;
        assert!(write_budget.is_long, "it has more to do");
        write_budget.begin();
        write_budget.end();
        assert!(!write_budget.is_long);
    }
}
