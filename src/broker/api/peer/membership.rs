//! Checks whether a process that knows the cluster secret is the member that it claims to be. Removed
//! nodes and copies of data directories know the secret, too.
//!
//! Invariants:
//! - a rejected process changes nothing: no address, no member, no registration
//! - only a leader that a majority has confirmed says that a node is no member. The log of any other
//!   node may be outdated

use std::net::IpAddr;

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use crate::Broker;
use crate::api::session::{ProvenNode, Session};
use klamm_base::ErrorCode;
use klamm_base::concerns::Concern;
use klamm_base::deliberate_bug::{Bug, has_bug};
use klamm_base::ids::BrokerId;
use klamm_base::metadata::BrokerRegistration;
use klamm_network::connection::Address;
use klamm_network::peer::COPY_ADVICE;
use klamm_network::peer::occupant::Verdict;
use klamm_network::peer::old_releases::{OLD_RELEASE, is_old_release};
use klamm_network::peer::own_address::is_loopback;
use klamm_protocol::peer::Member;

/// The error code and the message for the user of the other node.
pub(super) type Refusal = (ErrorCode, String);

/// What a process says about itself.
pub(super) struct Claim {
    /// −1 for a process that claims to be no member.
    pub id: BrokerId,
    pub directory_id: Uuid,
    pub process_id: Uuid,
    pub address: Option<Address>,
    /// See [`klamm_network::peer::Directory`].
    pub epoch_before_move: Option<i64>,
    /// See [`klamm_network::peer::Directory`].
    pub generation: i64,
    /// Where its connection comes from.
    pub from: IpAddr,
}

/// Refuses a node of release 0.5 or earlier. `id` is −1 if it is no member.
pub(super) fn check_release(session: &Session, id: BrokerId) -> Result<(), Refusal> {
    if !session
        .software()
        .is_some_and(|it| is_old_release(&it.version))
    {
        return Ok(());
    }
    if id >= 0 {
        session.broker.peers.report_old_release(id);
    }
    Err((ErrorCode::UnsupportedVersion, OLD_RELEASE.into()))
}

/// Accepts a process, and records its address. Returns the leader if the process must call it.
pub(super) async fn check(session: &Session, claim: Claim) -> Result<Option<Member>, Refusal> {
    check_release(session, claim.id)?;
    let broker = &*session.broker;
    if claim.id < 0 {
        return Ok(None);
    }
    if claim.id == broker.id {
        return match claim.process_id == broker.peers.process_id() {
            true => Ok(None),
            false => Err(duplicate(broker, &claim, broker.peers.own().get())),
        };
    }
    let leader = broker.controller.quorum().leader();
    match leader.filter(|leader| *leader != claim.id && !is_member(broker, &claim)) {
        None => recognize(broker, &claim)
            .await
            .map(|()| leader_for_moved(broker, &claim, leader?)),
        Some(leader) if leader == broker.id => judge(broker, &claim).await.map(|()| None),
        Some(leader) => Ok(broker.peers.address_of(leader).map(|at| member(leader, at))),
    }
}

/// The leader, for a member that has moved. If the leader has moved too, neither would find the other.
fn leader_for_moved(broker: &Broker, claim: &Claim, leader: BrokerId) -> Option<Member> {
    let image = broker.controller.image();
    let has_moved = !is_registered(claim.address.as_ref()?, image.broker(claim.id)?);
    let address = broker.peers.address_of(leader)?;
    let is_reachable = claim.from.is_loopback() || !is_loopback(&address.host);
    (has_moved && is_reachable).then(|| member(leader, address))
}

fn is_registered(address: &Address, node: &BrokerRegistration) -> bool {
    let mut endpoints = node.endpoints.iter();
    endpoints.any(|at| *at.host == *address.host && at.port == address.port)
}

/// Whether the node of a connection may still send requests to the controller.
pub(super) fn is_still_member(broker: &Broker, node: ProvenNode) -> bool {
    broker.peers.is_current(node.id, node.process_id)
        && (!broker.controller.is_active() || has_id(broker, node.id))
}

/// Whether the cluster has an active controller that considers the node alive.
pub(super) fn is_unfenced(broker: &Broker, id: BrokerId) -> bool {
    let image = broker.controller.image();
    broker.controller.quorum().leader().is_some() && image.broker(id).is_some_and(|b| !b.fenced)
}

pub(super) fn member(node_id: BrokerId, address: Address) -> Member {
    Member {
        node_id,
        host: StrBytes::from_string(address.host),
        port: address.port.into(),
    }
}

fn has_id(broker: &Broker, id: BrokerId) -> bool {
    let keys = broker.controller.quorum().member_keys();
    keys.iter().any(|key| key.id == id)
}

fn is_member(broker: &Broker, claim: &Claim) -> bool {
    let keys = broker.controller.quorum().member_keys();
    keys.iter()
        .any(|key| key.id == claim.id && key.dir == claim.directory_id)
}

/// Rejects a process while another one is, or may be, the same node.
async fn recognize(broker: &Broker, claim: &Claim) -> Result<(), Refusal> {
    let (id, address) = (claim.id, claim.address.clone());
    let image = broker.controller.image();
    if image.broker(id).is_some_and(|node| is_backup(claim, node)) {
        let why = format!("node {id} of this cluster has run with newer data");
        return Err(copy(broker, claim, why + &at(broker.peers.address_of(id))));
    }
    let is_unfenced = is_unfenced(broker, id);
    let peers = &broker.peers;
    match peers
        .recognize(id, claim.process_id, address, is_unfenced)
        .await
    {
        Verdict::Accepted => Ok(()),
        Verdict::Duplicate => Err(duplicate(broker, claim, peers.address_of(id))),
        Verdict::Undecided => Err(may_still_run(id)),
    }
}

/// Whether the directory was copied before the node's last start, and is tried at another address. The
/// node may only be restarting. A node that has really moved knows its last epoch.
fn is_backup(claim: &Claim, node: &BrokerRegistration) -> bool {
    let is_outdated = |epoch| epoch < *node.complete_epochs().start();
    claim.epoch_before_move.is_some_and(is_outdated)
        && claim.process_id != node.incarnation_id
        && !claim
            .address
            .as_ref()
            .is_some_and(|at| is_registered(at, node))
        && !has_bug(Bug::CopyReplacesNode)
}

/// Decides, as the leader, about a process that does not seem to be a member.
async fn judge(broker: &Broker, claim: &Claim) -> Result<(), Refusal> {
    let quorum = broker.controller.quorum();
    let not_now = |error: &dyn ToString| (ErrorCode::NotController, error.to_string());
    let confirmed = quorum.confirm_lead().await;
    confirmed.map_err(|error| not_now(&error))?;
    if is_member(broker, claim) {
        return recognize(broker, claim).await;
    }
    let id = claim.id;
    if claim.generation < quorum.generation() {
        let problem = format!("The cluster was recovered without this data directory of node {id}");
        let advice = "Move the directory away; 'klamm dump' reads its records. Start the node empty with --join.";
        return Err(no_member(broker, claim, &problem, advice));
    }
    if !has_id(broker, id) {
        let problem = format!("Node {id} was removed from the cluster");
        let advice = "To add its machine as a new node, move its data directory away, and start it with --join.";
        return Err(no_member(broker, claim, &problem, advice));
    }
    // An empty node may have taken the place of this one while its disk was not mounted. The disk may
    // have the only replica of some partitions, so it may take the place back.
    match broker.peers.address_of(id) {
        Some(address) if Some(&address) == claim.address.as_ref() => {
            recognize(broker, claim).await?;
            let admitted = quorum.admit(claim.directory_id, Some(id), address).await;
            admitted.map(drop).map_err(|error| not_now(&error))
        }
        address => {
            let at = at(address);
            let problem = format!("Node {id} was replaced by a node with another disk{at}");
            let advice = "If the old disk has records that the cluster lacks, stop the new node, and start the old one at its address.";
            Err(no_member(broker, claim, &problem, advice))
        }
    }
}

/// A refusal that a joining node retries.
pub(super) fn may_still_run(id: BrokerId) -> Refusal {
    let message = format!("waiting until the cluster has noticed that node {id} has ended");
    (ErrorCode::LeaderNotAvailable, message)
}

fn duplicate(broker: &Broker, claim: &Claim, running: Option<Address>) -> Refusal {
    let (id, at) = (claim.id, at(running));
    let why = format!("node {id} of this cluster is already running{at}");
    copy(broker, claim, why)
}

fn copy(broker: &Broker, claim: &Claim, why: String) -> Refusal {
    let Claim { id, from, .. } = *claim;
    let concern = Concern {
        problem: format!(
            "A copy of the data directory of node {id} was started on {from}, and was rejected: {why}."
        ),
        advice: COPY_ADVICE.into(),
    };
    broker.peers.notices().raise("copy-of-node", id, concern);
    (ErrorCode::DuplicateBrokerRegistration, why)
}

fn no_member(broker: &Broker, claim: &Claim, problem: &str, advice: &str) -> Refusal {
    let concern = Concern {
        problem: format!("{problem}, but it still connects from {}.", claim.from),
        advice: format!("Stop it, and keep it from starting again. {advice}"),
    };
    // A process that has outlived its removal ends at this refusal. Only a restart needs an operator.
    if !broker.peers.has_recognized(claim.id, claim.process_id) {
        let notices = broker.peers.notices();
        notices.raise("removed-node", claim.id, concern);
    }
    let message = format!("{problem}. {advice}");
    (ErrorCode::BrokerIdNotRegistered, message)
}

fn at(address: Option<Address>) -> String {
    address.map_or_else(String::new, |address| format!(" at {address}"))
}
