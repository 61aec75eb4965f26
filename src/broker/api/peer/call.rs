//! A node of another cluster says that it expects one of its members at the address of this node; see
//! [`klamm_network::peer::recall`].

use super::join::is_same_machine;
use crate::Broker;
use crate::api::session::Session;
use klamm_base::concerns::Concern;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_network::connection::Address;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::recall::{Caller, Reaction};

/// Whether this node may have created its cluster by mistake.
pub(super) fn accepts_calls(broker: &Broker) -> bool {
    broker.peers.recall().is_listening()
        && broker.controller.quorum().member_keys().len() == 1
        && !has_bug(Bug::EmptyNodeFoundsCluster)
}

/// A caller at `address` expects node `id` here.
pub(super) fn answer(session: &Session, id: BrokerId, address: &Address, is_proven: bool) {
    let broker = &session.broker;
    if !accepts_calls(broker) {
        return;
    }
    let caller = if is_proven {
        Caller::Proven
    } else if session.is_limited() || session.must_log_in() {
        Caller::Stranger
    } else if is_same_machine(session) && is_loopback(&address.host) {
        Caller::SameMachine
    } else {
        Caller::Unlimited
    };
    let recall = broker.peers.recall();
    let consequence = match recall.on_call(caller, address, broker.has_topics()) {
        Reaction::Ignore | Reaction::Rejoin => return,
        Reaction::Report => "The other cluster does not have the records of this node.",
        Reaction::Hold => "This node creates no topics meanwhile.",
    };
    // The advice names no address: the caller may be an attacker's.
    let concern = Concern {
        problem: format!(
            "This node forms a separate cluster, but another cluster expects its node {id} at this address, and connects from {}. {consequence}",
            session.peer.ip().to_canonical()
        ),
        advice: format!(
            "If this node has lost its disk, stop it, move its data directory away, and start it with the --join option that 'klamm cluster token' prints on a running node of its cluster. If it is meant to be a new cluster, use 'klamm cluster remove {id}' in the other one."
        ),
    };
    let notices = broker.peers.notices();
    notices.raise("expected-by-other-cluster", broker.id, concern);
}
