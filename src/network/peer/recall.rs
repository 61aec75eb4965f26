//! Calls of a cluster that expects one of its members at the address of this node.
//!
//! The first node of a cluster has no other node in its configuration. With an empty disk, it cannot
//! know that it was a member, and creates a new cluster. The other members keep connecting to its
//! address, and so it learns of them.
//!
//! Invariants:
//! - a call never stops or limits a node that has a topic
//! - a node joins only a caller that could join this node, too: one that knows its secret, or a
//!   program on the same machine while clients need no rights

use std::time::Duration;

use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::connection::Address;

/// Members connect to a missing one every 100 ms, so their call arrives within this time.
const FIRST_CALL: Duration = Duration::from_millis(300);
/// A node that limits its clients believes a call without a proof only this long after its start.
const EARLY: Duration = Duration::from_secs(10);
/// If no member has connected for this long, the other cluster no longer expects a member at this address.
const ENDED: Duration = Duration::from_secs(5);

const OBJECTION: &str = "This node is empty, and another cluster expects one of its members at this address. 'klamm cluster status' says what to do.";

/// How far a caller can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Caller {
    /// It knows the secret of this node.
    Proven,
    /// It is on this machine, where any program can ask for the secret.
    SameMachine,
    /// It could delete all topics as a client.
    Unlimited,
    /// It has no rights.
    Stranger,
}

/// What a node does about a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reaction {
    Ignore,
    /// Continue to serve, and raise a concern.
    Report,
    /// Create no topic while the calls continue, and raise a concern.
    Hold,
    /// Give up the new cluster, and join that of the caller.
    Rejoin,
}

/// The start of a node that accepts calls.
#[derive(Clone, Copy, Debug)]
pub struct Begun {
    /// This process has created the cluster.
    pub is_new: bool,
    /// The user has configured the secret, so former members know it.
    pub needs_proof: bool,
}

struct Calls {
    begun: Begun,
    since: Instant,
    /// The last call that was not ignored.
    last: Option<(Instant, Reaction)>,
}

impl Calls {
    fn on_call(&mut self, caller: Caller, has_topics: bool, now: Instant) -> Reaction {
        let current = self.current(now);
        let is_believed = match caller {
            Caller::Proven => true,
            _ if self.begun.needs_proof => false,
            Caller::SameMachine | Caller::Unlimited => true,
            Caller::Stranger => now < self.since + EARLY || current != Reaction::Ignore,
        };
        let reaction = match caller {
            _ if !is_believed || current == Reaction::Rejoin => return Reaction::Ignore,
            _ if has_topics => Reaction::Report,
            Caller::Proven | Caller::SameMachine if self.begun.is_new => Reaction::Rejoin,
            _ => Reaction::Hold,
        };
        self.last = Some((now, reaction));
        reaction
    }

    fn current(&self, now: Instant) -> Reaction {
        match self.last {
            Some((at, reaction)) if reaction == Reaction::Rejoin || now < at + ENDED => reaction,
            _ => Reaction::Ignore,
        }
    }
}

#[derive(Default)]
pub struct Recall {
    /// `None` if this node accepts no calls.
    calls: Mutex<Option<Calls>>,
    /// A member of the cluster that this node must join.
    by: watch::Sender<Option<Address>>,
}

impl Recall {
    /// Accepts calls from now on.
    pub fn listen(&self, begun: Begun) {
        *self.calls.lock() = Some(Calls {
            begun,
            since: Instant::now(),
            last: None,
        });
    }

    pub fn is_listening(&self) -> bool {
        self.calls.lock().is_some()
    }

    /// A member at `address` calls. `has_topics` does not count internal topics.
    pub fn on_call(&self, caller: Caller, address: &Address, has_topics: bool) -> Reaction {
        let reaction = match &mut *self.calls.lock() {
            Some(calls) => calls.on_call(caller, has_topics, Instant::now()),
            None => Reaction::Ignore,
        };
        if reaction == Reaction::Rejoin {
            self.by.send_replace(Some(address.clone()));
        }
        reaction
    }

    /// Waits until a former cluster had time to call after the start.
    pub async fn wait_for_calls(&self) {
        let since = self.calls.lock().as_ref().map(|calls| calls.since);
        if let Some(end) = since.map(|since| since + FIRST_CALL)
            && Instant::now() < end
        {
            sleep_until(end).await;
        }
    }

    /// Why the cluster of this node must not be used at the moment.
    pub fn objection(&self) -> Option<&'static str> {
        let current = self.calls.lock().as_ref()?.current(Instant::now());
        matches!(current, Reaction::Hold | Reaction::Rejoin).then_some(OBJECTION)
    }

    /// A member of the cluster that this node must join.
    pub fn caller(&self) -> Option<Address> {
        self.by.borrow().clone()
    }

    /// Waits until there is a [`caller`](Self::caller).
    pub async fn recalled(&self) {
        let _ = self.by.subscribe().wait_for(Option::is_some).await;
    }
}

#[cfg(test)]
mod tests {
    use super::Caller::*;
    use super::Reaction::*;
    use super::*;

    fn calls(is_new: bool, needs_proof: bool) -> Calls {
        Calls {
            begun: Begun {
                is_new,
                needs_proof,
            },
            since: Instant::now(),
            last: None,
        }
    }

    #[test]
    fn reaction_depends_on_the_caller_and_on_what_the_node_has() {
        let react = |is_new, needs_proof, has_topics| {
            [Proven, SameMachine, Unlimited, Stranger].map(|caller| {
                let mut calls = calls(is_new, needs_proof);
                calls.on_call(caller, has_topics, calls.since)
            })
        };
        assert_eq!(react(true, false, false), [Rejoin, Rejoin, Hold, Hold]);
        assert_eq!(react(true, true, false), [Rejoin, Ignore, Ignore, Ignore]);
        assert_eq!(react(false, false, false), [Hold; 4]);
        assert_eq!(react(true, false, true), [Report; 4]);
        assert_eq!(react(true, true, true), [Report, Ignore, Ignore, Ignore]);
    }

    #[test]
    fn stranger_counts_only_if_it_calls_from_the_start_on() {
        let mut calls = calls(true, false);
        let since = calls.since;
        let at = |seconds| since + Duration::from_secs(seconds);
        for seconds in [9, 12, 15] {
            assert_eq!(calls.on_call(Stranger, false, at(seconds)), Hold);
        }
        assert_eq!(calls.current(at(19)), Hold);
        assert_eq!(calls.current(at(20)), Ignore);
        assert_eq!(calls.on_call(Stranger, false, at(20)), Ignore);
    }

    #[test]
    fn decision_to_rejoin_is_final() {
        let mut calls = calls(true, false);
        let since = calls.since;
        assert_eq!(calls.on_call(Proven, false, since), Rejoin);
        assert_eq!(calls.on_call(Unlimited, false, since), Ignore);
        assert_eq!(calls.current(since + 10 * ENDED), Rejoin);
    }
}
