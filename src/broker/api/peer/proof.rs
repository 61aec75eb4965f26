//! PeerProof: another node proves that it knows the secret of the cluster. If it is a member or wants
//! to join, this connection may from then on send the requests that only nodes send.

use kafka_protocol::protocol::StrBytes;
use tracing::warn;

use super::call;
use super::membership::{self, Claim};
use crate::api::reply::Reply;
use crate::api::session::{Context, ProvenNode, Session};
use klamm_base::ErrorCode;
use klamm_base::time::millis;
use klamm_network::connection::Address;
use klamm_network::peer::own_address::is_loopback;
use klamm_network::peer::secret::Side;
use klamm_protocol::peer::Purpose;
use klamm_protocol::peer::{PeerProofRequest, PeerProofResponse};

pub fn handle(cx: &Context, request: PeerProofRequest) -> Reply<PeerProofResponse> {
    let peers = &cx.broker().peers;
    let proven = cx.session.greeting().and_then(|greeting| {
        // Without a secret, this node has never admitted another one.
        let secrets = peers.secret().get()?;
        let proofs = [&*request.proof, &*request.proof_of_new_secret];
        let secret = secrets.proven(Side::Caller, greeting, &proofs)?;
        Some((greeting, secret, Purpose::from_code(request.purpose)?))
    });
    let address = address(cx.session, &request);
    let is_foreign = !request.cluster_id.is_empty() && peers.is_other_cluster(&request.cluster_id);
    let Some((greeting, secret, purpose)) = proven.filter(|_| !is_foreign) else {
        if !cx.session.is_first_refusal() {
            return Reply::Close(
                "another node authentication failed because of a wrong cluster secret",
            );
        }
        match address.filter(|_| is_foreign && request.expected_id >= 0) {
            Some(address) => {
                call::answer(cx.session, request.expected_id, &address, proven.is_some());
            }
            None => warn!(
                address = %cx.session.peer,
                "rejected a connection that claims to be a node of this cluster: it has another cluster secret or cluster id"
            ),
        }
        return Reply::Now(PeerProofResponse {
            error_code: ErrorCode::ClusterAuthorizationFailed.code(),
            ..Default::default()
        });
    };
    let is_watched = request.silence_limit_ms > 0 && purpose.is_watched();
    let mut response = PeerProofResponse {
        is_watched,
        proof: secret.prove(Side::Called, greeting).to_vec().into(),
        process_id: peers.process_id(),
        ..Default::default()
    };
    let node = ProvenNode {
        id: greeting.caller,
        purpose,
        process_id: request.process_id,
        silence_limit: is_watched.then(|| millis(request.silence_limit_ms)),
        connection_number: request.connection_number,
    };
    let claim = Claim {
        id: node.id,
        directory_id: request.directory_id,
        process_id: request.process_id,
        address,
        epoch_before_move: Some(request.epoch_before_move).filter(|epoch| *epoch >= 0),
        generation: request.generation,
        from: cx.session.peer.ip().to_canonical(),
    };
    let session = cx.session.clone();
    Reply::alone(async move {
        match membership::check(&session, claim).await {
            Ok(leader) => {
                session.broker.peers.own().reached_at(session.local.ip());
                session.set_node(node);
                response.leader = leader;
            }
            Err((code, message)) => {
                response.error_code = code.code();
                response.error_message = StrBytes::from_string(message);
            }
        }
        response
    })
}

/// The address at which other nodes reach the caller.
fn address(session: &Session, request: &PeerProofRequest) -> Option<Address> {
    let mut address = Address::told(&request.host, request.port)?;
    // A node on all interfaces may not know yet which address others can use.
    let ip = session.peer.ip().to_canonical();
    if is_loopback(&address.host) && !ip.is_loopback() {
        address.host = ip.to_string();
    }
    Some(address)
}
