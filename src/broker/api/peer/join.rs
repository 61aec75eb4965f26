//! JoinCluster: a node with an empty data directory asks to become a member of the cluster.
//!
//! The node must have proven that it knows the cluster secret. Nodes on the same machine need no
//! secret, and get it. The leader of the metadata quorum admits the node; other nodes pass the
//! request on to it.
//!
//! A node at the address, or with the id, of a member that has ended gets the id of that member. Its
//! directory id is new, so it has neither the vote nor the in-sync state of its predecessor.

use std::fmt::Display;
use std::net::SocketAddr;

use kafka_protocol::protocol::StrBytes;
use tracing::{info, warn};

use super::membership::{Refusal, is_unfenced, may_still_run, member};
use crate::Broker;
use crate::api::reply::Reply;
use crate::api::session::{Context, Session};
use klamm_base::ErrorCode;
use klamm_base::config::protection::Protection;
use klamm_base::ids::BrokerId;
use klamm_base::tasks::{blocking, catching, join_all};
use klamm_controller::quorum::QuorumError;
use klamm_network::connection::Address;
use klamm_network::peer::occupant::Occupant;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::secret::Secrets;
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::{JoinClusterRequest, JoinClusterResponse, Member, VERSION};

/// With more members, a join does not visit all of them.
const FEW_MEMBERS: usize = 8;

/// Where a request comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Origin {
    /// The joining node, which knows the secret.
    Proven,
    /// The joining node, which is on this machine and does not know the secret.
    SameMachine,
    /// A member that does not lead the metadata quorum.
    Member,
}

pub fn handle(cx: &Context, request: JoinClusterRequest) -> Reply<JoinClusterResponse> {
    // The log must not grow by a line for each request of a stranger.
    if origin(cx.session).is_none() && !cx.session.is_first_refusal() {
        return Reply::Close("another request to join without the cluster secret");
    }
    let session = cx.session.clone();
    Reply::later(async move {
        match admit(&session, request).await {
            Ok(response) => response,
            Err((code, message)) => {
                warn!(address = %session.peer, %message, "did not admit a node to the cluster");
                JoinClusterResponse {
                    error_code: code.code(),
                    error_message: StrBytes::from_string(message),
                    node_id: -1,
                    ..Default::default()
                }
            }
        }
    })
}

async fn admit(
    session: &Session,
    request: JoinClusterRequest,
) -> Result<JoinClusterResponse, Refusal> {
    super::membership::check_release(session, -1)?;
    let broker = &session.broker;
    let invalid = |message: &str| (ErrorCode::InvalidRequest, message.to_owned());
    let Some(origin) = origin(session) else {
        let message = "nodes on other machines, and all nodes of a cluster with an authorizer, need the cluster secret: use --secret-file FILE or the config cluster.secret. `klamm cluster token --to FILE` on a running node writes the file";
        return Err((ErrorCode::ClusterAuthorizationFailed, message.into()));
    };
    if let Some(objection) = broker.peers.recall().objection() {
        return Err((ErrorCode::LeaderNotAvailable, objection.into()));
    }
    let host = match request.host.is_empty() {
        true => host_of_caller(session),
        false => request.host.to_string(),
    };
    let Some(address) = Address::told(&host, request.port) else {
        return Err(invalid("the joining node has sent no valid address"));
    };
    if origin != Origin::Member {
        check_protection(broker, &request)?;
        check_address(session, &address)?;
    }
    // From now on this node needs the secret for connections to the new one.
    let secret = create_secret(broker).await?;
    let response = match broker.controller.quorum().leader() {
        Some(leader) if leader == broker.id => {
            let node_id = add_member(broker, &request, &address).await?;
            info!(node = node_id, %address, "a node joins the cluster");
            JoinClusterResponse {
                cluster_id: StrBytes::from_string(broker.replicas.logs.cluster_id().to_owned()),
                node_id,
                members: members(broker, node_id),
                ..Default::default()
            }
        }
        Some(leader) if origin != Origin::Member => {
            let request = JoinClusterRequest {
                host: StrBytes::from_string(address.host.clone()),
                ..request
            };
            pass_on(broker, leader, &request).await?
        }
        _ => {
            let message = "the cluster has no active controller at the moment";
            return Err((ErrorCode::NotController, message.into()));
        }
    };
    if response.error_code == 0 {
        broker.peers.learn(response.node_id, address);
    }
    let secret = match origin {
        Origin::SameMachine => StrBytes::from_string(secret.to_text().trim_end().into()),
        Origin::Proven | Origin::Member => StrBytes::default(),
    };
    Ok(JoinClusterResponse { secret, ..response })
}

/// Rejects a node that would be a way around the security of the members.
fn check_protection(broker: &Broker, request: &JoinClusterRequest) -> Result<(), Refusal> {
    if request.may_be_more_open {
        return Ok(());
    }
    let checked = match Protection::parse(&request.protection) {
        Some(joining) => broker.check_protection_of(&joining),
        None if broker.protection().is_secured() => Err(
            "the cluster is secured, and the joining node has not reported its security configs"
                .into(),
        ),
        None => Ok(()),
    };
    checked.map_err(|why| (ErrorCode::PolicyViolation, why))
}

/// Adds the node to the metadata quorum, which this node leads. Returns its id.
async fn add_member(
    broker: &Broker,
    request: &JoinClusterRequest,
    address: &Address,
) -> Result<BrokerId, Refusal> {
    let wanted_id = (request.node_id >= 0).then_some(request.node_id);
    let id = predecessor(broker, request, address).await?.or(wanted_id);
    let quorum = broker.controller.quorum();
    let admitted = quorum.admit(request.directory_id, id, address.clone());
    admitted.await.map_err(|error| match error {
        QuorumError::IdTaken { id } if id != broker.id => may_still_run(id),
        QuorumError::NotLeader { .. } | QuorumError::Stopped(_) => {
            (ErrorCode::NotController, error.to_string())
        }
        _ => (ErrorCode::InvalidRequest, error.to_string()),
    })
}

/// The member whose place the node takes. Fails if that member runs, or may still run.
async fn predecessor(
    broker: &Broker,
    request: &JoinClusterRequest,
    address: &Address,
) -> Result<Option<BrokerId>, Refusal> {
    let keys = broker.controller.quorum().member_keys();
    if keys.iter().any(|key| key.dir == request.directory_id) {
        return Ok(None);
    }
    let mut candidates = broker.peers.addresses();
    // After `klamm cluster recover`, lost nodes are registered brokers, but no members.
    let image = broker.controller.image();
    candidates.retain(|id, _| {
        let is_known = keys.iter().any(|key| key.id == *id) || image.broker(*id).is_some();
        is_known && (request.node_id < 0 || request.node_id == *id)
    });
    if candidates.len() > FEW_MEMBERS {
        // The node cannot be at the address of a member that runs, or that has only just joined.
        candidates.retain(|id, known| {
            let has_ended = !broker.peers.is_connected(*id, Purpose::QuorumHeartbeat);
            known == address || (has_ended && image.broker(*id).is_some())
        });
    }
    let visits = join_all(candidates.values().map(|known| broker.peers.visit(known)));
    let occupants = visits.await;
    let mut found = candidates.iter().zip(occupants);
    let found = found.find(|((id, known), occupant)| {
        request.node_id == **id
            || *known == address
            || *occupant == Occupant::Joining(request.nonce)
    });
    let Some(((&id, known), occupant)) = found else {
        return Ok(None);
    };
    match occupant {
        Occupant::Member { id: running, .. } if running == id => {
            let message = format!(
                "node {id} is running at {known}. Give the new node another node.id and another address, or stop node {id} first"
            );
            Err((ErrorCode::InvalidRequest, message))
        }
        Occupant::Silent if is_unfenced(broker, id) => Err(may_still_run(id)),
        _ => Ok(Some(id)),
    }
}

/// `None` if the caller must not join.
fn origin(session: &Session) -> Option<Origin> {
    match session.node() {
        Some(node) if node.id >= 0 => Some(Origin::Member),
        Some(_) => Some(Origin::Proven),
        // The secret gives all rights, which an authorizer would otherwise limit.
        None => (is_same_machine(session) && !session.is_limited() && !session.must_log_in())
            .then_some(Origin::SameMachine),
    }
}

/// Whether the caller may learn the secret: only programs on this machine can connect over loopback
/// addresses.
pub(super) fn is_same_machine(session: &Session) -> bool {
    let is_loopback = |at: SocketAddr| at.ip().to_canonical().is_loopback();
    is_loopback(session.peer) && is_loopback(session.local)
}

/// The cluster secret. The first call creates its file.
pub(super) async fn create_secret(broker: &Broker) -> Result<Secrets, Refusal> {
    let peers = broker.peers.clone();
    let creating = catching(blocking(move || peers.secret().get_or_create().cloned()));
    let failed = |error: &dyn Display| {
        let message = format!("cannot write the cluster secret: {error}");
        (ErrorCode::KafkaStorageError, message)
    };
    let created = creating.await.map_err(|error| failed(&error))?;
    created.map_err(|error| failed(&error))
}

/// The host of a joining node that listens on all interfaces: the address from which it connects. If
/// it is on this machine, it has the same addresses as this node.
fn host_of_caller(session: &Session) -> String {
    let ip = session.peer.ip().to_canonical();
    let own = session.broker.peers.own().changes().borrow().ip;
    own.filter(|_| ip.is_loopback()).unwrap_or(ip).to_string()
}

/// Rejects a node that some members could not reach, or that could not reach some members, because
/// of a loopback address.
fn check_address(session: &Session, address: &Address) -> Result<(), Refusal> {
    let (here, there) = (
        session.local.ip().to_canonical(),
        session.peer.ip().to_canonical(),
    );
    let same_machine = there.is_loopback() || there == here;
    let others = session.broker.peers.addresses();
    let is_elsewhere =
        |other: &&Address| !is_loopback(&other.host) && other.host != here.to_string();
    let elsewhere = others.values().find(is_elsewhere);
    if is_loopback(&address.host) && (!same_machine || elsewhere.is_some()) {
        let port = address.port;
        let message = format!(
            "other nodes of the cluster cannot reach the joining node at {address}, because they are on other machines. Start it with --listen 0.0.0.0:{port}, or set advertised.listeners"
        );
        return Err((ErrorCode::InvalidRequest, message));
    }
    let unreachable = others.iter().find(|(_, other)| is_loopback(&other.host));
    if let Some((id, other)) = unreachable
        && !same_machine
    {
        let port = other.port;
        let message = format!(
            "node {id} has the address {other}, which can be reached from its own machine only. Restart it with --listen 0.0.0.0:{port}, or set advertised.listeners there"
        );
        // A node on all interfaces registers another address soon.
        return Err((ErrorCode::BrokerNotAvailable, message));
    }
    Ok(())
}

/// All members but the new one.
fn members(broker: &Broker, new: BrokerId) -> Vec<Member> {
    let own = broker.peers.own().get().map(|address| (broker.id, address));
    let others = broker.peers.addresses().into_iter();
    let members = others.chain(own).filter(|(id, _)| *id != new);
    members.map(|(id, address)| member(id, address)).collect()
}

/// Asks the leader of the metadata quorum.
async fn pass_on(
    broker: &Broker,
    leader: BrokerId,
    request: &JoinClusterRequest,
) -> Result<JoinClusterResponse, Refusal> {
    let asking = async {
        // On a shared connection, each join would wait for the one before it.
        let connection = broker.peers.own_connection(leader).await?;
        connection.send_version(request, VERSION).await
    };
    asking
        .await
        .map_err(|error| (ErrorCode::NotController, error.to_string()))
}
