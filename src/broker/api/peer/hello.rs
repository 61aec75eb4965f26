//! PeerHello: another node starts the handshake on this connection.

use kafka_protocol::protocol::StrBytes;
use uuid::Uuid;

use super::call::accepts_calls;
use crate::api::reply::Reply;
use crate::api::session::Context;
use klamm_network::peer::secret::Greeting;
use klamm_protocol::peer::{PeerHelloRequest, PeerHelloResponse};

pub fn handle(cx: &Context, request: PeerHelloRequest) -> Reply<PeerHelloResponse> {
    let (broker, nonce) = (cx.broker(), Uuid::new_v4());
    cx.session.greet(Greeting {
        caller: request.node_id,
        called: broker.id,
        caller_nonce: request.nonce,
        called_nonce: nonce,
        tls_binding: cx.session.tls_binding(),
    });
    Reply::Now(PeerHelloResponse {
        error_code: 0,
        node_id: broker.id,
        cluster_id: StrBytes::from_string(broker.replicas.logs.cluster_id().to_owned()),
        nonce,
        accepts_calls: accepts_calls(broker),
    })
}
