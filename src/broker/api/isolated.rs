//! Sends clients away from a broker that has lost the other nodes (decision 0010).
//!
//! After an error, a client asks for its leader or coordinator again. Java and librdkafka prefer an
//! open connection for that, so the response on this connection must lead to another node.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;

use crate::Broker;

/// The reason for closing a connection.
pub const ASK_ANOTHER_NODE: &str =
    "this node has lost contact with the other nodes, so the client must connect to one of them";

/// What this broker has answered on one connection.
#[derive(Default)]
pub struct SentAway {
    has_fetched_in_vain: AtomicBool,
    has_error: AtomicBool,
    has_other_brokers: AtomicBool,
    has_this_coordinator: AtomicBool,
}

/// How to answer a Metadata request.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Steering {
    Usual,
    /// As if this broker were fenced: it is not listed and leads nothing.
    WithoutThisBroker,
    /// The client has asked again, so it does not leave by itself.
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
        (self.has_error.load(Relaxed) && broker.is_isolated()) || broker.has_hung_disk()
    }

    pub fn steer_metadata(&self, broker: &Broker) -> Steering {
        if !(self.must_leave(broker) && knows_another(broker)) {
            return Steering::Usual;
        }
        match self.has_other_brokers.swap(true, Relaxed) {
            false => Steering::WithoutThisBroker,
            true => Steering::Close,
        }
    }

    /// Whether to close the connection instead of naming this broker as a coordinator. No transaction
    /// works at an isolated broker. A consumer may only want to read, so it gets a first response.
    pub fn hides_coordinator(&self, broker: &Broker, is_for_transactions: bool) -> bool {
        let is_repeated = self.has_this_coordinator.swap(true, Relaxed);
        (is_for_transactions || is_repeated || broker.has_hung_disk())
            && broker.is_isolated()
            && knows_another(broker)
    }
}

/// Whether the client has another broker to try.
fn knows_another(broker: &Broker) -> bool {
    let image = broker.metadata.image();
    let mut others = image.brokers().values().filter(|it| it.id != broker.id);
    others.any(|it| !it.fenced && it.holds_partitions())
}
