//! Holds commits for the moment in which a restore point is cut (decision 0061). Pure.
//!
//! Invariant: from the reply to `Hold` until a successful `Release`, every commit of this shard has all its
//! markers, or is not decided yet.

use std::time::Duration;

use super::holding::State;
use super::request::{EndTransaction, TransactionResponse};
use super::shard::{Timer, TransactionShard};
use super::state::TransactionState;
use crate::shard::{At, Effects, RequestId, TransactionResult};
use klamm_base::deliberate_bug::{Bug, has_bug};

/// A commit that has waited this long for its markers will not get them during a hold.
const STUCK_MS: i64 = 3000;

impl TransactionShard {
    /// The reply is the end of the log, or `None` if earlier commits do not get their markers within `limit`.
    pub(super) fn hold(
        &mut self,
        at: &At,
        request: RequestId,
        cut: i64,
        limit: Duration,
    ) -> Effects<Self> {
        let is_stuck = self
            .unfinished_commits()
            .any(|since| at.wall_ms - since > STUCK_MS);
        // Otherwise, one hold after the other could delay a commit without a limit.
        if is_stuck || self.holding.state != State::Open || !self.holding.commits.is_empty() {
            return Effects::reply(request, TransactionResponse::Held(None));
        }
        self.holding.state = State::Settling { cut, request };
        self.timers.schedule(Timer::Hold, at.now + limit);
        self.with_settled(at, Effects::default())
    }

    /// The reply is the end of the log, or `None` if the hold has not lasted until now.
    pub(super) fn release(&mut self, at: &At, request: RequestId, cut: i64) -> Effects<Self> {
        let has_lasted = self.holding.state == State::Settled { cut };
        let is_own = matches!(self.holding.state, State::Settling { cut: own, .. } if own == cut);
        let mut effects = if has_lasted || is_own {
            self.open(at)
        } else {
            Effects::default()
        };
        let end = has_lasted.then_some(at.next_offset);
        effects
            .replies
            .push((request, TransactionResponse::Held(end)));
        effects
    }

    /// Decides the request now, or after the hold.
    pub(super) fn end_unless_held(
        &mut self,
        at: &At,
        id: RequestId,
        request: EndTransaction,
    ) -> Effects<Self> {
        // A retry must not overtake its first copy, which would then commit the next transaction.
        let must_wait = self.holding.state != State::Open || !self.holding.commits.is_empty();
        if must_wait && request.result == TransactionResult::Commit && !has_bug(Bug::CommitsNotHeld)
        {
            self.holding.commits.push_back((id, request));
            return Effects::default();
        }
        self.end_transaction(at, id, &request)
    }

    /// Ends a hold whose time is over. After that, it decides one commit for each call, because each must be
    /// the first record of its decision.
    pub(super) fn continue_commits(&mut self, at: &At) -> Effects<Self> {
        if self.holding.state != State::Open {
            return self.open(at);
        }
        let Some((id, request)) = self.holding.commits.pop_front() else {
            return Effects::default();
        };
        self.timers.schedule(Timer::Hold, at.now);
        self.end_transaction(at, id, &request)
    }

    /// Adds the reply to a hold if no commit waits for its markers any more.
    pub(super) fn with_settled(&mut self, at: &At, mut effects: Effects<Self>) -> Effects<Self> {
        if let State::Settling { cut, request } = self.holding.state
            && self.unfinished_commits().next().is_none()
        {
            self.holding.state = State::Settled { cut };
            let reply = TransactionResponse::Held(Some(at.next_offset));
            effects.replies.push((request, reply));
        }
        effects
    }

    /// The end of a transaction takes effect with its record, so a hold is checked after that.
    pub(super) fn check_hold_soon(&mut self, at: &At) {
        if matches!(self.holding.state, State::Settling { .. }) {
            self.timers.schedule(Timer::Settled, at.now);
        }
    }

    fn open(&mut self, at: &At) -> Effects<Self> {
        self.timers.schedule(Timer::Hold, at.now);
        match std::mem::take(&mut self.holding.state) {
            State::Settling { request, .. } => {
                Effects::reply(request, TransactionResponse::Held(None))
            }
            State::Open | State::Settled { .. } => Effects::default(),
        }
    }

    /// The times at which they were decided.
    fn unfinished_commits(&self) -> impl Iterator<Item = i64> {
        let prepared = self.decisions.keys().map(|id| &self.transactions[id]);
        let commits = prepared.filter(|it| it.state == TransactionState::PrepareCommit);
        let commits = commits.filter(|_| !has_bug(Bug::CommitsNotHeld));
        commits.map(|it| it.last_update_timestamp)
    }
}
