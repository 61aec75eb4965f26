//! Sends clients away from a broker that has lost the other nodes (decision 0010).
//!
//! NOT_LEADER_OR_FOLLOWER makes a client ask for the leaders again. Java and librdkafka prefer an open
//! connection for that, so the response on this connection must lead to another node.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crate::broker::Broker;

/// What a broker that is cut off has answered on one connection.
#[derive(Default)]
pub struct SentAway {
    has_fetched_in_vain: AtomicBool,
    has_error: AtomicBool,
    has_other_brokers: AtomicBool,
}

/// How to answer a Metadata request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Steering {
    Usual,
    /// As if this broker were fenced: it is not listed and leads nothing.
    WithoutThisBroker,
    /// The client keeps connections to brokers that are not listed.
    Close,
}

impl SentAway {
    /// Whether a fetch that has waited and found no records must fail. The first one succeeds, so that
    /// the consumer learns where its partitions end if the other nodes are down.
    pub fn fails_empty_fetch(&self, broker: &Broker) -> bool {
        broker.is_isolated() && self.has_fetched_in_vain.swap(true, Relaxed)
    }

    /// Notes that a response has NOT_LEADER_OR_FOLLOWER. Returns whether the broker is cut off. The
    /// response then must not name a leader: the client would not ask for a newer one.
    pub fn note_wrong_leader(&self, broker: &Broker) -> bool {
        let is_cut_off = broker.is_cut_off();
        self.has_error.fetch_or(is_cut_off, Relaxed);
        is_cut_off
    }

    /// Whether the client must leave. Its queued produce requests then fail at once, so that its Metadata
    /// request does not wait for them.
    pub fn must_leave(&self, broker: &Broker) -> bool {
        self.has_error.load(Relaxed) && broker.is_isolated()
    }

    pub fn steer_metadata(&self, broker: &Broker) -> Steering {
        let knows_another = || {
            let image = broker.metadata.image();
            let mut others = image.brokers().values().filter(|it| it.id != broker.id);
            others.any(|it| !it.fenced)
        };
        if !(self.must_leave(broker) && knows_another()) {
            return Steering::Usual;
        }
        match self.has_other_brokers.swap(true, Relaxed) {
            false => Steering::WithoutThisBroker,
            true => Steering::Close,
        }
    }
}
