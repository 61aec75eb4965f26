//! Lets the appends of one request share a round of the group commit. Otherwise a fast disk writes many small rounds
//! while the request is still being handled, and a volume runs out of operations.

use std::cell::RefCell;
use std::marker::PhantomData;
use std::sync::Arc;

thread_local! {
    /// The queues to wake at the end; `None` without [`AppendsTogether`].
    static QUEUES: RefCell<Option<Vec<Arc<dyn Rounds>>>> = const { RefCell::new(None) };
}

/// The group commit of a log directory.
pub(crate) trait Rounds {
    fn begin_round(&self);
}

/// Until it is dropped, the appends of this thread begin no round. They are still part of one that others begin.
pub struct AppendsTogether(PhantomData<*const ()>);

impl AppendsTogether {
    pub fn begin() -> Self {
        let outer = QUEUES.replace(Some(Vec::new()));
        assert!(outer.is_none(), "a thread handles one request at a time");
        Self(PhantomData)
    }
}

impl Drop for AppendsTogether {
    fn drop(&mut self) {
        for rounds in QUEUES.take().unwrap_or_default() {
            rounds.begin_round();
        }
    }
}

/// Returns whether the next round begins later.
pub(crate) fn postpone(rounds: &Arc<impl Rounds + 'static>) -> bool {
    QUEUES.with_borrow_mut(|queues| {
        let Some(queues) = queues else { return false };
        if !queues
            .iter()
            .any(|it| std::ptr::addr_eq(Arc::as_ptr(it), Arc::as_ptr(rounds)))
        {
            queues.push(rounds.clone());
        }
        true
    })
}
