//! What a shard remembers during a [hold](super::hold) of its commits.

use std::collections::VecDeque;

use super::request::EndTransaction;
use crate::shard::RequestId;

#[derive(Debug, Default)]
pub(super) struct Holding {
    pub state: State,
    /// The commits that wait, in the order of their arrival.
    pub commits: VecDeque<(RequestId, EndTransaction)>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Open,
    /// The request waits for the markers of earlier commits.
    Settling {
        cut: i64,
        request: RequestId,
    },
    Settled {
        cut: i64,
    },
}
